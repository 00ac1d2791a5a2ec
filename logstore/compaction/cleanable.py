"""Finds the cleanable range of a log, and groups its segments for merging.

Source: Kafka's `LogCleanerManager.cleanableOffsets` and `Cleaner.groupSegmentsBySize`.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kafkawire.records import BATCH_OVERHEAD
from logstore.config import LogConfig
from logstore.segments.index import OFFSET_ENTRY, TIME_ENTRY
from logstore.segments.scan import MAX_SPAN
from logstore.segments.segment import Segment

_MAX_MERGED_SEGMENTS = 32
"""Limit of the segments in one swap, which renames all their files in a single step."""


class CleanableRange(NamedTuple):
    """The part of a log that compaction may clean.

    `clean` bytes lie below `first_offset`, and `dirty` bytes of whole segments lie up to `end`. `overdue` is
    whether dirty records are older than `max.compaction.lag.ms`.
    """

    first_offset: int
    end: int
    clean: int
    dirty: int
    overdue: bool

    @property
    def ratio(self) -> float:
        """The dirty ratio, from 0 to 1."""
        return self.dirty / (self.clean + self.dirty) if self.dirty else 0.0

    def is_due(self, config: LogConfig) -> bool:
        """Whether the topic's settings call for a cleaning."""
        return self.dirty > 0 and (self.overdue or self.ratio > config.min_cleanable_dirty_ratio)


def find_cleanable(
    segments: Sequence[Segment], config: LogConfig, *, first_dirty: int, up_to: int, now_ms: int
) -> CleanableRange:
    """Measure the dirty range from `first_dirty`.

    The active segment and segments that reach past `up_to` are excluded. Raises StorageError, KafkaError.
    """
    clean = 0
    dirty = 0
    overdue = False
    end = segments[0].base_offset
    for segment in segments[:-1]:
        is_dirty = segment.next_offset > first_dirty
        if segment.next_offset > up_to or (is_dirty and _is_too_young(segment, config, now_ms)):
            break
        end = segment.next_offset
        if segment.base_offset < first_dirty:
            clean += segment.size
        if is_dirty:
            dirty += segment.size
            overdue = overdue or _is_overdue(segment, config, now_ms)
    return CleanableRange(first_dirty, max(end, first_dirty), clean, dirty, overdue)


def _is_too_young(segment: Segment, config: LogConfig, now_ms: int) -> bool:
    lag = config.min_compaction_lag_ms
    return lag > 0 and segment.largest_timestamp[0] > now_ms - lag


def _is_overdue(segment: Segment, config: LogConfig, now_ms: int) -> bool:
    oldest = now_ms - config.max_compaction_lag_ms
    return oldest > 0 and 0 < segment.find_first_timestamp() < oldest


def groups(segments: Sequence[Segment], config: LogConfig) -> list[list[Segment]]:
    """Group consecutive segments so that each group fits the limits of one segment."""
    grouped: list[list[Segment]] = []
    size = 0
    for segment in segments:
        group = grouped[-1] if grouped else []
        size += segment.size
        has_room = 0 < len(group) < _MAX_MERGED_SEGMENTS
        bytes_fit = size <= config.segment_bytes and _index_bytes(size, config) <= config.segment_index_bytes
        if has_room and bytes_fit and segment.next_offset - group[0].base_offset <= MAX_SPAN:
            group.append(segment)
        else:
            grouped.append([segment])
            size = segment.size
    return grouped


def _index_bytes(size: int, config: LogConfig) -> int:
    """Upper bound of the index size for this many bytes of batches."""
    return max(OFFSET_ENTRY, TIME_ENTRY) * (size // max(config.index_interval_bytes, BATCH_OVERHEAD) + 2)
