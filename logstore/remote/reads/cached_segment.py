"""A remote segment in memory, and the file that stands for it in a slice."""

from array import array
from bisect import bisect_right
from struct import Struct
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.batches.header import BATCH_OVERHEAD, LOG_OVERHEAD, MAGIC
from kafkawire.steps import Steps
from logstore.remote.extents import DamagedObjectError, Extent
from logstore.remote.reads.cache import ExtentCache
from logstore.segments.loads import Load, RemoteReadError, WouldWait
from logstore.segments.slices import VirtualFile

BATCHES_PER_STEP: Final = 256
_BOUNDS: Final = Struct(">qi4xb6xi")
"""Base offset, length, magic and last offset delta of a batch."""


class CachedSegment:
    """Batch number `i` lies from `positions[i]` to `positions[i + 1]`, and ends before offset `nexts[i]`."""

    def __init__(self, data: Buffer) -> None:
        self.data = memoryview(data)
        self.positions = array("I", [0])
        self.nexts = array("q")

    def __len__(self) -> int:
        return len(self.data) + len(self.nexts) * (self.positions.itemsize + self.nexts.itemsize)

    def count_below(self, offset: int) -> int:
        """The number of batches that end at or before `offset`."""
        return bisect_right(self.nexts, offset)


def find_batches(extent: Extent, data: Buffer) -> Steps[CachedSegment]:
    """Index the bytes of a remote segment, in steps. Raises DamagedObjectError."""
    segment = CachedSegment(data)
    position = 0
    next_offset = 0
    size = len(data)
    while position + BATCH_OVERHEAD <= size:
        base_offset, length, magic, delta = _BOUNDS.unpack_from(data, position)
        is_whole = BATCH_OVERHEAD <= LOG_OVERHEAD + length <= size - position
        if (
            not is_whole
            or magic != MAGIC
            or not next_offset <= base_offset <= base_offset + delta < 2**63 - 1
        ):
            break
        position = position + LOG_OVERHEAD + length
        next_offset = base_offset + delta + 1
        segment.positions.append(position)
        segment.nexts.append(next_offset)
        if not len(segment.nexts) % BATCHES_PER_STEP:
            yield
    if position != size:
        raise DamagedObjectError(f"{extent.object_name} has no batch at byte {extent.position + position}")
    return segment


class RemoteFile(VirtualFile):
    """Names a remote segment without keeping it, so an unsent response takes no memory outside the cache.

    The reader needs nothing from the position `end` on.
    """

    def __init__(self, cache: ExtentCache[CachedSegment], extent: Extent, topic_id: bytes, end: int) -> None:
        self._cache = cache
        self._extent = extent
        self._topic_id = topic_id
        self._end = end

    def kept(self, position: int, size: int) -> memoryview | Load:
        """See `VirtualFile`."""
        try:
            return self._cache.get(self._extent, self._topic_id).data[position : position + size]
        except WouldWait as wait:
            return wait.load
        except RemoteReadError:
            return memoryview(b"")

    def read_at(self, position: int, size: int) -> bytes:
        """See `File`. An evicted segment has no bytes: read in the step of the slice, or of `kept`."""
        kept = self.kept(position, size)
        self.note_read(position + size)
        return b"" if isinstance(kept, Load) else bytes(kept)

    def note_read(self, position: int) -> None:
        """See `VirtualFile`."""
        if position >= self._end:
            self._cache.finish(self._extent)
