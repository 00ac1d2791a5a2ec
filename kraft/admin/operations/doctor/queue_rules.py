"""Rules on queues and their dead letters."""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.configs.reading import KEEPS_TASKS
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, partly_covered
from kraft.admin.operations.queues.figures import RECENT_MS, QueueDetails, QueuePartition
from kraft.admin.operations.records.copying.topic_configs import retention_limit
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_duration

EXAMINED_KEYS: Final = (KEEPS_TASKS, "retention.ms", "cleanup.policy")
_KEEP: Final = shell_safe(
    t"On kraft-node, `kraft configs set --topic TOPIC {KEEPS_TASKS}=true` keeps unfinished tasks"
)


def waiting_tasks(evidence: Evidence) -> Iterator[Finding]:
    """Finds queues whose tasks wait without a worker, and partitions whose oldest task stays unfinished."""
    unattended = [queue for queue in evidence.queues if queue.is_unattended]
    if unattended:
        is_old = any((queue.oldest_ms or 0) >= evidence.limits.stuck_after_ms for queue in unattended)
        yield _about(
            "queue-without-workers",
            "warning" if is_old else "note",
            f"{counted(len(unattended), 'queue')} with tasks, and without workers.",
            {queue.name: _backlog(queue) for queue in unattended},
            "Start a worker, purge the queue, or delete an unused queue.",
        )
    if stuck := _details(evidence, lambda partition: partition.stuck, _task):
        watched = format_duration(evidence.limits.watch_ms)
        yield _about(
            "queue-task-stuck",
            "warning",
            f"{counted(len(stuck), 'queue')} stuck: an old task did not finish within {watched}.",
            stuck,
            "Look for a worker that hangs, or a task that fails repeatedly. "
            "For long tasks, `kraft doctor --stuck-after 1h` allows more time.",
        )


def retention(evidence: Evidence) -> Iterator[Finding]:
    """Finds unfinished tasks that were deleted, that retention is about to delete, or that hold it back."""
    configs = evidence.configs
    if deleted := _details(evidence, lambda partition: bool(partition.deleted), _deletion):
        yield _about(
            "queue-tasks-deleted",
            "warning",
            f"{counted(len(deleted), 'queue')} lost unfinished tasks to retention or a truncation.",
            deleted,
            f"Send the tasks again, unless they were purged. {_KEEP} up to retention.bytes.",
        )
    if expiring := _details(
        evidence, lambda partition: not _keeps(partition, configs) and _used(partition, configs) > 0.5, _task
    ):
        yield _about(
            "queue-tasks-expire",
            "warning",
            f"{counted(len(expiring), 'queue')} with an unfinished task older than half of retention.ms.",
            expiring,
            f"Add workers, or raise retention.ms. {_KEEP}.",
        )
    if kept := _details(
        evidence, lambda partition: _keeps(partition, configs) and _used(partition, configs) > 1, _task
    ):
        yield _about(
            "queue-tasks-kept",
            "warning",
            f"{counted(len(kept), 'queue')} with an unfinished task that holds retention back.",
            kept,
            "The topic grows, and a lower retention.ms frees no space. Add workers, purge the queue, or set "
            "retention.bytes. Delete a queue that nobody uses any more.",
        )


def _details(
    evidence: Evidence, applies: Callable[[QueuePartition], bool], text: Callable[[QueuePartition], str]
) -> dict[str, str]:
    """The texts of the partitions that meet a condition, for each queue with such a partition."""
    details = {
        queue.name: "; ".join(map(text, filter(applies, queue.partitions))) for queue in evidence.queues
    }
    return {name: detail for name, detail in details.items() if detail}


def _keeps(partition: QueuePartition, configs: Mapping[str, Mapping[str, str]]) -> bool:
    return configs.get(partition.topic, {}).get(KEEPS_TASKS) == "true"


def _used(partition: QueuePartition, configs: Mapping[str, Mapping[str, str]]) -> float:
    """The age of the oldest task, as a multiple of retention.ms."""
    return (partition.oldest_ms or 0) / max(
        1, retention_limit(configs.get(partition.topic, {}), "retention.ms")
    )


