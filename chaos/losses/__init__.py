"""The simulation of queues that lose what no replica can restore."""
