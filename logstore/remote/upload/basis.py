"""Decides how much of the previous remote log an upload keeps.

The bucket follows the leader as a replica does. The remote log is truncated where it diverges, and a
compacted log is copied anew if the copy could lack a purged tombstone or marker.
"""

from typing import Final

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, headers, read_header
from logstore.epochs import EpochCache, EpochStart
from logstore.remote.extents import Reading
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import segments_from, without_tail
from logstore.validation import comparable_checksum
from logstore.view import LogView

RENEWAL_SLACK: Final = 16 << 10
"""Bytes by which a remote log may exceed twice the size of its compacted log."""


class OvertakenError(Exception):
    """The log has changed so that it cannot give its state at the snapshot point. A later round can."""


def source_of(view: LogView) -> tuple[int, int]:
    """See `RemoteLog.source`."""
    return view.latest_epoch, view.purge_count


def has_tiered_records(view: LogView) -> bool:
    """Whether some records of the log are only in the bucket."""
    return view.start_offset < view.first_segment_offset


def has_missed_purges(view: LogView, remote: RemoteLog) -> bool:
    """Whether the rest of the log may lack a tombstone or marker that the uploaded records need."""
    is_behind = bool(remote.spans) and remote.end_offset < view.purged_to
    return is_behind and remote.source != source_of(view) and not has_tiered_records(view)


def needs_renewal(view: LogView, remote: RemoteLog, *, is_old: bool) -> bool:
    """Whether a new copy of a compacted log is due, or under way.

    The copy keeps the records that compaction has removed from the disk since the copy began. A copy that has
    grown to twice the local size is renewed at once. Any other copy is renewed when it `is_old`, so that a
    removed record leaves the bucket in a bounded time, and a log is not uploaded again after each cleaning.
    """
    if needs_last_renewal(view, remote):
        return True
    if not view.is_compacted or has_tiered_records(view):
        return False
    is_oversized = remote.size > 2 * view.size + RENEWAL_SLACK
    is_due = is_old and (_was_cleaned_since(view, remote) or _is_larger_than_its_range(view, remote))
    return remote.renewal is not None or is_oversized or is_due


def needs_last_renewal(view: LogView, remote: RemoteLog) -> bool:
    """Whether compaction was switched off, and the copy may still have records that it has removed.

    This renewal cannot wait. The topic may become tiered, and after an offload consumers would read the
    removed records from the bucket, with no local log left from which to renew the copy.
    """
    if view.compacts or has_tiered_records(view):
        return False
    return remote.trails_compaction or (view.is_compacted and _was_cleaned_since(view, remote))


def with_compaction_noted(view: LogView, remote: RemoteLog) -> RemoteLog:
    """`remote` with its `trails_compaction` up to date, which keeps all replicas from offloading.

    A leader that has offloaded already cannot renew the copy, so the others must not wait for that.
    """
    trails = (remote.trails_compaction or view.compacts) and not has_tiered_records(view)
    if trails == remote.trails_compaction or (trails and not remote.spans):
        return remote
    return replace(remote, trails_compaction=trails)


def _was_cleaned_since(view: LogView, remote: RemoteLog) -> bool:
    """Whether compaction has worked on the local log since the upload of `remote` began."""
    if not remote.spans:
        return False
    epoch, purge_count = remote.source
    has_purged = view.purged_to > remote.began.purged_to or (
        epoch == view.latest_epoch and view.purge_count > purge_count
    )
    return has_purged or view.compacted_to > remote.began.compacted_to


def _is_larger_than_its_range(view: LogView, remote: RemoteLog) -> bool:
    """Whether the copy has more bytes than a local log with all of its offsets.

    This shows a cleaning that the leader knows nothing of, because it has copied a log that was clean.
    """
    if not remote.spans or remote.size <= view.size:
        return False
    return view.first_segment_offset <= remote.spans[0].base_offset and remote.end_offset <= view.end_offset


def is_current(view: LogView, remote: RemoteLog, start: int, end: int) -> bool:
    """Whether `remote` has the log from `start` to `end`. A new leader's log start may lag."""
    if remote.end_offset != end or remote.start_offset < start:
        return False
    if start == end:
        return True
    last = view.last_written if end == view.end_offset else None
    is_alike = last is None or not _differs(last, remote.last_checksum)
    return is_alike and remote.agreed_end(view.epochs, view.end_offset) == end


def agreed_end(view: LogView, remote: RemoteLog, start: int) -> int:
    """See `RemoteLog.agreed_end`, for a log that began at `start`."""
    guesses = view.epochs, _reaching_back(view, start)
    return max(remote.agreed_end(epochs, view.end_offset) for epochs in guesses)


