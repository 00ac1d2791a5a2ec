"""The scrolling part of a view: a table or a text. A pane formats only its visible lines."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Sequence

from textual.strip import Strip

from cli.terminal.tables import Styled, escaped
from cli.top.drawing.columns import Column, cells_of, fit_widths, row_line, widest
from cli.top.drawing.lines import STYLE_SEQUENCE, fitted, line, painted


def matcher(words: str) -> Callable[[str], bool]:
    """A test for texts that contain all words, in any case. A word after `!` must be missing."""
    terms = [(word.removeprefix("!"), word[0] != "!") for word in words.casefold().split() if word != "!"]
    return lambda text: all((term in text.casefold()) == wanted for term, wanted in terms)


class Pane(ABC):
    """A scrolling area.

    `page` is the number of lines that fit, and `shift` the horizontal scroll in cells.
    """

    def __init__(self) -> None:
        self.words = ""
        self.page = 1
        self.shift = 0
        self._top = 0

    def filter(self, words: str) -> None:
        """Show only the lines that match `words`."""
        self.words = words

    @abstractmethod
    def move(self, distance: int) -> None:
        """Go down, or up by a negative distance."""

    @abstractmethod
    def lines(self, width: int, height: int) -> list[Strip]:
        """At most `height` lines."""

    @property
    @abstractmethod
    def position(self) -> str:
        """A text like `3/120`."""

    def _shifted(self, lines: Sequence[Strip], width: int) -> list[Strip]:
        self.shift = max(0, min(self.shift, max((strip.cell_length for strip in lines), default=0) - width))
        return [fitted(strip.crop(self.shift), width) for strip in lines]


class TablePane[T](Pane):
    """Rows with a selection, which stays on the item of the same `identity` when the rows change.

    With `follows_top`, a selection in the first row stays in the first row.
    """

    def __init__(self, columns: Sequence[Column[T]], identity: Callable[[T], Hashable]) -> None:
        super().__init__()
        self.columns = columns
        self.rows: Sequence[T] = ()
        self.follows_top = False
        self._identity = identity
        self._items: Sequence[T] = ()
        self._texts: list[str] = []
        self._cursor = 0
        self._sorted_by: int | None = None
        self._is_descending = False
        self._wanted = [0] * len(columns)

    @property
    def selected(self) -> T | None:
        """The selected item; None in an empty table."""
        return self.rows[self._cursor] if self.rows else None

    @property
    def position(self) -> str:
        """The selected row, and the number of rows."""
        position = f"{min(self._cursor + 1, len(self.rows)):,}/{len(self.rows):,}"
        return f"{position} of {len(self._items):,}" if self.words else position

    def add_column(self, column: Column[T], *, after: str) -> None:
        """Add a column behind the column with the title `after`, once."""
        if column not in self.columns:
            at = [shown_column.title for shown_column in self.columns].index(after) + 1
            self.columns = [*self.columns[:at], column, *self.columns[at:]]
            self._wanted.insert(at, 0)
            if self._sorted_by is not None and self._sorted_by >= at:
                self._sorted_by += 1

    def update(self, items: Sequence[T]) -> None:
        """Replace the items. The caller must not change the sequence afterwards."""
        if items is not self._items:
            self._items = items
            self._texts = []
            self._arrange()

    def filter(self, words: str) -> None:
        """Show only the rows that match. New words select the first match."""
        super().filter(words)
        self._wanted = [0] * len(self.columns)
        self._arrange()
        if words:
            self._cursor = 0

    def sort_by_next(self) -> None:
        """Sort by the next column, with the largest number first. The items' own order comes last."""
        index = 0 if self._sorted_by is None else self._sorted_by + 1
        self._sorted_by = index if index < len(self.columns) else None
        self._is_descending = self._sorted_by is not None and self.columns[index].number is not None
        self._arrange()
        self._cursor = 0

    def reverse(self) -> None:
        """Reverse the order."""
        self._is_descending = not self._is_descending
        self._arrange()
        self._cursor = 0

    def move(self, distance: int) -> None:
        """Move the selection."""
        self._cursor = max(0, min(self._cursor + distance, len(self.rows) - 1))

    def lines(self, width: int, height: int) -> list[Strip]:
        """The titles and the rows around the selection. A shifted table has all columns, uncut."""
        self.page = max(1, height - 1)
        self._top = max(
            0, self._cursor - self.page + 1, min(self._top, self._cursor, len(self.rows) - self.page)
        )
        columns = list(self.columns)
        if self._sorted_by is not None:
            column = columns[self._sorted_by]
            columns[self._sorted_by] = column._replace(
                title=column.title + "↑↓"[self._is_descending], optional=False
            )
        rows = cells_of(columns, self.rows[self._top : self._top + self.page])
        # Shrinking columns would jitter.
        self._wanted = list(map(max, self._wanted, widest(rows), strict=False))
        widths = dict(enumerate(self._wanted)) if self.shift > 0 else fit_widths(columns, self._wanted, width)
        lines = self._shifted([row_line(columns, row, widths) for row in rows], width)
        if self.rows:
            index = 1 + self._cursor - self._top
            lines[index] = line(Styled(lines[index].text, "reverse cyan"))
        return lines[:height]

    def _arrange(self) -> None:
        selected = self.selected
        self.rows = self._ordered(self._matching())
        if selected is not None and not (self.follows_top and self._cursor == 0):
            wanted = self._identity(selected)
            found = (index for index, row in enumerate(self.rows) if self._identity(row) == wanted)
            distance = next(found, self._cursor) - self._cursor
            self._cursor += distance
            self._top += distance
        self.move(0)

    def _matching(self) -> Sequence[T]:
        if not self.words:
            return self._items
        # Numbers are not searched: rows would come and go with their rates and sizes.
        cells = [column.cell for index, column in enumerate(self.columns) if index == 0 or not column.number]
        self._texts = self._texts or [
            " ".join(escaped(cell(item))[0] for cell in cells) for item in self._items
        ]
        matches = matcher(self.words)
        return [item for item, text in zip(self._items, self._texts, strict=True) if matches(text)]

    def _ordered(self, rows: Sequence[T]) -> Sequence[T]:
        if self._sorted_by is None:
            return rows[::-1] if self._is_descending else rows
        column = self.columns[self._sorted_by]
        if (number := column.number) is not None:
            return sorted(rows, key=lambda row: number(row) or 0, reverse=self._is_descending)
        return sorted(rows, key=lambda row: escaped(column.cell(row))[0], reverse=self._is_descending)


