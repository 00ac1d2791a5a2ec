"""Rules on mirrors."""

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from kafkawire.private.mirrors import MirrorState
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, partly_covered
from kraft.admin.operations.groups.progress import with_offsets
from kraft.admin.operations.mirrors.obstacles import describe_differences, partitions_with_stale_keys
from kraft.admin.operations.mirrors.status import MirroredTopic, MirrorStatus
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_duration

LONG_PAUSE_MS: Final = 3_600_000


def without_copied_readers(evidence: Evidence) -> Evidence:
    """Leave out the positions in mirrored topics that nobody uses here: their readers run at the source."""
    mirrored = evidence.mirrored_topics
    if not mirrored:
        return evidence
    groups = [
        group
        if group.is_active
        else with_offsets(group, (offset for offset in group.offsets if offset.topic not in mirrored))
        for group in evidence.groups
    ]
    queues = [
        queue
        for queue in evidence.queues
        if queue.workers or not queue.topics or not mirrored.issuperset(queue.topics)
    ]
    unread = {name: count for name, count in evidence.topics_without_queues.items() if name not in mirrored}
    return replace(evidence, groups=groups, queues=queues, topics_without_queues=unread)


def problems(evidence: Evidence) -> Iterator[Finding]:
    """Finds the problems that the brokers report: one finding for each mirror and kind."""
    for mirror in evidence.mirrors:
        for kind in dict.fromkeys(problem.kind for problem in mirror.problems):
            found = [problem for problem in mirror.problems if problem.kind is kind]
            advice = partly_covered(found[0].remedy, 1, len({problem.remedy for problem in found}), "topic")
            predicate = f"has {counted(len(found), 'problem')}: {kind.value}"
            yield _about(
                mirror, f"mirror-{kind.value}", predicate, (problem.summary for problem in found), advice
            )


def lag(evidence: Evidence) -> Iterator[Finding]:
    """Finds paused mirrors, and topics that are behind without a problem that explains the lag."""
    limit = evidence.limits.stuck_after_ms
    for mirror in evidence.mirrors:
        topics = _topics(mirror, MirrorState.MIRRORING)
        explained = {problem.topic for problem in mirror.problems}
        behind = [
            topic for topic in topics if _delay(topic) > limit and explained.isdisjoint((None, topic.name))
        ]
        if mirror.state == "paused":
            advice = shell_safe(
                t"Run `kraft mirrors resume {mirror.name}` before the source deletes uncopied records."
            )
            severity: Severity = (
                "warning" if any(_delay(topic) > LONG_PAUSE_MS for topic in topics) else "note"
            )
            yield _about(mirror, "mirror-paused", "is paused", map(_delayed, topics), advice, severity)
        elif behind:
            remedy = (
                "raise the mirror's throttle" if mirror.settings.throttle else "check the source's quotas"
            )
            advice = f"A new mirror first copies the backlog. If the lag does not shrink, {remedy}, "
            predicate = f"is more than {format_duration(limit)} behind in {counted(len(behind), 'topic')}"
            yield _about(
                mirror, "mirror-lags", predicate, map(_delayed, behind), advice + "and check the network."
            )


def unfinished_changes(evidence: Evidence) -> Iterator[Finding]:
    """Finds topics that take records neither from their source nor from producers."""
    latest = evidence.now_ms - evidence.limits.stuck_after_ms
    for mirror in evidence.mirrors:
        stuck = [
            topic.name for topic in _topics(mirror, MirrorState.STOPPING) if (topic.stopped_ms or 0) <= latest
        ]
        if stuck:
            predicate = (
                f"has not finished the promotion of {counted(len(stuck), 'topic')}: producers are refused"
            )
            advice = (
                "The promotion finishes when each partition has a leader, in-sync replicas and disk space."
            )
            yield _about(mirror, "mirror-promotion-stuck", predicate, stuck, advice, "critical")
        waiting = [topic.name for topic in _topics(mirror, MirrorState.PREPARING)]
        if waiting:
            predicate = f"has {counted(len(waiting), 'read-only topic')} whose reversal is unfinished"
            advice = shell_safe(
                t"Unless `kraft mirrors reverse` is still running, run it again. "
                t"`kraft mirrors promote {mirror.name} --force` opens the topics for writes instead."
            )
            yield _about(mirror, "mirror-reversal-unfinished", predicate, waiting, advice)


def stale_keys(evidence: Evidence) -> Iterator[Finding]:
    """Finds the copies that may have missed tombstones."""
    for mirror in evidence.mirrors:
        partitions = partitions_with_stale_keys(_topics(mirror, MirrorState.MIRRORING))
        if partitions:
            predicate = (
                f"may keep keys that its source has deleted, in {counted(len(partitions), 'partition')}"
            )
            advice = shell_safe(
                t"Mirroring continues. "
                t"`kraft mirrors truncate {mirror.name} TOPIC` copies a partition again from the start."
            )
            yield _about(mirror, "mirror-missed-tombstones", predicate, partitions, advice)


def schema_warnings(evidence: Evidence) -> Iterator[Finding]:
    """Finds copied schemas that this registry cannot parse, and deletions that may not follow."""
    for mirror in evidence.mirrors:
        if mirror.schema_warnings:
            predicate = f"has {counted(len(mirror.schema_warnings), 'warning')} on its schemas"
            advice = "Mirroring continues. See docs/registry/moving.md#problems."
            yield _about(mirror, "mirror-schema-warnings", predicate, mirror.schema_warnings, advice)


def late_changes(evidence: Evidence) -> Iterator[Finding]:
    """Finds producers and groups that have worked on at the source after a promotion."""
    for mirror in evidence.mirrors:
        late = mirror.late
        if late is None:
            continue
        if late.records:
            count = sum(records.end - records.start for records in late.records)
            predicate = f"lacks {counted(count, 'record')} that its source accepted after the promotion"
            places = (f"{records.topic}-{records.partition} from {records.start}" for records in late.records)
            advice = "Stop the source's producers, and see docs/mirrors/moving.md#late-records."
            yield _about(mirror, "mirror-late-records", predicate, places, advice)
        if late.groups:
            predicate = f"has {counted(len(late.groups), 'group')} with later commits at its source"
            advice = "Stop the members at the source. Here they will read those records again."
            yield _about(
                mirror, "mirror-late-commits", predicate, map(describe_differences, late.groups), advice
            )
        if late.unknown:
            predicate = "is not fully compared with its source, which may have late records"
            advice = shell_safe(
                t"If the source is permanently lost, run `kraft mirrors delete {mirror.name}`."
            )
            yield _about(mirror, "mirror-not-compared", predicate, late.unknown, advice, "note")


def _topics(mirror: MirrorStatus, state: MirrorState) -> list[MirroredTopic]:
    return [topic for topic in mirror.topics if topic.state is state]


def _delay(topic: MirroredTopic) -> int:
    """The longest known delay of a partition, in milliseconds."""
    return max((partition.lag_ms or 0 for partition in topic.partitions), default=0)


def _delayed(topic: MirroredTopic) -> str:
    delay = _delay(topic)
    return f"{topic.name} ({format_age(delay)} behind)" if delay else topic.name


def _about(
    mirror: MirrorStatus,
    rule: str,
    predicate: str,
    subjects: Iterable[str],
    advice: str,
    severity: Severity = "warning",
) -> Finding:
    summary = f"Mirror {mirror.name} {predicate}."
    command = shell_safe(t"kraft mirrors describe {mirror.name}")
    return Finding(rule, severity, summary, tuple(subjects), advice, command)
