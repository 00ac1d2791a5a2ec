"""Fits a table into the width of a terminal. No word is cut, so that every name can be copied."""

import re
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Final

from cli.terminal.tables import GAP, Cell, Styled, Table, escaped, text_width

NARROWEST_FOLD: Final = 24
"""A column is not folded into fewer cells than this."""
_WORD: Final = re.compile(r"[^ ,]*[ ,]+|[^ ,]+")


def fitted(table: Table, room: int) -> tuple[Table, list[str]]:
    """The table for `room` cells, and the titles of the columns that it leaves out.

    1. Optional columns are left out, in their order, as far as folding alone does not suffice.
    2. The widest columns are folded after commas and spaces.

    A table that is still too wide stays as it is, and the terminal breaks its lines.
    """
    table = table._replace(rows=list(table.rows))
    cells = [
        [Styled(*escaped(cell)) for cell in column] for column in zip(table.header, *table.rows, strict=True)
    ]
    widths = {index: max(text_width(cell.text) for cell in column) for index, column in enumerate(cells)}
    if _total(widths) <= room or not table.rows:
        return table, []
    least = {index: _narrowest(cells[index], width) for index, width in widths.items()}
    hidden = []
    for title in table.optional:
        if title in table.header and _total(least) > room:
            del least[table.header.index(title)], widths[table.header.index(title)]
            hidden.append(title)
    if _total(least) > room:
        return table, []
    while _total(widths) > room:
        widths[max((index for index in widths if widths[index] > least[index]), key=widths.__getitem__)] -= 1
    rows = zip(*(cells[index][1:] for index in widths), strict=True)
    folded = [line for row in rows for line in _lines(row, list(widths.values()))]
    return Table([table.header[index] for index in widths], folded), hidden


def _total(widths: dict[int, int]) -> int:
    return sum(widths.values()) + len(GAP) * (len(widths) - 1)


def _narrowest(column: Sequence[Styled], width: int) -> int:
    if width <= NARROWEST_FOLD or any(cell.is_quantity for cell in column):
        return width
    words = (word.rstrip(" ") for cell in column for word in _WORD.findall(cell.text))
    return max(NARROWEST_FOLD, text_width(column[0].text), *map(text_width, words))


def _lines(row: Sequence[Styled], widths: Sequence[int]) -> Iterator[Sequence[Cell]]:
    parts = (_folded(cell, width) for cell, width in zip(row, widths, strict=True))
    return zip_longest(*parts, fillvalue=Styled(""))


def _folded(cell: Styled, width: int) -> list[Styled]:
    if text_width(cell.text) <= width:
        return [cell]
    lines = [""]
    for word in _WORD.findall(cell.text):
        if lines[-1] and text_width(lines[-1] + word.rstrip(" ")) > width:
            lines.append("")
        lines[-1] += word
    return [cell._replace(text=line.rstrip(" ")) for line in lines]
