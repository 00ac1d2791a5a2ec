"""`kraft topics`. Each verb that changes topics imports its operations, so that `list` starts sooner."""

from collections.abc import Iterator, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from cli.commands.clients.observing import OBSERVATION, Observe
from cli.commands.topics.topic_views import records_cell, size_notes, topic_lines, topic_page, topic_table
from cli.frame.changes import Impact
from cli.frame.completion import complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import TopicPattern, assignments
from cli.frame.patterns import TOPICS, for_each
from cli.terminal.documents import OutputFormat
from cli.terminal.tables import Block, Remark, Table
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.limits import MAX_PARTITIONS, MAX_REPLICATION_FACTOR
from kraft.admin.operations.topics.listing import TopicList, describe_topic, records_text, summarize_topics
from kraft.admin.operations.topics.lookup import fetch_topics, is_internal, require_topics
from kraft.admin.operations.units import format_time, parse_duration_ms, parse_time_ms
from kraft.admin.operations.visibility import hidden_topics
from kraft.process.clock import SystemClock

if TYPE_CHECKING:
    from kraft.admin.operations.topics.removal import TopicDeletionPlan

noun = Noun()


Configs = Annotated[
    list[str] | None,
    typer.Option(
        "--config",
        "-c",
        metavar="KEY=VALUE",
        help="Like retention.ms=7d or retention.bytes=1GiB; can be repeated",
    ),
]


_Topics = Annotated[
    list[str],
    typer.Argument(metavar="TOPIC", help="Topics, or patterns like 'test-*'", autocompletion=complete_topics),
]
_Partitions = Annotated[
    int,
    typer.Option(
        "--partitions",
        "-p",
        min=-1,
        max=MAX_PARTITIONS,
        show_default=False,
        help="Number of partitions (default: the cluster's)",
    ),
]
_ChosenPartitions = Annotated[
    list[int] | None, typer.Option("--partition", "-p", help="Only this partition; can be repeated")
]
_ReplicationFactor = Annotated[
    int,
    typer.Option(
        "--replication-factor",
        "-r",
        min=-1,
        max=MAX_REPLICATION_FACTOR,
        show_default=False,
        help="Replicas of each partition (default: the cluster's)",
    ),
]


class TopicOrder(StrEnum):
    """The values of `--sort`, which are fields of TopicSummary."""

    NAME = "name"
    SIZE = "size"
    RECORDS = "records"
    RATE = "rate"
    PARTITIONS = "partitions"


@noun.command(
    "list",
    task="list the topics",
    plain_refusals=True,
    examples=[
        "kraft topics list --sort size",
        "kraft topics list --under-replicated",
        "kraft topics list 'ord*' -o json",
    ],
)
async def list_(
    session: Invocation,
    pattern: Annotated[str, typer.Argument(help="Only names that match, with * and ?")] = "*",
    internal: Annotated[bool, typer.Option(help="Include internal topics")] = False,
    under_replicated: Annotated[
        bool, typer.Option("--under-replicated", help="Only topics with a replica that is not in sync")
    ] = False,
    offline: Annotated[
        bool, typer.Option("--offline", help="Only topics with a partition that has no leader")
    ] = False,
    sort: Annotated[
        TopicOrder, typer.Option(help="Sort order; numbers are sorted in descending order")
    ] = TopicOrder.NAME,
) -> None:
    """List topics with their sizes, rates, leaders and health.

    Piped output has only the names, unless --output is given. The size counts one replica of each partition.
    `in/s` is records per second in the last minute. The two health filters include internal topics.
    Records are counted by offsets, so `<=` marks an upper bound. `>=` marks the size of a tiered topic.
    """
    if session.is_plain_pipe:
        session.output = OutputFormat.NAME
    only_ailing = under_replicated or offline
    topics = [
        topic
        for topic in await fetch_topics(session.target)
        if fnmatchcase(topic.name, pattern) and (internal or only_ailing or not is_internal(topic))
    ]
    measured = session.output is not OutputFormat.NAME or sort is not TopicOrder.NAME or under_replicated
    listed = await summarize_topics(session.target, topics, measured=measured)
    shown = [
        topic
        for topic in listed.topics
        if not only_ailing or (under_replicated and topic.under_replicated) or (offline and topic.offline)
    ]
    if sort is not TopicOrder.NAME:
        shown.sort(key=lambda topic: getattr(topic, sort) or 0, reverse=True)
    empty = "no topic matches" if only_ailing or pattern != "*" else "no topics"
    gaps = await hidden_topics(session.target) + listed.gaps
    session.show(
        TopicList(tuple(shown), gaps),
        lambda: [topic_table(shown), *map(Remark, size_notes(shown))] if shown else [Remark(empty)],
        (topic.name for topic in shown),
    )
    session.warn(*gaps)


