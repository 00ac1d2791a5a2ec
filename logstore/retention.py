"""Deletes segments by age, by size, and below the log start offset.

Only whole segments below the high watermark are deleted, oldest first and without gaps. Source:
`org.apache.kafka.storage.internals.log.UnifiedLog.deleteOldSegments`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from logstore.config import UNLIMITED, LogConfig
from logstore.content import LogContent
from logstore.disk.storage import StorageFullError
from logstore.rolling import announce_roll
from logstore.segments.indexes import NO_TIMESTAMP
from logstore.segments.segment import Segment

_TAIL = 64 * 1024
_IsExpired = Callable[[Segment], bool]


def delete_expired_segments(
    content: LogContent,
    now_ms: int,
    high_watermark: int,
    at_most: int,
    *,
    urgently: bool = False,
    finished_end: int = 0,
    by_age: bool = True,
) -> int:
    """Delete up to `at_most` expired segments, and return their number. Raises StorageError.

    `urgently` also deletes the active segment if all its records are below the log start offset. In a log
    that keeps unfinished tasks, only the segments below `finished_end` expire by age.
    """
    content.check_usable()
    if content.owed.bars_appends:
        return 0
    content.now_ms = now_ms
    if content.whole_start < content.start_offset:  # the remote head expires first
        high_watermark = min(high_watermark, content.start_offset)
    count = expired_segments(
        content.segments.all,
        content.config if by_age else replace(content.config, retention_ms=UNLIMITED),
        now_ms=now_ms,
        high_watermark=high_watermark,
        log_start=content.start_offset,
        at_most=at_most,
        finished_end=finished_end,
    )
    segments = content.segments
    if urgently and segments.active.size and content.end_offset <= min(content.start_offset, high_watermark):
        count = min(len(segments.all), at_most)
    if count == len(segments.all):
        try:
            if not announce_roll(content):
                return 0
        except StorageFullError:
            count -= 1  # the closed segments make room for the next attempt
    return content.remove_segments(count, high_watermark) if count else 0


def expired_segments(
    segments: Sequence[Segment],
    config: LogConfig,
    *,
    now_ms: int,
    high_watermark: int,
    log_start: int,
    at_most: int,
    finished_end: int,
) -> int:
    """The number of leading segments that may be deleted; raises StorageError."""
    reasons = [lambda segment: _ends_before(segment, segments, log_start)]
    if config.deletes:
        reasons += [_by_age(config, now_ms, finished_end), _by_size(segments, config)]
    return max(_while_deletable(segments, high_watermark, log_start, at_most, expired) for expired in reasons)


def _while_deletable(
    segments: Sequence[Segment], high_watermark: int, log_start: int, at_most: int, expired: _IsExpired
) -> int:
    """The number of expired segments. A hole has no known age or size, and goes only with a later segment."""
    count = 0
    for number, segment in enumerate(segments, 1):
        last_and_empty = segment is segments[-1] and not segment.size
        if count >= at_most or segment.next_offset > high_watermark or last_and_empty:
            break
        if segment.hole is None or segment.next_offset <= log_start:
            if not expired(segment):
                break
            count = number
    return count


def _ends_before(segment: Segment, segments: Sequence[Segment], log_start: int) -> bool:
    return segment is not segments[-1] and segment.next_offset <= log_start


def _by_age(config: LogConfig, now_ms: int, finished_end: int) -> _IsExpired:
    def expired(segment: Segment) -> bool:
        if config.retention_ms < 0:
            return False
        if config.retention_keep_unfinished_tasks and segment.next_offset > finished_end:
            return False
        try:
            youngest = _largest_timestamp(segment)
        except KafkaError:  # a corrupt segment must still expire, and its repair has the whole retention time
            return now_ms - segment.written_ms > config.retention_ms
        if youngest == NO_TIMESTAMP:
            return now_ms - segment.last_write_ms() > config.retention_ms
        if now_ms - youngest <= config.retention_ms:
            return False
        if segment.largest_timestamp[0] != NO_TIMESTAMP:
            with contextlib.suppress(KafkaError):
                youngest = segment.confirm_largest_timestamp()
        return now_ms - youngest > config.retention_ms

    return expired


def _largest_timestamp(segment: Segment) -> int:
    """A segment's largest timestamp, or -1.

    If producers omitted it from their headers, the last batches are decoded. Raises StorageError, KafkaError.
    """
    timestamp, _ = segment.largest_timestamp
    if timestamp == NO_TIMESTAMP and segment.size:
        was_loaded = segment.loaded
        last = segment.last_headers(1, _TAIL)
        timestamp = max((header.largest_timestamp for header in last), default=NO_TIMESTAMP)
        if not was_loaded:
            segment.release()
    return timestamp


def _by_size(segments: Sequence[Segment], config: LogConfig) -> _IsExpired:
    excess = sum(segment.size for segment in segments) - config.retention_bytes

    def expired(segment: Segment) -> bool:
        nonlocal excess
        if config.retention_bytes < 0 or excess < segment.size:
            return False
        excess -= segment.size
        return True

    return expired
