"""The tables and lines of `kraft mirrors`."""

from collections.abc import Iterator, Sequence
from typing import Final

from cli.terminal.tables import Block, Cell, Fields, Heading, Remark, Styled, Table, age, bound, count
from kafkawire.private.mirrors import GroupProgress, LateRecords, MirrorSettings, MirrorState
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.mirrors.comparison import Verification
from kraft.admin.operations.mirrors.creation import MirrorCreation
from kraft.admin.operations.mirrors.handover import AccessChanges
from kraft.admin.operations.mirrors.obstacles import Obstacle, some_of
from kraft.admin.operations.mirrors.promotion import PromotionReport
from kraft.admin.operations.mirrors.reversal import ReversalPlan
from kraft.admin.operations.mirrors.set_aside import set_aside_name
from kraft.admin.operations.mirrors.status import MirroredPartition, MirroredTopic, MirrorList, MirrorStatus
from kraft.admin.operations.mirrors.truncation import TruncatedTopic
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_duration, format_size

_SHOWN: Final = 20
"""Items of a list in prose. JSON has all items."""


def listing(found: MirrorList) -> Iterator[Block]:
    """A row for each mirror."""
    rows = [
        (
            *(
                mirror.name,
                mirror.state,
                mirror.source,
                count(len(mirror.topics)),
                lag_cell(mirror),
                age(mirror.lag_ms),
            ),
            count(len(mirror.problems), "red" if mirror.problems else ""),
        )
        for mirror in found.mirrors
    ]
    header = ("mirror", "state", "source", "topics", "lag", "behind", "problems")
    yield Table(header, rows, Remark("No mirrors. `kraft mirrors create` creates one."), optional=("source",))


def lag_cell(copied: MirrorStatus | MirroredTopic | MirroredPartition) -> Styled:
    """The lag in offsets, marked as a lower bound if the source has not answered of late."""
    return bound(">=", count(copied.lag), copied.lag_is_minimum)


def settings_fields(settings: MirrorSettings) -> dict[str, Cell]:
    """A label and a value for each setting."""
    return {
        "topics": ", ".join(settings.topics) or None,
        "excluded": ", ".join(settings.excluded) or None,
        "groups": ", ".join(settings.groups) or None,
        "ACLs": settings.acls,
        "quotas": settings.quotas,
        "schemas": settings.schemas and (settings.schemas_topic or True),
        "throttle": settings.throttle and f"{format_size(settings.throttle)}/s",
        "replicas": settings.replication_factor,
        "refresh": format_duration(settings.refresh_ms),
    }


def description(
    status: MirrorStatus, obstacles: Sequence[Obstacle], *, has_partitions: bool
) -> Iterator[Block]:
    """A mirror with its topics, groups and obstacles."""
    login = ", ".join(filter(None, ("TLS" if status.uses_tls else "", status.mechanism, status.username)))
    source = f"{status.source} (cluster {status.source_cluster_id})"
    own = {"mirror": status.name, "state": status.state, "source": source, "login": login or None}
    copied = {"schema versions": status.schema_versions} if status.settings.schemas else {}
    yield from (Fields({**own, **settings_fields(status.settings), **copied}), "", _topics(status.topics))
    skipped = [(topic.name, count(topic.skipped)) for topic in status.topics if topic.skipped]
    if skipped:
        yield from ("", Table(("topic", "offsets deleted at the source before the copy"), skipped))
    if has_partitions:
        yield from _partitions(status.topics)
    if status.groups:
        rows = [
            (
                group.group_id,
                "queue" if group.is_queue else "group",
                group.state.value,
                group.is_active_at_source,
            )
            for group in status.groups
        ]
        yield from ("", Table(("group", "kind", "offsets", "active at source"), rows))
    if status.late is not None:
        yield from (*_late_records(status.late.records), *_group_differences(status.late.groups))
        if status.late.deleted:
            yield from ("", f"The source has deleted {some_of(status.late.deleted)}.")
    if obstacles or any(topic.state is MirrorState.MIRRORING for topic in status.topics):
        yield from _verdict(obstacles)
    elif status.problems:
        yield from _with_remedies(
            "Problems", [(problem.summary, problem.remedy) for problem in status.problems]
        )


