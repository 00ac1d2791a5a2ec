"""The cores of a share partition's leader. Begin with `partition`."""
