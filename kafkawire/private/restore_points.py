"""The calls that list, keep, verify and repair restore points. A broker reads only its own bucket."""

from typing import Annotated, Any, Final, Literal

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.backups import NewerData, RestorePoint
from kafkawire.private.call import PrivateCall
from kafkawire.private.iceberg import TABLES_FOLDER

MAX_LISTED_POINTS: Final = 50_000

_Index = Annotated[int, msgspec.Meta(ge=0)]


class PointQuery(msgspec.Struct, frozen=True):
    """Asks for the `last` restore points up to `before_ms`."""

    last: Annotated[int, msgspec.Meta(ge=1, le=MAX_LISTED_POINTS)] = 10
    before_ms: int | None = None


class DeletedTopic(msgspec.Struct, frozen=True):
    """A deleted topic, and the last restore point that has the topic. The name may be in use again."""

    name: str
    last_point: RestorePoint


class KeptPoint(msgspec.Struct, frozen=True):
    """A restore point that does not expire. A user or the schedule has given the name."""

    name: str
    restore_point: RestorePoint


class PointList(msgspec.Struct, frozen=True):
    """The chosen `points`, the newest first. The other fields are about all restore points."""

    url: str
    total: int
    oldest: RestorePoint | None
    points: tuple[RestorePoint, ...]
    last_whole: RestorePoint | None = None
    """The point that a cluster's restore takes by default, if partial points follow that point."""
    newer: NewerData | None = None
    """The data beyond `last_whole`."""
    deleted_topics: tuple[DeletedTopic, ...] = ()
    """The latest deletions, the newest first. Only the topics that the caller may describe."""
    kept: tuple[KeptPoint, ...] = ()
    """All kept points, the newest first."""


class PointChoice(msgspec.Struct, frozen=True):
    """The catalog `number`, the last restore point up to `at_ms`, or else the newest restore point."""

    number: int | None = None
    at_ms: int | None = None


class PointTopic(msgspec.Struct, frozen=True):
    """A topic of a catalog. `records` counts offsets, and `behind` the partitions of an earlier moment."""

    name: str
    partitions: int
    records: int
    size: int
    behind: int
    is_left_out: bool = False
    """Whether the topic had `backup.enable=false`, so that the point has none of its records."""
    table_size: int = 0
    """The bytes of the data files of the topic's Iceberg table."""


class PointContent(msgspec.Struct, frozen=True):
    """A restore point, with the topics that the caller may describe. `catalog` is the object's name."""

    url: str
    restore_point: RestorePoint
    catalog: str
    cluster_id: str
    secrets: Literal["none", "encrypted", "left out"]
    origins: tuple[str, ...]
    topics: tuple[PointTopic, ...]
    newer: NewerData | None = None


class Damage(msgspec.Struct, frozen=True):
    """A fault that affects the offsets from `start_offset` and before `end_offset`.

    The range is empty for the state of the partition's producers. `reason` names the object.
    """

    topic: str
    topic_id: str
    partition: _Index
    start_offset: _Index
    end_offset: _Index
    object_name: str
    reason: str

    @property
    def is_in_table(self) -> bool:
        """Whether the object is a file of the topic's Iceberg table. Partition and offsets are then 0."""
        return self.object_name.startswith(f"{TABLES_FOLDER}/")


class VerifyCursor(msgspec.Struct, frozen=True):
    """The place at which a verification goes on. `topic` counts the topics, and then their tables."""

    topic: _Index = 0
    partition: _Index = 0
    offset: _Index = 0


class VerifyStep(msgspec.Struct, frozen=True):
    """Asks for some seconds of work on a catalog: on its `topics`, or else on all. Begin without a cursor."""

    catalog: str
    topics: tuple[str, ...] = ()
    cursor: VerifyCursor | None = None


class VerifiedStep(msgspec.Struct, frozen=True):
    """The bytes that were checked, and their faults. `cursor` is None after the last step."""

    cursor: VerifyCursor | None
    size: int = 0
    damages: tuple[Damage, ...] = ()
    warnings: tuple[str, ...] = ()


class Repair(msgspec.Struct, frozen=True):
    """Tells a leader to upload damaged records again with the next restore point."""

    damages: tuple[Damage, ...]
    validate_only: bool = False


class BeyondRepair(msgspec.Struct, frozen=True):
    """The faults whose records have left the leader's disk. Each ends before the first local record."""

    damages: tuple[Damage, ...]


class CopiesQuery(msgspec.Struct, frozen=True):
    """Asks how far one broker's logs and the bucket's copies of these partitions go."""

    partitions: Annotated[tuple[tuple[str, _Index], ...], msgspec.Meta(max_length=1000)]


class PartitionCopies(msgspec.Struct, frozen=True):
    """`uploaded_end` is None if the broker has no catalog. `local_end` leaves out diverged records."""

    topic: str
    partition: int
    is_tiered: bool
    local_end: int
    uploaded_end: int | None


class Copies(msgspec.Struct, frozen=True):
    """The partitions that the caller may describe. `point` is the number of the newest catalog."""

    point: int | None
    partitions: tuple[PartitionCopies, ...]


COMPARE_COPIES: Final = PrivateCall(
    "backups.compare_copies", CopiesQuery, Copies, AclOperation.DESCRIBE, changes=False
)


class KeepPoint(msgspec.Struct, frozen=True):
    """Keeps the restore point `number` under a name. Repeat the call until the reply `is_done`."""

    name: str
    number: int


class ReleasePoint(msgspec.Struct, frozen=True):
    """Lets a kept point go. Repeat the call until the reply `is_done`. An unknown name is no error."""

    name: str


class KeptReply(msgspec.Struct, frozen=True):
    """The reply comes within some seconds, whether or not the work is done."""

    is_done: bool = False


KEEP_POINT: Final = PrivateCall("backups.keep", KeepPoint, KeptReply, AclOperation.ALTER, changes=True)
RELEASE_POINT: Final = PrivateCall(
    "backups.release", ReleasePoint, KeptReply, AclOperation.ALTER, changes=True
)
LIST_POINTS: Final = PrivateCall(
    "backups.list_points", PointQuery, PointList, AclOperation.DESCRIBE, changes=False
)
DESCRIBE_POINT: Final = PrivateCall(
    "backups.describe_point", PointChoice, PointContent, AclOperation.DESCRIBE, changes=False
)
VERIFY_POINT: Final = PrivateCall(
    "backups.verify_point", VerifyStep, VerifiedStep, AclOperation.DESCRIBE, changes=False
)
"""Also needs ALTER, since the call downloads the whole backup, and may name any topic."""
REPAIR_BACKUP: Final = PrivateCall(
    "backups.repair",
    Repair,
    BeyondRepair,
    AclOperation.ALTER,
    changes=True,
    is_preview=lambda asked: asked.validate_only,
)

POINT_CALLS: Final[tuple[PrivateCall[Any, Any], ...]] = (
    COMPARE_COPIES,
    LIST_POINTS,
    DESCRIBE_POINT,
    VERIFY_POINT,
    REPAIR_BACKUP,
    KEEP_POINT,
    RELEASE_POINT,
)
