"""Offloads segments: removes them from the disk, while their records stay in the log's remote head.

1. `close_due_segments` chooses the segments, and closes the last of them.
2. The caller syncs the log. A recovery could not rebuild epochs and producers from offloaded batches.
3. `offload` removes the segments. If their removal must be recorded first, the log owes that sync, and the
   caller tries again afterwards.
"""

from __future__ import annotations

import contextlib
from typing import NamedTuple

from msgspec.structs import replace

from logstore.config import AS_WHOLE_LOG, LogConfig
from logstore.disk.storage import StorageFullError
from logstore.invariants import violated
from logstore.log import Log
from logstore.producers.replay import restore_producers
from logstore.retention import expired_segments
from logstore.rolling import announce_roll


class DueSegments(NamedTuple):
    """The segments below `end_offset`, unless the log's count of truncations has changed."""

    end_offset: int
    truncations: int


def close_due_segments(log: Log, limit: int, now_ms: int, *, urgently: bool) -> DueSegments | None:
    """Choose among the segments below `limit`, which the bucket has. Raises StorageError.

    Segments are due by the local retention, or by damage. `urgently` makes the older half due in any case.
    """
    content = log.integrity.content
    content.check_usable()
    segments = content.segments
    uploaded = [each for each in segments.all if each.base_offset < each.next_offset <= limit]
    count = expired_segments(
        segments.all,
        _with_local_retention(log.config),
        now_ms=now_ms,
        high_watermark=limit,
        log_start=content.start_offset,
        at_most=len(uploaded),
        finished_end=limit,
    )
    if not log.producers.incomplete:  # only a repair rebuilds the producers' state
        damaged = (at for at, each in enumerate(uploaded, 1) if each.base_offset in log.integrity.damaged)
        count = max((count, *damaged))
    if urgently:
        count = max(count, (len(uploaded) + 1) // 2)
    # A busy active segment is never uploaded whole. Once closed, it can go after the next upload.
    is_due = count == len(segments.all) or (urgently and segments.active.base_offset < limit)
    if is_due and not content.owed.bars_appends:
        with contextlib.suppress(StorageFullError):  # the closed segments make room for the next attempt
            announce_roll(content)
    return DueSegments(segments.all[count - 1].next_offset, content.truncations) if count else None


def offload(log: Log, due: DueSegments, limit: int, at_most: int) -> int:
    """Remove up to `at_most` due segments below `limit`, and return their number. Raises StorageError."""
    content = log.integrity.content
    end = min(due.end_offset, limit, log.recovery_point)
    count = min(content.segments.holding(end), at_most) if due.truncations == content.truncations else 0
    if count:
        _check_bucket_has(log, content.segments.all[count].base_offset)
    if not count or not _keep_producers(log, content.segments.all[count].base_offset):
        return 0
    count = content.remove_segments(count, limit, offloads=True)
    content.snapshots.remove_heads_before(log.first_segment_offset)
    log.integrity.forget_deleted()
    return count


def _check_bucket_has(log: Log, end: int) -> None:
    """Check the invariants under which the local records below `end` may leave the disk."""
    remote, start = log.remote, log.local_start_offset
    if end <= start:  # the removal is recorded already, and only the files are left
        return
    if not log.config.offloads:
        violated("only a tiered log offloads", log=log.directory)
    if remote is None or remote.start_offset > log.start_offset or log.agreed_end(remote) < end:
        violated("the committed catalog has each offloaded record", log=log.directory, end=end)
    for damaged in log.remote_damage:
        if max(start, damaged.start) < min(end, damaged.stop):
            violated("no record leaves the disk against known damage", log=log.directory, damaged=damaged)


def _keep_producers(log: Log, offset: int) -> bool:
    """Store the producers' state at the next local start a second time; False if no copy has room."""
    content = log.integrity.content
    found, states = content.snapshots.load(at_most=offset)
    if is_lost := found != offset:
        states = restore_producers(content.snapshots, content.segments.all, offset, content.producer_expiry)
    try:
        paths = [content.snapshots.save_head(offset, states)] if len(states) else []
    except StorageFullError:
        return not is_lost or states.first_undecided() is None
    content.durability.unsynced += paths
    if is_lost:  # the removal waits for the owed syncs
        content.owed.sync_soon(content.segments.files.storage, paths)
    return True


def _with_local_retention(config: LogConfig) -> LogConfig:
    age, size = config.local_retention_ms, config.local_retention_bytes
    return replace(
        config,
        retention_ms=config.retention_ms if age == AS_WHOLE_LOG else age,
        retention_bytes=config.retention_bytes if size == AS_WHOLE_LOG else size,
        cleanup_policy="delete",
    )
