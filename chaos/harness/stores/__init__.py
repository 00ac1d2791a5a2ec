"""The bucket of a run: a directory, or SeaweedFS behind a proxy that injects faults."""
