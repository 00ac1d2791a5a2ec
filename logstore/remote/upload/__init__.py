"""The way from a local log to its next remote log. Begin with `growth`."""
