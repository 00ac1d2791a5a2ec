"""Thins out a warning or an error that repeats, as each retry in an outage would make it.

The first few equal lines are written. Then one line a minute is written, with the number of lines left out.
A line that has not occurred for a minute is new again.
"""

from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final

FIRST_LINES: Final = 3
PERIOD: Final = 60.0
REMEMBERED: Final = 1000
"""Limit of the different lines that are tracked. The line that has not occurred for longest is forgotten."""


@dataclass
class _Repeats:
    seen_at: float
    written_at: float
    written: int = 0
    omitted: int = 0


class RepeatedLines:
    """The recent lines of one log."""

    def __init__(self) -> None:
        self._recent: dict[Hashable, _Repeats] = {}

    def take(self, now: float, line: Hashable) -> int | None:
        """None if the line must be left out, else the number of equal lines that were left out before."""
        repeats = self._recent.pop(line, _Repeats(now, now))
        self._recent[line] = repeats
        if len(self._recent) > REMEMBERED:
            del self._recent[next(iter(self._recent))]
        if now - repeats.seen_at >= PERIOD:
            repeats.written = 0
        repeats.seen_at = now
        if repeats.written >= FIRST_LINES and now - repeats.written_at < PERIOD:
            repeats.omitted += 1
            return None
        omitted = repeats.omitted
        repeats.omitted = 0
        repeats.written = repeats.written + 1
        repeats.written_at = now
        return omitted