class TextPane(Pane):
    """Lines without a selection. A `str` may have sequences for colours. `follows_end` shows new lines."""

    def __init__(self) -> None:
        super().__init__()
        self.content: Sequence[Strip | str] = ()
        self.follows_end = False
        self._length = 0

    @property
    def position(self) -> str:
        """The range of the visible lines; empty if all lines are visible."""
        return (
            f"{self._top + 1:,}-{self._top + self.page:,}/{self._length:,}"
            if self._length > self.page
            else ""
        )

    def move(self, distance: int) -> None:
        """Scroll."""
        self._top = max(0, min(self._top + distance, self._length - self.page))
        self.follows_end = distance > 0 and self._top + self.page >= self._length

    def lines(self, width: int, height: int) -> list[Strip]:
        """The visible lines."""
        shown = self.content
        if self.words:
            matches = matcher(self.words)
            shown = [row for row in shown if matches(_plain(row))]
        self.page = height
        self._length = len(shown)
        last_page = max(0, len(shown) - height)
        self._top = last_page if self.follows_end else min(self._top, last_page)
        visible = shown[self._top : self._top + height]
        return self._shifted([painted(row) if isinstance(row, str) else row for row in visible], width)


def _plain(text: Strip | str) -> str:
    return STYLE_SEQUENCE.sub("", text) if isinstance(text, str) else text.text
