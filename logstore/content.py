"""The parts of a log, which must agree: segments, leader epochs, producer state, snapshots and the manifest.

`LogContent` is private to `logstore`. It holds the state, and the small operations that several changes
share. The changes themselves have their own modules: `rolling`, `copying`, `truncation` and `retention`. Each
changes the files in an order that is recoverable after a crash at any point (docs/design/log.md).
"""

import contextlib
from collections.abc import Callable, Generator, Iterator, Sequence
from functools import partial
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, ControlRecord
from logstore.busy import Busy
from logstore.changes import Change, ChangeKind, Job, LogChanges, run_job
from logstore.checkpoints import write_epochs, write_epochs_if_room
from logstore.compaction import swap
from logstore.compaction.cleaned_segment import CleanedSegment
from logstore.compaction.purges import Purges
from logstore.config import LogConfig
from logstore.disk.storage import DirectoryNames, Storage, StorageError, StorageFullError, Syncable
from logstore.durability import LogSyncState
from logstore.epochs import NO_EPOCH, EpochCache, EpochStart
from logstore.invariants import violated
from logstore.manifest import ListedSegment, Listing, Manifest, mark_first
from logstore.producers.expiry import ProducerExpiry, expiry_at
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import note_batch, restore_producers
from logstore.producers.snapshots import BATCHES_PER_SNAPSHOT, SnapshotFiles
from logstore.recovery.checkpoint import CheckpointWriter
from logstore.recovery.recovery import LoadedLog
from logstore.remote.remote_log import RemoteLog
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFile
from logstore.segments.segments import Segments
from logstore.segments.walk import NO_LIMIT, LogFacts
from logstore.steps import LogSteps, in_thread

AppendObserver = Callable[[SegmentFile, int, int], None]
"""Takes a file, and the start and the end of its new bytes."""
NEVER_LARGE: Final = 2**62
"""A value of `queued_append_bytes` with which the owner's thread writes each append."""


