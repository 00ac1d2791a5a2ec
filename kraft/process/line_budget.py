"""Limits the log lines that callers can cause. Each minute has a new budget, so the lines never dry up."""

import math
from collections import Counter
from collections.abc import Hashable
from typing import Final

PERIOD: Final = 60.0
LINES_PER_PERIOD: Final = 120
"""One address gets half, so a single caller cannot hide the others."""


class LineBudget:
    """The lines of one event."""

    def __init__(self) -> None:
        self._period_ends = -math.inf
        self._by_address: Counter[str] = Counter()
        self._written: set[Hashable] = set()
        self._omitted = 0

    def take(self, now: float, address: str, subject: Hashable = None) -> dict[str, int] | None:
        """None if the line must be left out, else its further values: the number of lines `omitted` before.

        Lines about one `subject` are written once in a period. `now` is in monotonic seconds.
        """
        if now >= self._period_ends:
            self._period_ends = now + PERIOD
            self._by_address.clear()
            self._written.clear()
        if (
            subject in self._written
            or self._by_address[address] >= LINES_PER_PERIOD // 2
            or self._by_address.total() >= LINES_PER_PERIOD
        ):
            self._omitted += 1
            return None
        self._by_address[address] += 1
        if subject is not None:
            self._written.add(subject)
        omitted = self._omitted
        self._omitted = 0
        return {"omitted": omitted} if omitted else {}
