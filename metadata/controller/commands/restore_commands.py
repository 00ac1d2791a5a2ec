"""Commands for restores. See also `all_commands`. Each gets a `BucketReply`, and may be repeated."""

from collections.abc import Mapping
from typing import NamedTuple
from uuid import UUID

import msgspec

from metadata.records import IcebergTableRecord, MirroredTopicRecord, TopicOrigin


class BackupSource(msgspec.Struct, frozen=True):
    """A catalog's name and number. `urls` are the backup, and then its own origins."""

    urls: tuple[str, ...]
    catalog: str
    number: int


class BackedUpTopic(msgspec.Struct, frozen=True):
    """A topic of a catalog, under the `name` that it gets."""

    name: str
    source_topic_id: UUID
    partitions: int
    replication_factor: int
    configs: Mapping[str, str]
    origin: TopicOrigin = TopicOrigin.NAMED
    mirrored: MirroredTopicRecord | None = None
    default_min_isr: int | None = None


class BeginRestore(msgspec.Struct, frozen=True):
    """Let an unused cluster begin as a backup. The first command counts. Raises POLICY_VIOLATION.

    The encoded `records` keep the ids and the leader epochs above those of the origin.
    """

    source: BackupSource
    records: tuple[bytes, ...]


class ImportMetadata(msgspec.Struct, frozen=True):
    """Add encoded records and topics of the catalog, unless the restore is complete."""

    source: BackupSource
    records: tuple[bytes, ...] = ()
    topics: tuple[BackedUpTopic, ...] = ()


class CompleteRestore(msgspec.Struct, frozen=True):
    """All metadata are imported, and brokers may serve."""


class SideTopic(msgspec.Struct, frozen=True):
    """A priority or delay topic. See `RestoreOneTopic` for the `table`."""

    topic: BackedUpTopic
    table: IcebergTableRecord | None = None


class RestoreOneTopic(msgspec.Struct, frozen=True):
    """Create a topic from a catalog of the cluster's own bucket. Raises as the creation of a topic fails."""

    source: BackupSource
    topic: BackedUpTopic
    validate_only: bool = False
    table: IcebergTableRecord | None = None
    """The topic's Iceberg table, apart from the new topic id. Needs level 15."""
    with_groups: bool = False
    """Whether the topics serve only after `ReportRestoredGroups`. Needs level 18."""
    side_topics: tuple[SideTopic, ...] = ()
    """The topic's priority and delay topics, which are created together with it. Needs level 18."""


class ReportRestoredGroups(msgspec.Struct, frozen=True):
    """The groups of a restored topic have their positions, so the topic may serve."""

    topic_id: UUID


class BuiltPartition(NamedTuple):
    """A leader's report: the replicas `built` have the restored log."""

    topic_id: UUID
    partition: int
    partition_epoch: int
    built: tuple[int, ...]


class ReportBuiltLogs(msgspec.Struct, frozen=True):
    """End the restore of these partitions. A report with an old partition epoch is ignored."""

    partitions: tuple[BuiltPartition, ...]
    now_ms: int


class HandOverUnbuilt(msgspec.Struct, frozen=True):
    """A leader has no room to build its log. The leader builds nothing until the partition epoch rises."""

    topic_id: UUID
    partition: int
    partition_epoch: int


RestoreCommand = (
    BeginRestore
    | ImportMetadata
    | CompleteRestore
    | RestoreOneTopic
    | ReportRestoredGroups
    | ReportBuiltLogs
    | HandOverUnbuilt
)
