"""`kraft copy`."""

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Final

import typer
from msgspec.structs import replace

from cli.commands.records import options
from cli.commands.records.options import decoding_of, filter_of, refuse_empty
from cli.contexts.client_settings import parse_client_file, read_properties_text
from cli.frame.completion import complete_contexts, complete_groups, complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.patterns import GROUPS, TOPICS
from cli.frame.stop_signals import interrupt_on_stop_signals
from cli.terminal.tables import Block, Styled, Table, count
from kafkawire.compression import Compression
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.copying.following import CopyFollower, Queries
from kraft.admin.operations.records.copying.planning import (
    CopyOptions,
    CopyPlan,
    TopicCopy,
    copyable_topics,
    destination_name,
    plan_copy,
    with_side_topics,
)
from kraft.admin.operations.records.copying.running import CopyReport, CopyRun, apply_copy
from kraft.admin.operations.records.copying.stored_offsets import parse_offsets, translate_stored
from kraft.admin.operations.records.producing import writing_options
from kraft.admin.operations.records.query import RecordQuery, parse_position
from kraft.admin.operations.safe_text import counted, shortened

noun = Noun()

_NEW_OFFSETS: Final = (
    "copied records get new offsets, so a program that stores offsets itself (Spark, Flink) would skip or "
    "repeat records. --translate gives its new offsets; `kraft mirrors` keeps offsets equal"
)

_Topics = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[TOPIC]...", help="The topics to copy, or patterns", autocompletion=complete_topics
    ),
    TOPICS,
]
_All = Annotated[bool, typer.Option("--all", help="Copy all topics of the cluster")]
_To = Annotated[
    str | None,
    typer.Option(
        "--to",
        metavar="CLUSTER",
        help="A context or HOST:PORT (default: the same cluster)",
        autocompletion=complete_contexts,
    ),
]
_ToConfig = Annotated[
    Path | None,
    typer.Option("--to-config", metavar="FILE", help="Client properties for the destination cluster"),
]
_As = Annotated[
    str, typer.Option("--as", metavar="NAME", help="The copy's name, in which {topic} is the source's name")
]
_AllGroups = Annotated[
    bool, typer.Option("--groups", help="Translate the offsets of all groups of the topics")
]
_Groups = Annotated[
    list[str] | None,
    typer.Option(
        "--group",
        metavar="GROUP",
        help="Translate the offsets of this group or pattern; can be repeated",
        autocompletion=complete_groups,
    ),
    GROUPS,
]
_Replicas = Annotated[
    int | None,
    typer.Option(
        "--replication-factor",
        metavar="N",
        min=1,
        help="Replicas of new topics (default: at least the source's)",
    ),
]
_Append = Annotated[bool, typer.Option("--append", help="Allow a destination that has other records")]
_Plain = Annotated[
    bool, typer.Option("--no-transactions", help="Copy at least once, for a cluster without transactions")
]
_Codec = Annotated[
    str | None,
    typer.Option(
        "--compression", metavar="CODEC", help="none, gzip, snappy, lz4 or zstd (default: as in the source)"
    ),
]
_Follow = Annotated[
    bool, typer.Option("--follow", help="Keep copying until Ctrl-C; with --to, also translate the groups")
]
_Translate = Annotated[
    list[str] | None,
    typer.Option(
        "--translate",
        metavar="PARTITION:OFFSET",
        help="Copy nothing, and show the new offset for an old offset; can be repeated",
    ),
]


