"""The rules by which the backup coordinator turns a snapshot point into a catalog."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple
from uuid import UUID

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.steps import Steps
from logstore.remote.remote_log import RemoteLog
from metadata.controller.settings.tiering import is_left_out
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE, MetadataImage, TopicImage
from metadata.records import RemoveIcebergTableRecord, RemoveTopicRecord
from metadata.replay import replay
from replication.backups.catalog import Catalog, CatalogTopic
from replication.backups.moments import Obstacle, SnapshotPoint

CLOCK_TOLERANCE_MS: Final = 60_000
MAX_LAGS: Final = 20

_TRANSIENT_FIELDS: Final = (
    "offset",
    "brokers",
    "topics",
    "next_producer_id",
    "leader_epoch_floor",
    "unregistered_brokers",
    "autopilot",
    "admitted_nodes",
    "controller_marks",
    "bucket",
    "kept_points",
    "last_cleanings",
    "deleted_topics",
)
"""Fields of an image that restarts, elections and the rounds themselves change."""


class Lag(NamedTuple):
    """The partitions that are behind for one reason, and the first of them."""

    topic: str
    partition: int
    partitions: int
    reason: str
    is_backlog: bool = False

    def line(self, *, names_topic: bool = True) -> str:
        """The line for an operator."""
        first = f"{self.topic}-{self.partition}" if names_topic else "one partition"
        rest = f"and {self.partitions - 1} more are" if self.partitions > 1 else "is"
        return f"{first} {rest} behind: {self.reason}"


def coordinator_of(image: MetadataImage) -> int | None:
    """The backup coordinator is the active broker with the lowest id."""
    return min((broker.broker_id for broker in image.brokers.values() if broker.active), default=None)


def is_coordinator(image: MetadataImage, broker_id: int) -> bool:
    """Whether a broker coordinates the backup. With images of different age, two brokers may think so."""
    return bool(image.bucket.url) and coordinator_of(image) == broker_id


def restore_alike(old: MetadataImage, new: MetadataImage) -> bool:
    """Whether two images differ in nothing that needs a new restore point."""

    def saved(topic: TopicImage | None) -> object:
        return topic and (
            topic.topic_id,
            len(topic.partitions),
            topic.replication_factor,
            topic.mirrored,
            topic.restored,
        )

    changed = MetadataDelta(old, new).changed_topics
    if len(old.topics) != len(new.topics) or any(
        saved(changed_topic) != saved(old.topics.get(changed_topic.name)) for changed_topic in changed
    ):
        return False
    transient = {name: getattr(EMPTY_IMAGE, name) for name in _TRANSIENT_FIELDS}
    return replace(old, **transient) == replace(new, **transient)


def clock_error_ms(leads_ms: Sequence[int]) -> int:
    """The time by which the coordinator's clock is ahead of most clocks; 0 within the tolerance.

    `leads_ms` says for each machine how far its clock is ahead of the coordinator's. With the leads 0, 99 s
    and 99 s, the coordinator is 99 s behind. Of two middle clocks, the earlier one counts.
    """
    median = sorted(leads_ms)[(len(leads_ms) - 1) // 2] if leads_ms else 0
    return -median if abs(median) > CLOCK_TOLERANCE_MS else 0


def pending_topics(snapshot: SnapshotPoint, before: Catalog | None) -> frozenset[bytes]:
    """The topics that a restore point may leave out, so that one topic's restore does not stop the backup.

    The restore point is that of a cluster in which these topics were just deleted.
    """

    def is_pending(topic_id: bytes) -> bool:
        if before is not None and topic_id in before.topics:
            return before.topics[topic_id].is_pending
        topic = snapshot.image.topics.find(topic_id)
        return bool(topic and topic.restored and topic.restored.source_topic_id != topic.topic_id)

    return frozenset(filter(is_pending, {topic_id for topic_id, _ in snapshot.behind}))


def is_whole(snapshot: SnapshotPoint, before: Catalog | None) -> bool:
    """Whether the snapshot point gives a whole catalog: only partitions of pending topics are behind."""
    return pending_topics(snapshot, before).issuperset(topic_id for topic_id, _ in snapshot.behind)


def is_newly_whole(snapshot: SnapshotPoint, before: Catalog) -> bool:
    """Whether the snapshot point gives a whole catalog that is worth writing even without new records.

    That is so if `before` is partial, as when an offline partition has returned unchanged. It is also so if
    the pending topics differ, as when a topic's restore has ended.
    """
    pending = {topic_id for topic_id, topic in before.topics.items() if topic.is_pending}
    return is_whole(snapshot, before) and (
        not before.name.is_whole or pending != pending_topics(snapshot, before)
    )


def without_pending(image: MetadataImage, topics: Mapping[bytes, CatalogTopic]) -> MetadataImage:
    """The metadata of a catalog with these topics. A pending topic's table must not look deleted."""
    pending = [UUID(bytes=key) for key, topic in topics.items() if topic.is_pending]
    folders = (table.folder for table in image.iceberg_tables.values() if table.topic_id in pending)
    return replay(
        image, [*map(RemoveTopicRecord, pending), *map(RemoveIcebergTableRecord, folders)], image.next_offset
    )


