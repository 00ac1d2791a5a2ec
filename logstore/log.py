"""One replica's log: appends batches, reads file ranges, and truncates at either end.

`Log` is the one entrance to a log. Each operation has a module of its own, such as `leader_appends`,
`copying`, `truncation` and `retention`, which keeps segments, indexes, leader epochs and producer state
consistent. A log is synchronous, and callers decide when to sync, retain or truncate. An operation that must
wait for a queued change of files answers `Busy` (`logstore.changes`). docs/design/log.md has the design.
Source: `org.apache.kafka.storage.internals.log.UnifiedLog`.
"""

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BATCH_OVERHEAD,
    read_header,
)
from logstore import truncation
from logstore.appends import LogAppendInfo, QueuedAppend
from logstore.busy import Busy
from logstore.changes import ChangeKind
from logstore.compaction.compaction import Compaction
from logstore.config import LogConfig
from logstore.content import NEVER_LARGE, AppendObserver, LogContent
from logstore.copying import append_copied
from logstore.disk.storage import Storage, StorageError, Syncable
from logstore.epochs import EpochEnd, EpochStart
from logstore.erasure import Erasure
from logstore.invariants import violated
from logstore.leader_appends import append_for_client, append_for_cluster
from logstore.manifest import read_manifest
from logstore.moving import LogCopy
from logstore.preparation import LongPreparation
from logstore.producers.producers import NO_EPOCH, ProducerState, ProducerStates
from logstore.producers.snapshots import decode_snapshot
from logstore.recovery import repair
from logstore.recovery.integrity import MAX_VERIFIED_BYTES, Integrity
from logstore.recovery.recovery import BeforeCut, LoadedLog, LogLoader
from logstore.recovery.summary import LogSummary, has_valid_end, prepare, restore, summarize
from logstore.remote import offloading
from logstore.remote.remote_log import RemoteLog
from logstore.retention import delete_expired_segments
from logstore.retention_policy import RetentionPolicy
from logstore.segments.deletion import ExpiredFile
from logstore.segments.loads import Load
from logstore.segments.slices import EMPTY_SLICE, LogSlice
from logstore.steps import LogSteps
from logstore.time_search import TimeSearch, TimestampOffset, find_by_time, find_max_timestamp
from logstore.validation import (
    OffsetsOutOfOrder,
    Origin,
    comparable_checksum,
    no_batch,
)
from logstore.view import LogView
from logstore.write_chain import WriteChain

__all__ = [
    "EMPTY_SLICE",
    "Busy",
    "EpochEnd",
    "Log",
    "LogAppendInfo",
    "LogSlice",
    "OffsetsOutOfOrder",
    "Origin",
    "QueuedAppend",
    "TimestampOffset",
]

_FROM_CLIENTS: Final = (Origin.CLIENT, Origin.SAMPLED, Origin.PREPARED)


