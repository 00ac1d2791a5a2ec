"""The topic configs that a mirror does not copy, for the brokers and for the commands' checks."""

from typing import Final

PREFIXES_OF_ONE_CLUSTER: Final = (
    "leader.replication.",
    "follower.replication.",
    "remote.",
    "local.retention.",
    "backup.",
    "iceberg.",
)
"""The beginnings of the keys that refer to a cluster's brokers or its bucket."""
KEYS_OF_A_TIERED_COPY: Final = ("segment.ms", "segment.bytes")
"""Keys that a tiered copy sets itself, since only whole segments leave its disks."""