def _topics(topics: Sequence[MirroredTopic]) -> Table:
    rows = [
        (topic.name, topic.state.value, count(topic.partition_count), lag_cell(topic), age(topic.lag_ms))
        for topic in topics
    ]
    return Table(("topic", "state", "partitions", "lag", "behind"), rows, "No topic is being copied.")


def _partitions(topics: Sequence[MirroredTopic]) -> Iterator[Block]:
    copied = [
        (
            topic.name,
            partition.partition,
            partition.leader,
            partition.end,
            partition.source_end,
            lag_cell(partition),
            age(partition.lag_ms),
        )
        for topic in topics
        for partition in topic.partitions
    ]
    if copied:
        yield from ("", Table(("topic", "partition", "leader", "end", "source end", "lag", "behind"), copied))
    stopped = [(topic.name, *stop) for topic in topics for stop in sorted(topic.stop_offsets.items())]
    if stopped:
        yield from ("", Table(("topic", "partition", "promoted at offset"), stopped))


def _verdict(obstacles: Sequence[Obstacle], title: str = "Blocking the promotion") -> Iterator[Block]:
    if not obstacles:
        yield from ("", Styled("Nothing blocks a promotion.", "green"))
    yield from _with_remedies(title, [(obstacle.reason, obstacle.remedy) for obstacle in obstacles])


def _with_remedies(title: str, items: Sequence[tuple[str, str]]) -> Iterator[Block]:
    if items:
        yield Heading(title)
    for reason, remedy in items[:_SHOWN]:
        yield from (Styled(reason, "yellow"), f"  {remedy}")
    if len(items) > _SHOWN:
        yield f"and {len(items) - _SHOWN:,} more; see --output json"


def creation(plan: MirrorCreation, settings: MirrorSettings, *, is_done: bool) -> Iterator[Block]:
    """The topics of a new mirror, and all that stays at the source."""
    rows = [(topic.name, count(topic.partitions), ",".join(topic.left_out) or None) for topic in plan.topics]
    yield Table(("topic", "partitions", "configs left out"), rows, "No topics yet.")
    if settings.schemas:
        yield from ("", "The registry follows the source's, and accepts no other schema until the promotion.")
    yield from _with_remedies("Problems", [(problem.summary, problem.remedy) for problem in plan.problems])
    left = [(f"{item.kind}: {some_of(item.names, _SHOWN)}", item.remedy) for item in plan.left_behind]
    yield from _with_remedies("Will not be copied", left)
    if is_done:
        yield from (
            "",
            shell_safe(t"Created mirror {plan.name}. `kraft mirrors describe {plan.name}` shows its lag."),
        )


def promotion_preview(report: PromotionReport, *, is_forced: bool) -> Iterator[Block]:
    """The topics that a promotion would open."""
    yield _topics(report.topics)
    if report.obstacles or not is_forced:
        yield from _verdict(report.obstacles, "--force ignores" if is_forced else "The promotion would wait")


def promotion(report: PromotionReport) -> Iterator[Block]:
    """The outcome of a promotion."""
    names = [topic.name for topic in report.topics]
    yield (
        f"Promoted {some_of(names)}. Producers may write here now."
        if names
        else "No topic was left to promote."
    )
    yield from _late_records(report.late)


def _late_records(late: Sequence[LateRecords]) -> Iterator[Block]:
    if late:
        rows = [
            (records.topic, records.partition, records.start, count(records.end - records.start, "red"))
            for records in late
        ]
        yield Heading("Only at the source")
        yield Table(("topic", "partition", "from offset", "records"), rows)
        yield Remark("See docs/mirrors/moving.md#late-records.")


def _group_differences(groups: Sequence[GroupProgress]) -> Iterator[Block]:
    if groups:
        rows = [
            (
                group.group_id,
                difference.topic,
                difference.partition,
                None if difference.here < 0 else difference.here,
                difference.source,
            )
            for group in groups
            for difference in group.differences
        ]
        yield Heading("Groups that have continued to consume at the source")
        yield Table(("group", "topic", "partition", "offset here", "at the source"), rows)


