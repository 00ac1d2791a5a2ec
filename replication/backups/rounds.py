"""The rules by which the backup coordinator turns a cut into a catalog."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple
from uuid import UUID

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.steps import Steps
from logstore.remote.remote_log import RemoteLog
from metadata.controller.settings.tiering import is_left_out
from metadata.image import EMPTY_IMAGE, MetadataImage, TopicImage
from metadata.records import RemoveTopicRecord
from metadata.replay import replay
from replication.backups.catalog import Catalog, CatalogTopic
from replication.backups.moments import Cut, Obstacle

CLOCK_TOLERANCE_MS: Final = 60_000
MAX_LAGS: Final = 20

_PASSING_FIELDS: Final = (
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
    return min((each.broker_id for each in image.brokers.values() if each.active), default=None)


def is_coordinator(image: MetadataImage, broker_id: int) -> bool:
    """Whether a broker coordinates the backup. With images of different age, two brokers may think so."""
    return bool(image.bucket.url) and coordinator_of(image) == broker_id


def restorable(image: MetadataImage) -> object:
    """The share of the metadata whose change needs a new restore point, for comparisons."""
    topics = {
        each.name: (
            each.topic_id,
            len(each.partitions),
            each.replication_factor,
            each.mirrored,
            each.restored,
        )
        for each in image.topics
    }
    return topics, replace(image, **{name: getattr(EMPTY_IMAGE, name) for name in _PASSING_FIELDS})


def clock_error_ms(leads_ms: Sequence[int]) -> int:
    """The coordinator's distance from most clocks, if it is far. `leads_ms` has a lead for each machine."""
    median = sorted(leads_ms)[(len(leads_ms) - 1) // 2] if leads_ms else 0
    return -median if abs(median) > CLOCK_TOLERANCE_MS else 0


def pending_topics(cut: Cut, before: Catalog | None) -> frozenset[bytes]:
    """The topics that a restore point may leave out, so that one topic's restore does not stop the backup.

    The restore point is that of a cluster in which these topics were just deleted.
    """

    def is_pending(topic_id: bytes) -> bool:
        if before is not None and topic_id in before.topics:
            return before.topics[topic_id].is_pending
        topic = cut.image.topics.find(topic_id)
        return bool(topic and topic.restored and topic.restored.source_topic_id != topic.topic_id)

    return frozenset(filter(is_pending, {topic_id for topic_id, _ in cut.behind}))


def is_whole(cut: Cut, before: Catalog | None) -> bool:
    """Whether the cut gives a restore point."""
    return pending_topics(cut, before).issuperset(topic_id for topic_id, _ in cut.behind)


def completes(cut: Cut, before: Catalog) -> bool:
    """Whether the cut gives a restore point that the catalog before is not, even with the same records."""
    pending = {topic_id for topic_id, topic in before.topics.items() if topic.is_pending}
    return is_whole(cut, before) and (not before.name.is_whole or pending != pending_topics(cut, before))


def without_pending(image: MetadataImage, topics: Mapping[bytes, CatalogTopic]) -> MetadataImage:
    """The metadata of a catalog with these topics."""
    return replay(
        image,
        [RemoveTopicRecord(UUID(bytes=key)) for key, each in topics.items() if each.is_pending],
        image.next_offset,
    )


def catalog_topics(
    cut: Cut, before: Catalog | None, remote_log: Callable[[TopicIdPartition], RemoteLog | None]
) -> Steps[dict[bytes, CatalogTopic]]:
    """The topics of the cut's catalog."""
    topics, pending = {}, pending_topics(cut, before)
    for topic in cut.image.topics:
        topic_id, logs, behind = topic.topic_id.bytes, [], []
        if is_left_out(cut.image.configs.topic(topic.name)):
            topics[topic_id] = _left_out_topic(cut, before, topic)
            yield
            continue
        for index in range(len(topic.partitions)):
            logs.append(remote_log((topic_id, index)) or RemoteLog())
            if (topic_id, index) in cut.behind:
                behind.append(index)
            yield
        topics[topic_id] = CatalogTopic(topic.name, tuple(logs), tuple(behind), topic_id in pending)
    return topics


def _left_out_topic(cut: Cut, before: Catalog | None, topic: TopicImage) -> CatalogTopic:
    """A topic without records. Its end offsets keep the groups' offsets valid after a restore."""
    ends = []
    for index in range(len(topic.partitions)):
        key = topic.topic_id.bytes, index
        last_known = 0 if before is None else before.restored_log(key).end_offset
        ends.append(cut.left_out_ends.get(key, last_known))
    return CatalogTopic(topic.name, (RemoteLog(),) * len(ends), left_out_ends=tuple(ends))


def has_progress(before: Catalog | None, topics: Mapping[bytes, CatalogTopic]) -> bool:
    """Whether some remote log differs from that of the catalog before."""
    if before is None or before.topics.keys() != topics.keys():
        return True
    return any(topic.partitions != before.topics[key].partitions for key, topic in topics.items())


def origins(image: MetadataImage) -> tuple[str, ...]:
    """The other backups from which restored topics still read."""
    urls = (url for each in image.topics if each.restored for url in each.restored.urls)
    return tuple(url for url in dict.fromkeys(urls) if url != image.bucket.url)


def revives(image: MetadataImage, before: Catalog | None, catalog: Catalog) -> bool:
    """Whether the catalog is the first with a remote log of a restored topic."""
    for topic_id in (each.topic_id.bytes for each in image.topics if each.restored):
        for index, log in enumerate(catalog.topics[topic_id].partitions):
            earlier = before.remote_log((topic_id, index)) if before else None
            if log.end_offset and not (earlier and earlier.end_offset):
                return True
    return False


def lags(cut: Cut) -> Steps[tuple[Lag, ...]]:
    """The partitions that are behind, by reason."""
    found: dict[str, Lag] = {}
    for (topic_id, index), obstacle in cut.behind.items():
        topic = cut.image.topics.find(topic_id)
        assert topic is not None
        reason = obstacle.value.format(topic.partitions[index].leader)
        is_backlog = obstacle in (Obstacle.NOT_UPLOADED, Obstacle.RESTORING)
        lag = found.get(reason, Lag(topic.name, index, 0, reason, is_backlog))
        found[reason] = lag._replace(partitions=lag.partitions + 1)
        yield
    return tuple(found.values())[:MAX_LAGS]


def may_pass(cut: Cut) -> bool:
    """Whether another attempt in a moment may give a whole cut."""
    passing = {Obstacle.NOT_HELD, Obstacle.NEW_LEADER, Obstacle.UNCOMMITTED}
    found = set(cut.behind.values()) - {Obstacle.RESTORING}
    return bool(found) and found <= passing
