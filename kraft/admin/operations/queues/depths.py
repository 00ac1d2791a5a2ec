"""Counts the tasks of each topic of a queue, with its priorities and its scheduled tasks.

A topic of a share group is what Celery and Django call a queue. None stands for an unknown number.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from math import inf

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.groups.progress import largest_age
from kraft.admin.operations.queues.delay_topics import DelayTopics, Waiting
from kraft.admin.operations.queues.figures import NO_WORKERS, QueueDetails
from kraft.admin.operations.queues.scheduled import delay_topics_of, gaps_of, served_topic, without_priorities
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, select_partitions
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.client.cluster import CachedTopic
from kraft.client.sharing.priorities import split_priority
from kraft.process.clock import SystemClock


class TopicDepth(msgspec.Struct, frozen=True):
    """The tasks of one topic of a queue, in all priorities.

    Workers hold the `running` tasks, and the other unfinished tasks are `waiting`. Apache Kafka reports no
    running tasks, so there all count as waiting. `due` counts the `scheduled` tasks whose time has come: only
    a running client delivers them. `backlog` is the sum of waiting, running and due.
    If `oldest_is_partial`, some tasks have an unknown age, and `oldest_ms` is a lower bound.
    """

    queue: str
    topic: str
    waiting: int | None
    running: int | None
    scheduled: int | None
    due: int | None
    backlog: int | None
    oldest_ms: int | None
    oldest_is_partial: bool = False


class DepthList(msgspec.Struct, frozen=True):
    """Topics sorted by queue and name, the sum of their backlogs, and the reasons for unknown numbers."""

    topics: tuple[TopicDepth, ...]
    backlog: int | None
    gaps: tuple[str, ...]


def depth_list(topics: Iterable[TopicDepth], gaps: Iterable[str]) -> DepthList:
    """Sum up some topics."""
    rows = tuple(topics)
    return DepthList(rows, _sum(row.backlog for row in rows), tuple(dict.fromkeys(gaps)))


def unopened_priorities(opened: Sequence[str], topics: Iterable[CachedTopic]) -> list[CachedTopic]:
    """The priority topics that belong to a group's `opened` topics, and that no worker has opened."""
    known = set(opened)
    return [topic for topic in topics if topic.name not in known and split_priority(topic.name)[0] in known]


def awaiting_workers(queues: Sequence[QueueDetails], topics: Iterable[str]) -> list[str]:
    """The `topics` in a namespace of Celery or Django that none of the queues has opened."""
    opened = without_priorities(name for queue in queues for name in queue.topics)
    used = (
        f"{queue.name}."
        for queue in queues
        if any(name.startswith(f"{queue.name}.") for name in queue.topics)
    )
    namespaces = ("celery.", "django.", "django-", *used)
    return sorted(name for name in topics if name.startswith(namespaces) and name not in opened)


async def count_unopened(
    target: Target, queues: Sequence[QueueDetails], topics: Sequence[CachedTopic]
) -> tuple[dict[str, dict[str, int | None]], tuple[str, ...]]:
    """The records of the `unopened_priorities`, by queue and topic; and the gaps."""
    of_priorities = [topic for topic in topics if split_priority(topic.name)[1]]
    unopened = {queue.name: unopened_priorities(queue.topics, of_priorities) for queue in queues}
    wanted = {topic.name: topic for unopened_topics in unopened.values() for topic in unopened_topics}
    counts, gaps = await count_records(target, list(wanted.values()))
    return {
        queue: {unopened_topic.name: counts[unopened_topic.name] for unopened_topic in unopened_topics}
        for queue, unopened_topics in unopened.items()
    }, gaps


