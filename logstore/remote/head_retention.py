"""Applies `retention.ms` and `retention.bytes` to a log's remote head, by whole remote segments.

The log's size is that of the local segments, plus that of the remote segments which end before them. So no
byte counts twice, and an upload counts only after its commit.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from logstore.log import Log
from logstore.remote.extents import Reading
from logstore.remote.spans import Span, children, without_head


def retained_start(
    log: Log, limit: int, now_ms: int, finished_end: int, *, by_age: bool = True
) -> Reading[int]:
    """The log start offset after the expiry of records below `limit`; see `delete_expired_segments`."""
    config, remote, start, local_size = log.config, log.remote, log.start_offset, log.size
    if remote is None or not config.deletes:
        return start
    head_end = min(log.local_start_offset, log.agreed_end(remote))
    limit = min(limit, head_end)
    spans = yield from without_head(remote.spans, start)
    if by_age and config.retention_ms >= 0:
        oldest_ms = now_ms - config.retention_ms
        aged = min(limit, finished_end) if config.retention_keep_unfinished_tasks else limit
        start = max(start, (yield from _first_kept(spans, aged, lambda span: _youngest(span) < oldest_ms)))
    if 0 <= config.retention_bytes <= remote.size + local_size:
        excess = local_size + (yield from _size_below(spans, head_end)) - config.retention_bytes
        start = max(start, (yield from _first_kept(spans, limit, _by_size(excess, head_end))))
    return start


def _youngest(span: Span) -> int:
    """The time by which a span expires. A page may have segments without timestamps."""
    if span.height or span.max_timestamp < 0:
        return max(span.max_timestamp, span.written_ms)
    return span.max_timestamp


def _by_size(excess: int, head_end: int) -> Callable[[Span], bool]:
    def expires(span: Span) -> bool:
        nonlocal excess
        if span.next_offset > head_end:  # such a segment was not counted
            return not span.height and excess >= 0
        if excess < span.size:
            return False
        excess -= span.size
        return True

    return expires


def _first_kept(spans: Sequence[Span], limit: int, expires: Callable[[Span], bool]) -> Reading[int]:
    """The end of the remote segments that expire, and at most `limit`.

    A gap of compaction stays with the next segment: a consumer in that gap has lost nothing.
    """
    expired_end = 0
    for span in spans:
        if expired_end < limit and not expires(span):
            if not span.height:
                return expired_end
            if (kept := (yield from _first_kept((yield from children(span)), limit, expires))) < limit:
                return max(expired_end, kept)
        expired_end = span.next_offset
    return limit


def _size_below(spans: Sequence[Span], end: int) -> Reading[int]:
    size = 0
    for span in spans:
        if span.next_offset <= end:
            size += span.size
        elif span.height and span.base_offset < end:
            size += yield from _size_below((yield from children(span)), end)
    return size
