"""The cores of the group, transaction and share coordinators, of share partitions and of the registry.

`kafkawire.coordinator_keys` maps a group or transactional id to a partition of an internal topic. That
partition's leader is the coordinator, and runs one shard for the partition. Begin with `decision`, then the
subject's `shard`.
"""
