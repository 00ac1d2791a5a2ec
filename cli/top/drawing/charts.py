"""Bar charts of block characters. The newest value is on the right."""

from collections.abc import Sequence
from typing import Final

from textual.strip import Strip

from cli.terminal.tables import Styled, count
from cli.top.drawing.lines import line

_BLOCKS: Final = " ▁▂▃▄▅▆▇█"
_LEVELS: Final = len(_BLOCKS) - 1
_TREND_WIDTH: Final = 10
_TREND_LEVELS: Final = 5


def bars(values: Sequence[float], width: int, height: int) -> list[str]:
    """The rows of a chart of the last `width` values, from the top. The scale begins at zero."""
    shown = values[max(0, len(values) - width) :]
    peak = max(shown, default=0) or 1
    levels = [max(1, round(value / peak * height * _LEVELS)) for value in shown]
    return [
        "".join(_BLOCKS[max(0, min(_LEVELS, level - row * _LEVELS))] for level in levels).ljust(width)
        for row in reversed(range(height))
    ]


def trend(values: Sequence[float], style: str) -> Styled:
    """A chart for a table's cell, from the lowest to the highest value. Low bars keep the rows apart."""
    shown = values[-_TREND_WIDTH:]
    lowest = min(shown, default=0)
    span = max(shown, default=0) - lowest
    blocks = (_BLOCKS[1 + round((value - lowest) / (span or 1) * _TREND_LEVELS)] for value in shown)
    return Styled("".join(blocks).ljust(_TREND_WIDTH), style if span else "dim")


def chart(values: Sequence[float], width: int, height: int, style: str) -> list[Strip]:
    """A chart of at least two rows, with its scale on the left."""
    margin = len(count(max(values, default=0)).text) + 1
    room = max(1, width - margin)
    scale = [count(max(values[-room:], default=0)).text, *[""] * (height - 2), "0"]
    rows = zip(scale, bars(values, room, height), strict=True)
    return [line(Styled(f"{mark}│".rjust(margin), "dim"), Styled(row, style)) for mark, row in rows]
