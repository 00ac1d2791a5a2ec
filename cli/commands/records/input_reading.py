"""Takes the input of `kraft produce` through its records. A file is checked before a record is written."""

from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from io import BufferedIOBase, BytesIO
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final, cast

from cli.commands.records.csv_input import CsvDrafts, CsvOptions
from cli.commands.records.input_records import DraftMaker, InputFormat, array_elements
from cli.commands.records.input_stream import InputStream, LineSplitter
from cli.commands.records.sink import RecordSink
from cli.frame.invocation import Invocation
from cli.terminal.progress import ProgressBar
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.producing import RecordDraft

_PROGRESS_UPDATES: Final = 20
"""Updates of the progress bar for each chunk of input. At a low rate, one chunk takes long."""

_Take = Callable[[RecordDraft], Awaitable[object]]


async def send_input(
    session: Invocation, sink: RecordSink, maker: DraftMaker | CsvOptions, file: Path | None
) -> None:
    """Send the records of a file, or else of stdin; raises OperationError, which names the line."""
    stream = _open(session, file)
    is_typed = file is None and session.terminal.stdin.isatty()
    # A progress bar would erase a prompt.
    may_ask = session.context.protected and session.terminal.is_interactive
    if is_typed:
        first = "a header, then " if isinstance(maker, CsvOptions) else ""
        session.note(f"type {first}one record per line; Ctrl-D ends")
    if isinstance(maker, CsvOptions) and maker.infers_types and stream.size is None:
        stream = await _as_file(session, stream)
    if isinstance(maker, DraftMaker) and maker.format is InputFormat.WHOLE:
        await sink.send(maker.of_value(await stream.read_all()))
        return
    is_array = isinstance(maker, DraftMaker) and maker.format is InputFormat.ARRAY
    elements = await _elements(stream) if is_array else None
    is_checked_first = not session.is_preview and (elements is not None or stream.size is not None)
    passes: dict[str, _Take] = {"checking": sink.vet} if is_checked_first else {}
    for label, take in (passes | {"producing": sink.send}).items():
        total, unit = (stream.size, "bytes") if elements is None else (len(elements), "records")
        bars = nullcontext(ProgressBar(None)) if is_typed or may_ask else session.progress(label, total, unit)
        with bars as bar:
            if isinstance(maker, CsvOptions):
                await _take_rows(CsvDrafts(maker), stream, take, bar)
            elif elements is None:
                await _take_lines(maker, stream, take, bar, sink)
            else:
                await _take_all(maker, elements, take, "element", 0, bar.update)


def _open(session: Invocation, file: Path | None) -> InputStream:
    if file is not None:
        return InputStream(session.resources.enter_context(file.open("rb")))
    stdin = session.terminal.stdin
    return InputStream(getattr(stdin, "buffer", None) or BytesIO(stdin.read().encode()))


async def _as_file(session: Invocation, pipe: InputStream) -> InputStream:
    """A column's type depends on its last cell too, so the input must be read twice."""
    file = session.resources.enter_context(TemporaryFile())  # noqa: SIM115 - the session closes the file
    while chunk := await pipe.read():
        file.write(chunk)
    file.seek(0)
    return InputStream(cast("BufferedIOBase", file))  # Windows has a wrapper with the same methods


async def _elements(stream: InputStream) -> list[bytes]:
    splitter = LineSplitter()
    return array_elements(b"\n".join([*splitter.feed(await stream.read_all()), *splitter.feed(b"")]))


async def _take_rows(drafts: CsvDrafts, stream: InputStream, take: _Take, bar: ProgressBar) -> None:
    if stream.position:
        stream.rewind()
    splitter = LineSplitter(keeps_returns=True)
    while True:
        chunk = await stream.read()
        lines = splitter.feed(chunk)
        try:
            for line in lines:
                if (draft := drafts.of_line(line)) is not None:
                    await take(draft)
            if not chunk:
                drafts.finish()
                return
        except OperationError as error:
            error.reason = f"line {drafts.row_start}: {error.reason}"
            raise
        bar.update(stream.position)


async def _take_lines(
    maker: DraftMaker, stream: InputStream, take: _Take, bar: ProgressBar, sink: RecordSink
) -> None:
    def show_progress(index: int) -> None:
        bar.update(stream.position - len(chunk) * (1 - index / len(lines)))

    if stream.position:
        stream.rewind()
    splitter = LineSplitter()
    number = 0
    while True:
        chunk = await stream.read()
        lines = splitter.feed(chunk)
        if not number and stream.size is None:
            await _check_partitions(maker, lines, sink)
        await _take_all(maker, lines, take, "line", number, show_progress)
        number += len(lines)
        if not chunk:
            return


async def _check_partitions(maker: DraftMaker, lines: list[bytes], sink: RecordSink) -> None:
    """A pipe cannot be read twice. But the first lines of an export mostly show a missing partition."""

    async def check(draft: RecordDraft) -> None:
        sink.writer.check(draft)

    try:
        await _take_all(maker, lines, check, "line", 0, lambda _: None)
    except OperationError as error:
        if error.kind is FailureKind.NOT_FOUND:
            raise


async def _take_all(
    maker: DraftMaker, lines: list[bytes], take: _Take, noun: str, before: int, advance: Callable[[int], None]
) -> None:
    for index, line in enumerate(lines, 1):
        try:
            if line.strip():
                await take(maker.of_line(line))
        except OperationError as error:
            error.reason = f"{noun} {before + index}: {error.reason}"
            if error.kind is FailureKind.NOT_FOUND and maker.flags.partition is None:
                error.next_step = "Pass --repartition, or add partitions."
            raise
        if not index % (len(lines) // _PROGRESS_UPDATES + 1):
            advance(index)
