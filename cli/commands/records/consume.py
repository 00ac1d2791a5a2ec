"""`kraft consume`."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from pathlib import Path
from typing import Annotated, BinaryIO, Final, NamedTuple

import typer
from msgspec.structs import replace

from cli.commands.records import options
from cli.commands.records.options import decoding_of, exclude, filter_of, partitions_of, refuse_empty
from cli.commands.records.printing import CsvPrinter, DataPrinter, RecordOutput, RecordPrinter
from cli.commands.records.rendering import SCREEN_TEXT, RecordLayout
from cli.commands.records.template import DIRECTIVE, RecordTemplate
from cli.frame.changes import DryRun, Execute, Yes
from cli.frame.completion import complete_groups, complete_topics
from cli.frame.execution import UNAVAILABLE
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import Confirm
from cli.terminal.documents import OutputFormat
from cli.terminal.streams import Terminal
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.csv_rows import BYTE_ORDER_MARK
from kraft.admin.operations.records.query import RecordFilter, RecordQuery, ValueFormat, parse_position
from kraft.admin.operations.records.scanning.several import ReadRecord, TopicsScan
from kraft.admin.operations.safe_text import counted
from kraft.system.terminals import check_reader

noun = Noun()

_OTHER_FORMATS: Final = (".tsv", ".xlsx", ".avro", ".parquet", ".yaml", ".yml", ".gz", ".zip")
_GROUP: Final = "Group"

_Topics = Annotated[
    list[str], typer.Argument(metavar="TOPIC...", help="The topics' names", autocompletion=complete_topics)
]
_Exit = Annotated[
    bool, typer.Option("--exit", "-e", help="Stop at the end instead of waiting for new records")
]
_File = Annotated[
    Path | None,
    typer.Option(
        "--file",
        "-f",
        metavar="FILE",
        help="Export to a new file, as JSON lines or .csv, and stop at the end",
    ),
]
_Pretty = Annotated[
    bool, typer.Option("--pretty", help="Indent JSON, and do not shorten long values and headers")
]
_Uncommitted = Annotated[bool, typer.Option("--uncommitted", help="Include open and aborted transactions")]
_Output = Annotated[
    RecordOutput | None,
    typer.Option("--output", "-o", metavar="FORMAT", help="table, json, yaml, csv, or name"),
]
_Template = Annotated[
    str | None,
    typer.Option(
        "--template",
        metavar="TEXT",
        help=r"Print each record like '%k %s\n'; also %t %p %o %T %h, %{time}, %{.FIELD}, %{header:NAME}",
    ),
]
_Group = Annotated[
    str | None,
    typer.Option(
        "--group",
        "-g",
        "-G",
        metavar="GROUP",
        help="Join this group, start at its offsets, and commit what is printed",
        autocompletion=complete_groups,
        rich_help_panel=_GROUP,
    ),
]
_Peek = Annotated[
    bool,
    typer.Option(
        "--peek",
        help="Start at the group's offsets, but neither join nor commit",
        rich_help_panel=_GROUP,
    ),
]


@noun.command(
    task="read {topic!r}",
    examples=[
        "kraft consume orders --last 10 --exit",
        "kraft consume orders --from '2h ago' --field status=paid --exit",
        "kraft consume orders --file orders.jsonl",
        r"kraft consume orders --partition 0,1 --from -10 --template '%p@%o %k %{.status}\n' --exit",
        "kraft consume orders --group audit --exit",
        "kraft consume orders --from end  # needs Ctrl-C to stop the tail",
        "kraft consume orders -X schema.registry.url=http://localhost:8081  # needs a registry",
    ],
)
async def consume(
    session: Invocation,
    topic: _Topics,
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
    group: _Group = None,
    peek: _Peek = False,
    dry_run: DryRun = False,
    execute: Execute = False,
    yes: Yes = False,  # noqa: ARG001 - every command that can change something has the flag
    stop: _Exit = False,
    file: _File = None,
    pretty: _Pretty = False,
    uncommitted: _Uncommitted = False,
    template: _Template = None,
    output: _Output = None,
    confirm: Confirm = None,  # noqa: ARG001 - the session has the value
) -> int:
    """Find, decode and tail the records of topics. Joins no group without --group.

    A pipe gets one value per line, and remarks go to stderr. With --output json, a pipe gets whole records
    that `kraft produce` reads back. With --format raw, a pipe gets the stored bytes.
    """
    _refuse_stray_template({"--file": file, "--format": value_format})
    exclude({"--template": template, "--output": output})
    peek = _peeks(group, peek=peek, dry_run=dry_run, execute=execute)
    query = RecordQuery(
        topic[0],
        partitions_of(partitions),
        parse_position(start),
        parse_position("end" if until is None else until),
        last=last,
        limit=limit,
        follow=not (stop or until or file),
        filter=filter_of(key, value, headers, fields),
        key_decoding=decoding_of(key_format),
        value_decoding=decoding_of(value_format),
        stable_only=stable_only,
        skip_undecodable=skip_undecodable,
        uncommitted=uncommitted,
    )
    style = _Style(output, None if template is None else RecordTemplate(template), pretty, file)
    options.show_times(session, query)
    return await _consume(session, list(dict.fromkeys(topic)), query, style, group, peek)


class _Style(NamedTuple):
    """The flags that choose the form of the records, and their destination."""

    output: RecordOutput | None
    template: RecordTemplate | None
    pretty: bool
    file: Path | None

    def chosen_output(self, terminal: Terminal, query: RecordQuery) -> RecordOutput | None:
        """None stands for values or a template."""
        if self.output or self.template:
            return self.output
        if self.file is None:
            return RecordOutput.TABLE if terminal.is_screen else None
        suffix = self.file.suffix.lower()
        if suffix == ".csv":
            return RecordOutput.CSV
        if query.value_decoding.format is ValueFormat.RAW:
            return None
        if suffix in _OTHER_FORMATS:
            advice = "Name the file *.jsonl or *.csv, or pass --output. `kraft sql` writes Parquet."
            raise invalid(f"{self.file.name} would get JSON lines, which its name does not mean", advice)
        return RecordOutput.JSON


def _peeks(group: str | None, *, peek: bool, dry_run: bool, execute: bool) -> bool:
    """Only a read with --group changes something, so only that read has a preview."""
    exclude({"--dry-run" if dry_run else "--peek": dry_run or peek or None, "--execute": execute or None})
    return peek or (dry_run and group is not None)


def _refuse_stray_template(flags: dict[str, object]) -> None:
    """kcat's -f and rpk's --format take a template."""
    for flag, text in flags.items():
        if DIRECTIVE.search(str(text)):
            raise invalid(f"{flag} {text} looks like a template", "Pass a template as --template.")


async def _consume(
    session: Invocation, topics: list[str], query: RecordQuery, style: _Style, group: str | None, peek: bool
) -> int:
    terminal = session.terminal
    file = style.file
    is_screen = terminal.is_screen and file is None
    output = style.chosen_output(terminal, query)
    if is_screen and output is RecordOutput.TABLE and not style.pretty:
        query = replace(query, max_text=SCREEN_TEXT)
    scan = await _prepare(session, [replace(query, topic=topic) for topic in topics], group, peek)
    session.warn(*scan.notes)
    form = OutputFormat(output) if output and output is not RecordOutput.CSV else None
    layout = RecordLayout(form, terminal.is_styled and is_screen, style.pretty, len(topics) > 1)
    printer = (
        CsvPrinter(session.warn, with_topic=layout.with_topic)
        if output is RecordOutput.CSV
        else RecordPrinter(layout)
    )
    if output is None:
        formats = {"key": query.key_decoding.format, "value": query.value_decoding.format}
        raw = [
            part
            for part, value_format in formats.items()
            if value_format is ValueFormat.RAW and not is_screen
        ]
        printer = DataPrinter(layout, style.template, raw, session.warn)
    if file is None:
        await _print(session, scan, printer, is_filtered=query.filter != RecordFilter())
    else:
        await _export(session, scan, printer, file)
    return UNAVAILABLE if scan.has_gaps else 0


async def _prepare(
    session: Invocation, queries: list[RecordQuery], group: str | None, peek: bool
) -> TopicsScan:
    if group is None:
        if peek:
            raise invalid("--peek requires a group", "Name the group with --group.")
        return await TopicsScan.prepare(session.target, queries)
    from kraft.admin.operations.records.scanning.group_scan import GroupScan, at_group_offsets

    refuse_empty("--group", group)
    planned = await TopicsScan.prepare(session.target, await at_group_offsets(session.target, group, queries))
    if peek:
        return planned
    scan = GroupScan(session.target, group, planned)
    session.proceeds(f"join group {group} and move its offsets")
    return scan


async def _steps(session: Invocation, scan: TopicsScan) -> AsyncGenerator[list[ReadRecord]]:
    """Yield the matches, and warn at once of vanished and undecodable records."""
    warned: tuple[str, ...] = ()
    async with aclosing(scan.records()) as steps:
        async for records in steps:
            session.warn(*(warning for warning in scan.warnings if warning not in warned))
            warned = scan.warnings
            yield records
            if records and scan.group:
                session.done(f"{counted(scan.matched, 'record')} read for group {scan.group}", key="group")


async def _print(session: Invocation, scan: TopicsScan, printer: RecordPrinter, *, is_filtered: bool) -> None:
    terminal = session.terminal
    _write(terminal, printer.head)
    async with aclosing(_steps(session, scan)) as steps:
        records: list[ReadRecord] | None = []
        if terminal.is_screen:
            with session.progress("searching", scan.total) as bar:
                while (records := await anext(steps, None)) == [] and not scan.following:
                    bar.update(scan.done)
        is_announced = not terminal.is_screen
        while records is not None:
            if scan.following and not is_announced:
                session.note("waiting for new records; Ctrl-C stops")
                is_announced = True
            if records:
                _write(terminal, printer.text(records))
            else:
                check_reader(terminal.out)
            records = await anext(steps, None)
    if terminal.is_screen and (is_filtered or not scan.matched):
        session.note(f"{scan.matched:,} found in {counted(scan.scanned, 'record')}")


def _write(terminal: Terminal, text: str) -> None:
    """A program gets UTF-8 and raw bytes, whatever the locale."""
    binary: BinaryIO | None = None if terminal.is_screen else getattr(terminal.out, "buffer", None)
    if binary is None:
        terminal.write(text.replace("\r\n", "\n") if terminal.is_screen else text)
    else:
        _write_bytes(binary, text)


def _write_bytes(stream: BinaryIO, text: str) -> None:
    data = memoryview(text.encode(errors="surrogateescape"))
    while data:  # without a buffer, as under `python -u`, a write may be partial
        data = data[stream.write(data) :]
    stream.flush()


async def _export(session: Invocation, scan: TopicsScan, printer: RecordPrinter, path: Path) -> None:
    with _new_file(path) as file, session.progress(f"writing {path.name}", scan.total) as bar:
        _write_bytes(file, printer.head and BYTE_ORDER_MARK + printer.head)
        async with aclosing(_steps(session, scan)) as steps:
            async for records in steps:
                _write_bytes(file, printer.text(records))
                session.done(f"{counted(scan.matched, 'record')} written to {path}", key="file")
                bar.update(scan.done)
    session.note(session.finished["file"])


@contextmanager
def _new_file(path: Path) -> Iterator[BinaryIO]:
    if path.is_file() and path.stat().st_size:
        raise invalid(f"--file: {path} exists", "Delete the file, or name another file.")
    try:
        with path.open("wb") as file:
            yield file
    except OSError as error:
        raise OperationError(
            FailureKind.REFUSED,
            f"cannot write {path}: {error.strerror}",
            "Check the path and the free space.",
        ) from error
