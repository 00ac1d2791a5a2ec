"""Decides how much of the previous remote log an upload keeps.

The bucket follows the leader as a replica does. The remote log is truncated where it diverges, and a
compacted log is copied anew if the copy could lack a purged tombstone or marker.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, headers, read_header
from logstore.content import LogContent
from logstore.epochs import EpochCache, EpochStart
from logstore.remote.extents import Reading
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import segments_from, without_tail
from logstore.validation import comparable_checksum

RENEWAL_SLACK: Final = 16 << 10
"""Bytes by which a remote log may exceed twice the size of its compacted log."""


class OvertakenError(Exception):
    """The log has changed so that it cannot give its state at the cut. A later cut can succeed."""


def source_of(content: LogContent) -> tuple[int, int]:
    """See `RemoteLog.source`."""
    return content.epochs.latest, content.purges.count


def has_tiered_records(content: LogContent) -> bool:
    """Whether some records of the log are only in the bucket."""
    return content.whole_start < content.segments.first_offset


def has_missed_purges(content: LogContent, remote: RemoteLog) -> bool:
    """Whether the rest of the log may lack a tombstone or marker that the uploaded records need."""
    is_behind = bool(remote.spans) and remote.end_offset < content.purged_to
    return is_behind and remote.source != source_of(content) and not has_tiered_records(content)


def needs_renewal(content: LogContent, remote: RemoteLog) -> bool:
    """Whether a smaller copy of a compacted log is due, or under way."""
    if not content.is_compacted or has_tiered_records(content):
        return False
    return remote.renewal is not None or remote.size > 2 * content.segments.size + RENEWAL_SLACK


def is_current(content: LogContent, remote: RemoteLog, start: int, end: int) -> bool:
    """Whether `remote` has the log from `start` to `end`. A new leader's log start may lag."""
    if remote.end_offset != end or remote.start_offset < start:
        return False
    if start == end:
        return True
    last = content.last_written if end == content.end_offset else None
    is_alike = last is None or not _differs(last, remote.last_checksum)
    return is_alike and remote.agreed_end(content.epochs.entries, content.end_offset) == end


def agreed_end(content: LogContent, remote: RemoteLog, start: int) -> int:
    """See `RemoteLog.agreed_end`, for a log that began at `start`."""
    guesses = content.epochs.entries, _reaching_back(content, start)
    return max(remote.agreed_end(epochs, content.end_offset) for epochs in guesses)


def checksum_before(remote: RemoteLog, end: int) -> Reading[int | None]:
    """The comparable checksum of the remote batch with the offset before `end`, if there is one."""
    if end == remote.end_offset:
        return remote.last_checksum
    for span in (yield from segments_from(remote.spans, end - 1, 1)) if end > remote.start_offset else ():
        for _, header in headers((yield span.content)):
            if header.base_offset < end <= header.next_offset:
                return comparable_checksum(header)
    return None


def has_other_history(content: LogContent, end: int, checksum: int | None) -> bool:
    """Whether the local batch before `end` differs, although the epochs agree. Call this within an attempt.

    Machines that went back to old images use epochs again. A damaged batch proves nothing.
    """
    if checksum is None or end <= content.segments.first_offset:
        return False
    try:
        found = content.segments.read_closed(end - 1, 1, content.end_offset, True)
        header = read_header(found.file.read_at(found.position, BATCH_OVERHEAD))
        return header.base_offset < end and _differs(header, checksum) and found.verify()
    except KafkaError:
        return False


def _differs(header: BatchHeader, checksum: int | None) -> bool:
    return checksum is not None and comparable_checksum(header) not in (None, checksum)


def kept_end(content: LogContent, remote: RemoteLog, agreed: int, trusted_end: int) -> int:
    """The offset up to which `remote` stays. Its records from `trusted_end` on are damaged or foreign."""
    if has_tiered_records(content):
        # The disk cannot replace these records, so they stay unless the epochs refute them.
        first = content.segments.first_offset
        unrefuted = min(content.epochs.entries[0].start_offset, first, remote.end_offset)
        return min(max(agreed, unrefuted), max(trusted_end, first))
    kept = min(agreed, trusted_end)
    is_compacted = content.is_compacted or remote.compacted_to > remote.start_offset
    return 0 if (is_compacted and kept < remote.end_offset) or has_missed_purges(content, remote) else kept


def trimmed(content: LogContent, remote: RemoteLog, start: int, kept: int) -> Reading[RemoteLog]:
    """`remote` from `start` to `kept`; an empty log at `start` if nothing stays.

    The first index page stays whole. With another end, the fields that describe the producers are void.
    """
    own_start = max(start, remote.start_offset)
    if kept <= own_start:
        return RemoteLog(start, start, source=source_of(content))
    spans = yield from without_tail([each for each in remote.spans if each.next_offset > own_start], kept)
    if kept < remote.end_offset:
        remote = replace(remote, end_offset=kept, last_checksum=None)
    epochs = epochs_within(EpochCache(remote.epochs), own_start, kept)
    return replace(remote, start_offset=own_start, spans=spans, epochs=epochs, renewal=None)


def bridged(content: LogContent, remote: RemoteLog, start: int) -> RemoteLog:
    """`remote`, which goes on at the first local record if unclean elections have lost tiered records.

    Raises OvertakenError if the log start has left `start` instead.
    """
    first = content.segments.first_offset
    if remote.end_offset >= first:
        return remote
    if content.whole_start != start:
        raise OvertakenError
    if not remote.spans:
        return RemoteLog(first, first, source=remote.source)
    return with_gap(remote, first)


def with_gap(remote: RemoteLog, end: int) -> RemoteLog:
    """`remote`, extended to `end` without batches."""
    return replace(remote, end_offset=end, compacted_to=max(end, remote.compacted_to), last_checksum=None)


def epochs_after(content: LogContent, remote: RemoteLog) -> EpochCache:
    """The epochs of `remote`, and of the local batches that follow."""
    local = _reaching_back(content, remote.end_offset)
    return EpochCache([each for each in remote.epochs if each.start_offset < local[0].start_offset] + local)


def epochs_within(epochs: EpochCache, start: int, end: int) -> tuple[EpochStart, ...]:
    """The epochs of the offsets in [start, end)."""
    within = EpochCache(epochs.entries)
    within.truncate_start(start)
    within.truncate_end(end)
    return tuple(within.entries)


def _reaching_back(content: LogContent, offset: int) -> list[EpochStart]:
    """A leader's epochs, as if the first had begun at `offset`: DeleteRecords may have followed the cut.

    The upload compares each batch with this guess.
    """
    first, *later = content.epochs.entries
    if offset < first.start_offset <= content.whole_start:
        first = EpochStart(first.epoch, offset)
    return [first, *later]
