"""The changes of a KIP-848 group, one record type each. A change without a value is a tombstone."""

from typing import NamedTuple

import msgspec

from coordinator.group.consumer.members import ConsumerMember, CurrentAssignment, PartitionSet


class GroupEpoch(NamedTuple):
    """A group epoch. `metadata_hash` summarises the subscribed topics at that time (KIP-1101)."""

    epoch: int
    metadata_hash: int = 0


class Resolved(NamedTuple):
    """The sorted topic names that match an expression.

    The metadata version and the wall-clock time (milliseconds) are those of the match.
    """

    topics: tuple[str, ...]
    version: int
    timestamp_ms: int


class EpochChange(msgspec.Struct, frozen=True):
    """The group's epoch. Its tombstone deletes the group."""

    group_id: str
    value: GroupEpoch | None


class PartitionMetadataChange(msgspec.Struct, frozen=True):
    """Subscribed topics as Kafka 4.0 wrote them. This broker, like later Kafka, only writes tombstones."""

    group_id: str
    present: bool = False


class MemberChange(msgspec.Struct, frozen=True):
    """A member's identity and subscription."""

    group_id: str
    member_id: str
    value: ConsumerMember | None


class TargetEpochChange(msgspec.Struct, frozen=True):
    """The group epoch that the target assignment was made for."""

    group_id: str
    value: int | None


class TargetChange(msgspec.Struct, frozen=True):
    """A member's target assignment."""

    group_id: str
    member_id: str
    value: PartitionSet | None


class ProgressChange(msgspec.Struct, frozen=True):
    """A member's current assignment."""

    group_id: str
    member_id: str
    value: CurrentAssignment | None


class RegexChange(msgspec.Struct, frozen=True):
    """The topics that match a subscribed regular expression."""

    group_id: str
    regex: str
    value: Resolved | None


GroupChange = (
    EpochChange
    | PartitionMetadataChange
    | MemberChange
    | TargetEpochChange
    | TargetChange
    | ProgressChange
    | RegexChange
)
