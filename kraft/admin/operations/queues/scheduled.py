"""Lists and cancels scheduled tasks, which are the waiting records of delay topics."""

import heapq
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kafkawire.priorities import DELAY_PREFIX
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.groups.progress import GroupDetails
from kraft.admin.operations.name_patterns import matches
from kraft.admin.operations.queues.delay_topics import DelayedRecord, DelayTopics, Waiting
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.safe_text import counted, shortened
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import LATEST, list_offsets
from kraft.client.cluster import CachedTopic
from kraft.client.sharing.priorities import priority_topic, split_priority
from kraft.process.clock import SystemClock
from kraft.sdk.flows.delay_format import delay_topic

STABLE_SECONDS: Final = 5.0
"""Time for which a cancellation waits for the end of earlier transactions in a delay topic."""


class ScheduledTask(msgspec.Struct, frozen=True):
    """A task that enters `topic` at `due_ms`. `key`, in hex, and `offset` are its place in the delay topic.

    Only the tasks of Celery and Django have a `name`. Other tasks have the beginning of their value as
    `excerpt`, if the value is text. A Celery task keeps its id when it is retried.
    """

    id: str
    name: str | None
    due_ms: int
    topic: str
    priority: int
    key: str
    offset: int
    excerpt: str | None = None

    @property
    def delay_topic(self) -> str:
        """The topic in which the task waits."""
        return delay_topic(priority_topic(self.topic, self.priority))


class ScheduledTasks(msgspec.Struct, frozen=True):
    """The earliest `tasks` of `count` chosen tasks. `gaps` has the reasons for unread delay topics."""

    tasks: tuple[ScheduledTask, ...]
    count: int
    gaps: tuple[str, ...]


class TaskCancellation(msgspec.Struct, frozen=True):
    """The scheduled tasks to cancel, earliest first. `notes` name the tasks that may escape."""

    tasks: tuple[ScheduledTask, ...]
    notes: tuple[str, ...]


class TaskChoice(NamedTuple):
    """Selects tasks by `ids`, by a pattern of their `name`, and by a `text` within either. Empty is all."""

    ids: frozenset[str] = frozenset()
    name: str = ""
    text: str = ""

    def takes(self, record: DelayedRecord) -> bool:
        """Whether the record meets each condition."""
        return (
            (not self.ids or record.id in self.ids)
            and (not self.name or (record.name is not None and matches(record.name, self.name)))
            and (
                not self.text
                or self.text.lower() in f"{record.id} {record.name or record.excerpt or ''}".lower()
            )
        )


def served_topic(delay_topic_name: str) -> str:
    """The topic, without a priority, whose tasks wait in a delay topic."""
    return split_priority(delay_topic_name.removeprefix(DELAY_PREFIX))[0]


def without_priorities(names: Iterable[str], patterns: Sequence[str] = ()) -> set[str]:
    """The topics to which `names` belong. `patterns` select among those topics."""
    served = {split_priority(name)[0] for name in names}
    return {name for name in served if any(matches(name, pattern) for pattern in patterns or ["*"])}


def delay_topics_of(served: Collection[str], topics: Iterable[CachedTopic]) -> list[CachedTopic]:
    """The `topics` in which the tasks of the `served` topics wait, in all priorities."""
    return [
        topic
        for topic in topics
        if topic.name.startswith(DELAY_PREFIX) and served_topic(topic.name) in served
    ]


def gaps_of(failures: Mapping[str, OperationError]) -> tuple[str, ...]:
    """A clause for each unread delay topic."""
    return tuple(f"the tasks in {name} are unknown: {error.reason}" for name, error in failures.items())


async def find_delay_topics(
    target: Target, queue: GroupDetails | None, patterns: Sequence[str]
) -> list[CachedTopic]:
    """The delay topics of a queue's topics, or of all topics. `patterns` select among those topics."""
    topics = await fetch_topics(target)
    names = queue.topics if queue is not None else [topic.name for topic in topics]
    for pattern in patterns:
        if not without_priorities(names, [pattern]):
            owner = "the cluster" if queue is None else f"queue {queue.group_id!r}"
            advice = "Name the topic of the tasks, without a priority. See `kraft queues depth`."
            raise OperationError(FailureKind.NOT_FOUND, f"{owner} has no topic {pattern!r}", advice)
    return delay_topics_of(without_priorities(names, patterns), topics)


