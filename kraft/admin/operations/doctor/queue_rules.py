"""Rules on queues and their dead letters."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from kraft.admin.operations.configs.retention import KEEPS_TASKS
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, partly_covered
from kraft.admin.operations.queues.figures import RECENT_MS, QueueDetails, QueuePartition
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_duration

EXAMINED_KEYS: Final = (KEEPS_TASKS, "retention.ms", "cleanup.policy")
_KEEP: Final = f"On kraft-node, `kraft configs set --topic TOPIC {KEEPS_TASKS}=true` keeps unfinished tasks"


def waiting_tasks(evidence: Evidence) -> Iterator[Finding]:
    """Finds queues whose tasks wait without a worker, and partitions whose oldest task stays unfinished."""
    unattended = [each for each in evidence.queues if each.is_unattended]
    if unattended:
        is_old = any((each.oldest_ms or 0) >= evidence.limits.stuck_after_ms for each in unattended)
        yield _about(
            "queue-without-workers",
            "warning" if is_old else "note",
            f"{counted(len(unattended), 'queue')} with tasks, and without workers.",
            {each.name: _backlog(each) for each in unattended},
            "Start a worker, or purge the queue.",
        )
    if stuck := [each for each in evidence.queues if each.stuck]:
        watched = format_duration(evidence.limits.watch_ms)
        yield _about(
            "queue-task-stuck",
            "warning",
            f"{counted(len(stuck), 'queue')} stuck: an old task did not finish within {watched}.",
            {
                queue.name: "; ".join(_task(each) for each in queue.partitions if each.stuck)
                for queue in stuck
            },
            "Look for a worker that hangs, or a task that fails again and again. "
            "For long tasks, raise --stuck-after.",
        )


def retention(evidence: Evidence) -> Iterator[Finding]:
    """Finds queues whose unfinished tasks retention has deleted, or is about to delete."""
    deleted = {
        queue.name: "; ".join(
            f"up to {counted(each.deleted, 'task')} of {each.topic}-{each.partition}"
            for each in queue.partitions
            if each.deleted
        )
        for queue in evidence.queues
    }
    if deleted := {name: detail for name, detail in deleted.items() if detail}:
        yield _about(
            "queue-tasks-deleted",
            "warning",
            f"{counted(len(deleted), 'queue')} lost unfinished tasks to retention.",
            deleted,
            f"Send the tasks again. {_KEEP} up to retention.bytes.",
        )
    expiring = {
        queue.name: "; ".join(
            _task(each) for each in queue.partitions if _expires(each, evidence.configs.get(each.topic, {}))
        )
        for queue in evidence.queues
    }
    if expiring := {name: detail for name, detail in expiring.items() if detail}:
        yield _about(
            "queue-tasks-expire",
            "warning",
            f"{counted(len(expiring), 'queue')} with an unfinished task older than half of retention.ms.",
            expiring,
            f"Add workers, or raise retention.ms. {_KEEP}.",
        )


def _expires(partition: QueuePartition, configs: Mapping[str, str]) -> bool:
    if configs.get(KEEPS_TASKS) == "true" or "delete" not in configs.get("cleanup.policy", ""):
        return False
    return 0 <= int(configs.get("retention.ms", -1)) < 2 * (partition.oldest_ms or 0)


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
        is_attended = any(each.workers for each in evidence.queues if each.name in unread)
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
    topics = {each.name: each.dead_letters for each in evidence.queues if each.dead_letters}
    if failing := {name: each.problem for name, each in topics.items() if each.problem}:
        yield _about(
            "dead-letters-blocked",
            "warning",
            f"{counted(len(failing), 'queue')} cannot write dead letters.",
            failing,
            "kraft-node keeps the failed tasks unfinished meanwhile, and Apache Kafka drops them. "
            "`kraft queues alter QUEUE --dead-letters TOPIC` prepares the topic, and makes you the sponsor "
            "of the dead letters.",
        )
    growing = {name: f"{each.recent:,} in {each.name}" for name, each in topics.items() if each.recent}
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
        f"kraft queues {verb} {'-- ' * first.startswith('-')}{shlex.quote(first)}",
    )


def _backlog(queue: QueueDetails) -> str:
    age = f", the oldest {format_age(queue.oldest_ms)}" if queue.oldest_ms else ""
    return counted(queue.depth or 0, "task") + age


def _task(partition: QueuePartition) -> str:
    age = f", {format_age(partition.oldest_ms)} old" if partition.oldest_ms else ""
    return f"offset {partition.start_offset} of {partition.topic}-{partition.partition}{age}"
