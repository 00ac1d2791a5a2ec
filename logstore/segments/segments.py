"""The ordered segments of one log: lookup, rolling and deletion."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Final
from zlib import crc32

from logstore.config import LogConfig
from logstore.disk.files import LOG, SyncSoon
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.deletion import DeletedSegments
from logstore.segments.scan import MAX_SPAN
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFiles
from logstore.segments.slices import EMPTY_SLICE, LogSlice

_WARM_SEGMENTS: Final = 4
"""Limit of the closed segments whose indexes stay in memory."""


class Segments:
    """A log's segments, at least one. Appends go to `active`, the last segment."""

    __slots__ = (
        "_bases",
        "_directory",
        "_storage",
        "_warm",
        "active",
        "all",
        "deleted",
        "files",
    )

    def __init__(self, files: SegmentFiles, segments: list[Segment], sync_soon: SyncSoon) -> None:
        files.sync_soon = sync_soon
        self._storage = files.storage
        self._directory = files.directory
        self.files = files
        self.all = segments
        self.active = segments[-1]
        files.activate(self.active.file)
        files.rest()
        self.deleted = DeletedSegments(files.storage)
        self._bases = [segment.base_offset for segment in segments]
        self._warm: list[Segment] = []

    def __contains__(self, segment: Segment) -> bool:
        return self.all[self.holding(segment.base_offset)] is segment

    @property
    def first_offset(self) -> int:
        """The base offset of the first segment."""
        return self._bases[0]

    @property
    def size(self) -> int:
        """Bytes of all segments."""
        return sum(segment.size for segment in self.all)

    # Growing.

    def must_roll(
        self, config: LogConfig, size: int, next_offset: int, max_timestamp: int, now_ms: int
    ) -> bool:
        """Whether a batch of `size` bytes that ends before `next_offset` needs a new segment.

        Kafka's `LogSegment.shouldRoll`: by size, by age, by full indexes, or if relative offsets would
        overflow. The age comes from the batches' timestamps, or from the clock if they have none.
        """
        segment = self.active
        if not segment.size:
            return False
        if (
            segment.size + size > config.segment_bytes
            or next_offset - segment.base_offset > MAX_SPAN
            or segment.indexes.full(config.segment_index_bytes)
        ):
            return True
        if segment.first_timestamp >= 0:
            age = max_timestamp - segment.first_timestamp
        else:
            age = now_ms - segment.opened_ms
        limit = config.segment_ms
        if config.max_compaction_lag_ms < limit and config.compacts:
            limit = config.max_compaction_lag_ms  # roll early enough for the compaction lag
        if config.segment_jitter_ms and (jitter := min(config.segment_jitter_ms, limit)) > 0:
            # The jitter varies between segments, and is constant for each segment.
            limit -= crc32(segment.path(LOG).encode()) % jitter
        return age > limit

    def roll(self, base_offset: int, config: LogConfig, now_ms: int) -> None:
        """Start a new segment after the saved active segment. After a StorageError that one stays active."""
        new = self._create(base_offset, config, now_ms)
        self.active.seal()
        self._append(new)

    def _create(self, base_offset: int, config: LogConfig, now_ms: int) -> Segment:
        segment = Segment(self.files, base_offset, interval=config.index_interval_bytes, now_ms=now_ms)
        if segment.file.size():
            segment.truncate_file()
        return segment

    def _append(self, segment: Segment) -> None:
        self.files.activate(segment.file)
        self.all.append(segment)
        self._bases.append(segment.base_offset)
        self.active = segment

    # Reading.

    def holding(self, offset: int) -> int:
        """The index of the segment that contains `offset`; lower offsets map to the first segment."""
        return max(0, bisect_right(self._bases, offset) - 1)

    def has_deleted(self, segment: Segment) -> bool:
        """Whether retention has deleted the segment."""
        return segment.base_offset < self._bases[0]

    def read_closed(self, offset: int, max_bytes: int, up_to: int, at_least_one: bool) -> LogSlice:
        """Read from the segment of `offset`, or from a later segment if compaction left nothing there."""
        for number in range(self.holding(offset), len(self.all)):
            segment = self.all[number]
            if segment.base_offset >= up_to:
                break
            self.keep_warm(segment)
            found = segment.read(offset, max_bytes, up_to, at_least_one)
            if found.size or segment.locate(offset) < segment.size:
                return found
        return EMPTY_SLICE

    def aborted_transactions(self, start: int, end: int) -> list[tuple[int, int]]:
        """(producer id, first offset) of the aborted transactions with records in [start, end)."""
        found = []
        for aborted in self.aborted_from(start):
            if aborted.first_offset < end:
                found.append((aborted.producer_id, aborted.first_offset))
            if aborted.last_stable_offset >= end:
                break
        return found

    def aborted_from(self, offset: int) -> Iterator[AbortedTransaction]:
        """The aborted transactions whose marker lies at or past `offset`, in the order of the markers."""
        for segment in self.all[self.holding(offset) :]:
            if segment.aborted:  # most segments have none, and a log may have thousands
                yield from segment.aborted.decided_from(offset)

    def keep_warm(self, segment: Segment) -> None:
        """Keep this segment's indexes in memory, and evict the least recently used indexes."""
        if segment is self.active or segment in self._warm[-1:]:
            return
        if segment in self._warm:
            self._warm.remove(segment)
        self._warm.append(segment)
        if len(self._warm) > _WARM_SEGMENTS:
            cold = self._warm.pop(0)
            if cold is not self.active:
                cold.release()

    # Shrinking.

    def take_first(self, count: int) -> list[Segment]:
        """Take the oldest segments out of the log. The caller passes them to `deleted`."""
        taken = self.all[:count]
        del self.all[:count], self._bases[:count]
        self._warm = [segment for segment in self._warm if segment not in taken]
        return taken

    def replace(self, old: Sequence[Segment], new: Segment) -> None:
        """Put a closed segment in the place of the deleted segments that it covers."""
        number = self.all.index(old[0])
        self.all[number : number + len(old)] = [new]
        self._bases[number : number + len(old)] = [new.base_offset]
        self._warm = [segment for segment in self._warm if segment not in old]

    def drop_after(self, offset: int) -> None:
        """Delete the segments that begin after `offset`, which the first does not. Raises StorageError."""
        while self._bases[-1] > offset:
            self._delete(self.all[-1])
            del self.all[-1], self._bases[-1]
        self.active = self.all[-1]
        self.files.activate(self.active.file)
        self.active.file.edits += 1  # outdates the running loads and copies
        self._warm = [segment for segment in self._warm if segment is not self.active]

    def reset(self, offset: int, config: LogConfig, now_ms: int) -> None:
        """Delete every segment and begin an empty segment at `offset`; raises StorageError."""
        while self.all:
            self._delete(self.all[-1])
            del self.all[-1], self._bases[-1]
        self._append(self._create(offset, config, now_ms))

    def _delete(self, segment: Segment) -> None:
        self.deleted.add(segment)
        if segment in self._warm:
            self._warm.remove(segment)

    def relocate(self, directory: str, remains: str) -> None:
        """See `Log.relocate`; raises StorageError."""
        self._directory = directory
        self.files.directory = directory
        self.files.close()
        self.deleted.relocate(remains)
        for segment in self.all:
            segment.relocate(directory)
        self.files.activate(self.active.file)

    def close(self) -> None:
        """Close every file."""
        for segment in self.all:
            segment.file.close()
        self.deleted.close()
        self.files.close()
