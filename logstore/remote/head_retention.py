"""Applies `logstore.retention_policy` to a log's remote head, by whole remote segments.

The log's size is that of the local segments, plus that of the remote segments which end before them. So no
byte counts twice, and an upload counts only after its commit.

The remote segments form a tree of index pages. The walk asks a rule about a whole page first, and reads the
page only if some of its segments stay.
"""

from collections.abc import Sequence
from typing import NamedTuple

from logstore.log import Log
from logstore.remote.extents import Reading
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, children, without_head
from logstore.retention_policy import NO_END, RetentionPolicy, Rule


def retained_start(
    log: Log, limit: int, now_ms: int, finished_end: int, *, by_age: bool = True
) -> Reading[int]:
    """The log start offset after the expiry of records below `limit`; see `Log.apply_retention`."""
    remote = log.remote
    start = log.start_offset
    local_size = log.size
    policy = RetentionPolicy.of_log(log.config, now_ms, finished_end=finished_end, by_age=by_age)
    if remote is None or not log.config.deletes:
        return start
    head_end = min(log.local_start_offset, log.agreed_end(remote))
    spans = yield from without_head(remote.spans, start)
    log_size = local_size + remote.size  # too high, since it counts uploaded local segments twice
    if policy.needs_size(log_size):
        log_size = local_size + (yield from _size_below(spans, head_end))
    for rule in policy.rules(log_size):
        end = min(limit, head_end, rule.end_offset)
        start = max(start, (yield from _first_kept(spans, rule, end, head_end)))
    return start


def expirable_end(remote: RemoteLog, policy: RetentionPolicy) -> Reading[int]:
    """The offset up to which `policy` expires `remote`."""
    start = remote.start_offset
    end = remote.end_offset
    for rule in policy.rules(remote.size):
        start = max(start, (yield from _first_kept(remote.spans, rule, min(end, rule.end_offset), end)))
    return start


class _RemoteSpan(NamedTuple):
    """A remote segment or an index page as an `Expirable`. The local segments begin at `head_end`."""

    span: Span
    head_end: int

    @property
    def size(self) -> int:
        if self.span.next_offset <= self.head_end:
            return self.span.size
        # The log's size does not count a segment that reaches into the local records. A page with such a
        # segment has no known share, so it must be opened.
        return NO_END if self.span.height else 0

    def is_older_than(self, time_ms: int) -> bool:
        span = self.span
        may_lack_timestamps = span.height > 0 or span.max_timestamp < 0
        youngest_ms = max(span.max_timestamp, span.written_ms) if may_lack_timestamps else span.max_timestamp
        return youngest_ms < time_ms


def _first_kept(spans: Sequence[Span], rule: Rule, limit: int, head_end: int) -> Reading[int]:
    """The end of the remote segments that expire, and at most `limit`.

    A gap of compaction stays with the next segment: a consumer in that gap has lost nothing.
    """
    expired_end = 0
    for span in spans:
        if expired_end < limit and not rule.expires(_RemoteSpan(span, head_end)):
            if not span.height:
                return expired_end
            page = yield from children(span)
            kept = yield from _first_kept(page, rule, limit, head_end)
            if kept < limit:
                return max(expired_end, kept)
        expired_end = span.next_offset
    return limit


def _size_below(spans: Sequence[Span], end: int) -> Reading[int]:
    size = 0
    for span in spans:
        if span.next_offset <= end:
            size += span.size
        elif span.height and span.base_offset < end:
            page = yield from children(span)
            size += yield from _size_below(page, end)
    return size
