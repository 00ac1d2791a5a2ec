"""Decides whether the bytes of a segment file are at hand, and loads those that are not (see `loads`).

A load brings its range into the page cache, from where `sendfile` sends it. The load keeps the bytes itself
only if the cache does not hold them, or has lost them once.

A reader that goes on through a cold file leaves a *trail*: the range that its loads have cached. Loads on a
trail read ahead, and drop the pages far behind the reader. A backlog of any size thus takes a few megabytes
of the cache. A trail ends where the file was cached before, so the pages that readers at the log end use
stay.
"""

from collections.abc import Callable, Hashable
from functools import partial
from typing import Final, NamedTuple, Protocol

import msgspec

from logstore.disk.memory_share import scaled
from logstore.disk.page_cache import PageCache
from logstore.disk.storage import File, StorageError
from logstore.segments.loads import DiskLoad, Loads, WouldWait
from logstore.segments.scan import VerifiedRun, verify_run

SMALLEST_LOAD: Final = 128 << 10
READ_AHEAD: Final = 4 << 20
"""Bytes of a load on a trail. Fewer under a memory limit, where they would be evicted before their use."""
KEPT_BEHIND: Final = 4 << 20
"""Bytes that stay cached behind a reader, for responses on their way and for a second reader."""
_BEYOND_READ_AHEAD: Final = 32 << 20
"""A distance that the kernel's own read-ahead does not reach."""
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


class _Loaded(NamedTuple):
    """The outcome of a load. `cold_to` is the end of the bytes that the disk was asked for, or 0."""

    data: bytes | None
    is_whole: bool
    run: VerifiedRun | None = None
    cold_to: int = 0
    error: StorageError | None = None


class _RangeLoad(DiskLoad):
    """Reads a range, and verifies its batches.

    The verification counts for only one read of each batch, since the file may change afterwards. Readers
    have used it up to the position `taken_to`.
    """

    def __init__(self, ranges: ColdRanges, path: str, wanted: _Range, work: Callable[[], _Loaded]) -> None:
        super().__init__(ranges.loads, path, wanted, work)
        self._ranges = ranges
        self.wanted = wanted
        self.taken_to = wanted.start

    def finish(self) -> None:
        if (loaded := self.outcome) is not None:
            self.kept_bytes = len(loaded.data or b"")
            self._ranges.add_finished(self, loaded)
        super().finish()

    def discard(self) -> None:
        self._ranges.finished.pop(self, None)
        super().discard()


