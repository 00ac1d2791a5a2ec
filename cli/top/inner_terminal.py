"""The terminal of a command that runs on a thread inside `kraft top`."""

import asyncio
import io
import re
import textwrap
import threading
from collections import deque
from collections.abc import Iterable
from queue import SimpleQueue
from typing import Final, NamedTuple

from cli.frame.connection import ConnectionOptions
from cli.terminal.streams import Terminal
from cli.terminal.tables import Block, Styled, escaped
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import printable, shortened

MAX_LINES: Final = 20_000
MAX_LINE_LENGTH: Final = 4000
_CONTROL: Final = re.compile(r"(\n|\r|\x1b\[(?:1A|2?K|\?25[hl]))")
"""Line ends, and the sequences with which a progress bar redraws and removes itself."""


class _Keyboard(io.StringIO):
    def isatty(self) -> bool:
        return True

    def read(self, _size: int | None = -1, /) -> str:
        raise invalid("kraft top has no standard input", "Give the values as arguments, or name a file.")


class CommandTranscript(io.StringIO):
    """A screen that keeps its last MAX_LINES lines. `written` counts the finished lines. Thread-safe."""

    def __init__(self) -> None:
        super().__init__()
        self.written = 0
        self._lines: deque[str] = deque(maxlen=MAX_LINES)
        self._open_line = ""
        self._lock = threading.Lock()

    def isatty(self) -> bool:
        """Commands write for a person."""
        return True

    def write(self, text: str) -> int:
        """Add text. A carriage return erases the unfinished line."""
        with self._lock:
            for index, part in enumerate(_CONTROL.split(text)):
                if part == "\n":
                    self._lines.append(self._open_line)
                    self._open_line = ""
                    self.written = self.written + 1
                elif part == "\r":
                    self._open_line = ""
                elif part == "\x1b[1A" and self._lines:
                    self._lines.pop()
                    self.written -= 1
                elif part and index % 2 == 0:
                    self._open_line = shortened(self._open_line + part, MAX_LINE_LENGTH)
        return len(text)

    def lines(self) -> list[str]:
        """The lines with their sequences for colours."""
        with self._lock:
            dropped = self.written - len(self._lines)
            mark = [f"<earlier lines are not kept: {dropped:,}>"] if dropped else []
            return [*mark, *self._lines, *filter(None, [self._open_line])]


class CommandQuestion(NamedTuple):
    """A question for which a command waits."""

    text: str
    is_secret: bool


class InnerTerminal(Terminal):
    """Collects the output, and hands questions to the prompt."""

    def __init__(self, defaults: ConnectionOptions, width: int) -> None:
        self.transcript = CommandTranscript()
        super().__init__(self.transcript, self.transcript, _Keyboard(), defaults)
        self.width = max(20, width)
        self.fits_tables = False  # the view scrolls sideways
        self.last_note = ""
        self._questions: SimpleQueue[CommandQuestion] = SimpleQueue()
        self._answers: SimpleQueue[str | None] = SimpleQueue()

    @property
    def is_interrupted(self) -> bool:
        """Whether `interrupt` was called."""
        return self._is_interrupted

    def note(self, line: str | Styled) -> None:
        """Write a remark or an error, wrapped so that its next step is visible."""
        self.last_note, style, _ = escaped(line)
        for part in self._wrapped(self.last_note):
            super().note(Styled(part, style))

    def show(self, blocks: Iterable[Block]) -> None:
        """Write tables as they are, and sentences wrapped."""
        parts: list[Block] = []
        for block in blocks:
            parts += self._wrapped(printable(block)) if isinstance(block, str) else [block]
        super().show(parts)

    def ask(self, prompt: str) -> str:
        """Block until `answer` or `interrupt` is called."""
        return (self._wait(CommandQuestion(prompt, is_secret=False)) or "").strip()

    def ask_secret(self, prompt: str) -> str:
        """Like `ask`, but the typed line is neither shown nor stripped.

        Cancelling the question interrupts the command.
        """
        secret = self._wait(CommandQuestion(prompt, is_secret=True))
        if secret is None:
            raise asyncio.CancelledError
        return secret

    def take_question(self) -> CommandQuestion | None:
        """The command's new question, if there is any."""
        return None if self._questions.empty() or self._is_interrupted else self._questions.get()

    def answer(self, text: str | None) -> None:
        """Answer the question. None cancels the question."""
        self._answers.put(text)

    def interrupt(self) -> None:
        """Act like Ctrl-C. A question is cancelled."""
        super().interrupt()
        self.answer(None)

    def _wrapped(self, text: str) -> list[str]:
        return [text] if len(text) <= self.width else textwrap.wrap(text, self.width, break_on_hyphens=False)

    def _wait(self, question: CommandQuestion) -> str | None:
        self._questions.put(question)
        return None if self._is_interrupted else self._answers.get()