def catalog_topics(
    snapshot: SnapshotPoint,
    before: Catalog | None,
    remote_log: Callable[[TopicIdPartition], RemoteLog | None],
) -> Steps[dict[bytes, CatalogTopic]]:
    """The topics of the snapshot point's catalog."""
    topics = {}
    pending = pending_topics(snapshot, before)
    for topic in snapshot.image.topics:
        topic_id = topic.topic_id.bytes
        logs = []
        behind = []
        if is_left_out(snapshot.image.configs.topic(topic.name)):
            topics[topic_id] = _left_out_topic(snapshot, before, topic)
            yield
            continue
        for index in range(len(topic.partitions)):
            logs.append(remote_log((topic_id, index)) or RemoteLog())
            if (topic_id, index) in snapshot.behind:
                behind.append(index)
            yield
        topics[topic_id] = CatalogTopic(topic.name, tuple(logs), tuple(behind), topic_id in pending)
    return topics


def _left_out_topic(snapshot: SnapshotPoint, before: Catalog | None, topic: TopicImage) -> CatalogTopic:
    """A topic without records. Its end offsets keep the groups' offsets valid after a restore."""
    ends = []
    for index in range(len(topic.partitions)):
        key = topic.topic_id.bytes, index
        last_known = 0 if before is None else before.restored_log(key).end_offset
        ends.append(snapshot.left_out_ends.get(key, last_known))
    return CatalogTopic(topic.name, (RemoteLog(),) * len(ends), left_out_ends=tuple(ends))


def has_progress(before: Catalog | None, topics: Mapping[bytes, CatalogTopic]) -> bool:
    """Whether some remote log differs from that of the catalog before."""
    if before is None or before.topics.keys() != topics.keys():
        return True
    return any(topic.partitions != before.topics[key].partitions for key, topic in topics.items())


def origins(image: MetadataImage) -> tuple[str, ...]:
    """The other backups from which restored topics still read."""
    urls = (url for _, restored in image.topics.restored() for url in restored.urls)
    return tuple(url for url in dict.fromkeys(urls) if url != image.bucket.url)


def added_restored_logs(
    image: MetadataImage, before: Catalog | None, catalog: Catalog
) -> dict[TopicIdPartition, RemoteLog]:
    """The remote logs of restored topics that the catalog is the first to have. They make it a revival."""
    added = {}
    for topic_id in (topic.topic_id.bytes for topic, _ in image.topics.restored()):
        for index, log in enumerate(catalog.topics[topic_id].partitions):
            earlier = before.remote_log((topic_id, index)) if before else None
            if log.end_offset and not (earlier and earlier.end_offset):
                added[topic_id, index] = log
    return added


def lags(snapshot: SnapshotPoint) -> Steps[tuple[Lag, ...]]:
    """The partitions that are behind, by reason."""
    found: dict[str, Lag] = {}
    for (topic_id, index), obstacle in snapshot.behind.items():
        topic = snapshot.image.topics.find(topic_id)
        assert topic is not None
        reason = obstacle.value.format(topic.partitions[index].leader)
        is_backlog = obstacle in (Obstacle.NOT_UPLOADED, Obstacle.RESTORING)
        lag = found.get(reason, Lag(topic.name, index, 0, reason, is_backlog))
        found[reason] = lag._replace(partitions=lag.partitions + 1)
        yield
    return tuple(found.values())[:MAX_LAGS]


def is_worth_retaking(snapshot: SnapshotPoint) -> bool:
    """Whether partitions are behind, and only for reasons that may be gone in a moment."""
    brief = {Obstacle.NOT_HELD, Obstacle.NEW_LEADER, Obstacle.UNCOMMITTED}
    found = set(snapshot.behind.values()) - {Obstacle.RESTORING}
    return bool(found) and found <= brief
