"""Rules on clients, transactions and groups."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, partly_covered, topic_flags
from kraft.admin.operations.groups.members import SHARE, Roster
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_duration

FLAPPING: Final = 3
"""A group with this many changes of membership is flapping. One member's restart makes two changes."""


def unsupported_clients(evidence: Evidence) -> Iterator[Finding]:
    """Finds clients that a broker has refused within the last hour, for their age or for streams groups."""
    by_remedy: dict[str, set[str]] = {}
    for client in evidence.unsupported_clients:
        subject = f"{client.client_id or 'no client id'} at {client.host} ({client.request})"
        by_remedy.setdefault(client.remedy, set()).add(subject)
    for remedy, subjects in sorted(by_remedy.items()):
        summary = f"{counted(len(subjects), 'client')} sent an unsupported request within the last hour."
        yield Finding(
            "client-unsupported", "warning", summary, tuple(sorted(subjects)), remedy, "kraft groups list"
        )


def transactions(evidence: Evidence) -> Iterator[Finding]:
    """Finds transactions that no coordinator will end."""
    if evidence.hanging:
        first = evidence.hanging[0]
        yield Finding(
            "hanging-transaction",
            "critical",
            f"{counted(len(evidence.hanging), 'hanging transaction')}: read_committed consumers stop there.",
            tuple(
                f"{transaction.topic}-{transaction.partition} at offset {transaction.start_offset}"
                for transaction in evidence.hanging
            ),
            partly_covered("Abort each transaction.", 1, len(evidence.hanging), "transaction"),
            shell_safe(
                t"kraft transactions abort {topic_flags([first.topic])} "
                t"--partition {first.partition} --start-offset {first.start_offset}"
            ),
        )


def group_lag(evidence: Evidence) -> Iterator[Finding]:
    """Finds groups that are far behind, with members and without."""
    limit = evidence.limits.max_lag
    behind = sorted(
        (group for group in evidence.groups if (group.lag or 0) > limit), key=lambda group: -(group.lag or 0)
    )
    if active := [group for group in behind if group.is_active]:
        summary = f"{counted(len(active), 'group')} more than {limit:,} records behind."
        advice = "Add consumers if all partitions lag. Otherwise look for a stuck member or a hot key."
        yield _about(active, "group-lags", "warning", summary, _lags(active), advice)
    if idle := [group for group in behind if not group.is_active and group.type != SHARE]:
        summary = f"{counted(len(idle), 'group')} without members, and more than {limit:,} records behind."
        advice = "Start the consumers before retention deletes the records, or delete the group."
        yield _about(idle, "group-stopped", "note", summary, _lags(idle), advice)


def slow_groups(evidence: Evidence) -> Iterator[Finding]:
    """Finds groups with members whose records wait long, and that are neither stuck nor far behind."""
    limits = evidence.limits

    def is_slow(group: GroupDetails) -> bool:
        has_other_finding = group.stuck > 0 or (group.lag or 0) > limits.max_lag
        waits = (
            partition.lag_ms or 0 for partition in group.offsets if partition.member_ids and partition.lag
        )
        return not has_other_finding and any(wait_ms >= limits.stuck_after_ms for wait_ms in waits)

    if slow := [details for details in evidence.groups if details.type != SHARE and is_slow(details)]:
        waited = format_duration(limits.stuck_after_ms)
        summary = f"{counted(len(slow), 'group')} behind: a record has waited for more than {waited}."
        advice = "If the lag does not shrink, add consumers, or look for a paused partition."
        yield _about(slow, "group-behind", "note", summary, _lags(slow), advice)


def stuck_groups(evidence: Evidence) -> Iterator[Finding]:
    """Finds partitions in which records wait, while their member commits in no partition."""

    def is_unexplained(partition: PartitionLag) -> bool:
        return partition.stuck and partition.blocked_by is None

    consumers = (group for group in evidence.groups if group.type != SHARE and group.stuck)
    if stuck := [group for group in consumers if any(map(is_unexplained, group.offsets))]:
        watched = format_duration(evidence.limits.watch_ms)
        summary = (
            f"{counted(len(stuck), 'group')} stuck: records are waiting, with no commit within {watched}."
        )
        advice = (
            "Look for a record that fails repeatedly, or a blocked consumer. "
            "For consumers that commit less often, `kraft doctor --observe 2m` watches longer."
        )
        subjects = _partitions(
            stuck, lambda partition: _stall(partition) if is_unexplained(partition) else ""
        )
        yield _about(stuck, "group-stuck", "warning", summary, subjects, advice)