@noun.command(
    "describe", task="describe topic {name!r}", plain_refusals=True, examples=["kraft topics describe orders"]
)
async def describe(session: Invocation, name: _Topics, *, observe: Observe = OBSERVATION) -> None:
    """Show a topic's configs, leaders, replicas, offsets and sizes.

    The topic's groups follow, with their lag. Piped output omits offsets, sizes and groups, unless --output
    is given.
    """
    observe_ms = parse_duration_ms(observe)
    names = await TOPICS.expand(session, name)
    if names == name[:1]:
        await _describe(session, names[0], observe_ms)
    else:
        await for_each(session, names, lambda part, topic_name: _describe(part, topic_name, observe_ms))


async def _describe(session: Invocation, name: str, observe_ms: int) -> None:
    from cli.commands.topics.topic_groups import groups_section, with_groups

    topic = await describe_topic(session.target, name, measured=not session.is_plain_pipe)
    if session.is_plain_pipe or session.output is OutputFormat.NAME:
        session.show(topic, lambda: topic_lines(topic), [name])
    else:
        topic = await with_groups(session, topic, observe_ms)
        read = topic
        session.show(read, lambda: [*topic_page(read), *groups_section(read)])
    session.warn(*topic.gaps)


@noun.command(
    "create",
    task="create topic {name!r}",
    plain_refusals=True,
    changes=True,
    connect=False,
    examples=[
        "kraft topics create payments --partitions 6 --replication-factor 3",
        "kraft topics create prices --config cleanup.policy=compact --if-not-exists",
    ],
)
async def create(
    session: Invocation,
    name: Annotated[list[str], typer.Argument(metavar="TOPIC", help="The names of the new topics")],
    partitions: _Partitions = -1,
    replication_factor: _ReplicationFactor = -1,
    config: Configs = None,
    if_not_exists: Annotated[
        bool, typer.Option("--if-not-exists", help="Leave an existing topic as it is")
    ] = False,
) -> None:
    """Create a topic, or several topics with the same settings."""
    from kraft.admin.operations.configs.retention import tiny_values
    from kraft.admin.operations.topics import changes

    configs = assignments(config, "--config")
    names = list(dict.fromkeys(name))

    async def create_one(part: Invocation, name: str) -> None:
        topic = await changes.create_topic(
            part.target,
            name,
            partitions=partitions,
            replication_factor=replication_factor,
            configs=configs,
            exist_ok=if_not_exists,
            validate_only=not part.proceeds(f"create {name}", Impact.ADDS),
        )
        if not topic.created:
            await changes.require_as_safe(part.target, name, replication_factor, configs)
            part.show(topic, lambda: [f"{name} exists already"], [name])
            requested = partitions, replication_factor, configs
            part.warn(*await changes.creation_differences(part.target, topic, *requested))
            return
        if not part.is_preview:
            part.done(f"created {name}")
        part.show(topic, lambda: [f"{'would create' if part.is_preview else 'created'} {name}"], [name])
        part.warn(*tiny_values(configs))

    await session.connect(retry=True)
    await (for_each(session, names, create_one) if names[1:] else create_one(session, names[0]))


