"""The calls that describe a broker's reserves, damage and stray logs, and remove the last two.

Sizes are bytes.
"""

from typing import Final, Literal

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall

MAX_LISTED_STRAYS: Final = 10_000
MAX_LISTED_WAITING: Final = 10_000
MAX_LISTED_DAMAGE: Final = 100
MAX_ASKED_REPLICAS: Final = 100
MAX_LISTED_RANGES: Final = 1000

StrayReason = Literal["topic deleted", "replica moved", "replaced", "unknown", "needed"]
"""A `needed` log belongs to a replica of the broker, and is never removed."""


class DamagedLog(msgspec.Struct, frozen=True):
    """A replica that cannot be read at `offset`. It has no known damage from `readable_from` on.

    A leader names in `lacking` the followers that have not copied `offset`.
    """

    topic: str
    partition: int
    offset: int
    readable_from: int
    lacking: tuple[int, ...] = ()


class ReplicaName(msgspec.Struct, frozen=True):
    """The asked broker's replica of a partition."""

    topic: str
    topic_id: bytes
    partition: int


class DamagedRange(msgspec.Struct, frozen=True):
    """The offsets from `start` and before `end`. The range is only a first hint, unless it `is_located`: its
    extent is known, and a repair has searched for a copy.

    A range `is_refused` if all other replicas have answered its last repair, and none had a copy that fits.
    """

    start: int
    end: int
    is_located: bool = True
    is_refused: bool = False


class ReplicaDamage(msgspec.Struct, frozen=True):
    """A replica's first MAX_LISTED_RANGES damaged ranges.

    While it `is_barred`, the replica cannot lead. While it `is_verifying` a damaged segment, ranges can grow.
    """

    replica: ReplicaName
    end_offset: int
    ranges: tuple[DamagedRange, ...] = ()
    is_barred: bool = False
    is_verifying: bool = False


class DiscardDamage(msgspec.Struct, frozen=True):
    """The offsets from `start` and before `end`, of which those are given up that no repair brings back."""

    replica: ReplicaName
    start: int
    end: int


class TruncatedLog(msgspec.Struct, frozen=True):
    """A stray log with committed records that a truncation has removed, by its directory's absolute path."""

    path: str
    topic: str
    partition: int
    size: int
    is_ordered: bool = False
    """Whether an operator has ordered the truncation, for a mirror."""


class DirectorySpace(msgspec.Struct, frozen=True):
    """A log directory by its absolute path. While `is_full`, the directory takes no records of clients."""

    path: str
    reserve: int
    is_full: bool
    strays: int
    stray_size: int
    damaged: tuple[DamagedLog, ...] = ()
    """At most MAX_LISTED_DAMAGE of the broker's damaged replicas."""
    cuts: tuple[TruncatedLog, ...] = ()
    """They count among the `strays` too."""
    kafka_size: int | None = None
    """The segments that Apache Kafka has left, from a takeover until their release."""


class WaitingPartition(msgspec.Struct, frozen=True):
    """A partition that is offline, because the broker has started without the directory of its log."""

    topic: str
    partition: int
    broker: int


class DiskSpace(msgspec.Struct, frozen=True):
    """The working log directories of a broker, and the partitions that wait for its missing directories."""

    directories: tuple[DirectorySpace, ...]
    waiting: tuple[WaitingPartition, ...] = ()
    """At most MAX_LISTED_WAITING."""


class Stray(msgspec.Struct, frozen=True):
    """A stray log by the absolute path of its directory."""

    path: str
    topic: str
    partition: int
    size: int
    reason: StrayReason


class Strays(msgspec.Struct, frozen=True):
    """Stray logs, the largest first, and the number of further logs beyond MAX_LISTED_STRAYS."""

    strays: tuple[Stray, ...]
    omitted: int = 0


class RemoveStrays(msgspec.Struct, frozen=True):
    """The paths to remove. A path that names no removable stray log is ignored."""

    paths: tuple[str, ...]


DESCRIBE_SPACE: Final = PrivateCall("disks.space", Nothing, DiskSpace, AclOperation.DESCRIBE, changes=False)
LIST_STRAYS: Final = PrivateCall("disks.strays", Nothing, Strays, AclOperation.DESCRIBE, changes=False)
REMOVE_STRAYS: Final = PrivateCall(
    "disks.remove_strays", RemoveStrays, Strays, AclOperation.ALTER, changes=True
)
"""The reply has the logs that were removed."""
DESCRIBE_DAMAGE: Final = PrivateCall(
    "disks.damage", list[ReplicaName], list[ReplicaDamage], AclOperation.DESCRIBE, changes=False
)
"""Takes at most MAX_ASKED_REPLICAS names. The reply omits the replicas whose logs are not open."""
DISCARD_DAMAGE: Final = PrivateCall(
    "disks.discard_damage", DiscardDamage, Nothing, AclOperation.ALTER, changes=True
)
"""Also needs DELETE on the topic, as DeleteRecords does."""
