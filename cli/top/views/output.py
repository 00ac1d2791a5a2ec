"""Runs a command on a thread, through the code of the command line, and shows its output."""

import asyncio
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli import embedded
from cli.terminal.tables import Styled
from cli.top.drawing.lines import BLANK, line, paragraph
from cli.top.inner_terminal import InnerTerminal
from cli.top.prompt import InputLine
from cli.top.views.base import CommandDraft, KeyAction, Navigator, TextView
from kafkawire.shell_words import shell_safe

_EXECUTE: Final = "--execute"
_DRY_RUN: Final = "--dry-run"
_POLL_INTERVAL: Final = 0.1
_STREAMING_AFTER: Final = 3
"""The view starts to scroll with the output after this many polls that found new lines."""


class OutputView(TextView):
    """A command's output. The command starts with the view, and runs once. `status` gets the exit status."""

    def __init__(self, navigator: Navigator, words: Sequence[str], terminal: InnerTerminal) -> None:
        super().__init__(navigator, shell_safe(t"kraft {words[0]}"))
        self.terminal = terminal
        self._words = list(words)
        self._flags_end = words.index("--") if "--" in words else len(words)
        self._is_preview = False
        self.status = asyncio.get_running_loop().run_in_executor(None, self._run)

    async def load(self) -> None:
        """Pass on the command's output and questions until the command ends."""
        growths = 0
        written = 0
        while not self.status.done():
            await asyncio.wait([self.status], timeout=_POLL_INTERVAL)
            if written < self.terminal.transcript.written:
                growths = growths + 1
                written = self.terminal.transcript.written
                self.pane.follows_end |= growths == _STREAMING_AFTER
            if self.navigator.input is None and (question := self.terminal.take_question()):
                self.navigator.input = InputLine(
                    "> ",
                    self.terminal.answer,
                    advice=[question.text],
                    on_cancel=lambda: self.terminal.answer(None),
                    is_secret=question.is_secret,
                )
            self.navigator.changed()
        self.status.result()  # raises the exception of a bug

    def draw(self, width: int, height: int) -> list[Strip]:
        """The command, its output, and its state."""
        state = line(self._state())  # read first, so a finished command has all its output
        above = [*paragraph(f"$ kraft {shlex.join(self._words)}"[: 2 * width], width, "bold"), BLANK]
        self.pane.content = self.terminal.transcript.lines()
        return [*above, *super().draw(width, max(0, height - len(above) - 2)), BLANK, state]

    def actions(self) -> Iterator[KeyAction]:
        """Interrupt the command, execute a preview, or edit the command."""
        go = self.navigator
        words = self._words
        end = self._flags_end
        if not self.status.done():
            yield KeyAction("escape", "interrupt", self.terminal.interrupt)
            return
        if self._is_preview:
            kept = (word for word in words[:end] if word != _DRY_RUN)
            executing = CommandDraft(shlex.join([*kept, _EXECUTE, *words[end:]]))
            yield KeyAction("x", "execute", lambda: go.run(executing, self.terminal.plans))
        previewing = ["kraft", *(word for word in words[:end] if word != _EXECUTE), *words[end:]]
        yield KeyAction("e", "edit the command", lambda: go.propose(CommandDraft(shlex.join(previewing))))

    def _run(self) -> int:
        status = embedded.run(self._words, self.terminal)
        self._is_preview = status == 0 and self.terminal.is_preview
        return status

    def _state(self) -> Styled:
        if not self.status.done():
            return Styled("Running…", "yellow")
        if status := self.status.result():
            return Styled(f"Exit status {status}.", "bold red")
        if self._is_preview:
            return Styled("Nothing has changed yet. Press x to execute, or Esc to go back.", "bold yellow")
        return Styled("Done.", "green")
