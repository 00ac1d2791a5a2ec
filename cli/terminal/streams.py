"""The streams and the keyboard of a command. `kraft top` substitutes a terminal of its own."""

import io
import os
import shutil
import signal
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, TextIO

from cli.terminal.fitting import fitted
from cli.terminal.tables import Block, Remark, Styled, Table, render
from kraft.system.terminals import is_terminal, without_echo

if TYPE_CHECKING:
    from cli.frame.connection import ConnectionOptions

_ERASE_LINE: Final = "\r\x1b[K"
_MAX_LINE: Final = 1024 * 1024


class Terminal:
    """All input and output of one command. `defaults` choose the cluster unless the command does."""

    def __init__(
        self, out: TextIO, err: TextIO, stdin: TextIO, defaults: ConnectionOptions | None = None
    ) -> None:
        self.out = out
        self.err = err
        self.stdin = stdin
        self.defaults = defaults
        self.is_screen = is_terminal(out)
        """Whether a person reads `out`."""
        self.is_styled = _has_colours(out)
        self.is_interactive = is_terminal(stdin)
        """Whether a person can answer `ask`."""
        self.width = shutil.get_terminal_size().columns
        self.fits_tables = self.is_screen
        self.has_progress_bar = False
        self.plans: dict[str, object] = {}
        """The previewed plans, which `kraft top` hands from a preview to its execution."""
        self.is_preview = False
        """Whether the command was a preview."""
        self.is_agreed = False
        """Whether the person has agreed to the command's changes already."""
        self._is_interrupted = False
        self._on_interrupt: Callable[[], object] | None = None

    def write(self, text: str) -> None:
        """Write text on `out` at once. The caller has escaped the text."""
        self.out.write(_ERASE_LINE + text if self.has_progress_bar and self.is_screen else text)
        self.out.flush()

    def show(self, blocks: Iterable[Block]) -> None:
        """Write lines and tables on `out`."""
        self.write(render(blocks, styled=self.is_styled))

    def show_result(self, blocks: Iterable[Block], *, fit: bool) -> None:
        """Like `show`, but a pipe gets no remarks. With `fit`, a screen gets tables of its width."""
        parts = [part for block in blocks for part in self._laid_out(block, fit=fit and self.fits_tables)]
        if self.is_screen:
            self.show(part.text if isinstance(part, Remark) else part for part in parts)
            return
        self.show(part for part in parts if not isinstance(part, Remark))
        for part in parts:
            if isinstance(part, Remark):
                self.note(part.text)

    def _laid_out(self, block: Block, *, fit: bool) -> list[Block]:
        if not isinstance(block, Table):
            return [block]
        table = block._replace(rows=list(block.rows))
        if not table.rows and isinstance(table.empty, Remark):
            return [table.empty]
        table, hidden = fitted(table, self.width) if fit else (table, [])
        hint = Styled(f"(no room for {', '.join(hidden)}; -o table shows all columns)", "dim")
        return [table, hint] if hidden else [table]

    def note(self, line: str | Styled) -> None:
        """Write a line on `err`. A closed `err` does not stop the command."""
        with suppress(OSError):
            self.err.write(
                _ERASE_LINE * self.has_progress_bar + render([line], styled=_has_colours(self.err))
            )
            self.err.flush()

    def ask(self, prompt: str) -> str:
        """Block until the person has typed a line. Ctrl-C gives an empty answer."""
        with suppress(KeyboardInterrupt):
            return self._read_line(prompt).strip()
        return ""

    def ask_secret(self, prompt: str) -> str:
        """Read a line from the keyboard without showing the line, or else from `stdin`."""
        if not is_terminal(self.stdin):
            with _raising_interrupts():
                return self.stdin.readline(_MAX_LINE).removeprefix("\ufeff").rstrip("\r\n")
        with without_echo(self.stdin):
            return self._read_line(prompt)

    def _read_line(self, prompt: str) -> str:
        line = ""
        try:
            with _raising_interrupts():
                self.err.write(prompt)
                self.err.flush()
                line = self.stdin.readline(_MAX_LINE)
        finally:
            if not line.endswith("\n"):
                self.err.write("\n")
        return line.removesuffix("\n")

    def interrupt(self) -> None:
        """Act like Ctrl-C. Any thread may call this method, even before the command has begun."""
        self._is_interrupted = True
        if (action := self._on_interrupt) is not None:
            with suppress(RuntimeError):  # the command's event loop has just closed
                action()

    @contextmanager
    def on_interrupt(self, action: Callable[[], object]) -> Iterator[None]:
        """Make `interrupt` call `action` within this context."""
        self._on_interrupt = action
        try:
            if self._is_interrupted:
                action()
            yield
        finally:
            self._on_interrupt = None


_CURRENT: Final[ContextVar[Terminal | None]] = ContextVar("terminal", default=None)


def current_terminal() -> Terminal:
    """The substituted terminal, or else the standard streams. A closed stream counts as empty."""
    out, err, stdin = (
        stream or io.TextIOWrapper(io.BytesIO()) for stream in (sys.stdout, sys.stderr, sys.stdin)
    )
    return _CURRENT.get() or Terminal(out, err, stdin)


@contextmanager
def using(terminal: Terminal) -> Iterator[None]:
    """Substitute the terminal of this thread or task."""
    token = _CURRENT.set(terminal)
    try:
        yield
    finally:
        _CURRENT.reset(token)


def _has_colours(stream: TextIO) -> bool:
    if os.environ.get("NO_COLOR"):
        return False
    return bool(os.environ.get("FORCE_COLOR")) or (stream.isatty() and os.environ.get("TERM") != "dumb")


@contextmanager
def _raising_interrupts() -> Iterator[None]:
    """Let Ctrl-C end a blocking read. The handler of asyncio would wait for the next `await`."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
