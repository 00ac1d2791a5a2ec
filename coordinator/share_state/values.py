"""The stored state of a share partition, as its leader and the share coordinator exchange it."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple
from uuid import UUID

import msgspec

AVAILABLE: Final = 0
ACKNOWLEDGED: Final = 2
ARCHIVING: Final = 3
ARCHIVED: Final = 4
"""The delivery states that are stored. Acquisitions (1) are not stored."""

UNSET: Final = -1
"""A start offset that `share.auto.offset.reset` has yet to decide, or an unknown count or epoch."""

StateBatch = tuple[int, int, int, int]
"""First offset, last offset (inclusive), delivery state and delivery count."""


class ShareKey(NamedTuple):
    """One partition as one share group consumes it."""

    group_id: str
    topic_id: UUID
    partition: int


class StoredState(msgspec.Struct, frozen=True):
    """The state of a share partition.

    `batches` ascend from `start_offset` without overlap. Offsets between batches were never written.
    `delivery_complete_count` counts the finished records from `start_offset` on. After a leader's read,
    `leader_epoch` is the epoch to whose log the offsets belong. `errors` has the known errors of the records
    that await their dead letters, by offset.
    """

    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    batches: Sequence[StateBatch]
    errors: Mapping[int, str] = {}


class StateWrite(msgspec.Struct, frozen=True, gc=False):
    """A change of a share partition's state. The stored start offset never falls, so UNSET keeps it."""

    key: ShareKey
    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    batches: Sequence[StateBatch]
    errors: Mapping[int, str] = {}
