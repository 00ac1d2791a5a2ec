"""Shows a line for each run on stderr. On a screen, the line appears as the run begins."""

import time
from typing import Final

from cli.chaos_app.verdict import Outcome
from cli.terminal.streams import Terminal
from cli.terminal.tables import Styled

_ERASE_LINE: Final = "\r\x1b[K"
_LABEL_WIDTH: Final = 26
_STYLES: Final = {Outcome.SURVIVED: "green", Outcome.UNCONFIRMED: "red", Outcome.NOT_FIRED: "yellow"}


class Progress:
    """The lines of a trial's runs."""

    def __init__(self, terminal: Terminal) -> None:
        self._terminal = terminal
        self._label = ""
        self._began = 0.0

    def begin(self, label: str) -> None:
        """A run begins."""
        self._label = label
        self._began = time.monotonic()
        if self._terminal.err.isatty():
            self._terminal.has_progress_bar = True  # the next line replaces this one
            self._terminal.err.write(f"{label} …")
            self._terminal.err.flush()

    def end(self, result: str, outcome: Outcome | None = None) -> None:
        """The run has ended."""
        seconds = time.monotonic() - self._began
        style = "" if outcome is None else _STYLES[outcome]
        self._terminal.note(Styled(f"{self._label:<{_LABEL_WIDTH}}{seconds:5.1f} s  {result}", style))
        self._terminal.has_progress_bar = False

    def close(self) -> None:
        """Erase a line that has got no result."""
        if self._terminal.has_progress_bar:
            self._terminal.has_progress_bar = False
            self._terminal.err.write(_ERASE_LINE)
            self._terminal.err.flush()
