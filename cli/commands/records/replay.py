"""`kraft replay`."""

from collections.abc import Iterator
from typing import Annotated

import typer

from cli.commands.records import options
from cli.commands.records.options import decoding_of, filter_of, header_of, partitions_of, refuse_empty
from cli.commands.records.rendering import RecordLayout
from cli.commands.records.written import counted_when_interrupted, show_written
from cli.frame.completion import complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import TopicPattern
from cli.terminal.tables import Block, Fields, Table
from kraft.admin.operations.records.partitioners import parse_partitioner
from kraft.admin.operations.records.query import RecordQuery, parse_position
from kraft.admin.operations.records.replay.planning import plan_replay, require_known_origins
from kraft.admin.operations.records.replay.plans import HeaderChanges, ReplayPlan
from kraft.admin.operations.records.replay.running import apply_replay
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size, format_time
from kraft.sdk.flows.replay.destinations import superseded_text

noun = Noun()

_Destination = Annotated[
    str | None,
    typer.Option(
        "--to",
        metavar="TOPIC",
        help="The topic to write to (default: each dead letter's origin)",
        autocompletion=complete_topics,
    ),
]
_KeepPartitions = Annotated[
    bool,
    typer.Option(
        "--keep-partitions", help="In another topic, keep the partitions instead of partitioning by key"
    ),
]
_KeepTimestamps = Annotated[
    bool,
    typer.Option("--keep-timestamps", help="Keep the timestamps; retention may then delete the records soon"),
]
_Dropped = Annotated[
    list[str] | None,
    typer.Option(
        "--drop-header",
        metavar="NAME",
        help="Remove these headers, like 'trace*'; can be repeated",
    ),
]
_Added = Annotated[
    list[str] | None, typer.Option("--add-header", metavar="NAME=VALUE", help="Add a header; can be repeated")
]


@noun.command(
    task="replay {topic!r}",
    changes=True,
    previews=True,
    examples=[
        "kraft replay orders --to orders --from '1h ago' --field status=paid",
        "kraft replay orders --to orders --last 1 --execute",
        "kraft replay orders.failed --execute  # needs a topic of dead letters",
    ],
)
async def replay(
    session: Invocation,
    topic: TopicPattern,
    destination: _Destination = None,
    start: options.StartOption = "beginning",
    until: options.UntilOption = None,
    last: options.LastOption = None,
    limit: options.LimitOption = None,
    partitions: options.PartitionsOption = None,
    stable_only: options.StableOption = False,
    key: options.KeyOption = None,
    value: options.ValueOption = None,
    headers: options.HeadersOption = None,
    fields: options.FieldsOption = None,
    value_format: options.FormatOption = "auto",
    key_format: options.KeyFormatOption = "auto",
    skip_undecodable: options.SkipOption = False,
    keep_partitions: _KeepPartitions = False,
    partitioner: options.PartitionerOption = None,
    keep_timestamps: _KeepTimestamps = False,
    dropped: _Dropped = None,
    added: _Added = None,
    rate: options.RateOption = None,
    again: options.AgainOption = False,
    all_groups: options.AllGroupsOption = False,
) -> None:
    """Send records again, with the same keys, values and headers. Shows a preview without --execute.

    A failed record returns to its origin once, for the groups in which it failed. Other records need --to.
    """
    refuse_empty("--to", destination)
    refuse_empty("--value", *value or ())
    changes = HeaderChanges(
        tuple(dropped or ()), tuple(header_of("--add-header", header) for header in added or ())
    )
    query = RecordQuery(
        topic,
        partitions_of(partitions),
        parse_position(start),
        parse_position("end" if until is None else until),
        last=last,
        limit=limit,
        filter=filter_of(key, value, headers, fields),
        key_decoding=decoding_of(key_format),
        value_decoding=decoding_of(value_format),
        stable_only=stable_only,
        skip_undecodable=skip_undecodable,
    )
    with session.progress("searching") as bar:
        plan = await plan_replay(
            session.target,
            query,
            destination,
            keep_partitions=keep_partitions,
            keep_timestamps=keep_timestamps,
            partitioner=None if partitioner is None else parse_partitioner(partitioner),
            header_changes=changes,
            again=again,
            all_groups=all_groups,
            on_progress=lambda scan: bar.update(scan.done, scan.total),
        )
    await _preview_or_apply(session, session.previewed(plan), rate)


async def _preview_or_apply(session: Invocation, plan: ReplayPlan, rate: float | None) -> None:
    options.show_times(session, plan.query)
    session.warn(*plan.notes)
    if plan.letters and plan.letters.replayed and not plan.letters.again:
        replayed = counted(plan.letters.replayed, "dead letter")
        session.note(f"Left out: {replayed} replayed before. --again repeats a replay.")
    if plan.letters and plan.letters.superseded:
        session.note(superseded_text(plan.letters.superseded))
    if not session.is_preview:
        await require_known_origins(session.target, plan)
    if session.is_preview and not plan.count:
        session.note("No other record matches." if plan.letters else "No record matches.")
    elif session.proceeds(f"replay {counted(plan.count, 'record')} to {plan.destination}"):
        await _apply(session, plan, rate)
        return
    session.show(plan, lambda: () if _is_all_replayed(plan) else _preview(plan), [plan.destination])


def _is_all_replayed(plan: ReplayPlan) -> bool:
    """Whether all matches are left out. No dead letter then names a destination that could be shown."""
    return plan.letters is not None and not plan.count


async def _apply(session: Invocation, plan: ReplayPlan, rate: float | None) -> None:
    with counted_when_interrupted(session), session.progress("replaying", plan.count) as bar:
        report = await apply_replay(session.target, plan, rate=rate, on_progress=bar.update)
    session.warn(*(note for note in report.notes if note not in plan.notes))
    if _is_all_replayed(plan):
        session.show(report, lambda: ["0 records written"], [report.topic])
    else:
        show_written(session, report)


def _preview(plan: ReplayPlan) -> Iterator[Block]:
    is_returning = plan.letters is not None and plan.letters.returning
    changes = [
        *(["without those of the failure"] if is_returning else []),
        *(f"without {pattern}" for pattern in plan.header_changes.drop),
        *(f"with {name}={text}" for name, text in plan.header_changes.add),
    ]
    yield Fields(
        {
            "records": f"{plan.count:,} ({format_size(plan.size)})",
            "from": plan.query.topic,
            "to": plan.destination,
            "partitions": "kept" if plan.keep_partitions else f"by key ({plan.partitioner})",
            "timestamps": "kept" if plan.keep_timestamps else "new",
            "headers": ", ".join(changes) or "kept",
        }
    )
    if plan.letters and plan.letters.merged:
        yield f"{counted(plan.letters.merged, 'further dead letter')} will count as replayed too."
    if plan.letters and plan.letters.audience:
        yield plan.letters.audience
    text = RecordLayout(None).value
    rows = [
        (format_time(record.timestamp), record.partition, record.offset, text(record.key), text(record.value))
        for record in plan.sample
    ]
    if rows:
        yield from ("", Table(("time", "partition", "offset", "key", "value"), rows))
    if plan.count > len(rows):
        yield f"and {plan.count - len(rows):,} more"
