"""Finalized features (KIP-584): the capabilities that clients may rely on beyond API versions."""

from typing import Final, NamedTuple


class Feature(NamedTuple):
    """A feature with its supported levels. `finalized` is its level until an operator changes the level."""

    name: str
    min_level: int
    max_level: int
    finalized: int


FINALIZED_EPOCH: Final = 0
"""The lowest epoch of the finalized features."""

FEATURES: Final = (
    Feature("eligible.leader.replicas.version", 0, 1, finalized=1),
    Feature("group.version", 0, 1, finalized=1),
    Feature("share.version", 0, 2, finalized=2),
    Feature("transaction.version", 0, 2, finalized=2),
)
"""The features and their guarantees to clients.

- `eligible.leader.replicas.version` 1: a replica that left the ISR may still be safe to elect (KIP-966).
- `group.version` 1: the new consumer group protocol is available (KIP-848).
- `share.version` 1: share groups are available (KIP-932); 2: with dead letters (KIP-1191).
- `transaction.version` 2: Produce and TxnOffsetCommit add partitions to a transaction, and each transaction
  has its own epoch (KIP-890).
"""


def is_listed(version: int, min_level: int) -> bool:
    """Whether this ApiVersions version lists a supported feature.

    Before version 4, clients reject a level of zero (KAFKA-17011).
    """
    return version >= 4 or min_level > 0
