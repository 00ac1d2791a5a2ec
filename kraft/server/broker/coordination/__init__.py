"""The runtime of all coordinators: a shard for each partition of an internal topic that a broker leads."""