@noun.command(
    "alter",
    task="alter topic {name!r}",
    changes=True,
    examples=[
        "kraft topics alter orders --config retention.ms=7d",
        "kraft topics alter orders --partitions 6 --unset retention.ms",
        "kraft topics alter 'ord*' --config cleanup.policy=compact --dry-run",
    ],
)
async def alter(
    session: Invocation,
    name: _Topics,
    partitions: Annotated[
        int | None,
        typer.Option("--partitions", "-p", help="The new number of partitions, which can only grow"),
    ] = None,
    config: Configs = None,
    unset: Annotated[
        list[str] | None, typer.Option(metavar="KEY", help="Reset a config to its default; can be repeated")
    ] = None,
) -> None:
    """Add partitions to topics, or change their retention and other configs.

    `kraft reassign` changes the replication factor.
    """
    if partitions is None and not config and not unset:
        raise invalid("no change was given", "Pass --partitions, --config or --unset.")
    alter_one = partial(
        _alter, partitions=partitions, configs=assignments(config, "--config"), unset=unset or ()
    )
    names = await TOPICS.expand(session, name)
    if names == name and len(names) == 1:
        await alter_one(session, names[0])
    else:
        await for_each(session, list(dict.fromkeys(names)), alter_one)


async def _alter(
    session: Invocation, name: str, *, partitions: int | None, configs: dict[str, str], unset: Sequence[str]
) -> None:
    from kraft.admin.operations.topics import changes

    plan = await changes.plan_topic_change(
        session.target, name, partitions=partitions, configs=configs, unset=unset
    )
    plan = session.previewed(plan)
    session.warn(*plan.warnings)
    if session.proceeds(f"alter topic {name}", Impact.DESTROYS if plan.loses_records else Impact.ALTERS):
        await changes.apply_topic_change(session.target, plan)
        session.done(f"altered {name}")

    def view() -> Iterator[Block]:
        yield f"{'would alter' if session.is_preview else 'altered'} {name}"
        if partitions is not None:
            yield f"  partitions: {plan.partitions_before} -> {plan.partitions_after}"
        for change in plan.configs:
            before = "default" if change.before is None else change.before
            inherited = "default" if change.inherits is None else f"{change.inherits} (inherited)"
            after = inherited if change.after is None else change.after
            yield f"  {change.key}: {before} -> {after}"

    session.show(plan, view, [name])


@noun.command(
    "delete",
    task="delete topic {name!r}",
    plain_refusals=True,
    changes=True,
    connect=False,
    examples=[
        "kraft topics delete 'ord*' --dry-run",
        "kraft topics delete orders",
        "kraft topics delete drafts 'scratch-*' --if-exists",
    ],
)
async def delete(
    session: Invocation,
    name: _Topics,
    if_exists: Annotated[bool, typer.Option("--if-exists", help="Skip topics that do not exist")] = False,
) -> None:
    """Delete topics and their records.

    If any topic is unknown, no topic is deleted.
    """
    from kraft.admin.operations.topics import removal

    await session.connect(retry=True)
    is_document = session.output in (OutputFormat.JSON, OutputFormat.YAML)
    measured = is_document or session.is_preview or session.asks(Impact.DESTROYS)
    names = await TOPICS.expand(session, name, required=not if_exists)
    topics = await require_topics(session.target, names, missing_ok=if_exists)
    topics.sort(key=lambda topic: names.index(topic.name))
    topics += await removal.find_side_topics(session.target, [topic.name for topic in topics])
    for topic in topics if session.is_preview or topics[1:] else ():
        await removal.require_deletion_right(session.target, topic.name)
    plans = session.previewed(await removal.plan_topic_deletions(session.target, topics, measured=measured))
    session.warn(*(plan.table_warning for plan in plans if plan.table_warning))
    losses = [_loss(plan) for plan in plans]
    if plans and session.proceeds(f"delete {', '.join(losses)}", Impact.DESTROYS):
        for index, plan in enumerate(plans):
            plans[index] = await removal.apply_topic_deletion(session.target, plan)
            session.done(f"deleted {plan.name}")
            if warning := plans[index].backup_warning:
                session.warn(f"{plan.name}: {warning}")
    lines = [f"would delete {loss}" for loss in losses] if session.is_preview else session.finished.values()
    session.show({"topics": plans}, lambda: lines, (plan.name for plan in plans))
    if any(plan.bucket_size for plan in plans):
        session.note(
            "The bucket keeps the records for `kraft backups restore`, until their restore points expire."
        )


