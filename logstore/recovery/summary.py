"""Summarizes a log at a clean stop, and opens the log again from that summary.

A log that starts from its summary opens no segment before the segment's first use. Its batches count as
unverified (see `integrity`). Only a last batch that may be uncommitted is read at once: no other replica may
be able to repair that batch. A summary only saves time: the log's own files always allow a recovery.

1. `prepare` brings the files up to date. A small active segment loses its offset index instead: the summary
   holds its indexes, and a start without the summary recovers a segment that has no index.
2. The caller syncs the log.
3. `summarize` notes the state, and the stamps of the directory and of each segment.
4. `restore` compares the stamps. After any difference the log is opened in the usual way.
"""

from typing import Final, NamedTuple

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, check_crc, read_header
from logstore.changes import run_job
from logstore.config import LogConfig
from logstore.content import LogContent
from logstore.disk.files import LEFTOVERS
from logstore.disk.storage import Stamp, Storage
from logstore.epochs import EpochCache, EpochStart
from logstore.producers.expiry import expiry_at
from logstore.producers.producers import ProducerStates
from logstore.producers.summaries import ProducerSummary, state_of, summary_of
from logstore.recovery.recovery import LoadedLog
from logstore.segments.index import CorruptIndexError
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFiles
from logstore.validation import comparable_checksum

SMALL_SEGMENT: Final = 1 << 20
"""Bytes of an active segment whose indexes are part of the summary."""
MAX_PRODUCERS: Final = 100
"""A log with more producers gets no summary."""
_QUICK_BYTES: Final = 32 << 20
_QUICK_SEGMENTS: Final = 64


class _SegmentSummary(NamedTuple):
    stamp: Stamp
    base_offset: int
    next_offset: int
    first_timestamp: int
    largest_timestamp: tuple[int, int]
    has_aborted: bool