class Log:
    """A log, created by `Log.open`. Offsets count records, sizes are bytes, times are wall-clock ms.

    A StorageError in an append leaves the log unchanged, or failed if the undo fails. In any other change, a
    StorageError or corruption fails the log. A failed log raises StorageError on every change.
    """

    def __init__(self, directory: str, content: LogContent, loaded: LoadedLog) -> None:
        self.directory = directory
        self.recovered = loaded.recovered
        """The data that recovery dropped when the log was opened, or None."""
        self.compaction = Compaction(content)
        """The log's compaction."""
        self.erasure = Erasure(content)
        """The removal of deleted records that share a segment with live records."""
        self.integrity = Integrity(content, loaded.inherited)
        """The log's verification and corruption state."""
        self.view = LogView(content, self.integrity)
        """The log's inside, for readers that need more than `read`."""
        self.loads = loaded.files.loads
        """Runs any read of this log without waiting for the disk."""
        self.changes = content.changes
        """The queued changes of the log's files, for their runner and for changes that a shell adds."""
        self.witnessed_to = loaded.witnessed_to
        """See `LoadedLog`. A high watermark past this offset could win an election by a corrupt epoch."""
        self.is_moving = False
        """Whether the files are being copied to another directory. Compaction would undo that work."""
        self._writes_at_once = False
        self._large_append_bytes = NEVER_LARGE
        self._queues_small_appends = False
        self.remote_damage: tuple[range, ...] = ()
        """The offsets that `remote` should have, and that the bucket is known to have lost."""
        self.remote: RemoteLog | None = None
        """The partition's log in the committed catalog. None without a bucket, or until that is known."""
        self._content = content

    @classmethod
    def open(
        cls,
        storage: Storage,
        directory: str,
        config: LogConfig,
        *,
        now_ms: int,
        recovery_point: int = 0,
        clean: bool = False,
        log_start: int = 0,
        start_is_exact: bool = False,
        new: bool = False,
        identity: bytes = b"",
        before_cut: BeforeCut = lambda _loss, _rest: None,
    ) -> Log:
        """Open the log in `directory`, or create it at `log_start`. `new` means that the directory is empty.

        After an unclean stop, the segments from `recovery_point` on are verified, and a torn end is cut (see
        `recovered`). Earlier damage is left to `integrity`. With `start_is_exact`, no records past
        `log_start` were deleted, whether or not the log has a manifest. `identity` names the partition in
        the log's entries. Raises StorageError.
        """
        loader = LogLoader(storage, directory, config, now_ms, identity)
        if new:
            loaded = loader.begin()
        else:
            loaded = loader.load(
                recovery_point,
                clean=clean,
                log_start=log_start,
                start_is_exact=start_is_exact,
                before_cut=before_cut,
            )
        local_start = log_start if loaded.listing is None else max(log_start, loaded.listing.start)
        content = LogContent(storage, directory, config, loaded, recovery_point=recovery_point, now_ms=now_ms)
        if local_start > content.end_offset:
            truncation.reset(content, local_start)
        last = loaded.verified_last
        checksum = None if last is None else comparable_checksum(last)
        if last is not None and last.next_offset == content.end_offset and checksum is not None:
            content.restored_end = last.next_offset
            content.restored_checksum = checksum
        content.resume_starts(log_start, loaded.listing)
        content.changes.submit(content.recording_present_parts(), ChangeKind.BACKGROUND)
        return cls(directory, content, loaded)

    @classmethod
    def from_summary(
        cls,
        storage: Storage,
        directory: str,
        config: LogConfig,
        summary: LogSummary,
        now_ms: int,
        start: int,
        *,
        high_watermark: int = 0,
        identity: bytes = b"",
    ) -> Log | None:
        """Open a log that `close_with_summary` has closed, at the log start offset `start`.

        None if a file has changed since, or if the last batch is corrupt and above `high_watermark`. Raises
        StorageError.
        """
        end = summary.end_offset
        loaded = restore(storage, directory, config, summary, now_ms, identity) if start <= end else None
        if loaded is None:
            return None
        content = LogContent(storage, directory, config, loaded, recovery_point=end, now_ms=now_ms)
        if high_watermark < end and not has_valid_end(content):
            content.close(clean=False)
            return None
        content.prepared = content.version
        content.find_manifest()
        if summary.checksum is not None:
            content.restored_end = end
            content.restored_checksum = summary.checksum
        if end:  # an empty log was not synced
            content.durability.names_changed = False
            content.durability.epochs_changed = summary.epochs_unsaved
        content.resume_starts(
            start, read_manifest(storage, directory) if start < content.local_start else None
        )
        return cls(directory, content, loaded)

    # Properties.

    @property
    def start_offset(self) -> int:
        """The first offset that may be read, from the disk or from the bucket."""
        return self._content.log_start

    @property
    def local_start_offset(self) -> int:
        """The first offset that may be read from the disk."""
        return self._content.local_start

    @property
    def has_remote_head(self) -> bool:
        """Whether the log begins with records that only the bucket has."""
        return self._content.has_remote_head

    @property
    def first_segment_offset(self) -> int:
        """The base offset of the first segment, at or below `local_start_offset`."""
        return self._content.segments.first_offset

    @property
    def end_offset(self) -> int:
        """The offset that the next record gets."""
        return self._content.end_offset

    @property
    def size(self) -> int:
        """Bytes of all batches, including the first segment's batches below the log start offset."""
        return self._content.segments.size

    @property
    def segment_count(self) -> int:
        """The number of segments, at least one."""
        return len(self._content.segments.all)

    @property
    def latest_epoch(self) -> int:
        """The latest leader epoch, -1 if there was none."""
        return self._content.epochs.latest

    @property
    def is_barred(self) -> bool:
        """Whether the log's state may lack the effect of a hole. Such a log must not lead or serve clients.

        It has its end, so it can still copy a leader's batches. `lift_bar` ends this state.
        """
        return self._content.producers.incomplete

    @property
    def torn_at(self) -> int | None:
        """The first damaged offset that was never synced, if recovery has kept the batches behind it."""
        torn_from = self._content.durability.torn_from
        if torn_from is None:
            return None
        start = max(torn_from, self.local_start_offset)
        damage = self.integrity.next_damage(start)
        return None if damage is None else max(start, damage.start)

    @property
    def producers(self) -> ProducerStates:
        """The state of each producer."""
        return self._content.producers

    @property
    def config(self) -> LogConfig:
        """The log's configuration. A change does not rewrite existing segments."""
        return self._content.config

    @config.setter
    def config(self, config: LogConfig) -> None:
        self._content.configure(config)

    @property
    def failed(self) -> str | None:
        """The reason why the log rejects changes, or None."""
        return self._content.failure

    def fail(self, reason: str) -> None:
        """Reject all further changes, because a failed sync has left the disk's content unknown."""
        self._content.fail(reason)

    # Queued changes.

    def serve(self, wake_runner: Callable[[], None], large_append_bytes: int) -> None:
        """Leave the `changes` to a shell, and with them each append of at least `large_append_bytes`."""
        self.changes.serve(wake_runner)
        self._large_append_bytes = large_append_bytes
        self._choose_writer()

    def queue_small_appends(self, are_queued: bool) -> None:
        """Have a thread write every append of this served log, or only the large appends."""
        self._queues_small_appends = are_queued
        self._choose_writer()

    def write_at_once(self, is_needed: bool) -> None:
        """Queue no append. A move ends at a moment with an empty queue, which steady appends never leave."""
        self._writes_at_once = is_needed
        self._choose_writer()

    def _choose_writer(self) -> None:
        content = self._content
        at_once = self._writes_at_once
        large = NEVER_LARGE if at_once else self._large_append_bytes
        content.large_append_bytes = large
        content.queued_append_bytes = 0 if self._queues_small_appends and not at_once else large

    def busy(self) -> Busy | None:
        """The wait for all queued changes; None without any."""
        return self.changes.busy()

    def busy_for_appends(self) -> Busy | None:
        """The wait for the queued changes that block appends and new leader epochs; None without any."""
        return self.changes.busy(ChangeKind.APPEND) if self.changes.blocks_appends else None

    # Appending.

    def append_as_leader(
        self, records: Buffer, leader_epoch: int, now_ms: int, *, origin: Origin = Origin.CLIENT
    ) -> LogAppendInfo | QueuedAppend | LongPreparation | Busy:
        """Stamp a batch with the next offset and `leader_epoch`, and write it.

        `records` is one whole batch, stamped in place if writable, else copied. The answers are:

        - LogAppendInfo: the batch is in the log. A duplicate gets the result of the original append.
        - QueuedAppend: a thread writes this batch, perhaps behind other batches.
        - LongPreparation: a client's batch needs lengthy work first. Append the outcome of that work as
          `Origin.PREPARED`, unless the configuration has changed.
        - Busy: append the batch again later, for example after a roll.

        Raises StorageError, KafkaError: CORRUPT_MESSAGE, INVALID_RECORD, MESSAGE_TOO_LARGE,
        RECORD_LIST_TOO_LARGE, INVALID_TIMESTAMP, INVALID_PRODUCER_EPOCH, UNSUPPORTED_COMPRESSION_TYPE,
        OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_TXN_STATE, TRANSACTION_COORDINATOR_FENCED.
        """
        content = self._content
        if content.failure is not None:
            content.check_usable()
        try:
            header = read_header(records)
        except KafkaError as error:
            raise no_batch(records, error) from None
        is_from_client = origin in _FROM_CLIENTS
        if self.changes.blocks_appends and (busy := self.busy_for_appends()) is not None:
            chain = WriteChain.at_end_of(content)
            if chain is None or not chain.admits(header, leader_epoch, now_ms, is_from_client=is_from_client):
                return busy
        content.now_ms = now_ms
        if is_from_client:
            return append_for_client(content, records, header, leader_epoch, now_ms, origin)
        return append_for_cluster(content, records, header, leader_epoch, now_ms)

    def append_as_follower(
        self,
        records: Buffer,
        *,
        gaps: bool = True,
        newest_epoch: int = 2**31 - 1,
        epoch_starts: Sequence[EpochStart] = (),
        new_from: int = 0,
    ) -> LogAppendInfo | QueuedAppend | Busy:
        """Write whole batches as the leader stamped them; a trailing partial batch is ignored.

        The batches must continue the log. `gaps` allows missing offsets, since the topic may once have been
        compacted. `epoch_starts` are the leader's, and count where an epoch begins in a gap. The batches from
        offset `new_from` on have just been written. The producers of earlier batches expire by their
        timestamps.

        The append is queued if a thread writes it, or it needs another change of files such as a roll. Raises
        OffsetsOutOfOrder or KafkaError(CORRUPT_MESSAGE, INVALID_RECORD) before any write. After a
        StorageError, the batches before the failed batch may be in the log.
        """
        self._content.check_usable()
        if self.changes.blocks_appends and (busy := self.busy_for_appends()) is not None:
            return busy
        return append_copied(self._content, records, gaps, newest_epoch, epoch_starts, new_from)

    def assign_epoch(self, epoch: int) -> None:
        """Start a leader epoch at the log end, which must not be `busy_for_appends`. Raises StorageError."""
        content = self._content
        content.check_usable()
        self.changes.require_none(ChangeKind.APPEND, "assign_epoch")
        if content.purged_to > content.end_offset:  # an unfinished copy was elected
            content.store_purge(content.end_offset)
            content.durability.names_changed = True
        content.assign_epoch(epoch, content.end_offset)

    # Reading.

    def read(self, offset: int, max_bytes: int, *, up_to: int, at_least_one: bool = True) -> LogSlice:
        """Read whole batches from one segment, starting with the batch that contains `offset`.

        Stops before `up_to` and within `max_bytes`; `at_least_one` allows a larger first batch. Raises
        StorageError, or KafkaError: OFFSET_OUT_OF_RANGE outside the log, CORRUPT_MESSAGE for a corrupt batch
        (see `integrity`). Waits for the disk, except within an attempt of `loads`.
        """
        content = self._content
        if not content.local_start <= offset <= content.end_offset:
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"offset {offset} is outside the log's range, {content.local_start} to {content.end_offset}",
            )
        if offset >= up_to:
            return EMPTY_SLICE
        active = content.segments.active
        if offset < active.base_offset or offset < self.integrity.fresh_from:  # saves a call
            return self.integrity.read(offset, max_bytes, up_to, at_least_one)
        try:
            return active.read(offset, max_bytes, up_to, at_least_one)
        except KafkaError as error:
            raise self.integrity.unreadable(offset) from error

    def read_at_hand(self, offset: int, max_bytes: int, up_to: int, at_least_one: bool = True) -> LogSlice:
        """As `read`, without waiting. If the slice has an `awaited` load, read again after that load."""
        if offset >= self.integrity.fresh_from and offset >= self._content.segments.active.base_offset:
            return self.read(offset, max_bytes, up_to=up_to, at_least_one=at_least_one)  # just written
        size = min(max_bytes, MAX_VERIFIED_BYTES)
        read = partial(self.read, offset, size, up_to=up_to, at_least_one=at_least_one)
        found = self.loads.attempt((offset, at_least_one), read)
        return EMPTY_SLICE._replace(awaited=found) if isinstance(found, Load) else found

    def skip_empty_segments(self, offset: int, up_to: int) -> int:
        """Pass the segments that compaction has left without records. The result stays below `up_to`."""
        segments = self._content.segments
        for segment in islice(segments.all, segments.holding(offset), None):
            if segment.size != BATCH_OVERHEAD or segment.damage or segment.next_offset >= up_to:
                break
            offset = segment.next_offset
        return offset

    def known_checksum(self, offset: int) -> int | None:
        """The checksum of the uncompacted batch that ends with `offset`, if it is known without a read."""
        content = self._content
        return content.known_checksum(offset + 1) if offset >= content.local_start else None

    def epoch_at(self, offset: int) -> int:
        """The leader epoch in which `offset` was or will be written, -1 if it is not known."""
        return self._content.epochs.epoch_at(offset)

    def epoch_starts(self, start: int, end: int, most: int) -> list[EpochStart]:
        """The first `most` leader epochs that begin in [start, end)."""
        return self._content.epochs.starts_within(start, end, most)

    def end_offset_for_epoch(self, epoch: int) -> EpochEnd:
        """The end of the largest epoch up to `epoch`; (-1, -1) if unknown (KIP-279)."""
        return self._content.epochs.end_offset_for(epoch, self._content.end_offset)

    def agreed_end(self, remote: RemoteLog) -> int:
        """See `RemoteLog.agreed_end`. Lost epochs are recalled first, or they would pass for a divergence."""
        self._content.recall_epochs(remote)
        return remote.agreed_end(self._content.epochs.entries, self._content.end_offset)

    def recall_epochs(self, remote: RemoteLog) -> None:
        """Take the epochs of the remote head from the bucket, if they were lost with their checkpoint."""
        self._content.recall_epochs(remote)

    def offset_for_time(self, timestamp_ms: int, *, up_to: int) -> TimeSearch:
        """The first record below `up_to` with at least this timestamp; raises StorageError, KafkaError."""
        return find_by_time(self._content, timestamp_ms, up_to)

    def max_timestamp(self, up_to: int) -> TimeSearch:
        """The first record with the largest timestamp below `up_to`; raises StorageError, KafkaError."""
        return find_max_timestamp(self._content, up_to)

    # Transactions.

    def first_undecided(self) -> int | None:
        """First offset of the earliest open transaction, None without one."""
        return self.producers.first_undecided()

    def first_undecided_at(self, offset: int) -> int | None:
        """The `first_undecided` after a truncation at `offset`. Raises StorageError."""
        return self._content.producers_at(offset).first_undecided()

    def last_stable_offset(self, high_watermark: int) -> int:
        """The offset below which every transaction has a replicated marker."""
        unstable = self.producers.first_unstable(high_watermark)
        if unstable is None or unstable >= high_watermark:
            return high_watermark
        return max(unstable, self._content.log_start)

    def aborted_transactions(self, start: int, end: int) -> list[tuple[int, int]]:
        """(producer id, first offset) of the aborted transactions with records in [start, end).

        Raises KafkaError(CORRUPT_MESSAGE) if the log is barred.
        """
        if self._content.producers.incomplete:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "a damaged batch may hide the end of a transaction")
        return self._content.segments.aborted_transactions(start, end)

    def last_timestamp_of(self, producer: ProducerState) -> int:
        """The largest timestamp (ms) of a producer's last batch or marker, the same on every replica."""
        if producer.last_timestamp is not None:
            return producer.last_timestamp
        # A snapshot has only the time of the last activity. After a marker, both times are the same.
        ends_with_batch = producer.transaction_start is not None or producer.coordinator_epoch == NO_EPOCH
        if producer.batches and ends_with_batch:
            with contextlib.suppress(KafkaError, StorageError):  # deleted or damaged
                segments = self._content.segments
                segment = segments.all[segments.holding(producer.last_offset)]
                found = next(segment.scan(segment.locate(producer.last_offset)), None)
                segments.keep_warm(segment)
                if found is not None and found[1].last_offset == producer.last_offset:
                    return found[1].largest_timestamp
        return producer.active_ms

    def expire_producers(self, now_ms: int) -> int:
        """Expire idle producers (`producer.id.expiration.ms`); return their number."""
        self._content.now_ms = now_ms
        return self.producers.expire(self._content.producer_expiry)

    # Truncation and retention.

    def truncate_to(self, offset: int, *, keeps_holes: bool = True) -> Busy | None:
        """Truncate the log, epochs and producer state from `offset` on.

        `end_offset` is then at most the start of that offset's batch. An offset in the remote head empties
        the log at its start, since the producers' state there is unknown. Without `keeps_holes`, a hole
        just before `offset` goes too (see `truncation.truncate_segment`).
        Raises StorageError, KafkaError.
        """
        content = self._content
        if self.has_remote_head and offset < self.local_start_offset:
            return self.reset_to(min(offset, self.start_offset))
        if offset < content.segments.first_offset:
            return self.reset_to(offset)
        busy = self.busy()
        if busy is not None or offset > content.end_offset:
            return busy
        content.check_usable()
        with content.segments.files.insisting_on_reads():
            busy = truncation.truncate(content, offset, keeps_holes=keeps_holes)
        self.integrity.refresh()
        return busy

    def reset_to(self, offset: int) -> Busy | None:
        """Drop everything and start empty at `offset`; raises StorageError."""
        if (busy := self.busy()) is not None:
            return busy
        truncation.reset(self._content, offset)
        self.integrity.refresh()
        return None

    def begin_at_remote_end(
        self,
        remote: RemoteLog,
        producers: bytes | None,
        on_emptied: Callable[[], None] = lambda: None,
        on_taken: Callable[[], None] = lambda: None,
    ) -> Busy | None:
        """Drop everything, and queue a change that takes all of `remote` as the remote head.

        `producers` is the snapshot of `remote`. `on_emptied` is called between the two parts, and `on_taken`
        after the second. A full disk leaves the log empty. A crash leaves the result, a prefix of the old
        log, or an empty log that ends earlier. Raises CorruptSnapshotError before any change; StorageError.
        """
        states = ProducerStates(decode_snapshot(producers) if producers else ())
        if (busy := self.reset_to(remote.start_offset)) is not None:
            return busy
        on_emptied()
        taking = truncation.taking_remote_head(self._content, remote, states, on_taken)
        self.changes.submit(taking, ChangeKind.BARRIER, self.integrity.refresh)
        return None

    def request_start(self, offset: int) -> None:
        """Queue a rise of the log start offset to `offset`; a lower offset is ignored.

        Retention frees the space. Raises KafkaError(OFFSET_OUT_OF_RANGE) past the end, StorageError.
        """
        if offset > self._content.end_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, f"{offset} is past {self._content.end_offset}")
        self._content.request_start(offset)

    @property
    def requested_start(self) -> int:
        """The log start offset after the queued changes."""
        return self._content.requested_start

    def apply_retention(
        self,
        now_ms: int,
        limit: int,
        *,
        at_most: int = 2**31,
        urgently: bool = False,
        finished_end: int = 0,
        by_age: bool = True,
    ) -> int | Busy:
        """Delete up to `at_most` expired segments, and return their number. Raises StorageError.

        Records from the offset `limit` on stay. That is the high watermark, or less under a hold.

        An active segment whose records are all below the log start offset goes after `segment.ms` without a
        write, or at once with `urgently`. In a log that keeps unfinished tasks, only the segments below
        `finished_end` expire by age.
        """
        policy = RetentionPolicy.of_log(self.config, now_ms, finished_end=finished_end, by_age=by_age)
        deleted = delete_expired_segments(self._content, policy, limit, at_most, urgently=urgently)
        if deleted:
            self.integrity.refresh()
        return deleted

    def close_due_segments(
        self, limit: int, now_ms: int, *, urgently: bool
    ) -> offloading.DueSegments | Busy | None:
        """Choose the segments to `offload` among those below `limit`, which the bucket has.

        Segments are due by the local retention, or by damage. `urgently` makes the older half due in any
        case. Raises StorageError.
        """
        return offloading.close_due_segments(self._content, limit, now_ms, urgently=urgently)

    def offload(self, due: offloading.DueSegments, limit: int, at_most: int) -> int | Busy:
        """Remove up to `at_most` due and synced segments below `limit`; return their number.

        Raises StorageError.
        """
        removed = offloading.offload(self._content, due, limit, at_most, partial(_check_bucket_has, self))
        self.integrity.refresh()
        return removed

    def take_expired_files(self, now_ms: int, *, urgently: bool = False) -> list[ExpiredFile]:
        """The files of segments that were deleted `file_delete_delay_ms` ago; the caller removes them.

        `urgently` skips the delay. Call this regularly: it also closes the files that readers have left open.
        """
        self._content.segments.files.rest()
        delay_ms = 0 if urgently else self.config.file_delete_delay_ms
        return self._content.segments.deleted.take_expired(now_ms, delay_ms)

    def delete_expired_files(self, now_ms: int) -> int:
        """Delete the files from `take_expired_files`; returns their count. Raises StorageError."""
        return sum(file.remove() for file in self.take_expired_files(now_ms))

    # Repairing and moving.

    def repair_segment(
        self, base_offset: int, chunk: int, given_up: range = repair.NOTHING
    ) -> repair.RepairSteps[bool]:
        """See `logstore.recovery.repair`."""
        return repair.repair_segment(self._content, self.integrity, base_offset, chunk, given_up)

    def replace_compacted(self, chunk: int) -> repair.RepairSteps[bool]:
        """See `logstore.recovery.repair`."""
        return repair.replace_compacted(self._content, self.integrity, chunk)

    def lift_bar(self) -> LogSteps[None]:
        """See `logstore.recovery.repair`."""
        return repair.lift_bar(self._content)

    def copy_to(self, directory: str) -> LogCopy:
        """Prepare a copy of the log's files in `directory`."""
        return LogCopy(self._content, directory)

    def relocate(self, directory: str, remains: str) -> None:
        """Go on in `directory`, which holds an exact copy (see `LogCopy`). Raises StorageError.

        `remains` is the new name of the present directory. Readers find deleted segments there.
        """
        self.directory = directory
        self._content.relocate(directory, remains)

    # Syncing and closing.

    @property
    def recovery_point(self) -> int:
        """The offset below which all records survive a power loss."""
        return self._content.durability.recovery_point

    def prepare_periodic_sync(self) -> bool:
        """Queue a write of the unsaved entries. Returns whether any record or file of the log is unsynced."""
        content = self._content
        if content.failure is not None:
            return False
        has_entries = bool(content.segments.active.entries.unsaved)
        if has_entries:
            self.changes.submit(content.saving_entries(), ChangeKind.BACKGROUND)
        has_records = self.recovery_point < content.end_offset and content.durability.torn_from is None
        return has_entries or has_records or bool(content.durability.unsynced) or content.lacks_manifest

    @property
    def needs_sync(self) -> bool:
        """Whether a clean stop must sync the log."""
        return self._content.needs_sync

    def observe_appends(self, observer: AppendObserver, at_least: int) -> None:
        """Report the appended ranges of the segment files, each time that `at_least` bytes are new."""
        self._content.on_appended += (observer,)
        self._content.reported_bytes = at_least

    def files_to_sync(self) -> list[Syncable] | Busy:
        """The files to sync so that all current records are durable; raises StorageError."""
        return self._content.files_to_sync()

    def sync(self) -> None:
        """Make all records durable, in this thread. No shell may serve the log. Raises StorageError."""
        if self.changes.is_served:
            violated("the event loop never syncs a log", log=self.directory)
        self.prepare_periodic_sync()
        end = self.end_offset
        files = self.files_to_sync()
        assert not isinstance(files, Busy), "only a served log is ever busy"
        for file in files:
            file.sync()
        self.synced_to(end)

    def synced_to(self, offset: int) -> None:
        """Record that the `files_to_sync` are synced. `offset` was the log end offset at that call."""
        content = self._content
        content.durability.synced_to(offset)
        if content.durability.recovery_point > content.end_offset:
            violated(
                "the recovery point is within the log",
                log=self.directory,
                recovery_point=self.recovery_point,
                end=content.end_offset,
            )

    def retire(self) -> None:
        """Open no more segment files, since the directory is about to be renamed. Open files stay usable."""
        self._content.segments.files.is_retired = True

    def prepare_summary(self) -> None:
        """Prepare `close_with_summary`. Call it before the last sync. Raises StorageError."""
        self.changes.require_none(ChangeKind.BACKGROUND, "prepare_summary")
        prepare(self._content)

    def close_with_summary(self) -> LogSummary | None:
        """Close the log cleanly. A log that has changed since `prepare_summary` gets no summary.

        Raises StorageError.
        """
        self.changes.require_none(ChangeKind.BACKGROUND, "close")
        summary = None if self.integrity.has_findings else summarize(self._content)
        self.close(clean=summary is None)
        return summary

    def close(self, *, clean: bool = True) -> None:
        """Save state for a fast restart, unless the log has failed, and close every file.

        A clean close does not sync, so sync first, and wait until the log is not `busy`. Raises StorageError.
        """
        self._content.close(clean=clean)


def _check_bucket_has(log: Log, end: int) -> None:
    """Check the invariants under which the local records below `end` may leave the disk."""
    remote = log.remote
    start = log.local_start_offset
    if end <= start:  # the removal is recorded already, and only the files are left
        return
    if not log.config.offloads:
        violated("only a tiered log offloads", log=log.directory)
    if remote is None or remote.start_offset > log.start_offset or log.agreed_end(remote) < end:
        violated("the committed catalog has each offloaded record", log=log.directory, end=end)
    for damaged in log.remote_damage:
        if max(start, damaged.start) < min(end, damaged.stop):
            violated("no record leaves the disk against known damage", log=log.directory, damaged=damaged)
