"""Finds and tails the records of a topic."""

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from typing import Final

from msgspec.structs import replace
from textual.strip import Strip

from cli.commands.records.rendering import RecordLayout
from cli.terminal.tables import Styled
from cli.top.drawing.columns import Column, digits
from cli.top.drawing.lines import line, spread
from cli.top.prompt import InputLine
from cli.top.views.base import KeyAction, Navigator, TableView, brief_time, draft
from cli.top.views.record import REPLAY_ADVICE, RecordView, replay_action, replay_draft
from cli.top.views.search_words import SEARCH_ADVICE, SearchWords
from kraft.admin.operations.records.decoding.values import DecodedValue
from kraft.admin.operations.records.search import FoundRecord, SearchStep, search_records

PAGE: Final = 200
MAX_ROWS: Final = 2000
_ROW_TEXT: Final = 500


def _brief(value: DecodedValue) -> Styled:
    if value.problem:
        style = "red"
    elif value.format in ("null", "binary"):
        style = "dim"
    else:
        style = ""
    return Styled(RecordLayout(None).value(value), style)


_COLUMNS: Final[Sequence[Column[FoundRecord]]] = (
    Column("TIME", lambda record: brief_time(record.timestamp), lambda record: record.timestamp),
    digits("P", lambda record: record.partition),
    digits("OFFSET", lambda record: record.offset),
    Column("KEY", lambda record: _brief(record.key)),
    Column("VALUE", lambda record: _brief(record.value)),
)
_ERROR_COLUMN: Final[Column[FoundRecord]] = Column("ERROR", lambda record: Styled(record.error or "", "red"))


class MessagesView(TableView[FoundRecord]):
    """The matches of a search, a page at a time. The view keeps the MAX_ROWS rows that were found last."""

    def __init__(self, navigator: Navigator, topic: str, search: str = "") -> None:
        super().__init__(
            navigator, f"messages of {topic}", _COLUMNS, lambda record: (record.partition, record.offset)
        )
        self._topic = topic
        self._first_search = search
        self._search = SearchWords(search)
        self._step: SearchStep | None = None
        self._resume_at: str | None = None
        self._is_tailing = False
        self._is_complete = False
        self._order = ""

    async def load(self) -> None:
        """Search for one page, or tail until cancelled."""
        cursor = self._resume_at
        self._resume_at = None
        rows = list(self.loaded or ()) if cursor else []
        self._step = None
        self._is_complete = False
        self.keeps_position = self._is_tailing or cursor is not None
        query = replace(self._search.query(self._topic), max_text=_ROW_TEXT, limit=PAGE, cursor=cursor)
        self._order = "newest first" if query.newest_first else "oldest first"
        if self._is_tailing:
            query = replace(query, limit=None, newest_first=False, last=PAGE, follow=True)
        async with aclosing(search_records(self.navigator.target, query)) as steps:
            async for step in steps:
                if self._is_tailing:
                    rows = [*reversed(step.records), *rows][:MAX_ROWS]
                else:
                    rows = [*rows, *step.records][-MAX_ROWS:]
                if rows or not self.loaded or step.following:  # a reload keeps the old rows meanwhile
                    self.loaded = rows
                self.gaps = step.notes
                self._step = step
                self.problem = ""
                self.empty = "No record yet."
                self.navigator.changed()
        self.loaded = rows
        self._is_complete = True
        self.empty = "No record matches." if self._search.text else "The topic has no records."

    def sync(self) -> None:
        """Dead letters get a column for their errors."""
        if any(record.error for record in self.loaded or ()):
            self.pane.add_column(_ERROR_COLUMN, after="KEY")
        super().sync()

    def summary(self, width: int) -> list[Strip]:
        """The progress, and the search."""
        step = self._step
        if self.problem:
            state = Styled("stopped", "red")
        elif step is None:
            state = Styled("paused" if self._is_complete else "searching", "yellow")
        elif step.following:
            state = Styled("● live", "bold green")
        elif self._is_complete:
            state = Styled(self._order, "dim")
        else:
            state = Styled(f"searching {step.done / max(1, step.total):.0%}", "yellow")
        counts = f"{step.matched:,} found in {step.scanned:,}" if step and self._search.text else ""
        return [
            spread(line(state, "  ", Styled(self._search.text, "bold")), line(Styled(counts, "dim")), width)
        ]

    def ask_filter(self) -> None:
        """Search the whole topic instead of the shown rows."""
        typed = f"{self._search.text} ".lstrip()
        self.navigator.input = InputLine("find: ", self._find, typed, advice=[SEARCH_ADVICE])

    def clear_filter(self) -> bool:
        """Return to the search with which the view was opened."""
        is_changed = self._search.text != self._first_search
        if is_changed:
            self._find(self._first_search)
        return is_changed

    def actions(self) -> Iterator[KeyAction]:
        """Open, find, tail, replay, save and produce."""
        go = self.navigator
        topic = self._topic
        search = self._search
        record = self.pane.selected
        if record:
            yield KeyAction("enter", "open", lambda: go.push(RecordView(go, record, search)))
        yield KeyAction("/", "find", self.ask_filter)
        yield KeyAction("t", "pause" if self._is_tailing else "tail", self._toggle_tail)
        if self._is_complete and self._step and self._step.cursor:
            yield KeyAction("m", "more", self._more)
        if record:
            yield replay_action(go, record)
            replay = replay_draft(record, search.flags)
            yield KeyAction("R", "replay all", lambda: go.propose(replay, REPLAY_ADVICE))
            save = draft("consume", topic, flags=f"{search.flags}--file ")
            yield KeyAction(
                "w", "save", lambda: go.propose(save, "A file for all matches, such as found.jsonl")
            )
        advice = "'VALUE' [--key KEY] [--header NAME=VALUE], or --file FILE"
        yield KeyAction("p", "produce", lambda: go.propose(draft("produce", topic), advice))

    def _find(self, text: str) -> None:
        self._search = SearchWords(text)
        self.loaded = None
        self._step = None
        self._resume_at = None
        self._is_complete = False
        self.pane.update(())
        self.navigator.reload()

    def _toggle_tail(self) -> None:
        self._is_tailing = not self._is_tailing
        self.pane.follows_top = self._is_tailing
        if self._is_tailing or not self.loaded:
            self._find(self._search.text)
        else:
            self.navigator.stop_loading()
            self._step = None
            self._is_complete = True

    def _more(self) -> None:
        self._resume_at = self._step.cursor if self._step else None
        self.navigator.reload()