class LogSummary(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The state of a closed log. `stamp` is its directory's. `indexes` is None if they are in their files.

    `checksum` is the CRC of the active segment's last batch, unless compaction has changed that batch.
    """

    stamp: Stamp
    segments: tuple[_SegmentSummary, ...]
    checksum: int | None
    indexes: tuple[bytes, bytes] | None
    may_have_index: bool
    epochs: tuple[EpochStart, ...]
    epochs_unsaved: bool
    producers: tuple[ProducerSummary, ...]
    purged_to: int | None

    @property
    def end_offset(self) -> int:
        return self.segments[-1].next_offset

    @property
    def is_quick(self) -> bool:
        """Whether `restore` takes about a millisecond at most, on a healthy disk."""
        return len(self.segments) <= _QUICK_SEGMENTS and self.segments[-1].stamp[1] <= _QUICK_BYTES


def _can_be_summarized(content: LogContent) -> bool:
    producers = content.producers
    is_at_rest = content.failure is None and not content.rewriting
    return is_at_rest and not content.is_barred and len(producers) <= MAX_PRODUCERS


def prepare(content: LogContent) -> None:
    """Write the state that is too large for a summary, without a sync. Raises StorageError."""
    if not _can_be_summarized(content) or content.prepared == content.version:
        return
    active = content.segments.active
    durability = content.durability
    for job in content.saving_entries():
        run_job(job)
    if active.size > SMALL_SEGMENT:
        durability.unsynced += active.save()
        content.snapshots.save(content.end_offset, content.producers)
        content.snapshots.prune(segment.base_offset for segment in content.segments.all)
    elif content.end_offset or content.truncations:
        active.remove_offset_index()
        if active.aborted or content.truncations:
            active.save_aborted()
    if content.end_offset and content.epochs_unsaved:  # the sync would give each log a task and a thread
        for job in content.saving_epochs():
            run_job(job)
    durability.names_changed = True
    content.prepared = content.version


def summarize(content: LogContent) -> LogSummary | None:
    """The summary of a log that is prepared and synced, else None. Raises StorageError."""
    if not _can_be_summarized(content) or content.prepared != content.version or content.needs_sync:
        return None
    storage = content.segments.files.storage
    active = content.segments.active
    if content.segments.deleted.was_used and any(
        name.endswith(LEFTOVERS) for name in storage.list(content.directory)
    ):
        return None  # the usual start removes these files
    segments = []
    for segment in content.segments.all:
        stamp = storage.stamp(segment.file.path)
        if stamp is None or stamp[1] != segment.size:
            return None
        timestamps = segment.first_timestamp, segment.largest_timestamp
        segments.append(
            _SegmentSummary(
                stamp, segment.base_offset, segment.next_offset, *timestamps, bool(segment.aborted)
            )
        )
    try:
        checksum = _last_checksum(content)
        stamp = storage.stamp(content.directory)
    except KafkaError:
        return None
    if stamp is None:
        return None
    entries = content.epochs.entries
    epochs = tuple(entry for entry in entries if entry.start_offset < content.end_offset)
    return LogSummary(
        stamp=stamp,
        segments=tuple(segments),
        checksum=checksum,
        indexes=active.indexes.encode() if active.size <= SMALL_SEGMENT else None,
        may_have_index=active.may_have_index,
        epochs=epochs,
        epochs_unsaved=content.epochs_unsaved or len(epochs) < len(entries),
        producers=tuple(map(summary_of, content.producers)),
        purged_to=content.purges.end,
    )


def _last_checksum(content: LogContent) -> int | None:
    """See `LogSummary.checksum`. Raises KafkaError if a batch that must be read is corrupt; StorageError."""
    known = content.known_checksum(content.end_offset)
    if known is not None or not content.segments.active.size:
        return known
    return comparable_checksum(content.last_written or _read_last_header(content))


def has_valid_end(content: LogContent) -> bool:
    """Whether the active segment is empty, or ends with a valid batch. Raises StorageError."""
    try:
        if content.segments.active.size:
            _read_last_header(content)
    except KafkaError:
        return False
    return True


def _read_last_header(content: LogContent) -> BatchHeader:
    active = content.segments.active
    position = active.locate(content.end_offset - 1)
    data = active.file.read_at(position, active.size - position)
    header = read_header(data)
    fits = header.size == len(data) and header.next_offset == content.end_offset
    has_other_epoch = content.epochs.contradict(header.base_offset, header.partition_leader_epoch)
    if not fits or has_other_epoch or not check_crc(data, 0, header):
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the last batch is damaged")
    return header


def restore(
    storage: Storage, directory: str, config: LogConfig, summary: LogSummary, now_ms: int, identity: bytes
) -> LoadedLog | None:
    """The parts of a summarized log; None if a file has changed. The caller compares `summary.stamp`.

    Raises StorageError.
    """
    files = SegmentFiles(storage, directory, identity)
    segments: list[Segment] = []
    try:
        for stamp, base_offset, next_offset, first_timestamp, largest, has_aborted in summary.segments:
            segment = Segment(
                files, base_offset, interval=config.index_interval_bytes, now_ms=now_ms, exists=True
            )
            if storage.stamp(segment.file.path) != stamp:
                return None
            segment.restore(stamp[1], next_offset, first_timestamp, largest, has_aborted=has_aborted)
            if segments:
                segments[-1].release()
            segments.append(segment)
        segments[-1].resume(summary.indexes)
        segments[-1].may_have_index = summary.may_have_index
    except CorruptIndexError:
        return None
    files.resume(segments[-1].file)
    producers = ProducerStates(map(state_of, summary.producers))
    if summary.producers:
        producers.expire(expiry_at(now_ms, config))
    epochs = EpochCache(summary.epochs)
    inherited = list(segments)
    return LoadedLog(
        files=files,
        segments=segments,
        epochs=epochs,
        producers=producers,
        recovered=None,
        unsynced=[],
        inherited=inherited,
        purged_to=summary.purged_to,
        epochs_unsaved=summary.epochs_unsaved,
    )
