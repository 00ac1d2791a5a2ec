"""Declares the columns of a table, and fits them into a width."""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from textual.strip import Strip

from cli.terminal.tables import Cell, Styled, count
from cli.top.drawing.lines import fitted, line

_GAP: Final = line("  ")
_SMALLEST_WIDTH: Final = 4
_OPTIONAL_WIDTH: Final = 16
_READABLE_WIDTH: Final = 44
"""Optional columns are hidden before a text is cut to fewer cells than this."""


class Column[T](NamedTuple):
    """A column with a `number` is sorted by that number, is aligned to the right, and is not cut."""

    title: str
    cell: Callable[[T], Cell]
    number: Callable[[T], float | None] | None = None
    optional: bool = False


def numbers[T](
    title: str,
    number: Callable[[T], float | None],
    show: Callable[[float | None], Cell] = count,
    *,
    optional: bool = False,
) -> Column[T]:
    """A column of quantities."""
    return Column(title, lambda item: show(number(item)), number, optional)


def digits[T](title: str, number: Callable[[T], int | None], *, optional: bool = False) -> Column[T]:
    """A column of ids or offsets, which have no separators."""
    return Column(title, number, number, optional)


def fit_widths[T](columns: Sequence[Column[T]], wanted: Sequence[int], room: int) -> dict[int, int]:
    """The widths by column index. Optional columns are cut and hidden, from the right, before others."""
    widths = dict(enumerate(wanted))

    def capped(limit: int) -> dict[int, int]:
        limits = {False: limit, True: max(_OPTIONAL_WIDTH, limit - _READABLE_WIDTH)}
        return {
            index: width if columns[index].number else min(width, limits[columns[index].optional])
            for index, width in widths.items()
        }

    def overflows(limit: int) -> bool:
        return sum(capped(limit).values()) + _GAP.cell_length * (len(widths) - 1) > room

    for index in reversed(range(len(columns))):
        if columns[index].optional and overflows(_READABLE_WIDTH):
            del widths[index]
    first_too_wide = bisect_left(range(room + _READABLE_WIDTH), True, key=overflows)
    return capped(max(_SMALLEST_WIDTH, first_too_wide - 1))


def row_line[T](columns: Sequence[Column[T]], cells: Sequence[Strip], widths: dict[int, int]) -> Strip:
    """The cells of the columns in `widths`, aligned."""
    parts: list[Strip] = []
    for index, width in widths.items():
        parts += _GAP, fitted(cells[index], width, to_right=columns[index].number is not None)
    return Strip.join(parts[1:])


def cells_of[T](columns: Sequence[Column[T]], items: Sequence[T]) -> list[list[Strip]]:
    """The titles, then a row for each item."""
    titles = [line(Styled(column.title, "bold")) for column in columns]
    return [titles, *([line(column.cell(item)) for column in columns] for item in items)]


def widest(rows: Sequence[Sequence[Strip]]) -> list[int]:
    """The width that each column needs."""
    return [max(cell.cell_length for cell in column) for column in zip(*rows, strict=True)]


def table_lines[T](columns: Sequence[Column[T]], items: Sequence[T], width: int) -> list[Strip]:
    """A table without a selection. A table without items has no lines."""
    if not items:
        return []
    rows = cells_of(columns, items)
    widths = fit_widths(columns, widest(rows), width)
    return [row_line(columns, row, widths) for row in rows]
