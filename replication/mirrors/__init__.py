"""The partitions of a mirror, whose leaders copy the batches of another cluster (KIP-1279).

- `partition_copy`: a leader's position at the source, and its checks before each append
- `comparison`: whether the copy's batches are the source's
- `stopping`: the markers of a promotion
- `promoted`: the producers and the log start after a promotion
- `rules`, `holds`: the rules that every replica of a mirrored topic obeys, and their place in a replica
"""
