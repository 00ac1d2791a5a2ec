"""Builds styled lines. All text passes through `line` or `painted`, which escape it and read no markup."""

import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from typing import Final

from rich.cells import cell_len, get_character_cell_size
from rich.console import Console
from rich.segment import Segment
from rich.style import Style
from rich.text import Text
from textual.strip import Strip

from cli.terminal.tables import Cell, escaped
from kraft.admin.operations.safe_text import printable

STYLE_SEQUENCE: Final = re.compile(r"(\x1b\[[0-9;]*m)")
BLANK: Final = Strip([])
_ASCII: Final = str.maketrans("╭╮╰╯─━╸╺│▁▂▃▄▅▆▇█…▸●↑↓·", "++++-===|_.:-=+*#~>*^v-")
_CONSOLE: Final = Console()


def line(*cells: Cell) -> Strip:
    """The cells in a row, without gaps."""
    return Strip([Segment(text, Style.parse(style)) for text, style, _ in map(escaped, cells)])


def painted(text: str) -> Strip:
    """A line of a command's output. Sequences for colours take effect, and all others are escaped."""
    parts = STYLE_SEQUENCE.split(text.expandtabs())
    parts[::2] = map(printable, parts[::2])
    return Strip(
        Segment(segment.text, segment.style or Style.null())
        for segment in Text.from_ansi("".join(parts)).render(_CONSOLE)
    )


def paragraph(text: str, width: int, style: str = "") -> list[Strip]:
    """Text that is wrapped between words."""
    parts = textwrap.wrap(printable(text), max(1, width), break_on_hyphens=False)
    return [Strip([Segment(part, Style.parse(style))]) for part in parts]


def fitted(strip: Strip, width: int, *, to_right: bool = False) -> Strip:
    """Pad a line to `width`, or cut the line and mark the cut."""
    if strip.cell_length > width:
        return strip.crop(0, width - 1) + line("…") if width > 0 else BLANK
    padding = line(" " * (width - strip.cell_length))
    return padding + strip if to_right else strip + padding


def spread(left: Strip, right: Strip, width: int) -> Strip:
    """A line with a part at each end. The right part is left out if it lacks room."""
    room = width - right.cell_length
    return fitted(left, room) + right if left.cell_length < room else fitted(left, width)


def flowed(items: Iterable[Strip], width: int) -> list[Strip]:
    """Fill lines with whole items."""
    lines: list[Strip] = []
    for item in items:
        if lines and lines[-1].cell_length + 2 + item.cell_length <= width:
            lines[-1] += line("  ") + item
        else:
            lines.append(item)
    return lines


def beside(left: Sequence[Strip], right: Sequence[Strip], left_width: int) -> list[Strip]:
    """Two blocks of lines, side by side."""
    return [fitted(first, left_width) + second for first, second in zip_longest(left, right, fillvalue=BLANK)]


def in_ascii(strip: Strip) -> Strip:
    """The line for a terminal without Unicode. A character without a substitute becomes question marks."""

    def substitute(text: str) -> str:
        return re.sub(r"[^ -~]+", lambda found: "?" * cell_len(found[0]), text.translate(_ASCII))

    return Strip(Segment(substitute(segment.text), segment.style) for segment in strip)


def folded(text: str, width: int) -> Iterator[str]:
    """Split text for `painted` into lines of at most `width` cells. A colour continues in the next line."""
    width = max(2, width)
    for whole in text.replace("\t", "    ").split("\n"):
        current = ""
        colour = ""
        room = width
        for index, part in enumerate(STYLE_SEQUENCE.split(whole)):
            if index % 2:
                current = current + part
                colour = part
                continue
            for character in part:
                size = get_character_cell_size(character)
                if size > room:
                    yield current
                    current = colour
                    room = width
                current = current + character
                room = room - size
        yield current
