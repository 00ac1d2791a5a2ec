"""Maps recent metadata offsets to Raft indexes.

The two are counted separately (see `metadata.log`). Brokers report applied records; voters report entries.
"""

from bisect import bisect_right
from collections import deque

KEPT = 4096


class EntryOffsets:
    """Stores the next metadata offset for each of the last KEPT entries with records."""

    def __init__(self) -> None:
        self._ends: deque[tuple[int, int]] = deque(maxlen=KEPT)

    def restart(self, index: int, next_offset: int) -> None:
        """Restart from a snapshot that ends at entry `index`, before metadata offset `next_offset`."""
        self._ends.clear()
        self._ends.append((next_offset, index))

    def applied(self, index: int, next_offset: int) -> None:
        """Record that entry `index` advanced the metadata to `next_offset`."""
        self._ends.append((next_offset, index))

    def last_entry(self, next_offset: int) -> int | None:
        """The last entry covered by the records before `next_offset`; None if no longer stored."""
        at = bisect_right(self._ends, next_offset, key=lambda end: end[0])
        return self._ends[at - 1][1] if at else None
