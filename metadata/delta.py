"""The difference between two images, and the resulting work for one broker.

Brokers react to deltas, never to raw records. So they handle one batch, many batches and a snapshot alike.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import NamedTuple
from uuid import UUID

import msgspec

from kafkawire.shared_map import changed_keys, keys_unlike
from metadata.image import BrokerImage, ConfigResource, MetadataImage, PartitionImage, TopicImage, TopicsImage
from metadata.records import CLUSTER_DEFAULT, ConfigResourceType, RunningMove
from metadata.topic_index import replaced_numbers


class PartitionDelta(msgspec.Struct, frozen=True, gc=False):
    """One partition that was added or changed; `old` is None for a new partition."""

    topic: str
    topic_id: UUID
    partition: int
    old: PartitionImage | None
    new: PartitionImage

    @property
    def leader_epoch_changed(self) -> bool:
        """True for a new partition, and after an election with any result."""
        return self.old is None or self.old.leader_epoch != self.new.leader_epoch


class AssignedReplica(NamedTuple):
    """A replica that one broker holds or held."""

    topic: str
    topic_id: UUID
    partition: int


class LocalChanges(msgspec.Struct, frozen=True):
    """One broker's work for a delta, to be done in field order.

    A recreated topic appears in `delete` with its old id, and in `lead` or `follow` with its new id.
    """

    delete: tuple[AssignedReplica, ...] = ()
    """Replicas of deleted topics: stop them and delete their logs."""
    stop: tuple[AssignedReplica, ...] = ()
    """Replicas that moved to other brokers: stop them and delete their logs."""
    lead: tuple[PartitionDelta, ...] = ()
    """New or changed partitions that this broker leads."""
    follow: tuple[PartitionDelta, ...] = ()
    """New or changed local partitions with another leader, or no leader (-1)."""
    topic_configs: tuple[str, ...] = ()
    """Topics with a replica here whose configs changed, new topics excepted."""
    broker_configs: bool = False
    """Whether the dynamic configs of this broker or of all brokers changed."""
    rethrottled: tuple[RunningMove, ...] = ()
    """Moves of local partitions that the autopilot has begun or forgotten, or whose rate has changed."""

    def __bool__(self) -> bool:
        return any(msgspec.structs.astuple(self))


class MetadataDelta:
    """The difference between two images, computed lazily.

    The cost follows the changes, however many batches lie between the images: it skips what they share.
    """

    def __init__(self, old: MetadataImage, new: MetadataImage) -> None:
        self.old = old
        self.new = new

    @cached_property
    def brokers(self) -> Mapping[int, tuple[BrokerImage | None, BrokerImage | None]]:
        """Added, removed or changed brokers: id -> (old, new)."""
        old = self.old.brokers
        new = self.new.brokers
        return {key: (old.get(key), new.get(key)) for key in sorted(changed_keys(old, new))}

    @cached_property
    def deleted_topics(self) -> tuple[TopicImage, ...]:
        """Deleted topics by id, including topics that were recreated under the same name."""
        if self.old.topics.by_id.names is self.new.topics.by_id.names:
            return ()
        gone = _others(self.old.topics, self.new.topics)
        return tuple(topic for topic in gone if topic.topic_id not in self.new.topics.by_id)

    @cached_property
    def created_topics(self) -> tuple[TopicImage, ...]:
        if self.old.topics.by_id.names is self.new.topics.by_id.names:
            return ()
        return tuple(topic for topic in self.changed_topics if topic.topic_id not in self.old.topics.by_id)

    @cached_property
    def grown_topics(self) -> tuple[TopicImage, ...]:
        """Topics that existed before, and have more partitions."""
        old = self.old.topics.by_id
        return tuple(
            topic
            for topic in self.changed_topics
            if len(topic.partitions) > len(old.get(topic.topic_id, topic).partitions)
        )

    @cached_property
    def remirrored_topics(self) -> tuple[TopicImage, ...]:
        """Topics that existed before, and whose state in a mirror has changed."""
        old = self.old.topics.by_id
        return tuple(
            topic
            for topic in self.changed_topics
            if topic.mirrored is not None and topic.mirrored != old.get(topic.topic_id, topic).mirrored
        )

    @cached_property
    def topics_with_new_defaults(self) -> tuple[TopicImage, ...]:
        """Topics that existed before, and whose `default_min_isr` has changed."""
        old = self.old.topics.by_id
        return tuple(
            topic
            for topic in self.changed_topics
            if topic.default_min_isr != old.get(topic.topic_id, topic).default_min_isr
        )

    @cached_property
    def changed_topics(self) -> tuple[TopicImage, ...]:
        """The new images of added or changed topics."""
        return _others(self.new.topics, self.old.topics)

    @cached_property
    def partitions(self) -> tuple[PartitionDelta, ...]:
        """Partitions that were added or changed."""
        return tuple(self._changed_partitions())

    @cached_property
    def configs(self) -> frozenset[ConfigResource]:
        """Resources whose configs changed."""
        return frozenset(changed_keys(self.old.configs.by_resource, self.new.configs.by_resource))

    def _changed_partitions(self) -> Iterator[PartitionDelta]:
        known = self.old.topics.by_name
        for topic in self.changed_topics:
            was = known.get(topic.name)
            if was is None or was.topic_id.int != topic.topic_id.int:
                for index, new in enumerate(topic.partitions):
                    yield PartitionDelta(topic.name, topic.topic_id, index, None, new)
                continue
            old = was.partitions
            for index in replaced_numbers(was, topic):
                previous = old[index]
                new = topic.partitions[index]
                if previous != new:
                    yield PartitionDelta(topic.name, topic.topic_id, index, previous, new)
            for index, new in enumerate(topic.partitions[len(old) :], len(old)):
                yield PartitionDelta(topic.name, topic.topic_id, index, None, new)


def _others(these: TopicsImage, those: TopicsImage) -> tuple[TopicImage, ...]:
    """The topics in `these` that are not the identical object in `those`."""
    return tuple(map(these.by_name.__getitem__, keys_unlike(these.by_name, those.by_name)))


def local_changes(old: MetadataImage, new: MetadataImage, broker_id: int) -> LocalChanges:
    """The work for broker `broker_id` when the image changes from `old` to `new`."""
    return changes_for(MetadataDelta(old, new), broker_id)


def changes_for(delta: MetadataDelta, broker_id: int) -> LocalChanges:
    """Like `local_changes`, for an existing delta."""
    broker_resources = {
        ConfigResource(ConfigResourceType.BROKER, name) for name in (CLUSTER_DEFAULT, str(broker_id))
    }
    stop = []
    lead = []
    follow = []
    for change in delta.partitions:
        if change.new.leader == broker_id:
            lead.append(change)
        elif broker_id in change.new.replicas:
            follow.append(change)
        elif change.old is not None and broker_id in change.old.replicas:
            stop.append(AssignedReplica(change.topic, change.topic_id, change.partition))
    return LocalChanges(
        delete=tuple(_replicas_of(delta.deleted_topics, broker_id)),
        stop=tuple(stop),
        lead=tuple(lead),
        follow=tuple(follow),
        topic_configs=_topic_configs(delta, broker_id),
        broker_configs=not broker_resources.isdisjoint(delta.configs),
        rethrottled=tuple(_rethrottled(delta, broker_id)),
    )


def _replicas_of(topics: Iterable[TopicImage], broker_id: int) -> Iterator[AssignedReplica]:
    for topic in topics:
        for index, partition in enumerate(topic.partitions):
            if broker_id in partition.replicas:
                yield AssignedReplica(topic.name, topic.topic_id, index)


def _topic_configs(delta: MetadataDelta, broker_id: int) -> tuple[str, ...]:
    """Existing topics with changed configs, defaults or mirror states, and a replica on the broker."""
    names = []
    others = (*delta.remirrored_topics, *delta.topics_with_new_defaults)
    changed = delta.configs | {ConfigResource(ConfigResourceType.TOPIC, topic.name) for topic in others}
    for kind, name in sorted(changed):
        topic = delta.new.topics.get(name) if kind is ConfigResourceType.TOPIC else None
        if topic is None or topic.topic_id not in delta.old.topics.by_id:
            continue
        if delta.new.topics.numbers_of(broker_id, name):
            names.append(name)
    return tuple(names)


def _rethrottled(delta: MetadataDelta, broker_id: int) -> Iterator[RunningMove]:
    old = delta.old.autopilot
    new = delta.new.autopilot
    if old is new:
        return
    unchanged = {*old.moves} & {*new.moves} if old.rate == new.rate else set()
    for move in dict.fromkeys((*old.moves, *new.moves)):
        topic = None if move in unchanged else delta.new.topics.by_id.get(move.topic_id)
        partition = None if topic is None else topic.partition(move.partition)
        if partition is not None and broker_id in partition.replicas:
            yield move