def _loss(plan: TopicDeletionPlan) -> str:
    return plan.name if plan.records is None else f"{plan.name} ({records_text(plan.records)})"


@noun.command(
    "truncate",
    task="truncate topic {name!r}",
    changes=True,
    previews=True,
    examples=[
        "kraft topics truncate orders --before '7d ago'",
        "kraft topics truncate orders --partition 0 --before-offset 2 --execute",
    ],
)
async def truncate(
    session: Invocation,
    name: TopicPattern,
    partition: _ChosenPartitions = None,
    before: Annotated[
        str | None, typer.Option(metavar="TIME", help="Only records before a time, such as '2h ago'")
    ] = None,
    before_offset: Annotated[int | None, typer.Option(min=0, help="Only records before an offset")] = None,
) -> None:
    """Delete a topic's oldest records, or all records, and keep the topic.

    Shows a preview unless --execute is given.
    """
    from kraft.admin.operations.cluster.strays import erasure_warnings
    from kraft.admin.operations.topics import removal

    now_ms = SystemClock().wall_ms()
    time_ms = None if before is None else parse_time_ms(before, now_ms)
    if time_ms is not None and time_ms > now_ms:
        raise invalid(
            f"--before: {format_time(time_ms)} is in the future", "To delete all records, leave out --before."
        )
    plan = await removal.plan_truncation(
        session.target, name, partitions=partition, before_offset=before_offset, before_time_ms=time_ms
    )
    plan = session.previewed(plan)
    session.warn(*await erasure_warnings(session.target, [name]))
    loss = f"{records_text(plan.records)} of {name}"
    if session.proceeds(f"delete {loss}", Impact.DESTROYS):
        await removal.apply_truncation(session.target, plan)
        session.done(f"deleted {loss}")
    rows = (
        (
            truncation.partition,
            truncation.start_offset,
            truncation.new_start_offset,
            records_cell(truncation.new_start_offset - truncation.start_offset),
            records_cell(truncation.end_offset - truncation.new_start_offset),
        )
        for truncation in plan.partitions
    )
    header = ("partition", "start", "new start", "to delete" if session.is_preview else "deleted", "kept")
    understood = [] if plan.time_ms is None else [Remark(f"before {format_time(plan.time_ms)}")]
    session.show(plan, lambda: [Table(header, rows), *understood, *session.finished.values()], [name])


@noun.command(
    "discard-damaged",
    task="discard the damaged records of topic {name!r}",
    changes=True,
    previews=True,
    examples=["kraft topics discard-damaged orders", "kraft topics discard-damaged orders -p 0 --execute"],
)
async def discard_damaged(
    session: Invocation,
    name: TopicPattern,
    partition: _ChosenPartitions = None,
    force: Annotated[
        bool, typer.Option("--force", help="Even if a replica that does not answer may have the records")
    ] = False,
) -> None:
    """Give up the damaged records of which no replica has an intact copy.

    All other records stay, and keep their offsets. Shows a preview unless --execute is given.
    """
    from kraft.admin.operations.topics import damage

    plan = session.previewed(await damage.plan_discard(session.target, name, partition))
    session.warn(*plan.warnings)
    if not (force or session.is_preview):
        damage.refuse_unknown_replicas(plan)
    ranges = [(damaged, lost) for damaged in plan.partitions for lost in damaged.lost]
    if ranges and session.proceeds(f"discard {counted(plan.offsets, 'offset')} of {name}", Impact.DESTROYS):
        discarded = 0
        for damaged, lost in ranges:
            await damage.discard_range(session.target, plan, damaged.partition, lost)
            discarded += lost.offsets
            session.done(f"discarded {counted(discarded, 'offset')} of {name}", key=name)
    header = ("partition", "first offset", "last offset", "offsets", "unanswered brokers")
    rows = [
        (
            damaged.partition,
            lost.start_offset,
            lost.end_offset - 1,
            lost.offsets,
            ",".join(map(str, damaged.unanswered)) or "-",
        )
        for damaged, lost in ranges
    ]
    nothing = f"nothing to discard: no record of {name} is known to lack an intact copy"
    session.show(
        plan, lambda: [Table(header, rows), *session.finished.values()] if rows else [nothing], [name]
    )
