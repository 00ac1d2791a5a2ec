"""The simulation of clusters with nothing set, in which one failure must cost no acknowledged record."""
