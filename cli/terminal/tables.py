"""Renders lines and tables literally: never cut, folded, or read as markup. Control characters are escaped.

Rich's tables shrink their cells to a width, even in a pipe, and take seconds for 10,000 rows.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from kraft.admin.operations.safe_text import printable

GAP: Final = "  "
_SGR: Final = {
    "bold": 1,
    "dim": 2,
    "reverse": 7,
    "red": 31,
    "green": 32,
    "yellow": 33,
    "blue": 34,
    "magenta": 35,
    "cyan": 36,
}


class Styled(NamedTuple):
    """Text in a style such as `red` or `bold yellow`. A column of quantities is aligned to the right."""

    text: str
    style: str = ""
    is_quantity: bool = False


Cell = str | int | float | Styled | None
"""None is shown as a dash, and a boolean as yes or no."""


class Remark(NamedTuple):
    """A line for people within a result. A pipe does not get the line; stderr does."""

    text: str


class Table(NamedTuple):
    """Aligned columns. A table without rows shows `empty` instead, if that is given.

    For a listing, `empty` is a Remark. A verdict, such as "No differences.", is a result.
    A narrow terminal leaves out the `optional` columns, in this order.
    """

    header: Sequence[str]
    rows: Iterable[Sequence[Cell]]
    empty: str | Remark = ""
    optional: Sequence[str] = ()


class Fields(NamedTuple):
    """A line for each label and its value."""

    values: Mapping[str, Cell]


class Heading(NamedTuple):
    """The title of a section, after an empty line."""

    text: str


Block = str | Styled | Table | Fields | Heading | Remark | list[str | Styled]
"""A list is one line of several parts."""


def size(value: float | None, style: str = "") -> Styled:
    """A cell like `1.5 GiB`."""
    from kraft.admin.operations.units import format_size

    return count(None) if value is None else Styled(format_size(value), style, is_quantity=True)


def count(value: float | None, style: str = "") -> Styled:
    """A cell like `12,345`. A small fraction keeps two digits."""
    if value is None:
        return Styled("-", "dim", is_quantity=True)
    return Styled(f"{value:.2g}" if abs(value) < 10 else f"{round(value):,}", style, is_quantity=True)


def age(milliseconds: int | None) -> Styled:
    """A cell like `18m4s`."""
    from kraft.admin.operations.units import format_age

    return count(None) if milliseconds is None else Styled(format_age(milliseconds), is_quantity=True)


def bound(sign: str, cell: Styled, applies: bool) -> Styled:
    """Mark a known quantity as an estimate, such as `>=120` or `<=2,002`."""
    return Styled(sign + cell.text, "yellow", is_quantity=True) if applies and cell != count(None) else cell


def ids(values: Iterable[int], style: str = "") -> Styled:
    """A cell like `1,2,3`."""
    return Styled(",".join(map(str, values)) or "none", style)


def paint(text: str, style: str) -> str:
    """Wrap printable text in the escape sequences of a style."""
    if not style or not text:
        return text
    return f"\x1b[{';'.join(str(_SGR[word]) for word in style.split())}m{text}\x1b[0m"


def render(blocks: Iterable[Block], *, styled: bool) -> str:
    """The text of the blocks. Each line ends with a newline."""
    lines: list[str] = []
    for block in blocks:
        match block:
            case Table(header, rows, empty):
                cells = [[Styled(title, "bold") for title in header], *rows]
                instead = empty.text if isinstance(empty, Remark) else empty
                lines += _aligned([[instead]] if instead and len(cells) == 1 else cells, styled)
            case Fields(values):
                lines += _aligned(
                    [(Styled(label, "dim"), value) for label, value in values.items()], styled, False
                )
            case Heading(text):
                lines += ([""] if any(lines[-1:]) else []) + [_line([Styled(text, "bold cyan")], styled)]
            case Remark(text):
                lines.append(_line([text], styled))
            case list():
                lines.append(_line(block, styled))
            case _:
                lines.append(_line([block], styled))
    return "".join(f"{line}\n" for line in lines)


def _line(parts: Iterable[Cell], styled: bool) -> str:
    return "".join(paint(text, style) if styled else text for text, style, _ in map(escaped, parts))


def escaped(cell: Cell) -> tuple[str, str, bool]:
    """The printable text of a cell, its style, and whether the cell is a quantity."""
    if isinstance(cell, Styled):
        return printable(cell.text), cell.style, cell.is_quantity
    if isinstance(cell, bool):
        return "yes" if cell else "no", "", False
    return ("-", "dim", False) if cell is None else (printable(str(cell)), "", False)


def _aligned(rows: Sequence[Sequence[Cell]], styled: bool, has_quantities: bool = True) -> Iterator[str]:
    columns = []
    for column in zip(*rows, strict=True):
        texts, styles, quantities = zip(*map(escaped, column), strict=True)
        widths = list(map(text_width, texts))
        widest = max(widths)
        is_right = has_quantities and any(quantities)
        shown = map(paint, texts, styles, strict=False) if styled else texts
        padded = zip(shown, (" " * (widest - width) for width in widths), strict=True)
        columns.append([padding + text if is_right else text + padding for text, padding in padded])
    return (GAP.join(row).rstrip(" ") for row in zip(*columns, strict=True))


def text_width(text: str) -> int:
    """The cells of a terminal that printable text takes."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)
