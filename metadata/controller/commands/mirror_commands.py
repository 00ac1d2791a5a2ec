"""Commands and the reply for mirrors. See also `all_commands`. A refusal is INVALID_REQUEST."""

from collections.abc import Mapping
from uuid import UUID

import msgspec

from kafkawire.private.mirrors import MirrorProblem, MirrorSettings, MirrorSource, ProblemKind


class SaveMirror(msgspec.Struct, frozen=True):
    """Create a mirror, or replace its settings. Without `source`, the mirror keeps its source."""

    mirror: str
    settings: MirrorSettings
    source: MirrorSource | None = None
    source_cluster_id: str = ""


class DeleteMirror(msgspec.Struct, frozen=True):
    """Delete a mirror whose topics are all promoted. A missing mirror is no error."""

    mirror: str


class SourceTopic(msgspec.Struct, frozen=True):
    """A topic of the source. `leader_epoch` is the highest of its partitions."""

    name: str
    topic_id: bytes
    origins: tuple[str, ...]
    partitions: int
    replication_factor: int
    leader_epoch: int
    configs: Mapping[str, str | None] = {}
    """The changes that the copy's configs need. None removes an override."""
    min_isr: int = 1
    empty_topic_id: UUID | None = None
    """This cluster's topic of the same name, if the topic never had records."""


class SyncMirrorTopics(msgspec.Struct, frozen=True):
    """Create, grow and configure the copies of these topics, independently of each other."""

    mirror: str
    topics: tuple[SourceTopic, ...]


class AttachMirrorTopics(msgspec.Struct, frozen=True):
    """See ATTACH_MIRROR_TOPICS."""

    mirror: str
    topics: tuple[SourceTopic, ...]


class TruncateMirrorTopic(msgspec.Struct, frozen=True):
    """See TRUNCATE_MIRROR_TOPIC. A repeated command removes only records that are then copied again."""

    mirror: str
    topic: SourceTopic
    offsets: Mapping[int, int]


class StopMirrorTopics(msgspec.Struct, frozen=True):
    """See STOP_MIRROR_TOPICS."""

    mirror: str
    topics: tuple[str, ...] | None = None


class PartitionReport(msgspec.Struct, frozen=True):
    """A leader has committed the markers of a promotion at `stop_offset`, or has met a lasting `failure`.

    `log_start` and `log_end` belong to a `stop_offset`. The first is 0 below level 12, and the second is None
    below level 17.
    """

    topic_id: UUID
    partition: int
    leader_epoch: int
    stop_offset: int | None = None
    failure: ProblemKind | None = None
    log_start: int = 0
    log_end: int | None = None


class ReportMirrorPartitions(msgspec.Struct, frozen=True):
    """Store the reports of current leaders. A topic is promoted with its last stop offset."""

    mirror: str
    reports: tuple[PartitionReport, ...]


class NoteCopiedAccess(msgspec.Struct, frozen=True):
    """Change `MirrorRecord.copied_access`."""

    mirror: str
    added: tuple[bytes, ...] = ()
    removed: tuple[bytes, ...] = ()


class MirrorReply(msgspec.Struct, frozen=True):
    """The offset of the decision's last record, and the topics that were refused."""

    offset: int
    problems: tuple[MirrorProblem, ...] = ()


MirrorCommand = (
    SaveMirror
    | DeleteMirror
    | SyncMirrorTopics
    | AttachMirrorTopics
    | TruncateMirrorTopic
    | StopMirrorTopics
    | ReportMirrorPartitions
    | NoteCopiedAccess
)
