"""Decides whether the bytes of a segment file are at hand, and loads those that are not (see `loads`).

A load brings its range into the page cache, from where `sendfile` sends it. The load keeps the bytes itself
only if the cache does not hold them, or has lost them once.

A reader that goes on through a cold file leaves a *trail*. Loads on a trail read ahead, and drop the pages
far behind the reader. A backlog of any size thus takes a few megabytes of the cache. A trail ends where
the file was cached before, so the tail's pages stay.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import partial
from typing import Final, NamedTuple, Protocol

import msgspec

from logstore.disk.page_cache import PageCache
from logstore.disk.storage import File, StorageError
from logstore.segments.loads import Load, Loads, WouldWait
from logstore.segments.scan import VerifiedRun, verify_run

SMALLEST_LOAD: Final = 128 << 10
READ_AHEAD: Final = 2 << 20
KEPT_BEHIND: Final = 4 << 20
"""Bytes that stay cached behind a reader, for responses on their way and for a second reader."""
MAX_TRAILS: Final = 8
"""Limit of the trails in one file."""


class _Opened(Protocol):
    file: File


class _Source(Protocol):
    """The part of a `SegmentFile` that loads need."""

    path: str

    @property
    def version(self) -> Hashable: ...

    def open_for_thread(self) -> _Opened: ...


class _Trail(msgspec.Struct, eq=False):
    """The positions between which loads have filled the page cache."""

    start: int
    end: int


class _Range(NamedTuple):
    """The subject of a load."""

    version: Hashable
    start: int
    end: int
    verifies: bool


class _Loaded(NamedTuple):
    """The outcome of a load. `cold_to` is the end of the bytes that the disk was asked for, or 0."""

    data: bytes | None
    is_whole: bool
    run: VerifiedRun | None = None
    cold_to: int = 0
    error: StorageError | None = None


class _RangeLoad(Load):
    """Reads a range. Each waiter may take the verified run once: a later read verifies again."""

    def __init__(self, ranges: ColdRanges, path: str, wanted: _Range, work: Callable[[], _Loaded]) -> None:
        super().__init__(ranges.loads, path, wanted, work)
        self._ranges = ranges
        self.wanted = wanted
        self.runs_left = 0

    def finish(self) -> None:
        if (loaded := self.outcome) is not None:
            self.kept_bytes = len(loaded.data or b"")
            self.runs_left = max(1, len(self.waiters)) if self.wanted.verifies else 0
            self._ranges.extend_trail(self.wanted.start, loaded.cold_to)
            self._ranges.finished[self] = loaded
        super().finish()

    def discard(self) -> None:
        self._ranges.finished.pop(self, None)
        super().discard()


class ColdRanges:
    """The loaded ranges and the trails of one segment file. `file` is always the open file of `source`."""

    __slots__ = ("_cache", "_trails", "finished", "loads")

    def __init__(self, loads: Loads, cache: PageCache) -> None:
        self.loads = loads
        self._cache = cache
        self._trails: list[_Trail] = []
        self.finished: dict[_RangeLoad, _Loaded] = {}

    def kept(self, source: _Source, file: File, position: int, size: int) -> bytes | None:
        """The bytes that a load has kept, or None if the caller may read the file.

        Raises WouldWait within an attempt, and the StorageError of a load of this very range.
        """
        if (end := self._cold_end(file, position, size)) is None:
            return None
        earlier = self._covering(source, position, end)
        for load, loaded in earlier:
            start = load.wanted.start
            is_exact = (start, load.wanted.end) == (position, end)
            if loaded.error is not None and is_exact:
                raise loaded.error
            if loaded.data is not None and (is_exact or end <= start + len(loaded.data)):
                return loaded.data[position - start : end - start]
        if self.loads.read is None:
            return None
        # After a failure, only the bytes that the read needs may decide about damage.
        if all(loaded.is_whole for _, loaded in earlier):
            end = max(end, min(position + SMALLEST_LOAD, file.size()))
        raise self._wait(source, _Range(source.version, position, end, verifies=False), keeps=bool(earlier))

    def expect(self, source: _Source, file: File, position: int, size: int) -> None:
        """Raise WouldWait unless the batches from `position` on are at hand, and cheap to verify."""
        is_for_thread = size >= SMALLEST_LOAD and self.trail_at(position) is not None
        if not is_for_thread and self._cache.has(file, position, size):
            return
        earlier = self._covering(source, position, position + size)
        if any(loaded.data is not None or not loaded.is_whole for _, loaded in earlier):
            return
        wanted = _Range(source.version, position, position + max(size, SMALLEST_LOAD), size >= SMALLEST_LOAD)
        if not self._cache.has(file, position, size):
            raise self._wait(source, wanted, keeps=bool(earlier))
        if not earlier and not self.loads.was_loaded(wanted):
            raise self._wait(source, wanted, keeps=False)

    def take_run(self, source: _Source, position: int, size: int) -> VerifiedRun | None:
        """The batches from `position` on that a load of at least `size` bytes has just verified."""
        for load, loaded in self._covering(source, position, position + size):
            if load.runs_left and load.wanted.start == position:
                load.runs_left -= 1
                if not load.runs_left and loaded.data is None:
                    load.discard()
                return loaded.run
        return None

    def trail_at(self, position: int) -> _Trail | None:
        """The trail that a read at `position` follows."""
        for trail in self._trails:
            if trail.start <= position <= trail.end:
                return trail
        return None

    def extend_trail(self, start: int, cold_to: int) -> None:
        """Note a finished load from `start`, which has also dropped the pages far behind."""
        if (trail := self.trail_at(start)) is not None:
            trail.start, trail.end = max(trail.start, start - KEPT_BEHIND), max(trail.end, cold_to)
        elif cold_to:
            self._trails = [_Trail(start, cold_to), *self._trails[: MAX_TRAILS - 1]]

    def _cold_end(self, file: File, position: int, size: int) -> int | None:
        """The end of a range within the file; None if the range is cached."""
        if self._cache.has(file, position, size):
            return None
        present = file.size() - position
        if present <= 0 or (present < size and self._cache.has(file, position, present)):
            return None
        return position + min(size, present)

    def _covering(self, source: _Source, start: int, end: int) -> list[tuple[_RangeLoad, _Loaded]]:
        return [
            (load, loaded)
            for load, loaded in self.finished.items()
            if load.wanted.start <= start and end <= load.wanted.end and load.wanted.version == source.version
        ]

    def _wait(self, source: _Source, wanted: _Range, *, keeps: bool) -> WouldWait:
        trail = self.trail_at(wanted.start)
        copied = None if trail is None else _Trail(trail.start, trail.end)
        work = partial(_load, self._cache, source, wanted, copied, keeps or self.loads.was_loaded(wanted))
        return WouldWait(_RangeLoad(self, source.path, wanted, work))


def _load(cache: PageCache, source: _Source, wanted: _Range, trail: _Trail | None, keeps: bool) -> _Loaded:
    """The work of the thread. Raises StorageError or FileNotFoundError if the file cannot be opened."""
    opened = source.open_for_thread()
    file, start = opened.file, wanted.start
    file_size = file.size()
    size = max(0, min(wanted.end, file_size) - start)
    first, cold_to = start, start + size
    if trail is not None:
        cache.drop(file, trail.start, start - KEPT_BEHIND - trail.start)
        first, cold_to = trail.end, min(cold_to + READ_AHEAD, file_size)
    if cache.has(file, first, cold_to - first):
        cold_to = 0
    else:
        cache.prefetch(file, first, cold_to - first)
    try:
        data = file.read_at(start, size)
    except StorageError as error:
        return _Loaded(None, is_whole=False, error=error)
    is_whole = len(data) == size
    keeps = keeps or not is_whole or not cache.has(file, start, size)
    run = verify_run(data) if wanted.verifies and is_whole else None
    return _Loaded(data if keeps else None, is_whole, run, cold_to)
