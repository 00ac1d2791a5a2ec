"""A share group, as its records describe it."""

from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from coordinator.group.consumer.members import PartitionSet

NOTHING: Final[PartitionSet] = frozenset()
FIRST_EPOCH: Final = 1
MIRRORED_HASH: Final = -2
"""The metadata hash of a group whose state a mirror has written. The first member replaces the hash."""


class ShareMember(msgspec.Struct, frozen=True):
    """A member's own data. `topics` is sorted."""

    member_id: str
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()

    @property
    def instance_id(self) -> None:
        """Share groups have no static members."""


class Current(NamedTuple):
    """The epoch and the partitions that a member was last given."""

    epoch: int = 0
    previous_epoch: int = -1
    assigned: PartitionSet = NOTHING


class TopicPartitions(NamedTuple):
    """Some partitions of a topic, in ascending order."""

    name: str
    partitions: tuple[int, ...]


class StoredTopics(msgspec.Struct, frozen=True):
    """The group's topics in the share coordinator, by topic id.

    A partition is noted here before its state is created, and until its state is deleted. So no state is
    left behind when a coordinator fails in between.
    """

    initializing: Mapping[bytes, TopicPartitions] = {}
    initialized: Mapping[bytes, TopicPartitions] = {}
    deleting: Mapping[bytes, str] = {}

    @property
    def has_pending(self) -> bool:
        """Whether the share coordinator has yet to create or delete a state."""
        return bool(self.initializing or self.deleting)

    def names(self) -> dict[bytes, str]:
        """Every topic's name, by id."""
        known = {**self.initializing, **self.initialized}
        return {topic_id: topic.name for topic_id, topic in known.items()} | dict(self.deleting)


class ShareGroup:
    """The members and assignments of a share group. Only records change the fields, except `checked`."""

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = FIRST_EPOCH
        self.metadata_hash = 0
        self.target_epoch = FIRST_EPOCH
        self.assigned_ms = 0
        self.members: dict[str, ShareMember] = {}
        self.targets: dict[str, PartitionSet] = {}
        self.current: dict[str, Current] = {}
        self.stored = StoredTopics()
        self.checked: int | None = None
        """The version of the topics at which a heartbeat found nothing to change."""

    @property
    def is_copy(self) -> bool:
        """Whether the state is a mirror's, which no member and no operator has touched since."""
        return self.metadata_hash == MIRRORED_HASH

    @property
    def state(self) -> str:
        """Kafka's name of the state. A share group never waits for a rebalance."""
        return "Stable" if self.members else "Empty"
