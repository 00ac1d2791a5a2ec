"""Moves a share group's topics between initializing, initialized and deleting."""

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from coordinator.group.share.commands import StateChanges
from coordinator.group.share.group import StoredTopics, TopicPartitions
from coordinator.group.topics import KnownTopic, KnownTopics
from coordinator.share_state.values import UNSET
from kafkawire.priorities import split_priority


def mark_initializing(
    stored: StoredTopics, wanted: Iterable[tuple[KnownTopic, Iterable[int]]]
) -> StoredTopics:
    """Note the wanted partitions that have no state yet. A topic that is being deleted has to wait."""
    initializing = dict(stored.initializing)
    for topic, partitions in wanted:
        missing = set(partitions).difference(_partitions(stored.initialized, topic.topic_id))
        if missing and topic.topic_id not in stored.deleting:
            missing.update(_partitions(initializing, topic.topic_id))
            initializing[topic.topic_id] = TopicPartitions(topic.name, tuple(sorted(missing)))
    return replace(stored, initializing=initializing)


def forget_topics(stored: StoredTopics, topic_ids: Collection[bytes]) -> StoredTopics:
    """Forget these topics."""
    return StoredTopics(
        {key: topic for key, topic in stored.initializing.items() if key not in topic_ids},
        {key: topic for key, topic in stored.initialized.items() if key not in topic_ids},
        {key: topic for key, topic in stored.deleting.items() if key not in topic_ids},
    )


def mark_deleting(stored: StoredTopics, names: Mapping[bytes, str]) -> StoredTopics:
    """Note that the state of these topics must be deleted."""
    return replace(forget_topics(stored, names), deleting={**stored.deleting, **names})


def list_pending(stored: StoredTopics, topics: KnownTopics) -> StateChanges:
    """The changes that the share coordinator has yet to make.

    A partition that was added to a known topic starts at 0. Its first records would otherwise be skipped by
    `latest` (KAFKA-20742). The same holds for a priority topic that was added to a known topic. A
    restored topic first gets the states of its backup.
    """
    known = {topic.name for topic_id, topic in stored.initialized.items() if topics.has(topic.name, topic_id)}
    initialize = {
        topic_id: dict.fromkeys(
            topic.partitions, 0 if known & {topic.name, split_priority(topic.name)[0]} else UNSET
        )
        for topic_id, topic in stored.initializing.items()
        if topics.has(topic.name, topic_id) and not topics.awaits_groups(topic.name)
    }
    deleted = topics.existing(stored.deleting.values())
    delete = {topic.topic_id: topic.partitions for topic in deleted if topic.topic_id in stored.deleting}
    return StateChanges(initialize, delete)


def mark_done(stored: StoredTopics, done: StateChanges) -> StoredTopics:
    """Note the changes that the share coordinator has made."""
    initializing = dict(stored.initializing)
    initialized = dict(stored.initialized)
    for topic_id, offsets in done.initialize.items():
        name, waiting = initializing.pop(topic_id, ("", ()))
        if left := tuple(partition for partition in waiting if partition not in offsets):
            initializing[topic_id] = TopicPartitions(name, left)
        if ready := offsets.keys() & waiting:
            ready.update(_partitions(initialized, topic_id))
            initialized[topic_id] = TopicPartitions(name, tuple(sorted(ready)))
    deleting = {key: name for key, name in stored.deleting.items() if key not in done.delete}
    return StoredTopics(initializing, initialized, deleting)


def _partitions(topics: Mapping[bytes, TopicPartitions], topic_id: bytes) -> tuple[int, ...]:
    return topics[topic_id].partitions if topic_id in topics else ()