def verification(found: Verification) -> Iterator[Block]:
    """The counts of each topic, and the differences."""
    rows = [
        (topic.name, count(topic.equal), count(topic.skipped), count(topic.lag)) for topic in found.topics
    ]
    yield from (
        Table(("topic", "equal offsets", "deleted or compacted", "not copied yet"), rows, "No topics."),
        "",
    )
    differences = [
        (topic.name, *difference) for topic in found.topics for difference in topic.differences.items()
    ]
    is_complete = not (found.late or found.groups or found.without_source or found.warnings)
    verdict = "No differences." if is_complete else "No differences in the compared records."
    yield Table(("topic", "partition", "differs at offset"), differences, verdict)
    if found.without_source:
        yield f"Not compared, since the source has deleted them: {some_of(list(found.without_source))}."
    yield from (*_late_records(found.late), *_group_differences(found.groups))


def truncations(topics: Sequence[TruncatedTopic], *, will_save: bool, empty: str) -> Iterator[Block]:
    """The offsets that truncations remove, and the topics that keep their records."""
    rows = [
        (topic.topic, partition.partition, partition.offset, count(len(partition.removed)))
        for topic in topics
        for partition in topic.partitions
        if partition.offset < partition.end
    ]
    yield Table(("topic", "partition", "truncated at", "offsets removed"), rows, empty)
    for topic in topics:
        if topic.saved_in:
            yield f"Saved {counted(topic.saved, 'record')} in {topic.saved_in}."
        elif will_save and any(partition.removed for partition in topic.partitions):
            yield f"would first save the records in {set_aside_name(topic.topic)}"


def reversal_preview(plan: ReversalPlan, old: str, *, will_save: bool) -> Iterator[Block]:
    """The steps of a reversal."""
    if plan.cuts:
        yield f"would close {some_of([truncation.topic for truncation in plan.cuts])} to producers at {old}"
    if plan.promotes:
        yield "would wait until nothing is missing here, and promote this cluster"
    if plan.new_topics:
        yield f"would copy {some_of(plan.new_topics)} in full, as new topics of {old}"
    yield from (f"would let {old} follow this cluster", "")
    for entry in plan.deleted_schemas:
        yield f"would delete {entry} from the registry of {old}, as this cluster has done"
    if plan.access.count:
        yield f"would give {old} the ACLs and quotas of this cluster:"
        yield from (*_access_changes(plan.access), "")
    yield from truncations(
        plan.cuts, will_save=will_save, empty=f"By its offsets, {old} has no records to set aside."
    )


def _access_changes(changes: AccessChanges) -> Iterator[str]:
    for verb, acls in (("delete", changes.deleted_acls), ("create", changes.created_acls)):
        for acl in acls:
            name = acl.resource_name + ("*" if acl.pattern == "prefixed" else "")
            host = "" if acl.host == "*" else f" from {acl.host}"
            right = f"{acl.permission} {acl.operation} on {acl.resource_type} {name}{host}"
            yield f"  {verb} ACL {acl.principal} {right}"
    for quota in changes.quotas:
        subject = f"quota {quota.entity} {quota.key}"
        if quota.after is None:
            yield f"  delete {subject}"
        elif quota.before is None:
            yield f"  create {subject}={quota.after:.15g}"
        else:
            yield f"  change {subject} from {quota.before:.15g} to {quota.after:.15g}"


def reversal(plan: ReversalPlan, old: str) -> Iterator[Block]:
    """The outcome of a reversal."""
    yield from truncations(plan.cuts, will_save=False, empty="No record was removed.")
    for entry in plan.deleted_schemas:
        yield f"Deleted {entry} from the registry of {old}."
    if plan.access.count:
        yield f"The mirror's changes to the ACLs and quotas of {old}:"
        yield from _access_changes(plan.access)
    yield f"{old} now follows this cluster, as mirror {plan.name}."
