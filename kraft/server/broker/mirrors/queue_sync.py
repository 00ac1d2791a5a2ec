"""Copies the finished tasks of one queue. `coordinator.share_state.mirrored` has the rules."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from coordinator.group.moved_positions import Positions
from coordinator.group.topics import KnownTopic
from coordinator.share_state.mirrored import Finished, SourceTasks, copy_tasks, repeated_tasks
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.source import SourcePartition
from kraft.server.broker.monitoring.high_watermarks import OffsetRange
from kraft.server.broker.shares.groups.queue_states import StoredQueue
from metadata.image import SHARE_GROUP_STATE
from metadata.levels import require_share_groups


class CopiedGroup(NamedTuple):
    """The result of a copy. `own` has the positions that the group has taken in this cluster."""

    has_moved: bool
    own: dict[SourcePartition, Positions]
    repeated_tasks: int | None = 0


async def copy_queue(
    context: MirrorContext,
    group_id: str,
    tasks: Mapping[SourcePartition, SourceTasks],
    ranges: Mapping[SourcePartition, OffsetRange],
) -> CopiedGroup:
    """Store the source's `tasks` as far as the copies' `ranges` reach. Raises KafkaError.

    A queue that has had workers here counts as a copy again only when the source finishes further tasks.
    Equal states prove nothing: the workers may have moved here, and may have found no task yet.
    """
    require_share_groups(context.image)
    await context.internal_topics.ensure(SHARE_GROUP_STATE)
    queue = await context.share_groups.states.read(group_id)
    due: dict[KnownTopic, dict[int, Finished]] = {}
    own = {}
    counts = []
    has_own = False
    has_source_advanced = False
    for key, source in tasks.items():
        here = _valid_tasks(context, queue, key)
        log_start, log_end = ranges[key][:2]
        copied = copy_tasks(source, here, log_start, log_end, is_copy=queue.is_copy)
        has_own |= copied.has_own
        if copied.has_own and copied.finished.start > source.finished.start:
            own[key] = Positions(copied.finished.start, source.finished.start)
        if queue.has_workers:
            counts.append(repeated_tasks(source, here or Finished(log_start)))
            continue
        counts.append(copied.repeated)
        has_source_advanced |= here is None or copied.finished != here.joined_with(Finished(log_start))
        name, index = key
        topic = context.groups.topics.get(name)
        if topic and copied.finished != here:
            due.setdefault(topic, {})[index] = copied.finished
    if not queue.has_workers:
        is_all_compared = all(
            key in tasks or _valid_tasks(context, queue, key) is None for key in queue.partitions
        )
        is_copy = queue.is_copy or (is_all_compared and has_source_advanced and not has_own)
        if due or is_copy != queue.is_copy:
            await context.share_groups.store_copy(group_id, queue.epoch, due, is_copy=is_copy)
    return CopiedGroup(queue.has_workers or has_own, own, _sum_if_known(counts))


def belongs_to_source(context: MirrorContext, queue: StoredQueue) -> bool:
    """Whether a mirror has written the idle queue, or the queue last worked before a reversal.

    A queue that has moved here, or that was created here, does not follow a deletion at the source.
    """
    if queue.epoch is None or queue.has_workers:
        return False
    if queue.is_copy:
        return True
    has_worked = False
    for (name, _), stored in queue.partitions.items():
        topic = context.image.topics.get(name)
        if topic is None or topic.mirrored is None:
            continue
        has_worked_on_the_copy = stored.log_epoch >= topic.mirrored.source_epochs[1]
        if not topic.is_read_only or has_worked_on_the_copy:
            return False
        has_worked |= stored.finished.total > 0
    return has_worked


async def drop_queue(context: MirrorContext, group_id: str, topics: Iterable[str]) -> None:
    """Delete a queue's state in topics for which the source has none. Raises KafkaError."""
    queue = await context.share_groups.states.read(group_id)
    if queue.epoch is not None and belongs_to_source(context, queue):
        topic_ids = [topic.topic_id for topic in context.groups.topics.existing(set(topics))]
        await context.share_groups.delete_copy(group_id, queue.epoch, topic_ids)


def _valid_tasks(context: MirrorContext, queue: StoredQueue, key: SourcePartition) -> Finished | None:
    """The stored tasks, unless they are from before the topic's reversal or its last truncation.

    Other records may have taken the offsets of such tasks, so they give way to the source's.
    """
    stored = queue.partitions.get(key)
    topic = context.image.topics.get(key[0])
    if stored is None or topic is None:
        return None
    is_outdated = topic.is_read_only and topic.mirrored and stored.log_epoch < topic.mirrored.cut_epoch
    return None if is_outdated else stored.finished


def _sum_if_known(counts: list[int | None]) -> int | None:
    return None if None in counts else sum(filter(None, counts))
