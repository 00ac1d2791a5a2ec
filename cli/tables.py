"""Prints lines and tables literally: never cut, folded, or read as markup.

Rich's own tables shrink their cells to a width, even in a pipe. Rich only colours here.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from rich.console import Console
from rich.text import Text

_GAP = 2


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> list[Text]:
    """The lines of a table with aligned columns. A cell is a `Text`, None for a dash, or any other value."""
    cells = [[Text(title, "dim") for title in header], *([_cell(value) for value in row] for row in rows)]
    widths = [max(cell.cell_len for cell in column) + _GAP for column in zip(*cells, strict=True)]
    return [_line(row, widths) for row in cells]


def print_lines(lines: Iterable[Text]) -> None:
    """Print on stdout, in colour if that is a terminal."""
    console = Console(soft_wrap=True)
    for line in lines:
        if console.is_terminal:
            console.print(line)
        else:
            print(line.plain)


def _cell(value: object) -> Text:
    return value if isinstance(value, Text) else Text("-" if value is None else str(value))


def _line(cells: Sequence[Text], widths: Sequence[int]) -> Text:
    line = Text()
    for cell, width in zip(cells[:-1], widths, strict=False):
        line.append(cell).append(" " * (width - cell.cell_len))
    return line.append(cells[-1])