def topics_without_queues(evidence: Evidence) -> Iterator[Finding]:
    """Finds topics that keep all their records, because no queue finishes any."""
    if unread := {name: count for name, count in evidence.topics_without_queues.items() if count}:
        yield Finding(
            "topic-without-queue",
            "note",
            f"{counted(len(unread), 'topic')} with unfinished tasks that no queue reads: no record expires.",
            tuple(f"{name} ({counted(count, 'record')})" for name, count in unread.items()),
            "Start a worker for the topic. If a sender has misspelled a queue's name, delete the topic.",
            "kraft topics list --sort size",
        )


def unopened_priorities(evidence: Evidence) -> Iterator[Finding]:
    """Finds tasks in priority topics that the queue's workers do not read."""
    unread = {
        queue.name: "; ".join(
            f"{counted(count, 'task')} in {topic}"
            for topic, count in evidence.unopened_priorities.get(queue.name, {}).items()
            if count
        )
        for queue in evidence.queues
    }
    if unread := {name: detail for name, detail in unread.items() if detail}:
        is_attended = any(queue.workers for queue in evidence.queues if queue.name in unread)
        yield _about(
            "queue-priority-unread",
            "warning" if is_attended else "note",
            f"{counted(len(unread), 'queue')} with tasks of a priority that no worker has opened.",
            unread,
            "Start a worker of kraft-node 0.7.0 or later, whose ACLs cover the priority topics.",
            "depth",
        )


def dead_letters(evidence: Evidence) -> Iterator[Finding]:
    """Finds dead letters that cannot be written, and dead letter topics with recent dead letters."""
    topics = {queue.name: queue.dead_letters for queue in evidence.queues if queue.dead_letters}
    if failing := {
        name: dead_letters.problem for name, dead_letters in topics.items() if dead_letters.problem
    }:
        yield _about(
            "dead-letters-blocked",
            "warning",
            f"{counted(len(failing), 'queue')} cannot write dead letters.",
            failing,
            "kraft-node keeps the failed tasks unfinished meanwhile, and Apache Kafka drops them. `kraft "
            "queues alter QUEUE --dead-letters TOPIC` prepares the topic, and has dead letters written with "
            "your permissions.",
        )
    growing = {
        name: f"{dead_letters.recent:,} in {dead_letters.name}"
        for name, dead_letters in topics.items()
        if dead_letters.recent
    }
    if growing:
        yield _about(
            "dead-letters-grow",
            "note",
            f"{counted(len(growing), 'queue')} got dead letters in the last {format_duration(RECENT_MS)}.",
            growing,
            "Find out why the tasks fail. `kraft queues replay` then sends them again.",
            "dead-letters",
        )


def _about(
    rule: str,
    severity: Severity,
    summary: str,
    details: Mapping[str, str],
    advice: str,
    verb: str = "describe",
) -> Finding:
    """A finding with a detail for each queue. The command is about the first queue."""
    first = next(iter(details))
    return Finding(
        rule,
        severity,
        summary,
        tuple(f"{name} ({detail})" for name, detail in details.items()),
        partly_covered(advice, 1, len(details), "queue"),
        shell_safe(t"kraft queues {verb} {first}"),
    )


def _backlog(queue: QueueDetails) -> str:
    at_least = ">=" if queue.oldest_is_partial else ""
    age = f", the oldest {at_least}{format_age(queue.oldest_ms)}" if queue.oldest_ms else ""
    return (">=" if queue.is_partial else "") + counted(queue.depth or 0, "task") + age


def _task(partition: QueuePartition) -> str:
    age = f", {format_age(partition.oldest_ms)} old" if partition.oldest_ms else ""
    return f"offset {partition.start_offset} of {partition.topic}-{partition.partition}{age}"


def _deletion(partition: QueuePartition) -> str:
    return f"up to {counted(partition.deleted or 0, 'task')} of {partition.topic}-{partition.partition}"
