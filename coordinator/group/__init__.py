"""The group coordinator's core. Begin with `shard`.

`classic` keeps members in memory until a generation is written. `consumer` has KIP-848, and `share` KIP-932.
Committed offsets carry topic ids, so they do not apply to a later topic of the same name.
"""