def offsets_outside_logs(evidence: Evidence) -> Iterator[Finding]:
    """Finds committed offsets before the start of their log, and beyond its end."""
    if late := sorted(
        (group for group in evidence.groups if group.deleted), key=lambda group: -group.deleted
    ):
        summary = f"{counted(len(late), 'group')} missed records that were deleted unread."
        advice = (
            "Raise the retention, consume faster, or delete an unused group. "
            "The consumers continue according to their auto.offset.reset, "
            "unless `kraft groups reset` chooses the offset."
        )
        subjects = _partitions(
            late, lambda partition: f"{partition.deleted:,} deleted" if partition.deleted else ""
        )
        yield _about(late, "group-missed-records", "warning", summary, subjects, advice)
    if ahead := [group for group in evidence.groups if group.beyond_end]:
        summary = f"{counted(len(ahead), 'group')} with an offset beyond the end of its log."
        advice = (
            "The log has lost records, or the offset is from another log. "
            "Reset the offset, or the consumers may skip new records."
        )
        subjects = _partitions(
            ahead, lambda partition: f"{partition.beyond_end:,} beyond" if partition.beyond_end else ""
        )
        yield _about(ahead, "group-beyond-end", "warning", summary, subjects, advice)


def rebalances(evidence: Evidence) -> Iterator[Finding]:
    """Finds groups whose members keep leaving and joining."""
    if flapping := {name: count for name, count in evidence.rebalances.items() if count >= FLAPPING}:
        yield Finding(
            "group-flaps",
            "warning",
            f"{counted(len(flapping), 'group')} rebalanced repeatedly "
            f"within {format_duration(evidence.limits.observe_ms)}.",
            tuple(f"{name} ({count} times)" for name, count in flapping.items()),
            partly_covered(
                "Look for consumers that crash, or that exceed max.poll.interval.ms.",
                1,
                len(flapping),
                "group",
            ),
            _describe(next(iter(flapping))),
        )


def membership_changes(before: Roster, after: Roster) -> int:
    """The changes between two samples: one if members have left, and one if members have joined.

    With the same members, an epoch that has grown shows members that joined and left in between.
    """
    old, new = ({member.member_id for member in group.members} for group in (before, after))
    if old == new and before.epoch is not None and after.epoch is not None:
        return max(0, after.epoch - before.epoch)
    return bool(old - new) + bool(new - old)


def _about(
    groups: Sequence[GroupDetails],
    rule: str,
    severity: Severity,
    summary: str,
    subjects: tuple[str, ...],
    advice: str,
) -> Finding:
    """A finding whose command describes the first of its groups."""
    advice = partly_covered(advice, 1, len(groups), "group")
    return Finding(rule, severity, summary, subjects, advice, _describe(groups[0].group_id))


def _lags(groups: list[GroupDetails]) -> tuple[str, ...]:
    def text(group: GroupDetails) -> str:
        at_least = ">=" if group.lag_ms_is_partial else ""
        age = f", {at_least}{format_age(group.lag_ms)}" if group.lag_ms else ""
        return f"{group.group_id} ({'>=' if group.lag_is_partial else ''}{group.lag:,}{age})"

    return tuple(map(text, groups))


def _partitions(groups: Sequence[GroupDetails], detail: Callable[[PartitionLag], str]) -> tuple[str, ...]:
    """The partitions that have a detail."""
    return tuple(
        f"{group.group_id} in {partition.topic}-{partition.partition} ({text})"
        for group in groups
        for partition in group.offsets
        if (text := detail(partition))
    )


def _stall(partition: PartitionLag) -> str:
    age = f", {format_age(partition.lag_ms)} behind" if partition.lag_ms else ""
    return f"offset {partition.committed}{age}"


def _describe(group_id: str) -> str:
    return shell_safe(t"kraft groups describe {group_id}")
