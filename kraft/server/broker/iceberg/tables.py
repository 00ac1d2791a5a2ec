"""The cluster's Iceberg tables as the metadata describe them, and the retention that waits for them."""

from typing import NamedTuple

from kafkawire.private.iceberg import TableSettings
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.iceberg.settings import table_settings
from kraft.server.broker.part import Part
from metadata.controller.settings.iceberg import topics_wanting_tables
from metadata.image import EMPTY_IMAGE, MetadataImage, TopicImage
from metadata.records import IcebergTableRecord
from replication.holds import NO_LIMIT, Hold
from replication.partition import LocalReplica


class TopicTable(NamedTuple):
    """A topic that has a table, or wants one. `record` is None until the table has begun."""

    topic: TopicImage
    record: IcebergTableRecord | None
    is_enabled: bool
    awaits_copy: bool
    """Whether the rows are in another bucket or folder. Even a disabled table then needs a writer."""

    @property
    def writer_id(self) -> int | None:
        """The broker that writes the table: the leader of the first partition that has a leader."""
        leaders = (partition.leader for partition in self.topic.partitions if partition.leader >= 0)
        has_work = self.is_enabled or self.awaits_copy
        return next(leaders, None) if has_work and not self.topic.is_restoring else None

    def next_offset(self, partition: int) -> int:
        """The first offset of a partition that the table lacks."""
        offsets = self.record.offsets if self.record else ()
        return offsets[partition] if partition < len(offsets) else 0


class Tables(Part):
    """Follows the newest image, so that a replica has its hold before its first run of retention."""

    def __init__(self, base: BrokerBase) -> None:
        self.image = EMPTY_IMAGE
        self.by_id: dict[bytes, TopicTable] = {}
        self._base = base
        self._enabled_names: set[str] = set()
        self._held: set[bytes] = set()
        self.hold = _TableHold(self, base)

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        if image.configs is not self.image.configs:
            self._enabled_names = {topic.name for topic in topics_wanting_tables(image)}
        self.image = image
        records = image.live_iceberg_tables()
        topics = (*map(image.topics.get, self._enabled_names), *map(image.topics.by_id.get, records))
        self.by_id = {
            topic.topic_id.bytes: TopicTable(
                topic,
                records.get(topic.topic_id),
                topic.name in self._enabled_names,
                _awaits_copy(records.get(topic.topic_id), image.bucket.url),
            )
            for topic in topics
            if topic is not None
        }
        held = {topic_id for topic_id, table in self.by_id.items() if table.is_enabled}
        if held != self._held:
            self._held = held
            for replica in self._base.replicas:
                self.replica_added(replica)

    def replica_added(self, replica: LocalReplica) -> None:
        """See `Part`."""
        if replica.key[0] in self._held:
            replica.holds.place(self.hold)
        else:
            replica.holds.release(self.hold)

    def named(self, name: str) -> TopicTable | None:
        """The table of the topic with this name."""
        topic = self.image.topics.get(name)
        return None if topic is None else self.by_id.get(topic.topic_id.bytes)

    def settings(self, topic: TopicImage) -> TableSettings:
        """The settings of a topic's table."""
        return table_settings(self._base.configuration, self.image, topic)


def _awaits_copy(record: IcebergTableRecord | None, url: str) -> bool:
    if record is None or not record.version.metadata:
        return False
    return record.url != url or record.version.folder != record.folder


class _TableHold(Hold[LocalReplica]):
    """Keeps the records that the table lacks. The cleaner keeps their tombstones too.

    No table may stop a producer. So the hold ends when the table has been behind for `iceberg.max.lag.ms`,
    and on a disk that is nearly full. The writer then finds a gap, and reports the gap.
    """

    def __init__(self, tables: Tables, base: BrokerBase) -> None:
        super().__init__("iceberg table")
        self._tables = tables
        self._directories = base.directories

    def deletable_end(self, replica: LocalReplica) -> int:
        """See `Hold`."""
        topic_id, partition = replica.key
        table = self._tables.by_id.get(topic_id)
        directories = self._directories
        if (
            table is None
            or not table.is_enabled
            or directories.reserve.volume_of(replica.log.directory).is_tight
        ):
            return NO_LIMIT
        if table.record is None:
            return 0 if self._tables.image.bucket.url else NO_LIMIT  # with a bucket, the table begins at once
        lag_ms = directories.expiry.now_ms() - table.record.current_ms
        if lag_ms >= self._tables.settings(table.topic).max_lag_ms:
            return NO_LIMIT
        return table.next_offset(partition)
