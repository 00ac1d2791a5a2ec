"""The calls that create, change and observe mirrors (KIP-1279).

Any broker takes a change, and replies when its own metadata have the change. A refusal is INVALID_REQUEST,
and its message names the next step. None stands for an unknown number. Times are milliseconds since 1970.
"""

from collections.abc import Iterable
from enum import Enum
from fnmatch import fnmatchcase
from typing import Any, Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall

MAX_TOPICS_PER_CALL: Final = 500
MAX_DIFFERENCES: Final = 100
"""The partitions that are named for one group."""
TOPIC_DUTY: Final = -1
"""The copy of topics, configs, ACLs and quotas, which is the duty of the active broker with the lowest id."""


class MirrorState(Enum):
    """The state of a mirror's topic. Producers may write only to a STOPPED topic."""

    PREPARING = "preparing"
    """The topic has records of its own, and copies nothing before TRUNCATE_MIRROR_TOPIC."""
    MIRRORING = "mirroring"
    STOPPING = "stopping"
    """A promotion waits until the leaders have ended the copied transactions."""
    STOPPED = "stopped"


class ProblemKind(Enum):
    """The reason why something does not follow the source."""

    UNREACHABLE = "unreachable"
    LOGIN = "login"
    """TLS or SASL has failed."""
    DENIED = "denied"
    """The source's ACLs refuse a read."""
    OTHER_CLUSTER = "other-cluster"
    """Another cluster answers at the source's address."""
    CIRCLE = "circle"
    """The source's topic is a mirror of this cluster."""
    TOPIC_EXISTS = "topic-exists"
    """This cluster's topic has records or more partitions, or belongs to another mirror."""
    REFUSED = "refused"
    """This cluster does not take a topic, an offset, an ACL or a quota."""
    DELETED = "deleted"
    RECREATED = "recreated"
    DIVERGED = "diverged"
    """The copy has records that the source has lost or replaced."""
    PASSED = "passed"
    """The source has deleted records before they were copied. Only earlier releases stop for that."""
    MISSED_TOMBSTONES = "missed-tombstones"
    """The source has compacted records that the copy got too late. From level 12 on, the copy goes on."""
    DAMAGED = "damaged"
    OLD_FORMAT = "old-format"
    UNWRITABLE = "unwritable"
    """The copy lacks in-sync replicas or disk space."""
    SCHEMAS = "schemas"
    """The source's registry is not found or not understood, or this registry refuses a part of it."""


class MirrorProblem(msgspec.Struct, frozen=True):
    """A problem of the whole mirror, of a topic, or of one partition."""

    kind: ProblemKind
    detail: str
    topic: str | None = None
    partition: int | None = None


class TokenIssuer(msgspec.Struct, frozen=True):
    """An OAuth endpoint. `login` is the value of HTTP's basic authentication, and `authorities` are PEM."""

    url: str
    login: str
    scope: str = ""
    authorities: str | None = None


class MirrorSource(msgspec.Struct, frozen=True):
    """The source's address and the login there. No field names a file or a program of a broker.

    `authorities` are PEM, or None for the system's. `identity` is a certificate chain and its key, as PEM.
    OAUTHBEARER takes its tokens from `issuer`; without an issuer, `password` is the token.
    AWS_MSK_IAM signs with each broker's own AWS credentials, for the `region` in `extensions`.
    GSSAPI uses each broker's own keytab, for the service whose `name` and `domain` are in `extensions`.
    """

    bootstrap: str
    uses_tls: bool = False
    authorities: str | None = None
    checks_hostname: bool = True
    identity: str = ""
    key_password: str = ""
    mechanism: str = ""
    username: str = ""
    password: str = ""
    extensions: dict[str, str] = {}
    issuer: TokenIssuer | None = None

    def __repr__(self) -> str:
        return f"MirrorSource({self.bootstrap!r})"

    def without_secrets(self) -> MirrorSource:
        """The fields that may be shown."""
        return MirrorSource(self.bootstrap, self.uses_tls, mechanism=self.mechanism, username=self.username)


