"""The prompt of `kraft sql`. An error or Ctrl-C ends only the current query."""

import asyncio
import signal
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Final

from cli.frame.invocation import Invocation
from kraft.admin.operations.errors import FAILURES, explain_failure
from kraft.process.complaints import complaint

_FAREWELLS: Final = ("exit", "quit", ".exit", ".quit", "\\q")
_HELP_REQUESTS: Final = ("help", ".help", "?", "\\?")
_HELP: Final = (
    "End each query with a semicolon. `show tables;` lists the topics, `describe TOPIC;` shows the columns, "
    "and `exit` leaves."
)


async def run_prompt(session: Invocation, run: Callable[[str], Awaitable[None]]) -> None:
    """Read and run queries until the input ends."""
    from kraft.iceberg.statements import split_statements

    readline = None
    with suppress(ImportError):
        readline = import_module("readline")  # gives `input` editing and a history
    session.note(_HELP)
    unfinished = ""
    while True:
        try:
            line = _read_line(session, "  -> " if unfinished else "sql> ")
        except KeyboardInterrupt:
            session.note("")
            unfinished = ""
            continue
        except EOFError:
            session.note("")
            return
        text = unfinished + line
        command = text.strip(" ;").lower()
        if command in _FAREWELLS:
            return
        if command in _HELP_REQUESTS:
            session.note(_HELP)
            continue
        statements, unfinished = split_statements(f"{text}\n")
        if readline is not None and statements and text != line:
            readline.add_history(text)  # the up arrow recalls the whole query, not only its last line
        for statement in statements:
            await _run_one(session, run(statement))


def _read_line(session: Invocation, prompt: str) -> str:
    with _on_interrupt(signal.default_int_handler):
        if session.terminal.is_screen:
            return input(prompt)
        session.terminal.err.write(prompt)  # `input` would write it among the results
        return input()


async def _run_one(session: Invocation, work: Awaitable[None]) -> None:
    task = asyncio.ensure_future(work)
    with _on_interrupt(lambda *_: task.get_loop().call_soon_threadsafe(task.cancel)):
        await asyncio.wait([task])
    try:
        task.result()
    except asyncio.CancelledError:
        session.note("interrupted")
    except FAILURES as failure:
        error = explain_failure(failure)
        session.note(complaint(error.reason, error.next_step))


@contextmanager
def _on_interrupt(handler: Callable[..., object]) -> Iterator[None]:
    before = signal.signal(signal.SIGINT, handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