async def list_scheduled(
    reader: DelayTopics,
    topics: Sequence[CachedTopic],
    choice: TaskChoice,
    limit: int,
    max_seconds: float = inf,
) -> ScheduledTasks:
    """The earliest `limit` chosen tasks of some delay topics."""
    if limit < 1:
        raise invalid(f"the limit is {limit}", "Ask for one task or more.")
    found, failures = await reader.read(topics, max_seconds)
    chosen = list(_chosen(found, choice))
    earliest = tuple(_task(*scheduled) for scheduled in heapq.nsmallest(limit, chosen))
    return ScheduledTasks(earliest, len(chosen), gaps_of(failures))


def _chosen(found: Mapping[str, Waiting], choice: TaskChoice) -> Iterator[tuple[DelayedRecord, str, bytes]]:
    for name, waiting in found.items():
        yield from ((record, name, key) for key, record in waiting.items() if choice.takes(record))


def _task(record: DelayedRecord, stored_in: str, key: bytes) -> ScheduledTask:
    topic, priority = split_priority(stored_in.removeprefix(DELAY_PREFIX))
    return ScheduledTask(
        id=record.id,
        name=record.name,
        due_ms=record.due_ms,
        topic=topic,
        priority=priority,
        key=key.hex(),
        offset=record.offset,
        excerpt=record.excerpt,
    )


async def _read_all(
    reader: DelayTopics, topics: Sequence[CachedTopic], max_seconds: float = inf
) -> dict[str, Waiting]:
    found, failures = await reader.read(topics, max_seconds)
    for name, error in failures.items():
        raise OperationError(error.kind, f"{name}: {error.reason}", error.next_step, error.code)
    return found


async def plan_cancellation(
    reader: DelayTopics, topics: Sequence[CachedTopic], choice: TaskChoice, max_seconds: float = inf
) -> TaskCancellation:
    """Preview the cancellation of the chosen tasks.

    Raises OperationError if a delay topic stays unread, or if none of the ids is scheduled.
    """
    chosen = sorted(_chosen(await _read_all(reader, topics, max_seconds), choice))
    missing = sorted(choice.ids - {record.id for record, _, _ in chosen})
    notes = [f"no scheduled task has the id {shortened(task_id, 100)!r}" for task_id in missing]
    if notes and not chosen:
        advice = "The task may be delivered or cancelled already. See `kraft queues scheduled`."
        raise OperationError(FailureKind.NOT_FOUND, notes[0], advice)
    if any(record.name is not None for record, _, _ in chosen):
        notes.append(
            "a cancellation stores no result: a Celery task stays PENDING, and a Django task stays READY "
            "until it is due; use Celery's `revoke` or the Django backend's `cancel` to store one"
        )
    return TaskCancellation(tuple(_task(*scheduled) for scheduled in chosen), tuple(notes))


async def apply_cancellation(reader: DelayTopics, target: Target, plan: TaskCancellation) -> TaskCancellation:
    """Write a tombstone for each task that still waits as in the preview. Returns the cancelled tasks."""
    topics = await fetch_topics(target, {task.delay_topic for task in plan.tasks})
    found = await _read_all(reader, topics)
    tasks = []
    notes = []
    for task in plan.tasks:
        record = found.get(task.delay_topic, {}).get(bytes.fromhex(task.key))
        if record is not None and (record.offset, record.id) == (task.offset, task.id):
            tasks.append(task)
    for topic in topics:
        keys = [bytes.fromhex(task.key) for task in tasks if task.delay_topic == topic.name]
        if keys and not await _write_tombstones(target, topic, keys):
            notes.append(
                f"an open transaction in {topic.name} may hide the cancellation from the workers, so a task "
                "runs if it is due before that transaction ends; see `kraft transactions list --open`"
            )
    # A relay reads the cancellations when a task is due, and so may have missed these tombstones.
    now_ms = SystemClock().wall_ms()
    if gone := len(plan.tasks) - len(tasks):
        notes.append(f"{counted(gone, 'task')} left the schedule or changed after the preview")
    if due := sum(task.due_ms <= now_ms for task in tasks):
        notes.append(
            f"{counted(due, 'task')} had become due, "
            "and a worker may have received them before the cancellation"
        )
    return replace(plan, tasks=tuple(tasks), notes=tuple(notes))


async def _write_tombstones(target: Target, topic: CachedTopic, keys: Iterable[bytes]) -> bool:
    """Returns whether a relay can read the tombstones: a relay reads only up to the last stable offset."""
    report = await produce_records(target, topic.name, (RecordDraft(None, key, partition=0) for key in keys))

    async def is_stable() -> bool:
        ends = await list_offsets(target, [topic], LATEST, committed_only=True)
        return ends.offsets.get((topic.name, 0), -1) > report.partitions[0].last_offset

    return await repeat_until(is_stable, bool, STABLE_SECONDS)
