"""The parts that any of our programs needs: clock, log events and error lines."""