def checksum_before(remote: RemoteLog, end: int) -> Reading[int | None]:
    """The comparable checksum of the remote batch with the offset before `end`, if there is one."""
    if end == remote.end_offset:
        return remote.last_checksum
    if end > remote.start_offset:
        for span in (yield from segments_from(remote.spans, end - 1, 1)):
            for _, header in headers((yield span.content)):
                if header.base_offset < end <= header.next_offset:
                    return comparable_checksum(header)
    return None


def has_other_history(view: LogView, end: int, checksum: int | None) -> bool:
    """Whether the local batch before `end` differs, although the epochs agree. Call this within an attempt.

    Machines that went back to old images use epochs again. A damaged batch proves nothing.
    """
    if checksum is None or end <= view.first_segment_offset:
        return False
    try:
        found = view.read_unverified(end - 1, 1, view.end_offset)
        header = read_header(found.file.read_at(found.position, BATCH_OVERHEAD))
        return header.base_offset < end and _differs(header, checksum) and found.verify()
    except KafkaError:
        return False


def _differs(header: BatchHeader, checksum: int | None) -> bool:
    return checksum is not None and comparable_checksum(header) not in (None, checksum)


def kept_end(view: LogView, remote: RemoteLog, agreed: int, trusted_end: int) -> int:
    """The offset up to which `remote` stays. Its records from `trusted_end` on are damaged or foreign."""
    if has_tiered_records(view):
        # The disk cannot replace these records, so they stay unless the epochs refute them.
        first = view.first_segment_offset
        unrefuted = min(view.epochs[0].start_offset, first, remote.end_offset)
        return min(max(agreed, unrefuted), max(trusted_end, first))
    kept = min(agreed, trusted_end)
    # A compacted copy cannot be truncated: its tail may have replaced earlier records.
    is_compacted = view.is_compacted or remote.compacted_to > remote.start_offset
    must_begin_again = (is_compacted and kept < remote.end_offset) or has_missed_purges(view, remote)
    return 0 if must_begin_again else kept


def trimmed(view: LogView, remote: RemoteLog, start: int, kept: int) -> Reading[RemoteLog]:
    """`remote` from `start` to `kept`; an empty log at `start` if nothing stays.

    The first index page stays whole. With another end, the fields that describe the producers are void.
    """
    own_start = max(start, remote.start_offset)
    if kept <= own_start:
        return RemoteLog(start, start, source=source_of(view))
    spans = yield from without_tail([span for span in remote.spans if span.next_offset > own_start], kept)
    if kept < remote.end_offset:
        remote = replace(remote, end_offset=kept, last_checksum=None)
    epochs = epochs_within(EpochCache(remote.epochs), own_start, kept)
    return replace(remote, start_offset=own_start, spans=spans, epochs=epochs, renewal=None)


def bridged(view: LogView, remote: RemoteLog, start: int) -> RemoteLog:
    """`remote`, which goes on at the first local record if unclean elections have lost tiered records.

    Raises OvertakenError if the log start has left `start` instead.
    """
    first = view.first_segment_offset
    if remote.end_offset >= first:
        return remote
    if view.start_offset != start:
        raise OvertakenError
    if not remote.spans:
        return RemoteLog(first, first, source=remote.source)
    return with_gap(remote, first)


def with_gap(remote: RemoteLog, end: int) -> RemoteLog:
    """`remote`, extended to `end` without batches."""
    return replace(remote, end_offset=end, compacted_to=max(end, remote.compacted_to), last_checksum=None)


def epochs_after(view: LogView, remote: RemoteLog) -> EpochCache:
    """The epochs of `remote`, and of the local batches that follow."""
    local = _reaching_back(view, remote.end_offset)
    return EpochCache(
        [entry for entry in remote.epochs if entry.start_offset < local[0].start_offset] + local
    )


def epochs_within(epochs: EpochCache, start: int, end: int) -> tuple[EpochStart, ...]:
    """The epochs of the offsets in [start, end)."""
    within = EpochCache(epochs.entries)
    within.truncate_start(start)
    within.truncate_end(end)
    return tuple(within.entries)


def _reaching_back(view: LogView, offset: int) -> list[EpochStart]:
    """A leader's epochs, as if the first had begun at `offset`: DeleteRecords may have come since.

    The upload compares each batch with this guess.
    """
    first, *later = view.epochs
    if offset < first.start_offset <= view.start_offset:
        first = EpochStart(first.epoch, offset)
    return [first, *later]
