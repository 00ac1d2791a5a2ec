"""Tracks the appended bytes of one log directory that may be only in the page cache."""

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple

from logstore.disk.dirty_pages import DirtyPages
from logstore.segments.segment_files import SegmentFile
from logstore.system.write_back import PIECE

REPORTED_BYTES: Final = 64 << 10
"""Bytes that a log collects for one report, so that a small append makes no call."""
WRITES_FROM: Final = 0.25
WAITS_FROM: Final = 0.5
"""Shares of the kernel's throttle. From the first, ranges are written. From the second, writers wait."""
MOST_BYTES: Final = 1 << 30
"""Bytes from which ranges are written in any case. The kernel has usually written the oldest by then."""
MEASURES_WITHIN: Final = 64 << 20
"""Appended bytes after which the dirty pages are measured again, since other processes write too."""
_FEW_FILES: Final = 4


class DirtyRange(NamedTuple):
    """The bytes from `start` to `end` of a segment file."""

    file: SegmentFile
    start: int
    end: int


class DirtyRanges:
    """One range for each file, the oldest file first. Sizes are bytes.

    `behind` is shared by all directories. It has `path` while writers should wait for this directory.
    """

    def __init__(self, path: str, behind: set[str]) -> None:
        self.path = path
        self.size = 0
        self.has_grown = asyncio.Event()
        """Set when a measurement is due."""
        self._behind = behind
        self._ranges: dict[SegmentFile, tuple[int, int]] = {}
        self._measures_from = PIECE
        self._writes_from = PIECE
        self._waits_from = 2 * PIECE
        self._sweeps_from = _FEW_FILES
        """The number of files at which the closed files are forgotten."""

    def add(self, file: SegmentFile, start: int, end: int) -> None:
        """Note an append; see `Log.observe_appends`. A truncation shows as a lower `end`."""
        if len(self._ranges) >= self._sweeps_from:
            self._forget_closed_files()
        known_start, known_end = self._ranges.get(file, (start, start))
        start = min(start, known_start)
        self._ranges[file] = start, end
        self.size += (end - start) - (known_end - known_start)
        if self.size >= self._measures_from:
            self.has_grown.set()
            if self.size >= self._waits_from:
                self._behind.add(self.path)

    def _forget_closed_files(self) -> None:
        """Drop the ranges of deleted segments. The limits fall too, since they count from `size`."""
        self._ranges = {file: span for file, span in self._ranges.items() if not file.is_closed}
        self._sweeps_from = 2 * len(self._ranges) + _FEW_FILES
        dropped = self.size - sum(end - start for start, end in self._ranges.values())
        self.size -= dropped
        self._measures_from = max(PIECE, self._measures_from - dropped)
        self._writes_from = max(PIECE, self._writes_from - dropped)
        self._waits_from = max(2 * PIECE, self._waits_from - dropped)

    def take(self) -> list[DirtyRange]:
        """Remove the oldest PIECE, if that should be written now."""
        taken: list[DirtyRange] = []
        room = PIECE if self.size >= self._writes_from else 0
        while room:
            file, (start, end) = next(iter(self._ranges.items()))
            size = min(room, end - start)
            taken.append(DirtyRange(file, start, start + size))
            if start + size < end:
                self._ranges[file] = start + size, end
            else:
                del self._ranges[file]
            self.size -= size
            room -= size
        return taken

    def measured(self, pages: Sequence[DirtyPages]) -> None:
        """Set the limits by the room below the throttle. Two pieces are allowed in any case."""

        def limit(share: float) -> int:
            return self.size + min((dirty.room(share) for dirty in pages), default=MOST_BYTES)

        self._writes_from = max(PIECE, min(limit(WRITES_FROM), MOST_BYTES))
        self._waits_from = max(2 * PIECE, limit(WAITS_FROM))
        self._measures_from = min(self._writes_from, self.size + MEASURES_WITHIN)
        if self.size < self._writes_from:
            self.has_grown.clear()
        if self.size < self._waits_from:
            self._behind.discard(self.path)
        else:
            self._behind.add(self.path)