@noun.command(
    task="copy",
    changes=True,
    previews=True,
    examples=[
        "kraft copy orders --as paid-orders --field status=paid",
        "kraft copy orders --as orders-backup --execute",
        "kraft copy --all --groups --to new-host:9092 --execute  # needs a second cluster",
    ],
)
async def copy(
    session: Invocation,
    topics: _Topics = None,
    everything: _All = False,
    cluster: _To = None,
    cluster_config: _ToConfig = None,
    pattern: _As = "{topic}",
    all_groups: _AllGroups = False,
    groups: _Groups = None,
    start: options.StartOption = "beginning",
    until: options.UntilOption = None,
    stable_only: options.StableOption = False,
    key: options.KeyOption = None,
    value: options.ValueOption = None,
    headers: options.HeadersOption = None,
    fields: options.FieldsOption = None,
    value_format: options.FormatOption = "auto",
    key_format: options.KeyFormatOption = "auto",
    replicas: _Replicas = None,
    append: _Append = False,
    plain: _Plain = False,
    skip: options.SkipOption = False,
    codec: _Codec = None,
    follow: _Follow = False,
    translate: _Translate = None,
) -> None:
    """Copy topics exactly once, with configs, partitions and timestamps. Shows a preview without --execute.

    Records get new offsets. The same command continues an interrupted copy, or adds the newer records.
    """
    _check_flags(topics, cluster, cluster_config, everything=everything)
    if follow and (until or translate):
        raise invalid("--follow excludes --until and --translate", "Leave out one of the flags.")
    refuse_empty("--value", *value or ())
    query = RecordQuery(
        "",
        start=parse_position(start),
        until=parse_position("end" if until is None else until),
        filter=filter_of(key, value, headers, fields),
        key_decoding=decoding_of(key_format),
        value_decoding=decoding_of(value_format),
        stable_only=stable_only,
    )
    options.show_times(session, query)
    receiver = session if cluster is None else await session.other(cluster, cluster_config)
    if translate:
        return await _translate(session, receiver, _by_destination(query, topics or [], pattern), translate)
    ids = None if all_groups or (follow and cluster and not groups) else tuple(groups or ())
    compression = _compression(codec, cluster_config, receiver)
    choices = CopyOptions(
        groups=ids,
        replication_factor=replicas,
        append=append,
        transactions=not plain,
        skip_undecodable=skip,
        compression=compression,
        follow=follow,
    )
    return await _copy(session, receiver, query, topics, pattern, choices)


def _check_flags(
    topics: list[str] | None, cluster: str | None, file: Path | None, *, everything: bool
) -> None:
    if everything == bool(topics):
        raise invalid("exactly one of topic names and --all is required", "Name the topics, or pass --all.")
    if file and not cluster:
        raise invalid("--to-config needs --to", "Name the receiving cluster.")


def _compression(name: str | None, file: Path | None, receiver: Invocation) -> Compression | None:
    """The codec of --compression, or else of --to-config, or else of the receiving context."""
    if name is None and file:
        name = parse_client_file(read_properties_text(file), file).get("compression.type")
    if name is None:
        is_set = "compression_type" in receiver.target.client.runtime.settings
        return writing_options(receiver.target).compression if is_set else None
    if name.upper() not in Compression.__members__:
        raise invalid(f"{name!r} is not a codec", "Choose none, gzip, snappy, lz4 or zstd.")
    return Compression[name.upper()]


def _by_destination(query: RecordQuery, topics: list[str], pattern: str) -> dict[str, RecordQuery]:
    queries = {destination_name(pattern, topic): replace(query, topic=topic) for topic in topics}
    if len(queries) < len(set(topics)):
        raise invalid("--as gives several topics the same name", "Write it like --as 'old.{topic}'.")
    return queries


async def _translate(session: Invocation, receiver: Invocation, queries: Queries, texts: list[str]) -> None:
    if len(queries) != 1:
        raise invalid("--translate takes one topic", "Name the topic.")
    ((name, query),) = queries.items()
    found = await translate_stored(session.target, receiver.target, query, name, parse_offsets(texts))
    rows = [(str(offset.partition), str(offset.source), str(offset.destination)) for offset in found]
    table = Table(("partition", "old offset", "new offset"), rows)
    session.show(found, lambda: [table], (offset.destination for offset in found))


