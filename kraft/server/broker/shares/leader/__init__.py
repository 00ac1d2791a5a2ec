"""The records in flight, on a partition's leader. Begin with `manager` and `driver`."""
