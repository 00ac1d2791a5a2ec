"""The copy of one partition's log in the bucket. Begin with `remote_log`."""
