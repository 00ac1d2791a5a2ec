"""The base of all views, and the services that a view can use."""

import shlex
import time
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import NamedTuple, Protocol

from textual.strip import Strip

from cli.terminal.tables import Cell, Styled
from cli.top.drawing.columns import Column
from cli.top.drawing.lines import BLANK, flowed, line, paragraph
from cli.top.drawing.panes import Pane, TablePane, TextPane
from cli.top.prompt import InputLine
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import format_time
from kraft.admin.operations.watching.watcher import ClusterView, ClusterWatcher


class KeyAction(NamedTuple):
    """A key in Textual's spelling, or a character. `label` is shown at the bottom of the screen."""

    key: str
    label: str
    act: Callable[[], object]


class CommandDraft(NamedTuple):
    """The start of a command line. The user goes on typing between `before` and `after`."""

    before: str
    after: str = ""


def draft(command: str, *names: str, flags: str = "") -> CommandDraft:
    """A command on `names` from the cluster, which never turn into flags or into several words."""
    quoted = shlex.join(names)
    if any(name.startswith("-") for name in names):
        return CommandDraft(f"{command} {flags}", f" -- {quoted}")
    return CommandDraft(f"{command} {quoted}".rstrip() + f" {flags}")


class Navigator(Protocol):
    """The application as a view sees it. `cluster` is None until the cluster has responded."""

    target: Target
    watcher: ClusterWatcher
    cluster: ClusterView | None
    input: InputLine | None

    def changed(self) -> None:
        """Draw the screen again soon."""

    def push(self, view: TopView) -> None:
        """Show a view, from which Esc leads back."""

    def reload(self) -> None:
        """Cancel the shown view's `load`, and call `load` again."""

    def stop_loading(self) -> None:
        """Cancel the shown view's `load`."""

    def propose(self, command: CommandDraft, advice: str = "") -> None:
        """Put a command into the prompt, for the user to finish."""

    def run(self, command: CommandDraft, plans: dict[str, object] | None = None) -> None:
        """Run a command, and show its output. With `plans` from its preview, the user has agreed."""

    def confirm(self, command: CommandDraft, consequence: str) -> None:
        """Run a command after the user has typed y."""

    def switch(self, context: str) -> None:
        """Show the cluster of another context."""


class TopView:
    """A page of `kraft top`. `problem` is the failure of the latest `load`, whose older data stay."""

    interval: float | None = None
    """Seconds between two calls of `load` while the view is shown. With None, `load` is called once."""
    keeps_position = False
    """Whether another `load` would lose the scroll position. If not, the view reloads after a command."""

    def __init__(self, navigator: Navigator, title: str, pane: Pane) -> None:
        self.navigator = navigator
        self.title = title
        self.pane = pane
        self.problem = ""
        self.gaps: Sequence[str] = ()

    async def load(self) -> None:
        """Read the data that the watcher does not have. Raises one of FAILURES."""

    def sync(self) -> None:
        """Take the latest data. Only a frame calls this method, so a key acts on the row that was shown."""

    def draw(self, width: int, height: int) -> list[Strip]:
        """At most `height` lines."""
        return self.pane.lines(width, height)

    def actions(self) -> Iterable[KeyAction]:
        """The keys that act on this view and on its selection."""
        return ()

    def ask_filter(self) -> None:
        """Open the `/` prompt."""
        pane = self.pane
        self.navigator.input = InputLine(
            "/", pane.filter, pane.words, on_change=pane.filter, on_cancel=self.clear_filter
        )

    def clear_filter(self) -> bool:
        """Remove the filter; returns whether the view had a filter."""
        words = self.pane.words
        self.pane.filter("")
        return bool(words)


class TextView(TopView):
    """A view of scrolling lines."""

    pane: TextPane

    def __init__(self, navigator: Navigator, title: str) -> None:
        super().__init__(navigator, title, TextPane())


class TableView[T](TopView):
    """A table between a summary and the details of the selected row. `empty` replaces missing rows."""

    pane: TablePane[T]
    empty = "Nothing here."

    def __init__(
        self,
        navigator: Navigator,
        title: str,
        columns: Sequence[Column[T]],
        identity: Callable[[T], Hashable],
    ) -> None:
        super().__init__(navigator, title, TablePane(columns, identity))
        self.loaded: Sequence[T] | None = None

    def items(self) -> Sequence[T] | None:
        """The items of the rows; None while they are unknown."""
        return self.loaded

    def sync(self) -> None:
        """Put the items into the table."""
        self.pane.update(self.items() or ())

    def summary(self, _width: int, /) -> list[Strip]:
        """The lines above the table."""
        return []

    def details(self, _item: T, _width: int, /) -> list[Strip]:
        """The lines below the table."""
        return []

    def draw(self, width: int, height: int) -> list[Strip]:
        """The summary and the details each get at most half of the remaining height."""
        items = self.items()
        above = self.summary(width)[: height // 2]
        above += [BLANK] if above else []
        if items is None:
            return above + paragraph("" if self.problem else "Loading…", width, "dim")
        if (selected := self.pane.selected) is None:
            return above + paragraph(
                "No row matches. Esc clears the filter." if items else self.empty, width, "dim"
            )
        room = max(0, height - len(above))
        below = self.details(selected, width)[: room // 2]
        below = ([line(Styled("─" * width, "dim"))] if below else []) + below
        table = self.pane.lines(width, room - len(below))
        return above + table + [BLANK] * (room - len(below) - len(table)) + below


def facts(values: dict[str, Cell], width: int) -> list[Strip]:
    """Labels and their values, side by side. A value of None is left out."""
    known = (line(Styled(f"{label} ", "dim"), value) for label, value in values.items() if value is not None)
    return flowed(known, width)


def brief_time(timestamp_ms: int) -> Styled:
    """The local time. The date is shown unless it is today's."""
    if timestamp_ms < 0:
        return Styled("-", "dim")
    today = format_time(round(time.time() * 1000)).partition("T")[0]
    day, _, clock = format_time(timestamp_ms).partition("T")
    return Styled(clock[:8] if day == today else f"{day} {clock[:5]}", "dim")