class MirrorSettings(msgspec.Struct, frozen=True):
    """The things that a mirror copies. `topics`, `excluded` and `groups` are names or shell patterns.

    `throttle` is bytes a second for each broker. Without a `replication_factor`, a new topic gets the
    source's factor as far as there are machines, and at least this cluster's default.
    """

    topics: tuple[str, ...] = ("*",)
    excluded: tuple[str, ...] = ()
    groups: tuple[str, ...] = ("*",)
    acls: bool = False
    quotas: bool = False
    throttle: int | None = None
    replication_factor: int | None = None
    is_paused: bool = False
    refresh_ms: int = 5000
    """The pause between two comparisons of topics, configs, groups, ACLs and quotas."""
    schemas: bool = False
    schemas_topic: str = ""
    """The log of the source's registry. The default is kraft-node's own topic, or else `_schemas`."""

    def covers_topic(self, name: str) -> bool:
        """No wildcard matches a leading `__`, which marks a cluster's own topics."""
        patterns = [
            pattern for pattern in self.topics if pattern.startswith("__") or not name.startswith("__")
        ]
        is_wanted = any(fnmatchcase(name, pattern) for pattern in patterns)
        return is_wanted and not any(fnmatchcase(name, pattern) for pattern in self.excluded)

    def covers_group(self, group_id: str) -> bool:
        return any(pattern == group_id or fnmatchcase(group_id, pattern) for pattern in self.groups)


class PutMirror(msgspec.Struct, frozen=True):
    """Create a mirror, or replace its settings.

    Without `source`, an existing mirror keeps its source, and only `validate_only` asks that source. A new
    address needs the whole login again, so nobody can send a stored password elsewhere. A new source must be
    the same cluster.
    """

    name: str
    settings: MirrorSettings
    source: MirrorSource | None = None
    validate_only: bool = False

    def without_secrets(self) -> PutMirror:
        return msgspec.structs.replace(self, source=self.source and self.source.without_secrets())


class PlannedTopic(msgspec.Struct, frozen=True):
    """A topic that the mirror takes. `left_out` are the topic's own configs that will not come along."""

    name: str
    partitions: int
    left_out: tuple[str, ...] = ()


class MirrorPlan(msgspec.Struct, frozen=True):
    """The source as a broker sees it. `problems` has the topics that the mirror cannot take."""

    source_cluster_id: str
    topics: tuple[PlannedTopic, ...] = ()
    problems: tuple[MirrorProblem, ...] = ()


class ListedTopic(msgspec.Struct, frozen=True):
    """A topic that is or was mirrored. The topic keeps this entry after its mirror is deleted.

    `stop_offsets` has the end of the copied records in each partition, from the promotion on. Abort markers
    may follow there. `origins` has the source's cluster id, and then the ids of that cluster's own
    sources. `source_topic_id` is hexadecimal, and all zeros for a source without topic ids.
    """

    name: str
    mirror: str
    state: MirrorState
    partitions: int
    origins: tuple[str, ...]
    source_topic_id: str
    stop_offsets: dict[int, int] = {}
    stopped_ms: int | None = None
    missed_tombstones: tuple[int, ...] = ()
    """The partitions that may keep keys which the source has deleted."""


class ListedMirror(msgspec.Struct, frozen=True):
    """A mirror, without its secrets. A mirror `is_stopped` after a promotion of the whole mirror."""

    name: str
    source: MirrorSource
    source_cluster_id: str
    settings: MirrorSettings
    is_stopped: bool = False


class MirrorListing(msgspec.Struct, frozen=True):
    """The mirrors and their topics in a broker's metadata."""

    mirrors: tuple[ListedMirror, ...] = ()
    topics: tuple[ListedTopic, ...] = ()


class ProgressQuery(msgspec.Struct, frozen=True):
    """With `refreshes`, the broker first copies topics, configs and groups, and asks for the source's ends.

    Each `source_end` is then from after the call began, or None. A paused mirror only asks for the ends.
    """

    name: str
    refreshes: bool = False