class LogContent:
    """The parts of one log.

    `local_start` and `end_offset` bound the records on this disk. `log_start` is the log start offset. It is
    lower than `local_start` only if a tiered log has a *remote head*: records that only the bucket has.
    `failure` is the reason why the log rejects changes, or None.
    """

    __slots__ = (
        "_batches_since_snapshot",
        "_checkpoints",
        "_entries_save",
        "_has_only_rolled",
        "_is_manifest_queued",
        "_requested_local_start",
        "_requested_start",
        "_unreported",
        "_unsaved_epoch_start",
        "changes",
        "cleaned_to",
        "config",
        "directory",
        "durability",
        "end_offset",
        "epochs",
        "epochs_unsaved",
        "erased_to",
        "failure",
        "idle_waiters",
        "large_append_bytes",
        "last_written",
        "local_start",
        "log_start",
        "manifest",
        "now_ms",
        "on_appended",
        "prepared",
        "producers",
        "purges",
        "queued_append_bytes",
        "replacements",
        "reported_bytes",
        "restored_checksum",
        "restored_end",
        "rewrites",
        "rewriting",
        "roll_failure",
        "segments",
        "snapshots",
        "storage",
        "truncations",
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
        self.storage = storage
        self.directory = directory
        self.changes = LogChanges(self.fail)
        self.large_append_bytes = NEVER_LARGE
        """The size from which an append is worth a thread of its own."""
        self.queued_append_bytes = NEVER_LARGE
        """The size from which a thread writes an append."""
        self.idle_waiters = 0
        """The number of callers that wait in `until_idle`."""
        self.roll_failure: StorageError | None = None
        """The error of a queued roll, until a caller of `roll` gets that error."""
        self.snapshots = SnapshotFiles(storage, directory)
        self._batches_since_snapshot = 0
        self._unreported = 0
        self._checkpoints = CheckpointWriter()
        self._entries_save: Busy | None = None
        self._requested_start = 0
        self._requested_local_start = 0
        self.on_appended: tuple[AppendObserver, ...] = ()
        self.reported_bytes = 1 << 20
        """Appended bytes that are collected for one call of `on_appended`."""
        self.config = config
        self.segments = Segments(loaded.files, loaded.segments, self.changes.sync_soon)
        self.end_offset = self.segments.active.next_offset
        self.local_start = self.segments.first_offset
        self.log_start = self.local_start
        self.epochs = loaded.epochs
        self.epochs_unsaved = loaded.epochs_unsaved
        """Whether the epoch checkpoint is out of date. The next sync writes the checkpoint."""
        self._unsaved_epoch_start: int | None = None
        """The start of the latest epoch, if that epoch has replaced no other, and was never written."""
        self.producers = loaded.producers
        self.durability = LogSyncState(storage, directory, min(recovery_point, self.end_offset))
        self.durability.unsynced.extend(loaded.unsynced)
        self.durability.torn_from = loaded.torn_from
        loaded.files.keeps_entries = config.keeps_entries
        loaded.files.renews_side_files = config.renews_side_files
        self.failure: str | None = None
        self.now_ms = now_ms
        """The last wall-clock time that was passed in."""
        self.cleaned_to = 0
        """The offset up to which the log is compacted."""
        self.erased_to = 0
        """See `Erasure.erased_to`. After a truncation or a repair, deleted records may be copied back."""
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
        self.restored_checksum: int | None = None
        """The checksum of the batch before `restored_end`, from the log's summary or its recovery."""
        self.restored_end = 0
        self.last_written: BatchHeader | None = None
        """The header of the last batch if this process has appended that batch; its offsets may be stale."""
        self.manifest = Manifest(storage, loaded.listing)
        self._is_manifest_queued = False
        self._has_only_rolled = False

    def known_checksum(self, next_offset: int) -> int | None:
        """The checksum of the uncompacted batch before `next_offset`, if it is known without a read."""
        if self.restored_checksum is None or self.truncations or self.replacements:
            return None
        return self.restored_checksum if self.restored_end == next_offset else None

    @property
    def version(self) -> tuple[int, ...]:
        """A value that changes with the active segment and with the producers' state."""
        return self.end_offset, self.truncations, self.rewrites, self.segments.active.base_offset

    @property
    def producer_expiry(self) -> ProducerExpiry:
        """The expiry of producers at the last time that was passed in."""
        return expiry_at(self.now_ms, self.config)

    @property
    def facts(self) -> LogFacts:
        """What a walk through a segment may rely on."""
        known_to = 0 if self.epochs.is_guessed else NO_LIMIT
        return LogFacts(self.epochs, self.is_compacted, self.local_start, known_to)

    @property
    def is_barred(self) -> bool:
        """See `Log.is_barred`."""
        return self.producers.incomplete

    def producers_at(self, offset: int) -> ProducerStates:
        """The state before `offset`, which a hole makes `incomplete`. Raises StorageError."""
        return restore_producers(self.snapshots, self.segments.all, self.facts, offset, self.producer_expiry)

    @property
    def has_remote_head(self) -> bool:
        """Whether the log begins with records that only the bucket has."""
        return self.log_start < self.local_start

    @property
    def syncs_each_append(self) -> bool:
        """Whether acknowledgements promise a sync. A new log start must then survive a power loss too."""
        return self.config.flush_messages == 1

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
            self.changes.abandon()

    def check_usable(self) -> None:
        """Raise StorageError if the log has failed."""
        if self.failure is not None:
            raise StorageError(self.directory, self.failure)

    def until_idle(self) -> LogSteps[None]:
        """Wait until no change is queued, as long work must before it replaces files."""
        self.idle_waiters += 1
        try:
            while (busy := self.changes.busy()) is not None:
                yield busy
        finally:
            self.idle_waiters -= 1

    def queues_append(self, size: int) -> bool:
        """Whether a thread writes an append of `size` bytes.

        A caller of `until_idle` goes on one pass after the queue has become empty. Steady appends would
        always have filled the queue again by then. So in that one pass the owner's thread writes them.
        """
        if size < self.queued_append_bytes:
            return False
        return not self.idle_waiters or self.changes.busy() is not None

    @contextlib.contextmanager
    def all_or_failed(self) -> Iterator[None]:
        """Guard a change of several files: a disk failure or a corrupt batch midway fails the log."""
        self.check_usable()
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
        self.local_start = max(checkpointed, self.local_start, 0 if listing is None else listing.start)
        if listing is None and self.config.remote_storage_enable:
            self.log_start = checkpointed
        elif listing is None or listing.whole_start is None:
            self.log_start = self.local_start
        else:
            self.log_start = max(checkpointed, listing.whole_start)
        self.configure(self.config)

    def configure(self, config: LogConfig) -> None:
        """Apply a configuration. The end of tiering deletes the remote head (KIP-950)."""
        self.config = config
        self.segments.files.keeps_entries = config.keeps_entries
        self.segments.files.renews_side_files = config.renews_side_files
        if self.has_remote_head and config.drops_remote_head:
            self.log_start = self.local_start
            self.replace_epochs(self.epochs)

    # The manifest and the starts.

    @property
    def lacks_manifest(self) -> bool:
        """Whether the log should have a manifest, and has none. The next sync writes the manifest."""
        if self.manifest.exists or not self.config.keeps_manifest:
            return False
        return bool(self.local_start or self.segments.active.base_offset)

    def find_manifest(self) -> None:
        """Note whether a log that was opened from its summary has a manifest."""
        if self.local_start or self.segments.active.base_offset or self.purges.end is not None:
            self.manifest.look_for_file(self.directory)

    @property
    def requested_start(self) -> int:
        """The log start offset after the queued changes."""
        return max(self.log_start, self._requested_start)

    def request_start(self, offset: int, *, is_local: bool = False) -> None:
        """Have the log start offset raised. Raises StorageError.

        With `is_local`, only the local start rises: the records below `offset` become the remote head.
        """
        if not is_local and offset <= self.requested_start:
            return
        self.check_usable()
        self._requested_local_start = max(offset, self._requested_local_start)
        if not is_local:
            self._requested_start = offset
        self.update_manifest()

    def requested_listing(self, known: tuple[ListedSegment, ...] = ()) -> Listing:
        """The log's present parts, with the requested starts."""
        local_start = max(self.local_start, self._requested_local_start)
        return Listing.of(local_start, self.segments.all, self.purges.end, self.requested_start, known)

    def update_manifest(self, *, after_roll: bool = False) -> None:
        """Queue a write of the `requested_listing`, unless one has yet to begin. Raises StorageError."""
        self._has_only_rolled = after_roll and not self._is_manifest_queued
        if not self._is_manifest_queued:
            self._is_manifest_queued = True
            self.changes.submit(self._recording_requested(), ChangeKind.BACKGROUND)

    def _recording_requested(self) -> Change:
        """Write the manifest, and only then raise the starts.

        In the other order, a client could learn that its records are deleted, and find them after a crash.
        """
        self._is_manifest_queued = False
        known = self.manifest.entries_before_roll(self.segments.all) if self._has_only_rolled else ()
        start = self.requested_start
        listing = self.requested_listing(known)
        yield from self.recording(listing, durable=self.syncs_each_append)
        has_risen = start > self.log_start
        self.local_start = max(listing.start, self.local_start)
        self.log_start = max(start, self.log_start)
        self.configure(self.config)  # tiering may have ended meanwhile
        if has_risen and self.epochs.truncate_start(start):
            yield from self.saving_epochs()

    def recording_present_parts(self) -> Change:
        """Write the manifest of a log that was just opened or emptied.

        Usually the first segment's file name tells the log start, and the write needs no sync. A start inside
        that segment, or in the bucket, is known only from the manifest.
        """
        listing = Listing.of(self.local_start, self.segments.all, self.purges.end, self.log_start)
        only_manifest_knows_start = self.local_start > self.segments.first_offset or self.has_remote_head
        return self.recording(listing, durable=only_manifest_knows_start and self.syncs_each_append)

    def recording(self, listing: Listing, *, durable: bool) -> Change:
        """Write `listing` to the manifest, if the file needs that. A `durable` write includes its syncs."""
        if not self.manifest.needs(listing, may_begin=self.config.keeps_manifest):
            return
        yield from self.manifest.writing(
            self.changes, self.directory, listing, self.segments.first_offset, durable=durable
        )
        self.durability.names_changed = True
        if self.manifest.exists:
            self.durability.note_written(self.manifest.path(self.directory))

    def mark_first(self, old: int, new: int) -> None:
        """Move the mark of the first segment, if the log keeps one. A job may call this."""
        if old != new and (self.manifest.exists or self.config.keeps_manifest):
            mark_first(self.storage, self.directory, old, new)

    # Growing.

    def write(self, data: Buffer, batches: int = 1) -> Segment:
        """Write after the last batch, and return the segment. The batches count after `Segment.note`.

        After a StorageError the write is undone, or the log has failed.
        """
        if self._batches_since_snapshot >= BATCHES_PER_SNAPSHOT or self._checkpoints.is_due:
            self.save_state_if_due()  # the condition saves this call in most appends
        segment = self.segments.active
        continues = not self.config.keeps_entries or segment.entries.add(segment.size, data)
        try:
            segment.file.append_at(segment.size, data)
            if not continues:
                self._entries_writer()()
        except StorageError as error:
            self.undo_write(error)
            raise
        self.note_write(data, batches)
        return segment

    def enter(self, parts: Sequence[Buffer]) -> Callable[[], None] | None:
        """Give entries to the batches that a thread is about to write. Returns that thread's further work."""
        segment = self.segments.active
        position = segment.size
        continues = True
        for part in parts:
            continues &= segment.entries.add(position, part)
            position += len(part)
        return None if continues else self._entries_writer()

    def _entries_writer(self) -> Callable[[], None]:
        entries = self.segments.active.entries
        self.durability.note_written(entries.path)
        self.durability.names_changed |= entries.may_lack_file
        return entries.saving(self.durability.recovery_point)

    def saving_entries(self) -> Change:
        """Write the unsaved entries. On a full disk they stay unsaved."""
        entries = self.segments.active.entries
        if entries.unsaved:
            may_create_file = entries.may_lack_file
            with contextlib.suppress(StorageFullError):
                yield from self.changes.in_thread(self._entries_writer(), is_small_append=True)
            self.durability.note_written(entries.path)  # a sync may have come between
            self.durability.names_changed |= may_create_file

    def undo_write(self, error: Exception) -> None:
        """Remove the bytes that a failed write has left behind the log end, or else fail the log."""
        segment = self.segments.active
        segment.entries.forget_from(segment.size)
        try:
            segment.truncate_file()
        except StorageError:
            self.fail(str(error))

    def note_write(self, data: Buffer, batches: int) -> None:
        """Account for new bytes in the active segment's file, before `Segment.note` counts them."""
        segment = self.segments.active
        size = len(data)
        if self.config.keeps_recovery_checkpoint:
            self._checkpoints.note_write(segment, data, batches)
        segment.written_ms = self.now_ms
        self._batches_since_snapshot += batches
        self._unreported += size
        if self._unreported >= self.reported_bytes:
            self._report_appends(segment.file, segment.size + size)

    def _report_appends(self, file: SegmentFile, end: int) -> None:
        start = max(0, end - self._unreported)
        self._unreported = 0
        for observer in self.on_appended:
            observer(file, start, end)

    def note_producer(self, header: BatchHeader, control: ControlRecord | None, first_offset: int) -> None:
        """Update the producer state for a batch written at `first_offset`."""
        aborted = note_batch(self.producers, header, control, first_offset, self.now_ms)
        if aborted is not None:
            self.segments.active.aborted.append(aborted)

    def save_state_if_due(self) -> None:
        """Queue the entries and a snapshot, or a recovery checkpoint, between two appends."""
        self._save_snapshot_if_due()
        if self._checkpoints.is_due and self.changes.busy() is None:
            self._save_checkpoint()

    def _save_checkpoint(self) -> None:
        segment = self.segments.active
        if self.durability.recovery_point < segment.base_offset and len(self.segments.all) > 1:
            return  # a recovery would begin in an earlier segment, and needs that segment's checkpoint
        if save := self._checkpoints.saving(segment, self.epochs, self.producers):
            work = partial(save, self.storage, self.directory)
            self.changes.submit(self.changes.in_thread(work), ChangeKind.BACKGROUND)

    def _save_snapshot_if_due(self) -> None:
        """Queue a snapshot of the producers now and then, so that a truncation has few batches to replay."""
        if self.changes.busy() is not None:
            return
        is_due = len(self.segments.active.entries.unsaved) >= BATCHES_PER_SNAPSHOT
        if is_due and (self._entries_save is None or self._entries_save.is_over):
            self._entries_save = self.changes.submit(self.saving_entries(), ChangeKind.BACKGROUND)
        interval = max(BATCHES_PER_SNAPSHOT, len(self.producers))  # a large snapshot takes longer
        if self._batches_since_snapshot < interval or self.is_barred:
            return
        self._batches_since_snapshot = 0
        bases = [segment.base_offset for segment in self.segments.all]
        with contextlib.suppress(StorageError):  # then a truncation takes longer
            save = self.snapshots.saving_extra(self.end_offset, self.producers, bases)
            self.changes.submit(self.changes.in_thread(save), ChangeKind.BACKGROUND)

    # Leader epochs.

    def assign_epoch(self, epoch: int, start_offset: int) -> None:
        """Start a leader epoch."""
        only_adds = self.epochs.is_new(epoch, start_offset)
        if self.epochs.assign(epoch, start_offset):
            self.note_new_epoch()
            self._unsaved_epoch_start = start_offset if only_adds else None

    def drop_empty_epoch(self) -> None:
        """Forget an epoch that has no records. If the checkpoint may have it, appends wait for a new one.

        A former leader drops such an epoch in each of its idle partitions, which may be thousands.
        """
        if not self.epochs.truncate_end(self.end_offset):
            return
        if self._unsaved_epoch_start == self.end_offset:
            self._unsaved_epoch_start = None
        else:
            self.changes.submit(self.saving_epochs(), ChangeKind.BARRIER)

    def note_new_epoch(self) -> None:
        """Have the next sync write the epochs. Until then, recovery rebuilds the epoch from the batches."""
        self.epochs_unsaved = True
        self.durability.epochs_changed = True
        self._unsaved_epoch_start = None

    def assign_newer_epoch(self, epoch: int, start_offset: int) -> None:
        """Start a batch's leader epoch if it is newer than the latest epoch."""
        if epoch < self.epochs.latest:
            raise ValueError(f"a batch of leader epoch {epoch} follows epoch {self.epochs.latest}")
        self.assign_epoch(epoch, start_offset)

    def replace_epochs(self, epochs: EpochCache) -> None:
        """Replace the leader epochs, after their checkpoint was lost or the log start has risen."""
        self.epochs = epochs
        epochs.truncate_start(self.log_start)
        self.note_new_epoch()
        self.durability.names_changed = True

    def recall_epochs(self, remote: RemoteLog) -> None:
        """Take the epochs of the remote head from the bucket, if they were lost with their checkpoint."""
        is_start_known = self.epochs.epoch_at(self.log_start) != NO_EPOCH
        if not self.has_remote_head or is_start_known or self.epochs.is_guessed:
            return
        known = self.epochs.entries
        first = known[0] if known else EpochStart(2**31, self.end_offset)
        lost = [entry for entry in remote.epochs if entry.start_offset < first.start_offset]
        if lost and lost[-1].epoch <= first.epoch and remote.end_offset >= first.start_offset:
            self.replace_epochs(EpochCache(lost + known))

    def saving_epochs(self, *, durable: bool = False) -> Generator[Job, None, bool]:
        """Write the epochs' checkpoint. False after a full disk: a later sync tries again."""
        if self.epochs.is_guessed:
            self.epochs_unsaved = False
            return True
        entries = self.epochs.entries
        self._unsaved_epoch_start = None
        write = partial(
            write_epochs_if_room, self.storage, self.directory, entries, self.config.checksums_epochs, durable
        )
        had_room = yield from self.changes.in_thread(write)
        self.epochs_unsaved = not had_room or self.epochs.entries != entries
        self.durability.epochs_changed = True
        self.durability.names_changed = True
        return had_room

    # Syncing.

    def files_to_sync(self) -> list[Syncable] | Busy:
        """See `Log.files_to_sync`."""
        busy = self.changes.busy(ChangeKind.BARRIER)
        has_unwritten_files = self.epochs_unsaved or self.lacks_manifest
        if busy is None and has_unwritten_files and not self.durability.lacks_room:
            busy = self.changes.submit(self._writing_before_sync(), ChangeKind.BACKGROUND)
        return busy or self.durability.files(self.segments, self.end_offset)

    def _writing_before_sync(self) -> Change:
        had_room = True
        if self.epochs_unsaved:
            had_room = yield from self.saving_epochs()
        if self.lacks_manifest:
            yield from self.recording(self.requested_listing(), durable=self.syncs_each_append)
        self.durability.lacks_room = not had_room or self.lacks_manifest

    def sync_names(self) -> LogSteps[None]:
        """A step of long work that syncs the log's directory. Raises StorageError."""
        return in_thread(partial(self.storage.sync_directory, self.directory))

    # Shrinking.

    def note_truncation(self, offset: int) -> None:
        """Void all that was known or requested about the records from `offset` on."""
        self.truncations += 1
        self.erased_to = 0
        self.last_written = None
        self._requested_start = 0
        self._requested_local_start = 0
        self.durability.lower(offset)

    # Replacing segments.

    @contextlib.contextmanager
    def cleaned_segment(self, base_offset: int, chunk: int) -> Iterator[CleanedSegment]:
        """Provide a segment to write, and discard it unless it was swapped in.

        Raises StorageError, FileNotFoundError.
        """
        if self.rewriting:  # both would have the same file names
            violated("one replacement segment is written at a time", log=self.directory, offset=base_offset)
        cleaned = CleanedSegment(
            self.segments.files,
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
            swap.discard(self.storage, self.directory, base_offset)

    def swap(self, old: Sequence[Segment]) -> None:
        """Replace closed segments by the cleaned segment; raises StorageError.

        The producer snapshot at the segment's start stays valid. Snapshots within the segment are removed.

        The caller has waited `until_idle`. Otherwise the removal of older segments could still be queued, and
        a crash would leave their records without the tombstones that the cleaned segment has dropped.
        """
        self.changes.require_none(ChangeKind.APPEND, "swap")
        with self.all_or_failed():
            base_offset = old[0].base_offset
            closed = self.segments.all[:-1]
            number = closed.index(old[0]) if old[0] in closed else len(closed)
            if closed[number : number + len(old)] != list(old):
                violated(
                    "a swap replaces consecutive closed segments of the log",
                    log=self.directory,
                    segments=[segment.base_offset for segment in old],
                )
            swap.decide(self.storage, self.directory, base_offset)
            for segment in old:
                self.segments.deleted.add(segment, keep_snapshot=segment is old[0])
            swap.complete(self.storage, self.directory, base_offset)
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

    def relocate(self, directory: str, remains: str) -> None:
        """See `Log.relocate`."""
        self.changes.require_none(ChangeKind.BACKGROUND, "relocate")
        with self.all_or_failed():
            self.directory = directory
            self.snapshots = SnapshotFiles(self.storage, directory)
            self.purges.relocate(directory)
            self.durability.relocate(directory)
            self.segments.relocate(directory, remains)
        # A new log start is queued behind this sync, so it cannot count before the log's new name does.
        new_name = DirectoryNames(self.storage, directory.rpartition("/")[0])
        self.changes.submit(iter([new_name]), ChangeKind.BACKGROUND)

    def close(self, *, clean: bool) -> None:
        """Close all files. If `clean`, first save the state that avoids a recovery. Raises StorageError."""
        try:
            if clean:
                self.changes.require_none(ChangeKind.BACKGROUND, "close")
            # An empty log that never had records has nothing to save, and a broker may have thousands.
            if clean and self.failure is None and (self.end_offset or self.truncations):
                for job in self.saving_entries():
                    run_job(job)
                if self.is_barred:  # without its index, the next start recovers the segment
                    self.segments.active.remove_offset_index()
                else:
                    self.segments.active.save(durable=True)
                    self.snapshots.save(self.end_offset, self.producers)
                # The next start trusts the indexes that it finds, so none may be missing or outdated.
                self.storage.sync_directory(self.directory)
                if self.durability.epochs_changed and not self.epochs.is_guessed:
                    write_epochs(
                        self.storage,
                        self.directory,
                        self.epochs.entries,
                        durable=True,
                        with_checksum=self.config.checksums_epochs,
                    )
        finally:
            self.fail("the log is closed")
            self.segments.close()
