"""Commands and replies of share groups, independent of API versions."""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from coordinator.group.consumer.members import PartitionSet
from coordinator.group.share.group import Current, ShareMember


class ShareHeartbeat(msgspec.Struct, frozen=True):
    """A heartbeat. Epoch 0 joins, and -1 leaves. None means unchanged."""

    group_id: str
    member_id: str
    epoch: int
    topics: tuple[str, ...] | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""


class ShareHeartbeatReply(msgspec.Struct, frozen=True):
    """A heartbeat's reply. `assignment` is None if unchanged. With `has_pending`, `StateChanges` wait."""

    epoch: int
    interval_ms: int = 0
    assignment: PartitionSet | None = None
    has_pending: bool = False


class DescribedShareGroup(NamedTuple):
    """A share group as an administrator sees it."""

    state: str
    epoch: int
    target_epoch: int
    members: list[tuple[ShareMember, Current]]


class StateChanges(NamedTuple):
    """The changes that the share coordinator has yet to make for a group, by topic id.

    `initialize` has the start offset of each partition. `delete` has each topic's number of partitions.
    """

    initialize: Mapping[bytes, Mapping[int, int]]
    delete: Mapping[bytes, int]