class ColdRanges:
    """The loaded ranges and the trails of one segment file. `file` is always the open file of `source`."""

    __slots__ = ("_cache", "_is_uncached", "_trails", "finished", "loads")

    def __init__(self, loads: Loads, cache: PageCache) -> None:
        self.loads = loads
        self._cache = cache
        self._is_uncached = False
        """Whether the last load had to keep its bytes. Reading ahead would then take memory."""
        self._trails: list[_Trail] = []
        self.finished: dict[_RangeLoad, _Loaded] = {}

    def kept(self, source: _Source, file: File, position: int, size: int) -> bytes | None:
        """The bytes of a cold range that a load has kept, or None if the caller may read the file.

        Raises WouldWait within an attempt, and the StorageError of a load of this very range.
        """
        if (end := self._cold_end(file, position, size)) is None:
            return None
        earlier = self._covering(source, position, end)
        for load, loaded in earlier:
            start = load.wanted.start
            has_failed_here = not loaded.is_whole and (start, load.wanted.end) == (position, end)
            if loaded.error is not None and has_failed_here:
                raise loaded.error
            if loaded.data is not None and (has_failed_here or end <= start + len(loaded.data)):
                return loaded.data[position - start : end - start]
        if self.loads.read is None:
            return None
        if all(loaded.is_whole for _, loaded in earlier):
            wanted = self._widened(source, position, end - position)
        else:  # only the bytes that the read needs may decide about damage
            wanted = _Range(source.version, position, end)
        raise WouldWait(self._new_load(source, wanted, keeps=bool(earlier)))

    def expect(self, source: _Source, file: File, position: int, size: int) -> None:
        """Raise WouldWait unless the batches from `position` on are at hand, and cheap to verify."""
        load = self.ahead(source, position, size)
        if load is not None and not self.loads.was_loaded(load.subject):
            raise WouldWait(load)
        earlier = self._covering(source, position, position + size)
        if any(loaded.data is not None or not loaded.is_whole for _, loaded in earlier):
            return
        if not self.loads.is_cached(self._cache, file, position, size):
            raise WouldWait(
                self._new_load(source, self._widened(source, position, size), keeps=bool(earlier))
            )

    def ahead(self, source: _Source, position: int, size: int) -> DiskLoad | None:
        """The load that a read on a trail needs, even if the kernel has read ahead by itself."""
        trail = self.trail_at(position)
        end = position + size
        if trail is None or self._is_uncached:
            return None
        is_small_and_cached = size < SMALLEST_LOAD and end <= trail.end
        if is_small_and_cached or self._covering(source, position, end):
            return None
        return self._new_load(source, self._widened(source, position, size), keeps=False)

    def take_run(self, source: _Source, position: int, size: int) -> VerifiedRun | None:
        """The batches within a range that a load has just verified, with positions from the range's start."""
        for load, loaded in self._covering(source, position, position + size):
            if loaded.run is not None and position >= load.taken_to:
                run = loaded.run.within(position - load.wanted.start, size)
                if run is not None:
                    load.taken_to = position + run.ends[-1][0]
                    return run
        return None

    def is_warm(self, position: int) -> bool:
        """Whether a read at `position` can ignore the loads: none has a result, and no trail is there."""
        return not (self.finished or self._is_uncached) and self.trail_at(position) is None

    def trail_at(self, position: int) -> _Trail | None:
        """The trail that a read at `position` follows."""
        for trail in self._trails:
            if trail.start <= position <= trail.end:
                return trail
        return None

    def add_finished(self, load: _RangeLoad, loaded: _Loaded) -> None:
        """Note a finished load, which has also dropped the pages far behind."""
        self.finished[load] = loaded
        self._is_uncached = loaded.data is not None
        start = load.wanted.start
        cold_to = loaded.cold_to
        if (trail := self.trail_at(start)) is not None:
            trail.start = max(trail.start, start - KEPT_BEHIND)
            trail.end = max(trail.end, cold_to)
        elif cold_to:
            self._trails = [_Trail(start, cold_to), *self._trails[: MAX_TRAILS - 1]]

    def _cold_end(self, file: File, position: int, size: int) -> int | None:
        """The end of a cold range within the file; None if the cache lacks only bytes past the end."""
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

    def _widened(self, source: _Source, position: int, size: int) -> _Range:
        reads_ahead = not self._is_uncached and self.trail_at(position) is not None
        ahead = scaled(READ_AHEAD) if reads_ahead else 0
        return _Range(source.version, position, position + max(size, ahead, SMALLEST_LOAD))

    def _new_load(self, source: _Source, wanted: _Range, *, keeps: bool) -> DiskLoad:
        trail = self.trail_at(wanted.start)
        copied = None if trail is None else _Trail(trail.start, trail.end)
        work = partial(_load, self._cache, source, wanted, copied, keeps or self.loads.was_loaded(wanted))
        return _RangeLoad(self, source.path, wanted, work)


def _load(cache: PageCache, source: _Source, wanted: _Range, trail: _Trail | None, keeps: bool) -> _Loaded:
    """The work of the thread. Raises StorageError or FileNotFoundError if the file cannot be opened."""
    opened = source.open_for_thread()
    file = opened.file
    start = wanted.start
    file_size = file.size()
    size = max(0, min(wanted.end, file_size) - start)
    is_cold = not cache.has(file, start, size)
    if trail is not None:
        # The kernel drops only whole folios, so the ranges overlap.
        if (behind := start - KEPT_BEHIND) > trail.start:
            first = max(0, trail.start - KEPT_BEHIND)
            cache.drop(file, first, behind - first)
        # The kernel's own read-ahead may have cached this range. Only a byte far ahead shows a cold file.
        far_ahead = max(0, min(start + _BEYOND_READ_AHEAD, file_size - 1))
        is_cold = is_cold or not cache.has(file, far_ahead, 1)
    try:
        data = cache.fill(file, start, size, is_sequential=trail is not None)
    except StorageError as error:
        return _Loaded(None, is_whole=False, error=error)
    is_whole = len(data) == size
    keeps = keeps or not is_whole or not cache.has(file, start, size)
    run = verify_run(data) if is_whole and size >= SMALLEST_LOAD else None
    kept = bytes(data) if keeps else None
    cache.release(data)
    return _Loaded(kept, is_whole, run, start + size if is_cold else 0)
