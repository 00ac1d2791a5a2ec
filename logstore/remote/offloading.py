"""Offloads segments: removes them from the disk, while their records stay in the log's remote head.

1. `close_due_segments` chooses the segments, and has the last of them closed.
2. The caller syncs the log. A recovery could not rebuild epochs and producers from offloaded batches.
3. `offload` removes the segments. It answers Busy while the manifest records their removal.
"""

import contextlib
from collections.abc import Callable
from typing import NamedTuple

from logstore.busy import Busy
from logstore.content import LogContent
from logstore.disk.storage import StorageFullError
from logstore.retention import count_expired, remove_segments
from logstore.retention_policy import RetentionPolicy
from logstore.rolling import roll


class DueSegments(NamedTuple):
    """The segments below `end_offset`, unless the log's count of truncations has changed."""

    end_offset: int
    truncations: int


def close_due_segments(
    content: LogContent, limit: int, now_ms: int, *, urgently: bool
) -> DueSegments | Busy | None:
    """See `Log.close_due_segments`."""
    content.check_usable()
    segments = content.segments
    uploaded = [segment for segment in segments.all if segment.base_offset < segment.next_offset <= limit]
    policy = RetentionPolicy.of_disk(content.config, now_ms)
    count = count_expired(content, policy, limit, len(uploaded), offloads=True)
    for number, segment in enumerate(uploaded, 1):
        if segment.damage:  # the bucket has an intact copy
            count = max(count, number)
    if urgently:
        count = max(count, (len(uploaded) + 1) // 2)

    # A growing active segment is never uploaded whole. Once closed, it goes after the next upload.
    is_active_due = count == len(segments.all) or (urgently and segments.active.base_offset < limit)
    if is_active_due:
        with contextlib.suppress(StorageFullError):  # the closed segments make room for the next attempt
            if (busy := roll(content)) is not None:
                return busy
    return DueSegments(segments.all[count - 1].next_offset, content.truncations) if count else None


def offload(
    content: LogContent, due: DueSegments, limit: int, at_most: int, check_end: Callable[[int], None]
) -> int | Busy:
    """See `Log.offload`. `check_end` gets the offset below which the records are about to go."""
    if due.truncations != content.truncations:
        return 0
    end = min(due.end_offset, limit, content.durability.recovery_point)
    count = min(content.segments.holding(end), at_most)
    if not count:
        return 0
    new_first = content.segments.all[count].base_offset
    check_end(new_first)
    if not _keep_producers(content, new_first):
        return 0
    removed = remove_segments(content, count, limit, offloads=True)
    content.snapshots.remove_heads_before(content.segments.first_offset)
    return removed


def _keep_producers(content: LogContent, offset: int) -> bool:
    """Store the producers' state at the next local start a second time; False if no copy has room."""
    found, states = content.snapshots.load(at_most=offset)
    is_snapshot_lost = found != offset
    if is_snapshot_lost:
        states = content.producers_at(offset)
        if states.incomplete:
            return False
    try:
        paths = [content.snapshots.save_head(offset, states)] if len(states) else []
    except StorageFullError:
        return not is_snapshot_lost or states.first_undecided() is None
    content.durability.unsynced += paths
    if is_snapshot_lost:  # the only copy must be durable, and the removal is queued behind this sync
        content.changes.sync_soon(content.storage, paths)
    return True