async def with_unopened(
    target: Target, queues: Sequence[QueueDetails], topics: Sequence[CachedTopic] | None = None
) -> list[QueueDetails]:
    """The queues, with the tasks of their `unopened_priorities` in their depths.

    `topics` are the cluster's topics, if the caller has them.
    """
    if not queues:
        return []
    if topics is None:
        topics = await fetch_topics(target)
    unopened, gaps = await count_unopened(target, queues, topics)

    def completed(queue: QueueDetails) -> QueueDetails:
        unread = _sum(unopened[queue.name].values())
        if unread is None:
            return replace(queue, is_partial=True, gaps=(*queue.gaps, *gaps))
        if not unread or queue.depth is None:
            return queue
        lacks_label = queue.workers == 0 and not queue.depth
        return replace(
            queue,
            depth=queue.depth + unread,
            oldest_is_partial=queue.oldest_ms is not None,
            note=", ".join(filter(None, [NO_WORKERS, queue.note])) if lacks_label else queue.note,
        )

    return list(map(completed, queues))


async def count_records(
    target: Target, topics: Sequence[CachedTopic]
) -> tuple[dict[str, int | None], tuple[str, ...]]:
    """The offsets in the logs of each topic, and the gaps."""
    starts = await list_offsets(target, topics, EARLIEST)
    ends = await list_offsets(target, topics, LATEST)

    def records(topic: CachedTopic) -> int | None:
        return _sum(
            ends.offsets[key] - starts.offsets[key] if key in starts.offsets and key in ends.offsets else None
            for key in select_partitions(topic)
        )

    return {delay_topic.name: records(delay_topic) for delay_topic in topics}, (*starts.gaps, *ends.gaps)


async def read_depths(
    target: Target,
    reader: DelayTopics,
    queues: Sequence[QueueDetails],
    topics: Sequence[CachedTopic],
    max_seconds: float = inf,
    *,
    only: Sequence[str] = (),
) -> DepthList:
    """The depth of each topic of the queues. `topics` are the cluster's topics, and `only` has patterns."""
    unopened, gaps = await count_unopened(target, queues, topics)
    served = without_priorities((name for queue in queues for name in queue.topics), only)
    delayed = delay_topics_of(served, topics)
    found, failures = await reader.read(delayed, max_seconds)
    schedules: dict[str, list[Waiting | None]] = defaultdict(list)
    for topic in delayed:
        schedules[served_topic(topic.name)].append(found.get(topic.name))
    now_ms = SystemClock().wall_ms()
    return depth_list(
        (
            _depth(queue, topic, unopened.get(queue.name, {}), schedules[topic], now_ms)
            for queue in queues
            for topic in sorted(without_priorities(queue.topics, only))
        ),
        (*gaps, *gaps_of(failures)),
    )


def _depth(
    queue: QueueDetails,
    topic: str,
    unopened: Mapping[str, int | None],
    schedules: Sequence[Waiting | None],
    now_ms: int,
) -> TopicDepth:
    partitions = [partition for partition in queue.partitions if split_priority(partition.topic)[0] == topic]
    unread = [count for name, count in unopened.items() if split_priority(name)[0] == topic]
    depth = _sum((*(partition.depth for partition in partitions), *unread))
    running = _sum(partition.in_flight for partition in partitions)
    due = _sum(
        None if waiting is None else sum(task.due_ms <= now_ms for task in waiting.values())
        for waiting in schedules
    )
    has_tasks_without_age = any(
        partition.depth != 0 and partition.oldest_ms is None for partition in partitions
    )
    lacks_age = has_tasks_without_age or any(count != 0 for count in unread)
    oldest_ms = largest_age((partition.oldest_ms for partition in partitions), lacks_some=lacks_age)
    return TopicDepth(
        queue.name,
        topic,
        waiting=None if depth is None else max(0, depth - (running or 0)),
        running=running,
        scheduled=_sum(None if waiting is None else len(waiting) for waiting in schedules),
        due=due,
        backlog=_sum((depth, due)),
        oldest_ms=oldest_ms,
        oldest_is_partial=lacks_age and oldest_ms is not None,
    )


def _sum(numbers: Iterable[int | None]) -> int | None:
    """A sum that lacks a part is unknown: an autoscaler would take a low number for an idle queue."""
    parts = list(numbers)
    return None if None in parts else sum(filter(None, parts))
