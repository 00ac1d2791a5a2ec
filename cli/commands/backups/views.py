"""The tables and lines of `kraft backups`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cli.commands.backups.age import age_cell
from cli.commands.topics.topic_views import records_cell
from cli.terminal.tables import Block, Cell, Fields, Heading, Remark, Styled, Table, age, count, size
from kafkawire.private.backups import BackupStatus, RestoredTopic, RestorePoint, TopicInBucket
from kafkawire.private.restore_points import Damage, KeptPoint, PointContent, PointList
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.backups.points import Verification
from kraft.admin.operations.backups.repair import RepairReport
from kraft.admin.operations.backups.status import ENDED_LINES, TURN_ON, problem_lines, summary_of
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_duration, format_size, format_time
from replication.backups.newer_data import newer_data_line

_SHOWN_DAMAGES: Final = 100


def point_text(point: RestorePoint) -> str:
    """`7 of 2025-01-31T14:30:00.000+00:00`."""
    return f"{point.number} of {format_time(point.time_ms)}{'' if point.is_whole else ' (partial)'}"


def _forgetting_cell(within_ms: int, url: str) -> str:
    """The cluster cannot see whether a store keeps the versions of deleted objects, as B2 does by default."""
    caveat = "" if url.startswith("file:") else ", unless the bucket keeps old object versions"
    return format_duration(within_ms) + caveat


def status(
    found: BackupStatus, on_disks: Mapping[str, int], kept: Sequence[KeptPoint] | None = None
) -> Iterator[Block]:
    """The newest restore point, a row for each topic, and the problems last."""
    problems = problem_lines(found.problems)
    if (summary := summary_of(found)) is None:
        if found.ended is not None:
            yield Styled(ENDED_LINES[found.ended], "yellow")
        yield "This cluster has no bucket yet." if problems else f"This cluster has no bucket. {TURN_ON}"
    else:
        yield Fields(
            {
                "bucket": summary.url,
                **({"moving to": found.moving_to} if found.moving_to else {}),
                "restore point": point_text(found.restore_point) if found.restore_point else None,
                "backup": age_cell(summary),
                "size": size(summary.size),
                "interval": format_duration(found.interval_ms),
                "kept for": format_duration(found.retention_ms),
                "kept points": _kept_cell(kept),
                "schedule": ", ".join(f"{number} {period}" for period, number in found.schedule.items())
                or None,
                "forgets within": found.forgets_within_ms
                and _forgetting_cell(found.forgets_within_ms, summary.url),
            }
        )
    rows = [
        (topic.name, size(on_disks.get(topic.name)), size(topic.size), _state(topic))
        for topic in sorted(found.topics, key=lambda topic: topic.name)
        if summary or topic.is_restoring or topic.needs_origin
    ]
    if rows:
        yield from ("", Table(("topic", "on all disks", "in bucket", "note"), rows))
    if problems:
        yield Heading("Problems")
        yield from (Styled(problem, "red") for problem in problems)


def _kept_cell(kept: Sequence[KeptPoint] | None) -> Cell:
    if kept is None:
        return "unknown"
    return f"{len(kept)}, the oldest of {format_time(kept[-1].restore_point.time_ms)}" if kept else "none"


def _state(topic: TopicInBucket) -> Cell:
    notes = []
    if topic.is_left_out:
        notes.append("left out")
    if topic.is_restoring:
        notes.append("restoring")
    if topic.behind:
        notes.append(f"{counted(topic.behind, 'partition')} behind")
    if topic.needs_origin:
        notes.append(f"needs {topic.needs_origin}")
    return Styled(", ".join(notes), "yellow") if notes else None


def listing(found: PointList, now_ms: int) -> Iterator[Block]:
    """A row for each chosen point, and the range of all points."""
    if found.oldest is None:
        yield Remark(f"{found.url} has no restore point. If it should, check the bucket and the prefix.")
        return
    rows = [
        (
            point.number,
            format_time(point.time_ms),
            age(max(0, now_ms - point.time_ms)),
            "whole" if point.is_whole else "partial",
        )
        for point in found.points
    ]
    yield Table(("point", "time", "age", "kind"), rows, Remark("No restore point is that old."))
    yield Remark(
        f"{found.url} has {counted(found.total, 'point')}. The oldest is {point_text(found.oldest)}."
    )
    if len(rows) < found.total:
        yield Remark("--before TIME and --last N show others.")
    if found.kept:
        kept_rows = [
            (kept.name, kept.restore_point.number, format_time(kept.restore_point.time_ms))
            for kept in found.kept
        ]
        yield from ("", Table(("kept as", "point", "time"), kept_rows))
    yield from _choices(found)


def _choices(found: PointList) -> Iterator[Block]:
    """The choice between the last whole point and the newest point, and the deleted topics."""
    if found.last_whole is not None and found.newer is not None:
        yield Heading("The restore of a cluster")
        yield f"The default is the last complete point, {point_text(found.last_whole)}."
        yield Styled(_sentence(newer_data_line(found.last_whole, found.newer)), "yellow")
    if found.deleted_topics:
        rows = [
            (topic.name, topic.last_point.number, format_time(topic.last_point.time_ms))
            for topic in found.deleted_topics
        ]
        yield from ("", Table(("deleted topic", "last point", "time"), rows))


def _sentence(line: str) -> str:
    return f"{line[0].upper()}{line[1:]}."


def description(content: PointContent) -> Iterator[Block]:
    """A restore point with a row for each topic."""
    fields: dict[str, Cell] = {
        "bucket": content.url,
        "restore point": point_text(content.restore_point),
        "cluster": content.cluster_id,
        "secrets": content.secrets,
    }
    if content.origins:
        fields["needs"] = ", ".join(content.origins)
    rows = [
        (
            topic.name,
            count(topic.partitions),
            records_cell(topic.records),
            size(topic.size),
            count(topic.behind),
        )
        for topic in content.topics
    ]
    header = ("topic", "partitions", "records", "size", "partitions behind")
    yield from (Fields(fields), "", Table(header, rows, "No topics."))
    left_out = [topic.name for topic in content.topics if topic.is_left_out]
    if left_out:
        yield Remark(f"The point has no records of {', '.join(left_out)}, because of backup.enable=false.")
    if content.newer is not None:
        yield Remark(_sentence(newer_data_line(content.restore_point, content.newer)))


def verification(found: Verification) -> Iterator[Block]:
    """The faults, and the verdict last."""
    subject = f"Restore point {point_text(found.restore_point)}"
    checked = f"{counted(found.topics, 'topic')}, {format_size(found.size)}"
    if found.newer is not None:
        yield Remark(_sentence(newer_data_line(found.restore_point, found.newer)))
    if not found.damages:
        yield Styled(f"{subject} is intact: {checked}.", "green")
        return
    yield from _damages(found.damages)
    yield from ("", Styled(f"{subject} has {counted(found.damage_count, 'fault')} in {checked}.", "bold red"))
    yield (
        "A running cluster re-uploads the data that it still has. "
        "`kraft backups repair` shows what remains damaged."
    )
    yield "Otherwise put each object back, try an earlier point, or restore with restore.skip.damaged.topics."


def _damages(damages: Sequence[Damage]) -> Iterator[Block]:
    rows = [
        (damage.topic, None if damage.is_in_table else damage.partition, _offsets(damage), damage.reason)
        for damage in damages[:_SHOWN_DAMAGES]
    ]
    yield Table(("topic", "partition", "offsets", "fault"), rows)
    if len(damages) > len(rows):
        yield Remark(f"--output json has {len(damages) - len(rows):,} more.")


def _offsets(damage: Damage) -> str:
    if damage.is_in_table:
        return "table"
    start = damage.start_offset
    end = damage.end_offset
    return f"{start}-{end - 1}" if start < end else "producers"


def repair(report: RepairReport, *, is_preview: bool) -> Iterator[Block]:
    """The faults that are left, with the commands that give up lost records."""
    left = len(report.repairable) + len(report.lost)
    verdict = f"has {counted(left, 'fault')}" if left else "is intact"
    repaired = f"Repaired {counted(report.repaired, 'fault')}. " if report.repaired else ""
    yield f"{repaired}Restore point {point_text(report.restore_point)} {verdict}."
    if report.repaired:
        yield Remark("Earlier restore points remain damaged.")
    if report.repairable:
        yield Heading(
            "The leaders can upload these again" if is_preview else "Run the command again for these"
        )
        yield from _damages(report.repairable)
    if in_tables := [damage for damage in report.lost if damage.is_in_table]:
        yield Heading("These files of Iceberg tables were only in the bucket")
        yield from _damages(in_tables)
        yield from ("", "Put a copy of each file back, or restore the topic from an earlier point.")
        yield "Or rebuild the table, without the rows whose records are no longer in the topic:"
        yield from sorted(
            {shell_safe(t"  kraft iceberg drop {damage.topic} --execute") for damage in in_tables}
        )
    if lost := [damage for damage in report.lost if not damage.is_in_table]:
        yield Heading("These records were only in the bucket")
        yield from _damages(lost)
        yield from ("", "Put a copy of each object back. Or discard these records, and all before them:")
        for (topic, partition), end in {
            (damage.topic, damage.partition): damage.end_offset for damage in lost
        }.items():
            yield shell_safe(
                t"  kraft topics truncate {topic} --partition {partition} --before-offset {end} --execute"
            )
        yield "  kraft backups repair --execute"


def restored(topic: str, name: str, plan: RestoredTopic, *, is_done: bool) -> Iterator[Block]:
    """The topic that a restore creates."""
    verb = "restored" if is_done else "would restore"
    yield f"{verb} {topic}" if name == topic else f"{verb} {topic} as {name}"
    yield Fields(
        {
            "restore point": point_text(plan.restore_point),
            "id in the backup": plan.topic_id,
            "records": None if plan.records is None else records_cell(plan.records),
            "partitions": plan.partitions,
            "replicas": plan.replication_factor,
            "size": size(plan.size),
            "groups": "continue as at the point" if plan.with_groups else "start as on a new topic",
        }
        | ({"with the topics": ", ".join(plan.side_topics)} if plan.side_topics else {})
        | ({} if plan.table_rows is None else {"Iceberg table": counted(plan.table_rows, "row")})
    )


def omissions(topic: str, plan: RestoredTopic) -> Iterator[str]:
    """The data under this name that the restore leaves out, each with the flag that chooses them."""
    if plan.newer is not None:
        yield f"{newer_data_line(plan.restore_point, plan.newer)}."
    if plan.behind:
        yield (
            f"{plan.behind} of {counted(plan.partitions, 'partition')} had no leader or an unfinished upload "
            "at this point, and may lack records that never reached the bucket."
        )
    if plan.left_out:
        yield (
            f"the topic's urgent or scheduled tasks are left out: {', '.join(plan.left_out)}. They return "
            "only under the topic's own name, if they had a backup, and after `kraft features upgrade`."
        )
    if plan.left_as_they_are:
        yield (
            f"these topics exist, and do not go back to the point: {', '.join(plan.left_as_they_are)}. "
            "To get the point's urgent and scheduled tasks, delete them before the restore."
        )
    if plan.table_warning:
        yield plan.table_warning
    if plan.may_split_transactions:
        yield "the point is partial, so the topic's last transactions may be split between partitions."
    for other in plan.other_topics:
        is_earlier = other.last_point.number < plan.restore_point.number
        yield (
            f"the backup also has {'an earlier, deleted' if is_earlier else 'a later'} topic {topic} with "
            f"{counted(other.records, 'record')}, up to point {point_text(other.last_point)}. "
            f"--at {other.last_point.number} or --id={other.topic_id} restores that topic."
        )
    if unnamed := plan.other_topic_count - len(plan.other_topics):
        yield f"the backup has {counted(unnamed, 'other topic')} named {topic}. See `kraft backups list`."


def grace_note(name: str, grace_ms: int) -> str:
    """The time for which a restored topic keeps old records. The plan does not know whether it has any."""
    return shell_safe(
        t"Records that are older than retention.ms expire {format_duration(grace_ms)} after the restore. "
        t"To keep them, run `kraft configs set --topic {name} retention.ms=-1` before then."
    )


def restore_warnings(plan: RestoredTopic) -> Iterator[str]:
    """The ways in which the new topic may surprise."""
    if plan.was_mirrored:
        yield "the topic was a mirror's copy, so its last transactions may be split between partitions."
    if plan.has_tasks and not plan.with_groups:
        yield "the queues' progress is not restored, so workers will run finished tasks again."
