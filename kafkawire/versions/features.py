"""Finalized features (KIP-584): the capabilities that clients may rely on beyond API versions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple


class Feature(NamedTuple):
    """A feature with its supported levels and its finalized level."""

    name: str
    min_level: int
    max_level: int
    finalized: int


FINALIZED_EPOCH: Final = 0
"""The epoch of the finalized features, which apply from the start."""

FEATURES: Final = (
    Feature("eligible.leader.replicas.version", 0, 1, finalized=1),
    Feature("group.version", 0, 1, finalized=1),
    Feature("transaction.version", 0, 2, finalized=2),
)
"""The features and their guarantees to clients.

- `eligible.leader.replicas.version` 1: a replica that left the ISR may still be safe to elect (KIP-966).
- `group.version` 1: the new consumer group protocol is available (KIP-848).
- `transaction.version` 2: Produce and TxnOffsetCommit add partitions to a transaction, and each transaction
  has its own epoch (KIP-890).
"""


def supported_features(version: int) -> Sequence[Feature]:
    """The supported features to list in this ApiVersions version.

    Before version 4, clients reject a level of zero (KAFKA-17011).
    """
    return [feature for feature in FEATURES if version >= 4 or feature.min_level > 0]
