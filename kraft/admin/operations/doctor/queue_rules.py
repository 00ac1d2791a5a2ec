"""Rules on queues and their dead letters."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping

from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, partly_covered
from kraft.admin.operations.queues.figures import RECENT_MS, QueueDetails, QueuePartition
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_duration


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
            "Start a worker before retention deletes the tasks, or delete the queue.",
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
