"""The parts of a log, and the operations that change them together.

Segments, leader epochs, producer state and snapshots must agree. Each operation changes them in an order that
is recoverable after a crash at any point. An operation leaves its waiting for the disk to `owed`. If the
waiting must come first, an `announce_` method owes that part, and the caller comes again afterwards.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import takewhile

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, ControlRecord
from logstore.checkpoints import LEADER_EPOCHS, encode_entries, write_epochs, write_epochs_if_room
from logstore.compaction import swap
from logstore.compaction.cleaned_segment import CleanedSegment
from logstore.compaction.purges import Purges
from logstore.config import LogConfig
from logstore.disk.storage import DirectoryNames, Storage, StorageError, StorageFullError, Syncable
from logstore.durability import LogSyncState
from logstore.epochs import NO_EPOCH, EpochCache, EpochStart
from logstore.invariants import violated
from logstore.manifest import MANIFEST, NEW_LOG, Listing, mark_first, write_manifest
from logstore.owed_syncs import OwedSyncs, SyncedChange, sync_here, sync_in_steps
from logstore.producers.expiry import ProducerExpiry, expiry_at
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import note_batch, note_past_batch, restore_producers
from logstore.producers.snapshots import BATCHES_PER_SNAPSHOT, SnapshotFiles
from logstore.recovery.recovery import LoadedLog
from logstore.remote.remote_log import RemoteLog
from logstore.segments.segment import Segment
from logstore.segments.segment_files import FileSync, SegmentFile
from logstore.segments.segments import Segments
from logstore.steps import LogSteps
from logstore.validation import StampedBatch

AppendObserver = Callable[[SegmentFile, int, int], None]
"""Takes a file, and the start and the end of its new bytes."""


class LogContent:
    """The parts of one log.

    `start_offset` and `end_offset` bound the records on this disk. `whole_start` is the log start offset. It
    is lower than `start_offset` only if a tiered log has a *remote head*: records that only the bucket has.
    `failure` is the reason why the log rejects changes, or None.
    """

    __slots__ = (
        "_batches_since_snapshot",
        "_has_manifest",
        "_is_manifest_queued",
        "_listing",
        "_requested_local_start",
        "_requested_start",
        "_storage",
        "_unreported",
        "cleaned_to",
        "config",
        "directory",
        "durability",
        "end_offset",
        "epochs",
        "epochs_unsaved",
        "failure",
        "last_written",
        "now_ms",
        "on_appended",
        "owed",
        "prepared",
        "producers",
        "purges",
        "replacements",
        "reported_bytes",
        "restored_checksum",
        "rewrites",
        "rewriting",
        "segments",
        "snapshots",
        "start_offset",
        "truncations",
        "whole_start",
    )

    def __init__(
        self,
        storage: Storage,
        directory: str,
        config: LogConfig,
        loaded: LoadedLog,
        *,
        recovery_point: int,
        now_ms: int,
    ) -> None:
        self._storage, self.directory = storage, directory
        self.owed = OwedSyncs()
        self.snapshots = SnapshotFiles(storage, directory, self.owed.sync_soon)
        self._batches_since_snapshot = self._unreported = 0
        self._requested_start = self._requested_local_start = 0
        self.on_appended: tuple[AppendObserver, ...] = ()
        self.reported_bytes = 1 << 20
        """Appended bytes that are collected for one call of `on_appended`."""
        self.config, self.segments = config, Segments(loaded.files, loaded.segments, self.owed.sync_soon)
        self.end_offset = self.segments.active.next_offset
        self.start_offset = self.whole_start = self.segments.first_offset
        self.epochs = loaded.epochs
        self.epochs_unsaved = loaded.epochs_unsaved
        """Whether the epoch checkpoint is out of date. The next sync writes the checkpoint."""
        self.producers = loaded.producers
        self.durability = LogSyncState(storage, directory, min(recovery_point, self.end_offset))
        self.durability.unsynced.extend(loaded.unsynced)
        self.failure: str | None = None
        self.now_ms = now_ms
        """The last wall-clock time that was passed in."""
        self.cleaned_to = 0
        """The offset up to which the log is compacted."""
        self.purges = Purges(storage, directory, loaded.purged_to)
        self.truncations = 0
        """The number of truncations since the log was opened. Retention does not count."""
        self.replacements = 0
        """The number of segment replacements since the log was opened."""
        self.rewriting = False
        """Whether a replacement segment is being written. Only one is written at a time."""
        self.rewrites = 0
        """The number of finished and abandoned replacements, which may have rewritten transaction indexes."""
        self.prepared: tuple[int, ...] | None = None
        """The `version` for which the files are ready for a summary (see `logstore.recovery.summary`)."""
        self.restored_checksum: tuple[int, int] | None = None
        """The end offset and the checksum of the last batch in the log's summary."""
        self.last_written: BatchHeader | None = None
        """The header of the last batch if this process has appended that batch; its offsets may be stale."""
        self._listing = loaded.listing
        """The content of the manifest, if this process knows it."""
        self._has_manifest, self._is_manifest_queued = loaded.listing is not None, False

    def known_checksum(self, next_offset: int) -> int | None:
        """The checksum of the uncompacted batch before `next_offset`, if it is known without a read."""
        if self.restored_checksum is None or self.truncations or self.replacements:
            return None
        end, checksum = self.restored_checksum
        return checksum if end == next_offset else None

    @property
    def version(self) -> tuple[int, ...]:
        """A value that changes with the active segment and with the producers' state."""
        return self.end_offset, self.truncations, self.rewrites, self.segments.active.base_offset

    @property
    def producer_expiry(self) -> ProducerExpiry:
        """The expiry of producers at the last time that was passed in."""
        return expiry_at(self.now_ms, self.config)

    @property
    def needs_sync(self) -> bool:
        """See `Log.needs_sync`."""
        return self.end_offset > 0 and not self.durability.is_synced(self.end_offset)

    @property
    def purged_to(self) -> int:
        """The offset below which tombstones and markers may be missing.

        Formats 1 and 2 do not store the offset, so their whole cleaned range counts.
        """
        return self.cleaned_to if self.purges.end is None else self.purges.end

    @property
    def compacted_to(self) -> int:
        """The offset below which compaction has removed records: here, or in the log that was copied."""
        return max(self.cleaned_to, self.purged_to)

    @property
    def is_compacted(self) -> bool:
        """Whether compaction may have removed records of the present segments, now or earlier."""
        return self.config.compacts or self.compacted_to > self.segments.first_offset

    def note_purge(self, end: int) -> None:
        """Raise `purged_to` to `end`, without a sync. Raises StorageError."""
        self.store_purge(max(end, self.purged_to))

    def store_purge(self, end: int) -> None:
        """Set `purged_to`, without a sync. Raises StorageError."""
        if end != self.purges.end:
            self.purges.store(end)
            self.update_manifest()

    def fail(self, reason: str) -> None:
        """Reject all further changes. The first reason is kept."""
        if self.failure is None:
            self.failure = reason
            self.owed.abandon()

    def check_usable(self) -> None:
        """Raise StorageError if the log has failed."""
        if self.failure is not None:
            raise StorageError(self.directory, self.failure)

    def settle(self) -> None:
        """Do the owed syncs in this thread. A StorageError fails the log."""
        try:
            while self.owed.changes:
                sync_here(self.owed.syncs())
        except StorageError as error:
            self.fail(str(error))
            raise

    def settling_steps(self) -> LogSteps[None]:
        """As `settle`, for long work that is about to replace files."""
        while self.owed.changes:
            yield from sync_in_steps(self.owed.syncs())

    def prepare_change(self) -> None:
        """As `check_usable`, and do the syncs that bar appends, unless the caller has waited for them."""
        self.check_usable()
        if self.owed.changes and self.owed.bars_appends:
            self.settle()

    @contextlib.contextmanager
    def all_or_failed(self) -> Iterator[None]:
        """Guard a change of several files: a disk failure or a corrupt batch midway fails the log."""
        self.prepare_change()
        try:
            yield
        except (StorageError, KafkaError) as error:
            self.fail(str(error))
            raise

    def resume_starts(self, checkpointed: int, listing: Listing | None) -> None:
        """Set both starts of a log that was just opened.

        The first segment of a tiered log says nothing of the log start. Without a manifest the checkpoint
        counts, which may be too low, and is never too high.
        """
        self.start_offset = max(checkpointed, self.start_offset, 0 if listing is None else listing.start)
        if listing is None and self.config.remote_storage_enable:
            self.whole_start = checkpointed
        elif listing is None or listing.whole_start is None:
            self.whole_start = self.start_offset
        else:
            self.whole_start = max(checkpointed, listing.whole_start)
        self.configure(self.config)

    def configure(self, config: LogConfig) -> None:
        """Apply a configuration. The end of tiering deletes the remote head (KIP-950)."""
        self.config = config
        if self.whole_start < self.start_offset and config.drops_remote_head:
            self.whole_start = self.start_offset
            self.replace_epochs(self.epochs)

    # The manifest.

    @property
    def lacks_manifest(self) -> bool:
        """Whether the log should have a manifest, and has none. The next sync writes the manifest."""
        if self._has_manifest or not self.config.keeps_manifest:
            return False
        return bool(self.start_offset or self.segments.active.base_offset)

    def find_manifest(self) -> None:
        """Note whether a log that was opened from its summary has a manifest."""
        if self.start_offset or self.segments.active.base_offset or self.purges.end is not None:
            self._has_manifest = self._storage.exists(f"{self.directory}/{MANIFEST}")

    def save_manifest(self) -> None:
        """Record the log's present parts at once. Raises StorageError."""
        self.settle()
        if self._has_manifest or self.config.keeps_manifest:
            self._record(Listing.of(self.start_offset, self.segments.all, self.purges.end, self.whole_start))

    def update_manifest(self) -> None:
        """Owe the record of the log's parts and of its requested start. Raises StorageError."""
        if not self._is_manifest_queued:
            self._is_manifest_queued = True
            self.owed.owe(self._record_requested(), bars_appends=False)

    def _record_requested(self) -> SyncedChange:
        """The requested start counts only after its record."""
        self._is_manifest_queued = False
        start, listing = self.requested_start, self._requested_listing()
        yield from self._recording(listing, durable=self.config.flush_messages == 1)
        self.start_offset = max(listing.start, self.start_offset)
        self.whole_start, has_risen = max(start, self.whole_start), start > self.whole_start
        self.configure(self.config)  # tiering may have ended meanwhile
        if has_risen and self.epochs.truncate_start(start):
            yield from self._saving_epochs()

    def _requested_listing(self) -> Listing:
        local_start = max(self.start_offset, self._requested_local_start)
        return Listing.of(local_start, self.segments.all, self.purges.end, self.requested_start)

    def _announce(self, listing: Listing) -> None:
        """Owe the manifest of a coming change."""
        if self._has_manifest and listing != self._listing:
            self.owed.owe(self._recording(listing, durable=self.config.flush_messages == 1))

    def _record(self, listing: Listing) -> None:
        """A start that no file name shows must survive a power cut, if the log promises syncs."""
        is_unnamed = listing.start > self.segments.first_offset or self.whole_start < listing.start
        sync_here(self._recording(listing, durable=is_unnamed and self.config.flush_messages == 1))

    def _recording(self, listing: Listing, *, durable: bool) -> SyncedChange:
        storage, directory, first = self._storage, self.directory, self.segments.first_offset
        is_first = not self._has_manifest
        if listing == self._listing or (is_first and (listing == NEW_LOG or not self.config.keeps_manifest)):
            return

        def write() -> bool:
            if is_first:  # the first segments may have gone before the log had a mark
                mark_first(storage, directory, first, first)
            return write_manifest(storage, directory, listing, durable=durable)

        self._has_manifest = (yield from self.owed.in_thread(write)) and listing != NEW_LOG
        self._listing = listing if self._has_manifest else None
        self.durability.names_changed = True
        if self._has_manifest and (path := f"{directory}/{MANIFEST}") not in self.durability.unsynced:
            self.durability.unsynced.append(path)

    def _mark_first(self, old: int, new: int) -> None:
        if old != new and (self._has_manifest or self.config.keeps_manifest):
            mark_first(self._storage, self.directory, old, new)

    # Growing.

    def write(self, data: Buffer, batches: int = 1) -> Segment:
        """Write after the last batch, and return the segment. The batch counts after `Segment.note`.

        Once in BATCHES_PER_SNAPSHOT batches, the call may owe a snapshot of the producers. After a
        StorageError the write is undone, or the log has failed.
        """
        if self._batches_since_snapshot >= BATCHES_PER_SNAPSHOT:
            self._save_snapshot()  # so that a truncation has few batches to replay
        self._batches_since_snapshot += batches
        segment = self.segments.active
        try:
            segment.file.append_at(segment.size, data)
        except StorageError as error:
            try:
                segment.cut_file()
            except StorageError:
                self.fail(str(error))
            raise
        segment.written_ms = self.now_ms
        self._unreported += len(data)
        if self._unreported >= self.reported_bytes:
            self._report_appends(segment.file, segment.size + len(data))
        return segment

    def _report_appends(self, file: SegmentFile, end: int) -> None:
        start, self._unreported = max(0, end - self._unreported), 0
        for observer in self.on_appended:
            observer(file, start, end)

    def must_roll(self, size: int, last: StampedBatch) -> bool:
        """Whether `size` more bytes, ending with the batch `last`, need a new segment."""
        return self.segments.must_roll(
            self.config, size, last.next_offset, last.largest_timestamp, self.now_ms
        )

    def write_run(
        self, records: memoryview, run: Sequence[StampedBatch], starts: Sequence[EpochStart], new_from: int
    ) -> None:
        """Append batches that lie next to each other in `records` and fit the segment, with one write.

        See `Log.append_as_follower` for `new_from`.
        """
        first, last = run[0], run[-1]
        end = self.end_offset
        if first.header.base_offset < end:
            violated(
                "an append never repeats an offset",
                log=self.directory,
                offset=first.header.base_offset,
                end=end,
            )
        try:
            for batch in run:
                if (epoch := batch.header.partition_leader_epoch) > self.epochs.latest:
                    self.epochs.assign_copied(epoch, end, batch.header.base_offset, starts)
                    self.epochs_unsaved = self.durability.epochs_changed = True
                end = batch.next_offset
            segment = self.write(records[first.position : last.position + last.size], len(run))
        except StorageError:
            # The next fetch must not name an epoch of which the log has no batch.
            self.epochs_unsaved |= self.epochs.truncate_end(self.end_offset)
            raise
        for batch in run:
            segment.note(batch.size, batch.next_offset, batch.largest_timestamp)
            if batch.header.producer_id < 0:
                continue
            if batch.next_offset > new_from:
                self.note_producer(batch.header, batch.control, batch.header.base_offset)
            elif aborted := note_past_batch(
                self.producers, batch.header, batch.control, self.producer_expiry
            ):
                segment.aborted.append(aborted)
        self.end_offset, self.last_written = segment.next_offset, last.header

    def announce_inner_start(self, base_offset: int) -> None:
        """Owe the syncs that must precede `begin_inside_batch`. Raises StorageError."""
        if self.epochs.latest != NO_EPOCH or self.segments.size:  # a power cut could bring these back
            self.reset(self.start_offset, keeps_purges=True)  # they belong to the batches that follow
        self._announce(Listing(self.start_offset, (), base_offset, self.purges.end))

    def begin_inside_batch(self, base_offset: int) -> None:
        """Let the segment of a blank log start below the log start.

        This is needed when the leader's log starts inside a batch, which must be copied whole. Raises
        StorageError.
        """
        with self.all_or_failed():
            self._begin_truncation(base_offset)
            # First, or a crash would bring the batch's deleted records back.
            self._record(Listing(self.start_offset, (), base_offset, self.purges.end))
            self._begin_at(base_offset)
            self.end_offset = self.cleaned_to = base_offset

    def note_producer(self, header: BatchHeader, control: ControlRecord | None, first_offset: int) -> None:
        """Update the producer state for a batch written at `first_offset`."""
        aborted = note_batch(self.producers, header, control, first_offset, self.now_ms)
        if aborted is not None:
            self.segments.active.aborted.append(aborted)

    def _save_snapshot(self) -> None:
        is_due = self._batches_since_snapshot >= len(self.producers)  # a large snapshot takes longer
        if is_due and not self.owed.changes:
            self._batches_since_snapshot = 0
            bases = [each.base_offset for each in self.segments.all]
            with contextlib.suppress(StorageError):  # then a truncation takes longer
                work = self.snapshots.saving_extra(self.end_offset, self.producers, bases)
                self.owed.owe(self.owed.in_thread(work), bars_appends=False)

    def assign_epoch(self, epoch: int, start_offset: int) -> None:
        """Start a leader epoch."""
        if self.epochs.assign(epoch, start_offset):
            # Written with the next sync. Until then, recovery rebuilds the epoch from the batches.
            self.epochs_unsaved = self.durability.epochs_changed = True

    def assign_newer_epoch(self, epoch: int, start_offset: int) -> None:
        """Start a batch's leader epoch if it is newer than the latest epoch."""
        if epoch < self.epochs.latest:
            raise ValueError(f"a batch of leader epoch {epoch} follows epoch {self.epochs.latest}")
        self.assign_epoch(epoch, start_offset)

    def replace_epochs(self, epochs: EpochCache) -> None:
        """Replace leader epochs that the batches contradict."""
        self.epochs = epochs
        epochs.truncate_start(self.whole_start)
        self.epochs_unsaved = self.durability.epochs_changed = self.durability.names_changed = True

    def recall_epochs(self, remote: RemoteLog) -> None:
        """Take the epochs of the remote head from the bucket, if they were lost with their checkpoint."""
        if self.whole_start == self.start_offset or self.epochs.epoch_at(self.whole_start) != NO_EPOCH:
            return
        known = self.epochs.entries
        first = known[0] if known else EpochStart(2**31, self.end_offset)
        lost = [each for each in remote.epochs if each.start_offset < first.start_offset]
        if lost and lost[-1].epoch <= first.epoch and remote.end_offset >= first.start_offset:
            self.replace_epochs(EpochCache(lost + known))

    def announce_sync(self) -> bool:
        """See `Log.announce_sync`."""
        is_due = self.failure is None and (self.epochs_unsaved or self.lacks_manifest)
        if is_due and self.epochs_unsaved:
            self.owed.owe(self._saving_epochs(), bars_appends=False)
        if is_due and self.lacks_manifest:
            self.update_manifest()
        return is_due

    def files_to_sync(self) -> list[Syncable]:
        """See `Log.files_to_sync`."""
        if (self.announce_sync() and self.epochs_unsaved) or self.owed.bars_appends:
            self.settle()
        return self.durability.files(self.segments, self.end_offset)

    def _saving_epochs(self) -> SyncedChange:
        """Write the epochs' checkpoint, without a sync. After a full disk, a later sync writes it."""
        entries, self.durability.announced_epochs = self.epochs.entries, ()
        write = partial(write_epochs_if_room, self._storage, self.directory, entries)
        self.epochs_unsaved = not (yield from self.owed.in_thread(write)) or self.epochs.entries != entries
        self.durability.epochs_changed = self.durability.names_changed = True

    # Shrinking.

    def truncate(self, offset: int) -> None:
        """Remove the batch that contains `offset`, all later batches, and the state derived from them.

        `offset` must not precede the first segment. Raises StorageError, KafkaError.
        """
        if offset < self.segments.first_offset:
            violated(
                "a truncation ends within the segments",
                log=self.directory,
                offset=offset,
                first=self.segments.first_offset,
            )
        with self.all_or_failed():
            if offset < self.end_offset:
                self._drop_batches(offset)
            elif self.epochs.truncate_end(self.end_offset):
                self.owed.owe(self._saving_epochs())

    def announce_truncation(self, offset: int) -> None:
        """Owe the record that must precede `truncate`, if there is one. Raises StorageError."""
        if self.segments.first_offset <= offset:
            self._announce(self._listing_up_to(offset))

    def _listing_up_to(self, offset: int) -> Listing:
        kept = self.segments.all[: self.segments.holding(offset) + 1]
        return Listing.of(self.start_offset, kept, self.purges.end, self.whole_start)

    def _begin_truncation(self, offset: int) -> None:
        self.settle()
        self.truncations += 1
        self.last_written, self._requested_start, self._requested_local_start = None, 0, 0
        self.durability.lower(offset)

    def _drop_batches(self, offset: int) -> None:
        self._begin_truncation(offset)
        deletes_segments = offset < self.segments.active.base_offset
        self._record(self._listing_up_to(offset))
        self.segments.truncate(offset)
        end = self.end_offset = self.segments.active.next_offset
        self.durability.lower(end)
        self.cleaned_to = min(self.cleaned_to, end)
        self.start_offset = min(self.start_offset, end)
        self.whole_start = min(self.whole_start, end)
        self.update_manifest()
        self.snapshots.remove_after(end)
        if self.producers.depends_on(end):
            self.producers = restore_producers(self.snapshots, self.segments.all, end, self.producer_expiry)
        # Snapshots and epochs can wait for the next sync. After a power cut, recovery detects stale files.
        self.durability.names_changed = True
        self.owed.owe(self._cut_files(deletes_segments, self.epochs.truncate_end(end)))

    def _cut_files(self, has_deleted_segments: bool, has_cut_epochs: bool) -> SyncedChange:
        if has_deleted_segments:  # if a power cut restored those segments, the log would have a hole
            yield DirectoryNames(self._storage, self.directory)
        self.segments.active.cut_file()
        yield self.segments.active.file.for_write_back()  # so that no power cut mixes old and new bytes
        if has_cut_epochs:  # not earlier: returning batches would contradict the checkpoint
            yield from self._saving_epochs()

    def reset(self, offset: int, *, keeps_purges: bool = False) -> None:
        """Drop everything and start empty at `offset`; raises StorageError."""
        with self.all_or_failed():
            self._begin_truncation(offset)
            self._record(NEW_LOG)
            self._begin_at(offset)
            self.whole_start = self.start_offset = self.end_offset = self.cleaned_to = offset
            if self.purges.end and not keeps_purges:
                self.purges.store(0)
            self.save_manifest()
            self.epochs.truncate_end(0)
            sync_here(self._saving_epochs())
            self.owed.owe(self._sync_emptied())

    def _begin_at(self, offset: int) -> None:
        """Replace the segments by an empty one, and forget the producers."""
        first = self.segments.first_offset
        self._mark_first(first, max(first, offset))
        self.segments.reset(offset, self.config, self.now_ms)
        self._mark_first(max(first, offset), offset)
        self.snapshots.remove_after(-1)
        self.producers = ProducerStates()
        self.durability.names_changed = True

    def _sync_emptied(self) -> SyncedChange:
        yield FileSync(self._storage, f"{self.directory}/{LEADER_EPOCHS}")
        yield DirectoryNames(self._storage, self.directory)

    def take_head(self, remote: RemoteLog, producers: ProducerStates) -> SyncedChange:
        """See `Log.begin_at_remote_end`. The new segment comes last, since it makes the other files count."""
        start, end = remote.start_offset, remote.end_offset
        epochs = EpochCache(remote.epochs)
        epochs.truncate_start(start)
        epochs.truncate_end(end)
        try:
            yield FileSync(self._storage, self.snapshots.save(end, producers))
            yield from self.owed.replace_file(
                self._storage, self.directory, LEADER_EPOCHS, encode_entries(epochs.entries)
            )
        except StorageFullError:
            self.snapshots.remove(end)
            raise
        try:
            self._begin_after(remote, producers, epochs)
        except StorageError as error:
            self.fail(str(error))
            raise
        yield from self._recording(self._requested_listing(), durable=True)
        yield DirectoryNames(self._storage, self.directory)
        self.durability.recovery_point = end

    def _begin_after(self, remote: RemoteLog, producers: ProducerStates, epochs: EpochCache) -> None:
        start, end = remote.start_offset, remote.end_offset
        self.truncations += 1
        self.producers, self.epochs = producers, epochs
        if start < end:
            self._record(NEW_LOG)
            self._mark_first(start, end)
            self.segments.reset(end, self.config, self.now_ms)
            self.start_offset = self.end_offset = end
            self.durability.names_changed = True
        self.cleaned_to = min(remote.compacted_to, end)
        if remote.compacted_to:
            self.purges.store(min(remote.purged_to, end))
        if start < end and len(producers):
            with contextlib.suppress(StorageFullError):
                self.durability.unsynced.append(self.snapshots.save_head(end, producers))

    @property
    def requested_start(self) -> int:
        """The log start offset after the owed syncs."""
        return max(self.whole_start, self._requested_start)

    def request_start(self, offset: int, *, is_local: bool = False) -> None:
        """Raise the log start offset with the owed changes. Raises StorageError.

        With `is_local`, the records below `offset` stay in the log, as its remote head.
        """
        if not is_local and offset <= self.requested_start:
            return
        self.check_usable()
        self._requested_local_start = max(offset, self._requested_local_start)
        self._requested_start = self._requested_start if is_local else offset
        try:
            self.update_manifest()
        except StorageError as error:
            self.fail(str(error))
            raise

    def remove_segments(self, count: int, high_watermark: int, *, offloads: bool = False) -> int:
        """Delete the oldest segments, which must be closed, and return their number. Raises StorageError.

        Segments stay for a later call while the record of their removal is owed.
        With `offloads` their records stay in the log, as a part of the remote head.
        """
        end = self.segments.all[count - 1].next_offset
        if end > high_watermark:
            violated(
                "retention deletes only committed records",
                log=self.directory,
                end=end,
                high_watermark=high_watermark,
            )
        first = self.segments.all[count].base_offset
        if first > self.start_offset:
            if self.whole_start < self.start_offset and not offloads:
                violated("a remote head expires before the local segments", log=self.directory, first=first)
            self.request_start(first, is_local=offloads)  # records the removal
        if count := min(count, self.segments.holding(self.start_offset)):
            taken = self.segments.take_first(count)
            self.producers.forget_deleted_gap(self.segments.first_offset)
            self.owed.owe(self._deleting(taken, self.segments.first_offset), bars_appends=False)
        return count

    def _deleting(self, taken: list[Segment], first_offset: int) -> SyncedChange:
        deleted = self.segments.deleted

        def put_away() -> int:
            self._mark_first(taken[0].base_offset, first_offset)
            return len(list(takewhile(deleted.put_away, taken)))

        count = yield from self.owed.in_thread(put_away)
        self.durability.names_changed = True
        for segment in taken[:count]:
            deleted.note(segment)
        for segment in taken[count:]:
            deleted.add(segment)

    # Replacing segments.

    @contextlib.contextmanager
    def cleaned_segment(self, base_offset: int, chunk: int) -> Iterator[CleanedSegment]:
        """Provide a segment to write, and discard it unless it was swapped in.

        Raises StorageError, FileNotFoundError.
        """
        if self.rewriting:  # both would have the same file names
            violated("one replacement segment is written at a time", log=self.directory, offset=base_offset)
        cleaned = CleanedSegment(
            self._storage,
            self.directory,
            base_offset,
            interval=self.config.index_interval_bytes,
            chunk=chunk,
        )
        self.rewriting = True
        try:
            yield cleaned
        finally:
            self.rewriting = False
            self.rewrites += 1
            cleaned.close()
            swap.discard(self._storage, self.directory, base_offset)

    def swap(self, old: Sequence[Segment]) -> None:
        """Replace closed segments by the cleaned segment; raises StorageError.

        The producer snapshot at the segment's start stays valid. Snapshots within the segment are removed.
        """
        if not self._has_manifest:  # only their owed removal keeps deleted records from returning
            self.settle()
        with self.all_or_failed():
            base_offset = old[0].base_offset
            closed = self.segments.all[:-1]
            number = closed.index(old[0]) if old[0] in closed else len(closed)
            if closed[number : number + len(old)] != list(old):
                violated(
                    "a swap replaces consecutive closed segments of the log",
                    log=self.directory,
                    segments=[each.base_offset for each in old],
                )
            swap.decide(self._storage, self.directory, base_offset)
            for segment in old:
                self.segments.deleted.add(segment, keep_snapshot=segment is old[0])
            swap.complete(self._storage, self.directory, base_offset)
            new = Segment(
                self.segments.files,
                base_offset,
                interval=self.config.index_interval_bytes,
                now_ms=self.now_ms,
            )
            new.load_closed(old[-1].next_offset, is_new=True)
            new.written_ms = old[-1].written_ms
            self.segments.replace(old, new)
            self.replacements += 1
            self.update_manifest()
            self.durability.names_changed = True

    def sync_names(self) -> None:
        """Sync the log's directory; raises StorageError."""
        self._storage.sync_directory(self.directory)

    def owe_names(self) -> None:
        """Have the log's directory synced before the next append; raises StorageError."""
        self.owed.owe(iter([DirectoryNames(self._storage, self.directory)]))

    def relocate(self, directory: str, remains: str) -> None:
        """See `Log.relocate`."""
        with self.all_or_failed():
            self.directory = directory
            self.snapshots = SnapshotFiles(self._storage, directory, self.owed.sync_soon)
            self.purges.relocate(directory)
            self.durability.relocate(directory)
            self.segments.relocate(directory, remains)

    def close(self, *, clean: bool) -> None:
        """Close all files. If `clean`, first save the state that avoids a recovery. Raises StorageError."""
        try:
            if clean:
                self.settle()
            # An empty log that never had records has nothing to save, and a broker may have thousands.
            if clean and self.failure is None and (self.end_offset or self.truncations):
                self.segments.active.save(durable=True)
                self.snapshots.save(self.end_offset, self.producers)
                if self.durability.epochs_changed:
                    write_epochs(self._storage, self.directory, self.epochs.entries, durable=True)
        finally:
            self.fail("the log is closed")
            self.segments.close()
