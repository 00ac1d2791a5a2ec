"""The memory that all remote reads of one broker share."""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from kafkawire.aliases import Buffer, TopicIdPartition
from kafkawire.records import BatchHeader
from logstore.remote.extents import BucketError, Extent
from logstore.remote.reads.cache import MIN_STAY, ExtentCache
from logstore.remote.reads.cached_segment import CachedSegment
from logstore.remote.spans import Span

READER_GONE_AFTER: Final = 10.0
"""Seconds without a read after which a reader keeps neither its segment nor its read-ahead."""
MAX_SEGMENTS_AHEAD: Final = 32
MAX_REMEMBERED: Final = 4096
"""Limit of the sequential readers, and of the single headers."""


class ReadCache:
    """`indexes` has index pages and transaction indexes, which segments must not push out.

    See `ExtentCache` for the callbacks.
    """

    def __init__(
        self, capacity: int, wake: Callable[[], None], on_failure: Callable[[Extent, BucketError], None]
    ) -> None:
        self.segments: ExtentCache[CachedSegment] = ExtentCache(0, READER_GONE_AFTER, wake, on_failure)
        self.indexes: ExtentCache[Buffer] = ExtentCache(0, MIN_STAY, wake, on_failure)
        self.headers: OrderedDict[tuple[Extent, int], BatchHeader | None] = OrderedDict()
        """Single headers by segment and offset. Each scrape asks for the age of each queue."""
        self._readers: OrderedDict[tuple[TopicIdPartition, int], tuple[float, int]] = OrderedDict()
        """By the end of each segment that is being read: the time of its first read, and its read-ahead."""
        self.resize(capacity)

    @property
    def size(self) -> int:
        """Bytes that are kept or requested."""
        return self.segments.size + self.indexes.size

    def resize(self, capacity: int) -> None:
        """Set the limit in bytes. Later requests evict the excess."""
        self.indexes.capacity = capacity // 8
        self.segments.capacity = capacity - self.indexes.capacity

    def tick(self, now: float) -> None:
        """See `ExtentCache.tick`."""
        self.segments.tick(now)
        self.indexes.tick(now)
        while self._readers and next(iter(self._readers.values()))[0] <= now - READER_GONE_AFTER:
            self._readers.popitem(last=False)

    def remember(self, extent: Extent, offset: int, header: BatchHeader | None) -> None:
        """Add to `headers`."""
        self.headers[extent, offset] = header
        if len(self.headers) > MAX_REMEMBERED:
            self.headers.popitem(last=False)

    def window(self, key: TopicIdPartition, offset: int, span: Span) -> tuple[int, int]:
        """Note a read. Returns the limits of the segments and the bytes to request after `span`.

        The window opens when a reader passes from one segment to the next, and doubles each time. All
        readers share half of the cache.
        """
        readers = self._readers
        if (key, span.next_offset) in readers:
            return 0, 0
        before = readers.pop((key, offset), None)
        count = 0 if before is None else min(MAX_SEGMENTS_AHEAD, max(2, 2 * before[1]))
        readers[key, span.next_offset] = self.segments.now, count
        if len(readers) > MAX_REMEMBERED:
            readers.popitem(last=False)
        return count, self.segments.capacity // (2 * len(readers))