class PartitionProgress(msgspec.Struct, frozen=True):
    """A partition at its leader. `end` is the high watermark.

    `lag_ms` is the time since the copy was last complete, or else the age of its newest record.
    `open_transaction` is the first offset of the oldest copied transaction without a marker.
    """

    topic: str
    partition: int
    start: int
    end: int
    source_end: int | None = None
    lag_ms: int | None = None
    open_transaction: int | None = None
    is_outdated: bool = False
    """Whether the source has not answered of late, so that it may end after `source_end`."""


class GroupState(Enum):
    """The result of the last comparison of a group's offsets with the source's."""

    SYNCED = "synced"
    BEHIND = "behind"
    """The group is ahead of the copied records, the copy of its offsets has failed, or it has differences."""
    MOVED = "moved"
    """The group has members or offsets of its own in this cluster. The mirror leaves those offsets alone."""


class OffsetDifference(msgspec.Struct, frozen=True):
    """A group's own offset here that is lower or older than the source's. `here` is -1 without an offset."""

    topic: str
    partition: int
    here: int
    source: int


class GroupProgress(msgspec.Struct, frozen=True):
    """A group of the source with offsets in the mirrored `topics`.

    `repeated_tasks` counts a queue's tasks that are finished at the source, and may run again here.
    """

    group_id: str
    state: GroupState
    topics: tuple[str, ...]
    is_queue: bool = False
    is_active_at_source: bool = False
    differences: tuple[OffsetDifference, ...] = ()
    repeated_tasks: int | None = 0


class LateRecords(msgspec.Struct, frozen=True):
    """Offsets from `start` up to `end` that the source has, and the promoted copy lacks."""

    topic: str
    partition: int
    start: int
    end: int


class RegistryEntry(msgspec.Struct, frozen=True):
    """A version of a subject. With the version 0, the config of a subject or of a context."""

    subject: str
    version: int = 0
    schema_id: int = 0

    def __str__(self) -> str:
        if self.version:
            return f"version {self.version} of {self.subject}"
        return f"the config of {self.subject or ':.:'}"


class LateChanges(msgspec.Struct, frozen=True):
    """The differences between the promoted topics and the source.

    `groups` are ahead at the source. `deleted` names the topics that the source has deleted, and perhaps
    created again. `unknown` has a reason for each part that could not be compared.
    """

    records: tuple[LateRecords, ...] = ()
    groups: tuple[GroupProgress, ...] = ()
    deleted: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()
    deleted_schemas: tuple[RegistryEntry, ...] = ()
    """The copied entries that this registry has deleted since the promotion, and the source still has."""


class MirrorProgress(msgspec.Struct, frozen=True):
    """One broker's share of a mirror: its groups, and the partitions that it leads and that are not STOPPED.

    A reply to a query that `refreshes` also has the STOPPED partitions, each with its `source_end`.
    Several brokers may report the same problem of the whole mirror.
    """

    partitions: tuple[PartitionProgress, ...] = ()
    groups: tuple[GroupProgress, ...] = ()
    problems: tuple[MirrorProblem, ...] = ()
    copied_bytes: int = 0
    schema_versions: int | None = None
    """The versions of the source's registry, if this broker is the coordinator and has copied them all."""
    blind_spots: tuple[str, ...] = ()
    """Clauses on the things that the source may hide from the mirror's login."""
    late: LateChanges | None = None
    """None unless the query `refreshes`. Brokers before 0.11.0 always leave it out."""
    skipped: dict[str, int] = {}
    """The offsets of each topic that the source had deleted before this broker could copy them."""
    schema_warnings: tuple[str, ...] = ()
    """Clauses on the copied schemas that this registry cannot parse, and on deletions that may not follow."""
    left_to_others: tuple[int, ...] = ()
    """The duties that this broker has not had throughout a query that `refreshes`.

    A duty is a partition of `__consumer_offsets` with its groups, or TOPIC_DUTY.
    """


def is_every_duty_done(shares: Iterable[MirrorProgress]) -> bool:
    """Whether some broker has done each duty of a refresh.

    Each broker goes by its own metadata. After a failover, the new coordinator may not know its role yet, and
    then no share has its groups. Without this check, those groups would pass for copied.
    """
    left = [set(share.left_to_others) for share in shares]
    return not left or not set.intersection(*left)


