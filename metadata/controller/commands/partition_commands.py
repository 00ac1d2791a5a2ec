"""Admin commands and replies for partitions. See also `all_commands`.

A reply's `offset` is the decision's last record, or -1. A broker shows the change once it has applied that
offset.
"""

from enum import IntEnum
from typing import NamedTuple

import msgspec

from kafkawire.errors import ErrorCode


class ElectionType(IntEnum):
    """The type of a requested election (KIP-460)."""

    PREFERRED = 0
    UNCLEAN = 1


class RequestedPartition(NamedTuple):
    """A partition by name."""

    topic: str
    partition: int


class ElectLeaders(msgspec.Struct, frozen=True):
    """Elect leaders for the partitions. None selects all partitions that need an election."""

    election_type: ElectionType
    partitions: tuple[RequestedPartition, ...] | None = None


class ElectLeaderResult(msgspec.Struct, frozen=True):
    """The result for one partition."""

    topic: str
    partition: int
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class ElectLeadersReply(msgspec.Struct, frozen=True):
    """One result per requested partition, or per election held if the request was None."""

    partitions: tuple[ElectLeaderResult, ...]
    offset: int = -1


class Reassignment(NamedTuple):
    """A partition's target replicas, preferred leader first. None cancels an ongoing reassignment."""

    topic: str
    partition: int
    replicas: tuple[int, ...] | None


class AlterPartitionReassignments(msgspec.Struct, frozen=True):
    """Reassign partitions independently of each other (KIP-455).

    A target with a different replication factor is rejected unless that change is allowed (KIP-860).
    The partitions count as placed by a user, unless a broker asks for them by itself: `is_automatic`.
    """

    partitions: tuple[Reassignment, ...]
    allow_replication_factor_change: bool = True
    is_automatic: bool = False


class ReassignmentResult(msgspec.Struct, frozen=True):
    """The result for one partition."""

    topic: str
    partition: int
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class AlterPartitionReassignmentsReply(msgspec.Struct, frozen=True):
    """One result per partition, in the order of the command."""

    partitions: tuple[ReassignmentResult, ...]
    offset: int = -1