async def _copy(
    session: Invocation,
    receiver: Invocation,
    query: RecordQuery,
    topics: list[str] | None,
    pattern: str,
    choices: CopyOptions,
) -> None:
    clusters = session.target, receiver.target

    async def discover() -> Queries:
        found = topics or await copyable_topics(*clusters, pattern)
        return await with_side_topics(session.target, _by_destination(query, found, pattern))

    names = session.previewed(topics or await copyable_topics(*clusters, pattern))
    queries = await with_side_topics(session.target, _by_destination(query, names, pattern))
    plan = await plan_copy(*clusters, queries, choices)
    session.warn(*plan.warnings, _NEW_OFFSETS)
    if not receiver.proceeds(f"copy records to {receiver.context.name}"):
        session.show(plan, lambda: _preview(plan), queries)
        _require_complete(plan.problems)
        return
    total = None if choices.follow else sum(topic.offsets for topic in plan.topics)
    with session.progress("copying", total) as bar:
        on_progress = _reporter(session, len(plan.warnings), bar.update)
        if choices.follow:
            run = CopyRun(*clusters, plan, on_progress)
            report = await _follow(session, CopyFollower(*clusters, run, choices, queries, discover))
        else:
            report = await apply_copy(*clusters, plan, on_progress)
    _conclude(session, report)


def _reporter(
    session: Invocation, warned: int, advance: Callable[[int], None]
) -> Callable[[CopyReport], None]:
    def on_progress(report: CopyReport) -> None:
        nonlocal warned
        session.warn(*report.notes[warned:])
        warned = len(report.notes)
        advance(report.done)
        session.done(f"{_summary(report)}; the same command continues the copy", key="copy")

    return on_progress


async def _follow(session: Invocation, follower: CopyFollower) -> CopyReport:
    """Follow until Ctrl-C, the regular end."""
    interrupt_on_stop_signals(session)
    following = asyncio.create_task(follower.follow())
    session.note("Following the source. Stop its producers and consumers, then press Ctrl-C.")
    try:
        await asyncio.wait([following])
    except asyncio.CancelledError:
        session.note("Copying the last records and offsets. Another Ctrl-C interrupts that.")
        follower.stop()
    return await following


def _require_complete(problems: dict[str, str]) -> None:
    if problems:
        reason = f"{counted(len(problems), 'topic')} failed: {shortened(', '.join(problems), 200)}"
        raise OperationError(
            FailureKind.REFUSED, reason, "See the warnings; the other topics are not affected."
        )


def _conclude(session: Invocation, report: CopyReport) -> None:
    session.show(report, lambda: _outcome(report), report.records)
    _require_complete(report.problems)
    for group in report.groups:
        if group.problem:
            raise OperationError(
                FailureKind.REFUSED, f"cannot copy the offsets of {group.group_id!r}: {group.problem}"
            )


def _summary(report: CopyReport) -> str:
    guarantee = "exactly once" if report.exactly_once else "at least once"
    created = f" (new topics: {len(report.created)})" if report.created else ""
    rest = f", {report.left_out:,} without a key left out" if report.left_out else ""
    records = counted(sum(report.records.values()), "record")
    return f"{records} copied {guarantee}, at new offsets{rest}{created}"


def _action(topic: TopicCopy) -> str:
    if topic.create is not None:
        return f"create, replication factor {topic.create.replication_factor}"
    if topic.promoted and not topic.resumes:
        return "continue after the promotion"
    if not topic.offsets:
        return "nothing to copy"
    return "continue" if topic.resumes else "append"


def _preview(plan: CopyPlan) -> Iterator[Block]:
    rows = [
        (topic.query.topic, topic.destination, count(topic.partitions), count(topic.offsets), _action(topic))
        for topic in plan.topics
    ]
    yield Table(("topic", "destination", "partitions", "offsets to read", "action"), rows, "No topics.")
    if plan.groups:
        yield from (
            "",
            Table(("group", "topics"), [(group.group_id, ",".join(group.offsets)) for group in plan.groups]),
        )


def _outcome(report: CopyReport) -> Iterator[Block]:
    yield Table(
        ("destination", "records"),
        [(name, count(records)) for name, records in report.records.items()],
        "No topics.",
    )
    if report.groups:
        rows = [
            (group.group_id, Styled(group.problem, "red") if group.problem else "translated")
            for group in report.groups
        ]
        yield from ("", Table(("group", "offsets"), rows))
    yield from ("", _summary(report))
