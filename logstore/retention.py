"""Deletes local segments: those that `retention_policy` lets expire, and those below the log start offset.

Only whole segments below the high watermark are deleted, oldest first and without gaps.
"""

import contextlib
from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import NamedTuple

from kafkawire.errors import KafkaError
from logstore.busy import Busy
from logstore.changes import Change, ChangeKind
from logstore.content import LogContent
from logstore.disk.storage import StorageFullError
from logstore.invariants import violated
from logstore.retention_policy import RetentionPolicy
from logstore.rolling import roll
from logstore.segments.indexes import NO_TIMESTAMP
from logstore.segments.segment import Segment

_TAIL = 64 * 1024


def delete_expired_segments(
    content: LogContent, policy: RetentionPolicy, limit: int, at_most: int, *, urgently: bool
) -> int | Busy:
    """See `Log.apply_retention`."""
    content.check_usable()
    if (busy := content.changes.busy(ChangeKind.BARRIER)) is not None:
        return busy
    content.now_ms = policy.now_ms
    if content.has_remote_head:  # the remote head expires first
        limit = min(limit, content.local_start)
    segments = content.segments
    count = count_expired(content, policy, limit, at_most)
    has_only_deleted_records = content.end_offset <= min(content.local_start, limit)
    if (
        has_only_deleted_records
        and segments.active.size
        and (urgently or segments.active.is_quiet(content.config.segment_ms, policy.now_ms))
    ):
        count = min(len(segments.all), at_most)

    if count == len(segments.all):  # a log always has an active segment, so a new one must come first
        if count > 1 and isinstance(content.roll_failure, StorageFullError):
            count -= 1  # the closed segments make room for the next attempt
        else:
            try:
                if (busy := roll(content)) is not None:
                    return busy
            except StorageFullError:
                count -= 1
    return remove_segments(content, count, limit) if count else 0


def count_expired(
    content: LogContent, policy: RetentionPolicy, limit: int, at_most: int, *, offloads: bool = False
) -> int:
    """The number of leading segments that may go, all of which end at or below `limit`. Raises StorageError.

    `offloads` means that the records stay readable in the bucket.
    """
    segments = content.segments.all
    start = content.local_start
    future_from_ms = policy.now_ms if offloads else None

    def is_below_start(local: _LocalSegment) -> bool:
        return local.segment is not segments[-1] and local.segment.next_offset <= start

    def count_while(expires: Callable[[_LocalSegment], bool], end: int) -> int:
        count = 0
        for number, segment in enumerate(segments, 1):
            is_empty_and_active = segment is segments[-1] and not segment.size
            if count >= at_most or segment.next_offset > end or is_empty_and_active:
                break
            # A segment that lacks batches has no known age or size. It goes only along with a later segment.
            if segment.lacks_end and segment.next_offset > start:
                continue
            if not expires(_LocalSegment(segment, future_from_ms)):
                break
            count = number
        return count

    counts = [
        count_while(rule.expires, min(limit, rule.end_offset)) for rule in policy.rules(content.segments.size)
    ]
    return max([count_while(is_below_start, limit), *counts])


class _LocalSegment(NamedTuple):
    """A segment as an `Expirable`."""

    segment: Segment
    future_from_ms: int | None
    """If set, a segment with a later timestamp ages from its last write (KAFKA-20609).

    One record from a wrong clock would otherwise keep its segment, and all later segments, on the disk until
    that time. Only an offload may ignore the timestamp, because an offload deletes no record.
    """

    @property
    def size(self) -> int:
        return self.segment.size

    def is_older_than(self, time_ms: int) -> bool:
        segment = self.segment
        try:
            youngest_ms = _largest_timestamp(segment)
        except KafkaError:  # a corrupt segment must still expire, and its repair has the whole retention time
            return segment.written_ms < time_ms
        is_from_future = self.future_from_ms is not None and youngest_ms > self.future_from_ms
        if youngest_ms == NO_TIMESTAMP or is_from_future:
            return segment.last_write_ms() < time_ms
        if youngest_ms >= time_ms:
            return False
        is_from_index = segment.largest_timestamp[0] != NO_TIMESTAMP
        if is_from_index:  # a corrupt index must not delete records
            with contextlib.suppress(KafkaError):
                youngest_ms = segment.confirm_largest_timestamp()
        return youngest_ms < time_ms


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


def remove_segments(
    content: LogContent, count: int, high_watermark: int, *, offloads: bool = False
) -> int | Busy:
    """Remove the `count` oldest segments, which must be closed, and return their number. Raises StorageError.

    With `offloads` their records stay in the log, as a part of the remote head.

    The manifest must have the new local start before a segment goes, or the next start would take the missing
    segment for damage. So only the segments below the recorded start go now. If there are none, the answer is
    Busy for the write of the manifest.
    """
    segments = content.segments
    end = segments.all[count - 1].next_offset
    new_first = segments.all[count].base_offset
    if end > high_watermark:
        violated(
            "retention deletes only committed records",
            log=content.directory,
            end=end,
            high_watermark=high_watermark,
        )
    if new_first > content.local_start:
        if content.has_remote_head and not offloads:
            violated(
                "a remote head expires before the local segments", log=content.directory, first=new_first
            )
        content.request_start(new_first, is_local=offloads)
    count = min(count, segments.holding(content.local_start))
    if not count:
        return content.changes.busy() or 0
    taken = segments.take_first(count)
    content.changes.submit(_deleting(content, taken, segments.first_offset), ChangeKind.BACKGROUND)
    return count


def _deleting(content: LogContent, taken: Sequence[Segment], new_first: int) -> Change:
    deleted = content.segments.deleted

    def rename_files() -> int:
        content.mark_first(taken[0].base_offset, new_first)
        return len(list(takewhile(deleted.put_away, taken)))

    renamed = yield from content.changes.in_thread(rename_files)
    content.durability.names_changed = True
    for segment in taken[:renamed]:
        deleted.note(segment)
    for segment in taken[renamed:]:  # a full disk has no room for a new name, so these are unlinked
        deleted.add(segment)