class MirrorTopics(msgspec.Struct, frozen=True):
    """Up to MAX_TOPICS_PER_CALL topics of a mirror; None for the whole mirror."""

    name: str
    topics: tuple[str, ...] | None = None


class TopicTruncation(msgspec.Struct, frozen=True):
    """Truncate each named partition at its offset, and copy from there on. 0 copies a partition anew.

    Each replica keeps up to 64 MiB of the truncated records as a stray log.
    """

    name: str
    topic: str
    offsets: dict[int, int] = {}


class ComparedRange(msgspec.Struct, frozen=True):
    """A partition's offsets from `start` up to `end`, of which one call compares about `max_bytes`."""

    name: str
    topic: str
    partition: int
    start: int
    end: int
    max_bytes: int = 4 << 20


class RangeComparison(msgspec.Struct, frozen=True):
    """The result up to `next_offset`. The range is done when `next_offset` has reached its end.

    `equal` counts the offsets whose checksums agree. `skipped` counts those that either side has deleted or
    compacted. With `differs`, the copy's batch at `next_offset` is not the source's.
    """

    next_offset: int
    equal: int = 0
    skipped: int = 0
    differs: bool = False


_ALTER = AclOperation.ALTER
_DESCRIBE = AclOperation.DESCRIBE

PUT_MIRROR: Final = PrivateCall(
    "mirrors.put", PutMirror, MirrorPlan, _ALTER, changes=True, audited=PutMirror.without_secrets
)
DELETE_MIRROR: Final = PrivateCall("mirrors.delete", str, Nothing, _ALTER, changes=True)
"""Forgets a mirror and its secrets. Refused while a topic of the mirror is not STOPPED."""
STOP_MIRROR_TOPICS: Final = PrivateCall("mirrors.stop", MirrorTopics, Nothing, _ALTER, changes=True)
"""Begins a promotion, without any check. A PREPARING topic is STOPPED at once, and has no stop offsets."""
ATTACH_MIRROR_TOPICS: Final = PrivateCall("mirrors.attach", MirrorTopics, Nothing, _ALTER, changes=True)
"""Makes writable topics PREPARING, and lets a stopped mirror run again. Open transactions can still end."""
TRUNCATE_MIRROR_TOPIC: Final = PrivateCall("mirrors.truncate", TopicTruncation, Nothing, _ALTER, changes=True)
"""Lets a PREPARING or MIRRORING topic follow the source. Ends DIVERGED, PASSED and MISSED_TOMBSTONES."""
ADOPT_MIRROR_ACCESS: Final = PrivateCall("mirrors.adopt_access", str, Nothing, _ALTER, changes=True)
"""Lets a mirror change and delete the ACLs and quotas that this cluster has now, if it copies their kind."""
LIST_MIRRORS: Final = PrivateCall("mirrors.list", Nothing, MirrorListing, _DESCRIBE, changes=False)
DESCRIBE_MIRROR: Final = PrivateCall(
    "mirrors.describe", ProgressQuery, MirrorProgress, _DESCRIBE, changes=False
)
"""Goes to each broker. In this reply and in the listing, ACLs may hide some topics and groups."""
COMPARE_MIRROR: Final = PrivateCall(
    "mirrors.compare", ComparedRange, RangeComparison, _DESCRIBE, changes=False
)
"""Goes to the leader, and needs READ on the topic. A failure of the source is NETWORK_EXCEPTION."""

MIRROR_CALLS: Final[tuple[PrivateCall[Any, Any], ...]] = (
    PUT_MIRROR,
    DELETE_MIRROR,
    STOP_MIRROR_TOPICS,
    ATTACH_MIRROR_TOPICS,
    TRUNCATE_MIRROR_TOPIC,
    ADOPT_MIRROR_ACCESS,
    LIST_MIRRORS,
    DESCRIBE_MIRROR,
    COMPARE_MIRROR,
)
