"""The calls of `kraft backups`. Any broker answers. Times are milliseconds since 1970."""

from typing import Annotated, Final, Literal

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall

KEPT_FAULT: Final = "the kept point"
"""The beginning of each problem about a kept point that is damaged, lost, or cannot be checked."""
OVERDUE_ERASURE: Final = "erasure from the disk is overdue"
"""The beginning of each problem that concerns a broker's disks, and not the bucket."""

BackupEnd = Literal["restored", "turned off", "removed"]
"""The cluster is a restore without a new URL; its URL is set to the empty value; or that key was deleted."""


class RestorePoint(msgspec.Struct, frozen=True):
    """A catalog. Unless it `is_whole`, some partitions are from an earlier moment."""

    number: int
    time_ms: int
    is_whole: bool = True


class NewerData(msgspec.Struct, frozen=True):
    """The data in the bucket beyond a chosen point, up to the point `newest`. `records` counts offsets."""

    newest: RestorePoint
    records: int
    is_lower_bound: bool = False
    """Whether some of the later catalogs were not read."""
    catalog: str | None = None
    """The object's name, if the number of `newest` would choose an earlier attempt at that number."""


class BackupProblem(msgspec.Struct, frozen=True):
    """One line that names a cause, and the broker that has met the problem."""

    broker_id: int
    message: str
    is_backlog: bool = False
    """Whether the line only names an upload or a restore that takes its time."""


class TopicInBucket(msgspec.Struct, frozen=True):
    """The bytes of a topic in the newest catalog, and the number of partitions that are behind there."""

    name: str
    size: int
    behind: int = 0
    is_restoring: bool = False
    needs_origin: str | None = None
    """The backup from which a restored topic still reads, or a tiered topic during a move."""
    is_left_out: bool = False
    """Whether the topic has `backup.enable=false`."""


class BackupStatus(msgspec.Struct, frozen=True):
    """The state of the backup. `url` is None in a cluster without a bucket."""

    url: str | None = None
    restore_point: RestorePoint | None = None
    age_ms: int | None = None
    """The time since the newest restore point last equalled the cluster. An idle cluster does not age."""
    interval_ms: int = 0
    retention_ms: int = 0
    lacks_secrets: bool = False
    """Whether the cluster has secrets, and no key to encrypt them."""
    problems: tuple[BackupProblem, ...] = ()
    topics: tuple[TopicInBucket, ...] = ()
    """Only the topics that the caller may describe."""
    ended: BackupEnd | None = None
    """Set if the cluster, or the cluster from which it was restored, had a backup, and `url` is None."""
    forgets_within_ms: int | None = None
    """The time within which a removed record leaves the bucket, except for the kept points that have it."""
    schedule: dict[str, int] = {}
    """The number of points that the schedule keeps, by period, such as `daily`."""
    moving_to: str | None = None
    """The bucket that will replace `url`, once it has a complete copy that has been read back."""


class CreateBackup(msgspec.Struct, frozen=True):
    """Asks for a restore point with all that is acknowledged. Repeat the call with the reply's `ticket`."""

    ticket: str = ""
    despite_damage: bool = False
    """Whether a restore point counts although the bucket has known damage. A repair verifies it anyway."""


class CheckBackups(msgspec.Struct, frozen=True):
    """Asks for the state of the backup after a look at the store, which may take `timeout_ms`."""

    timeout_ms: Annotated[int, msgspec.Meta(ge=1, le=60_000)] = 5000


class CreatedBackup(msgspec.Struct, frozen=True):
    """The reply comes within some seconds, without a restore point if that is not ready yet."""

    ticket: str
    restore_point: RestorePoint | None = None
    problems: tuple[BackupProblem, ...] = ()


class RestoreTopic(msgspec.Struct, frozen=True):
    """Restores `topic` as `name`, from the catalog `number` or the last one up to `at_ms`.

    Without both, the newest catalog that has the topic counts. If several topics have had the name, the
    latest one counts, or the one with `topic_id`.
    """

    topic: str
    name: str
    at_ms: int | None = None
    number: int | None = None
    validate_only: bool = False
    topic_id: str | None = None
    untiered: bool = False
    """Whether a tiered topic loses its keys of tiering, so that each replica downloads all records."""


class TopicInBackup(msgspec.Struct, frozen=True):
    """One of several topics that have had the same name, with its records in its last restore point."""

    topic_id: str
    last_point: RestorePoint
    records: int


class RestoredTopic(msgspec.Struct, frozen=True):
    """What the restore brings back. `TopicInBucket.is_restoring` ends when the topic can be read."""

    restore_point: RestorePoint
    partitions: int
    replication_factor: int
    size: int
    grace_ms: int = -1
    """The time after the restore from which records expire by their old times; negative for never."""
    was_mirrored: bool = False
    has_tasks: bool = False
    topic_id: str | None = None
    """The topic's id in the backup. 0.10.0 sends neither this field nor the following ones."""
    records: int | None = None
    behind: int = 0
    """The topic's partitions that are from an earlier moment than the restore point."""
    may_split_transactions: bool = False
    newer: NewerData | None = None
    """The topic's records in later points."""
    other_topics: tuple[TopicInBackup, ...] = ()
    """The latest of the `other_topic_count` other topics in the backup that have had the name."""
    other_topic_count: int = 0
    table_rows: int | None = None
    """The rows of the Iceberg table that returns with the topic."""
    table_warning: str | None = None
    """The reason why the topic's table does not return."""
    with_groups: bool = False
    """Whether each group and queue gets its position of the restore point."""
    side_topics: tuple[str, ...] = ()
    """The priority and delay topics that return with the topic. `size` and `records` include them."""
    left_out: tuple[str, ...] = ()
    """The priority and delay topics that neither return nor exist."""
    left_as_they_are: tuple[str, ...] = ()
    """The priority and delay topics that exist, and so do not go back to the restore point."""


DESCRIBE_BACKUPS: Final = PrivateCall(
    "backups.describe", Nothing, BackupStatus, AclOperation.DESCRIBE, changes=False
)
GLANCE_AT_BACKUPS: Final = PrivateCall(
    "backups.glance", Nothing, BackupStatus, AclOperation.DESCRIBE, changes=False
)
"""As DESCRIBE_BACKUPS, but without the problems of other brokers, so that no silent broker delays it."""
CHECK_BACKUPS: Final = PrivateCall(
    "backups.check", CheckBackups, BackupStatus, AclOperation.DESCRIBE, changes=False
)
"""As DESCRIBE_BACKUPS, but the broker asks the store first. For commands, and not for views that poll."""
CREATE_BACKUP: Final = PrivateCall(
    "backups.create",
    CreateBackup,
    CreatedBackup,
    AclOperation.ALTER,
    changes=True,
    is_poll=lambda asked: bool(asked.ticket),
)
RESTORE_TOPIC: Final = PrivateCall(
    "backups.restore_topic",
    RestoreTopic,
    RestoredTopic,
    AclOperation.ALTER,
    changes=True,
    is_preview=lambda asked: asked.validate_only,
)
