"""Opens a log, and recovers it after an unclean stop.

Recovery verifies all segments from the recovery point's segment on. The log is truncated at the first batch
that is torn, fails its checksum, or goes back in offset or leader epoch. Indexes, epochs, producer state and
aborted transactions are rebuilt, from the recovery checkpoint on if it is valid (see `resuming`).

No checksum covers a batch's base offset and leader epoch, so a jump in either is checked against the next
batch. The last batch has no such witness. It stays, and other replicas judge it (see `RecoveredEnd`).

A bad batch below the recovery point is bit rot, and causes no truncation. `logstore.recovery.integrity` hides
the batch from readers until it is repaired from another replica. The same holds for batches that are missing
below the recovery point (see `logstore.recovery.absence`). For example, a log ends at 900, and its recovery
point is 500. A bad batch at 700 is a torn write, and the log ends at 700 afterwards. A bad batch at 300 was
once synced and perhaps acknowledged, so the log keeps its end, and that batch awaits its repair.

A log that promises syncs is rewritten from its recovery point. After a failed sync the page cache looks
intact, but no later sync would write it (Rebello et al., ATC'20). Source: Kafka's `LogLoader` and
`LogSegment.recover`.
"""

from __future__ import annotations

import contextlib
from typing import NamedTuple

import msgspec

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from logstore.checkpoints import read_epochs, write_epochs
from logstore.compaction.purges import Purges, stored_purge
from logstore.compaction.swap import finish_swap
from logstore.config import LogConfig
from logstore.disk.files import (
    LEFTOVERS,
    LOG,
    SEGMENT_INDEXES,
    offset_in_name,
)
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.epochs import EpochCache, EpochStart
from logstore.manifest import Listing, marked_first, read_manifest
from logstore.producers.expiry import expiry_at
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import note_stored_batch, restore_producers
from logstore.producers.snapshots import BATCHES_PER_SNAPSHOT, SnapshotFiles
from logstore.recovery.absence import Expected
from logstore.recovery.checkpoint import read_checkpoint
from logstore.recovery.epoch_evidence import contradicts, correct_epoch, observe_all, successor_of
from logstore.recovery.resuming import resume
from logstore.recovery.salvage import find_successor
from logstore.segments.index import CorruptIndexError
from logstore.segments.scan import MAX_SPAN, scan_valid
from logstore.segments.segment import Hole, Segment
from logstore.segments.segment_files import SegmentFiles

_PIECE = 1 << 20
_NO_LIMIT = 2**63 - 1


class _EpochsContradictedError(Exception):
    """A batch's leader epoch contradicts the checkpoint or earlier batches."""


class Recovered(NamedTuple):
    """The data that recovery dropped: `size` bytes from `offset` on."""

    offset: int
    size: int
    was_synced: bool
    """True if `offset` is below the recovery point.

    The disk has then lost synced, perhaps acknowledged, records.
    """


class RecoveredEnd(NamedTuple):
    """The last batch that recovery has kept. Its predecessor ends at `previous_end`."""

    header: BatchHeader
    previous_end: int

    @property
    def follows_gap(self) -> bool:
        """Whether compaction has removed the batches before this one, or its base offset is corrupt."""
        return self.header.base_offset > self.previous_end


class LoadedLog(msgspec.Struct):
    """The parts of a log. There is at least one segment; the last segment is ready for writing."""

    files: SegmentFiles
    segments: list[Segment]
    epochs: EpochCache
    producers: ProducerStates
    recovered: Recovered | None
    unsynced: list[str]
    """Paths of files that were written and not synced."""
    inherited: list[Segment]
    """The segments that were not verified."""
    purged_to: int | None = None
    epochs_unsaved: bool = False
    """The disk had no room for the epochs' checkpoint."""
    listing: Listing | None = None
    """The content of the manifest, if it was read."""
    recovered_end: RecoveredEnd | None = None
    verified_last: BatchHeader | None = None
    """The last batch whose checksum recovery has verified."""


class LogLoader:
    """Opens the log in one directory; used once."""

    def __init__(self, storage: Storage, directory: str, config: LogConfig, now_ms: int) -> None:
        self._storage = storage
        self._directory = directory
        self._config = config
        self._now_ms = now_ms
        self._snapshots = SnapshotFiles(storage, directory)
        self._files = SegmentFiles(storage, directory)
        self._segments: list[Segment] = []
        self._recovered: Recovered | None = None
        self._end: RecoveredEnd | None = None
        self._verified_last: BatchHeader | None = None
        self._follows_damage = False
        """Whether corrupt bytes were skipped after the last valid batch."""
        self._unsynced: list[str] = []
        self._recovery_point = 0
        self._known_epochs = EpochCache()
        self._epochs_settled = False
        """Whether the batches have confirmed or corrected the epochs."""
        self._corrupt: list[Segment] = []
        self._expiry = expiry_at(now_ms, config)
        self._batches_since_snapshot = 0
        self._may_have_gaps = config.compacts
        """Whether the log is compacted, or its recovered batches show that it once was."""
        self._purged_to: int | None = None
        self._listing: Listing | None = None
        self._expected = Expected(None, 0, None)

    def begin(self) -> LoadedLog:
        """Create a log in a new, empty directory. Raises StorageError."""
        return LoadedLog(self._files, [self._open(0)], EpochCache(), ProducerStates(), None, [], [])

    def load(self, recovery_point: int, *, clean: bool, log_start: int, start_is_exact: bool) -> LoadedLog:
        """See `Log.open`; raises StorageError."""
        self._storage.make_directory(self._directory)
        self._listing = read_manifest(self._storage, self._directory)
        known = read_epochs(self._storage, self._directory)
        may_be_tiered = self._config.remote_storage_enable or self._config.remote_log_delete_on_disable
        removed_to = log_start if start_is_exact and not may_be_tiered else self._removed_to(known)
        self._expected = Expected(self._listing, log_start, removed_to)
        lost_start_to = self._open_segments()
        if not clean:
            # A power loss never removes the first segment. Its absence is damage, and no torn write, so it
            # counts as synced, and the later segments stay.
            recovery_point = max(recovery_point, lost_start_to)
        self._known_epochs = EpochCache(known or ())
        self._recovery_point = recovery_point
        trusted = self._trusted_segments(recovery_point, clean)
        inherited = self._segments[:trusted]
        if trusted < len(self._segments):
            epochs, producers = self._recover_correcting_epochs(trusted, recovery_point)
        else:
            end = self._segments[-1].next_offset
            if self._ends_in_another_epoch(end):
                self._settle_epochs(end)
            epochs = self._known_epochs
            self._end = self._stored_end()
            producers = restore_producers(self._snapshots, self._segments, end, self._expiry)
        if known is None:
            epochs = observe_all(self._segments, EpochCache()).epochs()
        self._segments[-1].file.unshare()
        self._note_missing_end(clean)
        changed = epochs.truncate_end(self._segments[-1].next_offset)
        differs_from_file = changed or (known or []) != epochs.entries
        may_have_failed_to_sync = self._promises_syncs and not clean
        is_stale = differs_from_file or may_have_failed_to_sync
        may_wait = not (clean or changed or self._promises_syncs) and self._only_extends(epochs, known or [])
        epochs_unsaved = is_stale and (may_wait or not self._save_epochs(epochs))
        self._snapshots.prune(segment.base_offset for segment in self._segments)
        if first_offset := self._segments[0].base_offset:
            self._snapshots.remove_stale_marks(first_offset)
        producers.expire(self._expiry)
        inherited += self._corrupt
        return LoadedLog(
            self._files,
            self._segments,
            epochs,
            producers,
            self._recovered,
            self._unsynced,
            inherited,
            self._purged_to,
            epochs_unsaved,
            self._listing,
            self._end,
            self._verified_last,
        )

    def _removed_to(self, epochs: list[EpochStart] | None) -> int | None:
        """The offset up to which retention has removed segments, if the log has lost its manifest.

        The file `<offset>.first` has that offset. The first leader epoch shows the removals from the time
        before the log had such a file.
        """
        if self._listing is not None or not self._config.keeps_manifest:
            return None
        marked = marked_first(self._storage.list(self._directory))
        return max(marked, epochs[0].start_offset if epochs else 0)

    def _open_segments(self) -> int:
        """Open the segments. If the first segments are missing, an empty segment takes their place.

        Returns the end of the missing first segments, or 0.
        """
        expected, bases = self._expected, self._remove_leftovers()
        if self._purged_to is None and expected.purged_to is not None:
            self._purged_to = expected.purged_to
            Purges(self._storage, self._directory, None).store(expected.purged_to)
        missing = expected.missing_first_segment(bases)
        if missing is not None:
            bases.insert(0, missing)
        self._segments = [self._open(base) for base in bases or [expected.start]]
        was_missing_before = len(bases) > 1 and expected.was_short(bases[0])
        return bases[1] if missing is not None or was_missing_before else 0

    def _note_missing_end(self, clean: bool) -> None:
        """Note the loss of the last segments. After a clean stop, the recovery point is the log's end."""
        last = self._segments[-1]
        has_all = clean and self._recovery_point > 0 and self._recovery_point == last.next_offset
        if self._recovered is None and not has_all and self._expected.lacks_last_segment(last):
            self._note_loss(last.next_offset, 0, self._recovery_point)

    def _only_extends(self, epochs: EpochCache, saved: list[EpochStart]) -> bool:
        """Whether the checkpoint lacks only epochs of unsynced batches, as it does in a running log.

        The log's next sync then writes the checkpoint. Two syncs for each log would slow a start.
        """
        entries = epochs.entries
        is_unsynced = (entry.start_offset >= self._recovery_point for entry in entries[len(saved) :])
        return entries[: len(saved)] == saved and all(is_unsynced)

    def _save_epochs(self, epochs: EpochCache) -> bool:
        """Write the checkpoint; False on a full disk. Another recovery would find the same epochs."""
        try:
            write_epochs(
                self._storage,
                self._directory,
                epochs.entries,
                durable=True,
                with_checksum=self._config.checksums_epochs,
            )
        except StorageFullError:
            return False
        return True

    @property
    def _promises_syncs(self) -> bool:
        return self._config.flush_messages == 1

    def _remove_leftovers(self) -> list[int]:
        """Remove leftover files; return the segments' base offsets in ascending order."""
        finish_swap(self._storage, self._directory)
        names = self._storage.list(self._directory)
        self._purged_to = stored_purge(names)
        found = (offset_in_name(name, LOG) for name in names)
        bases = {base for base in found if base is not None}
        for name in names:
            leftover = name.endswith(LEFTOVERS)
            for suffix in SEGMENT_INDEXES:
                base = offset_in_name(name, suffix)
                leftover = leftover or (base is not None and base not in bases)
            if leftover:
                self._storage.remove(f"{self._directory}/{name}")
        return sorted(bases)

    def _open(self, base_offset: int) -> Segment:
        return Segment(
            self._files, base_offset, interval=self._config.index_interval_bytes, now_ms=self._now_ms
        )

    def _trusted_segments(self, recovery_point: int, clean: bool) -> int:
        """Load the leading segments that need no recovery, and return their number.

        A closed segment rebuilds a bad index itself. Only the transaction index needs recovery, for the
        producer state.
        """
        last = len(self._segments) - 1
        for number, segment in enumerate(self._segments):
            following = self._segments[number + 1].base_offset if number < last else None
            # A recovery point at a segment's very end does not cover indexes saved after that sync.
            may_be_unsynced = following is None or following >= recovery_point
            if may_be_unsynced and not clean:
                return number
            try:
                if following is not None:
                    segment.load_closed(following)
                    self._look_for_hole(number)
                elif segment.file.size() and not segment.load_last():
                    return number
                elif recovery_point not in (0, segment.next_offset):
                    return number  # a log that was closed cleanly ends at its recovery point
            except (CorruptIndexError, KafkaError):
                return number
        return len(self._segments)

    def _look_for_hole(self, number: int) -> None:
        """Set the `hole` of a closed segment that lacks batches. Raises CorruptIndexError, StorageError.

        In a log that keeps no manifest, only empty files are examined here. The scrubber finds the rest.
        """
        segment = self._segments[number]
        if self._listing is None and not self._config.keeps_manifest and segment.size:
            return
        if (offset := self._expected.missing_from(segment)) is not None:
            producers = restore_producers(self._snapshots, self._segments[: number + 1], offset, self._expiry)
            producers.note_gap(offset, segment.next_offset)
            segment.hole = Hole(offset, producers.gap.start if producers.gap else offset)

    def _recover_correcting_epochs(
        self, first: int, recovery_point: int
    ) -> tuple[EpochCache, ProducerStates]:
        epochs = EpochCache(self._known_epochs.entries)
        try:
            return epochs, self._recover(first, epochs, recovery_point)
        except _EpochsContradictedError:
            self._corrupt.clear()
            self._follows_damage = False
            for segment in self._segments[first:]:
                segment.size = segment.file.size()
            self._settle_epochs(recovery_point)
        epochs = EpochCache(self._known_epochs.entries)
        return epochs, self._recover(first, epochs, recovery_point)

    def _settle_epochs(self, known_to: int) -> None:
        evidence = observe_all(self._segments, self._known_epochs, known_to)
        self._known_epochs = evidence.best_epochs()
        self._epochs_settled = True

    def _stored_end(self) -> RecoveredEnd | None:
        """The last batch of a cleanly closed log. An earlier recovery may have kept it without a witness."""
        segment = next((each for each in reversed(self._segments) if each.size), None)
        if segment is None:
            return None
        found: list[BatchHeader] = []
        with contextlib.suppress(KafkaError):  # the verification finds the damage
            found = segment.last_headers(2, 0)
        if segment is not self._segments[-1]:
            segment.release()
        if not found or contradicts(self._known_epochs, found[-1]):
            return None
        return RecoveredEnd(found[-1], found[-2].next_offset if len(found) > 1 else segment.base_offset)

    def _ends_in_another_epoch(self, end: int) -> bool:
        """Whether the last batch of a log that was closed cleanly contradicts the epochs' checkpoint."""
        last = self._segments[-1]
        if not last.size:
            return False
        header = read_header(last.file.read_at(last.locate(end - 1), BATCH_OVERHEAD))
        return contradicts(self._known_epochs, header)

    def _recover(self, first: int, epochs: EpochCache, recovery_point: int) -> ProducerStates:
        """Verify the segments from number `first` on, and truncate the log at the first bad batch."""
        base = self._segments[first].base_offset
        producers = restore_producers(self._snapshots, self._segments[:first], base, self._expiry)
        epochs.truncate_end(base)
        producers = self._skip_to_checkpoint(first, producers, epochs)
        self._snapshots.remove_after(self._segments[first].next_offset)
        for number in range(first, len(self._segments)):
            segment = self._segments[number]
            expected = self._segments[number - 1].next_offset if number > first else base
            if segment.base_offset != expected:
                self._drop_from(number, expected, recovery_point)
                break
            if number > first:
                segment.clear()
                self._unsynced.append(self._snapshots.save(segment.base_offset, producers))
            dropped = self._recover_segment(number, producers, epochs)
            if self._promises_syncs:
                self._write_again(segment, recovery_point)
            if dropped:
                self._note_loss(segment.next_offset, dropped, recovery_point)
                self._drop_from(number + 1, segment.next_offset, recovery_point)
                break
        if self._segments[-1] in self._corrupt:
            self._roll_corrupt_segment(producers, epochs)
        for segment in self._segments[first:-1]:
            self._unsynced += segment.save()
            segment.seal()
        return producers

    def _skip_to_checkpoint(
        self, number: int, producers: ProducerStates, epochs: EpochCache
    ) -> ProducerStates:
        """Set a segment to its valid checkpoint, or else to its start. Returns the producers there."""
        segment, resumed = self._segments[number], None
        limit = _NO_LIMIT if segment is self._segments[-1] else self._segments[number + 1].base_offset
        has_met_damage = self._epochs_settled or producers.incomplete
        found = None if has_met_damage else read_checkpoint(self._storage, self._directory)
        if found and found.base_offset == segment.base_offset and found.spans[-1].next_offset <= limit:
            resumed = resume(segment, found, self._known_epochs, self._recovery_point)
        if resumed is None or resumed.epochs[0].epoch < epochs.latest:
            segment.clear()
            return producers
        for epoch, start_offset in resumed.epochs:
            epochs.assign(epoch, start_offset)
        self._end = RecoveredEnd(resumed.last, resumed.previous_end)
        self._may_have_gaps = self._may_have_gaps or self._end.follows_gap
        return resumed.producers

    def _roll_corrupt_segment(self, producers: ProducerStates, epochs: EpochCache) -> None:
        """Roll a corrupt active segment, since only closed segments can be repaired."""
        corrupt = self._segments[-1]
        self._keep_epochs_of_gap(
            epochs, corrupt.next_offset, self._recovery_point - 1, self._known_epochs.latest
        )
        corrupt.next_offset = max(corrupt.next_offset, self._recovery_point)
        self._unsynced.append(self._snapshots.save(corrupt.next_offset, producers))
        self._segments.append(self._open(corrupt.next_offset))

    def _recover_segment(self, number: int, producers: ProducerStates, epochs: EpochCache) -> int:
        """Add a segment's remaining batches to its state; return the number of truncated bytes.

        A bad batch from the recovery point on ends the segment. A bad batch below the recovery point is
        skipped: the scan goes on at the next valid batch, and the producers' state gets a replay gap.
        """
        segment = self._segments[number]
        is_last = number == len(self._segments) - 1
        limit = _NO_LIMIT if is_last else self._segments[number + 1].base_offset
        file_size = segment.file.size()
        self._note_batches(segment, limit, producers, epochs)
        while segment.size < file_size and segment.next_offset < min(self._recovery_point, limit):
            if segment not in self._corrupt:
                self._corrupt.append(segment)
            after, self._follows_damage = segment.next_offset, True
            found = find_successor(segment.file, segment.size, file_size, after=after, limit=limit)
            segment.size = file_size if found is None else found
            gap_end = self._recovery_point if is_last else limit
            if found is not None:
                resumed = read_header(segment.file.read_at(found, BATCH_OVERHEAD))
                resumes_at = resumed.base_offset
                self._keep_epochs_of_gap(epochs, after, resumes_at, resumed.partition_leader_epoch)
                gap_end = min(gap_end, resumes_at)
                if resumes_at == self._recovery_point:
                    segment.next_offset = resumes_at  # the corrupt batch was the last synced batch
            producers.note_gap(after, gap_end)
            if found is not None:
                self._note_batches(segment, limit, producers, epochs)
        is_short = segment.next_offset < limit <= self._recovery_point
        if is_short and segment not in self._corrupt:  # synced batches, or whole segments, are missing
            self._corrupt.append(segment)
            producers.note_gap(segment.next_offset, limit)
        if is_short and limit > self._expected.start:
            segment.hole = Hole(segment.next_offset, segment.next_offset)  # the gap covers the transactions
        if segment in self._corrupt and not is_last:
            self._keep_epochs_of_gap(epochs, segment.next_offset, limit - 1, self._known_epochs.latest)
            segment.next_offset = limit
        if segment.size < file_size:
            segment.file.truncate(segment.size)
        return file_size - segment.size

    def _keep_epochs_of_gap(self, epochs: EpochCache, first: int, last: int, newest: int) -> None:
        """Take the epochs that begin at offsets `first` to `last`, where no batch is, from the checkpoint."""
        for epoch, offset in self._known_epochs.entries:
            if first <= offset <= last and epochs.latest < epoch <= newest:
                epochs.assign(epoch, offset)

    def _note_batches(
        self, segment: Segment, limit: int, producers: ProducerStates, epochs: EpochCache
    ) -> None:
        """Add the batches after the segment's current size, up to the first bad batch."""
        file_size = segment.file.size()
        for position, found in scan_valid(segment.file, segment.size, file_size):
            header = self._with_corrected_epoch(segment, position, found, epochs)
            epoch = header.partition_leader_epoch
            goes_back = header.base_offset < segment.next_offset or header.last_offset_delta < 0
            leaves_segment = (
                header.last_offset - segment.base_offset >= MAX_SPAN or header.next_offset > limit
            )
            has_old_epoch = epoch < epochs.latest
            if goes_back or leaves_segment or has_old_epoch or self._is_misplaced(segment, position, header):
                break
            if epoch > epochs.latest and (
                self._hides_epoch_start(header)
                or self._is_new_epoch_refuted(segment, position, header, epochs.latest)
            ):
                break
            try:
                aborted = note_stored_batch(producers, segment, position, header, self._expiry)
            except KafkaError:
                break
            if epoch > epochs.latest:
                self._begin_epoch(epochs, header, segment.next_offset)
            self._may_have_gaps = self._may_have_gaps or header.base_offset > segment.next_offset
            self._end, self._verified_last = RecoveredEnd(header, segment.next_offset), header
            self._follows_damage = False
            segment.note(header.size, header.next_offset, header.largest_timestamp)
            if aborted is not None:
                segment.aborted.append(aborted)
            self._batches_since_snapshot += 1
            if self._batches_since_snapshot >= max(BATCHES_PER_SNAPSHOT, len(producers)):
                self._batches_since_snapshot = 0
                with contextlib.suppress(StorageError):  # then a truncation takes longer
                    self._snapshots.save(header.next_offset, producers)

    def _hides_epoch_start(self, header: BatchHeader) -> bool:
        """Whether the new epoch of an unsynced batch may have begun in the corrupt bytes before that batch.

        Suppose that offsets 1 to 4 are corrupt, and offsets from 2 on were not synced. If offset 5 has an
        epoch that the checkpoint lacks, that epoch began at any offset from 2 to 5. A guess would outlast the
        repair, so the log drops the batch, and a follower fetches it again.
        """
        is_known = self._known_epochs.epoch_at(header.base_offset) == header.partition_leader_epoch
        return self._follows_damage and header.base_offset > self._recovery_point and not is_known

    def _is_new_epoch_refuted(
        self, segment: Segment, position: int, header: BatchHeader, epoch_before: int
    ) -> bool:
        """Whether the next batch contradicts a new leader epoch that the checkpoint does not confirm.

        Of the epochs 3, 19, 3, the log must not keep 19, which would win an election. Of 3, 4, 1, only the
        last epoch can be corrupt.
        """
        epoch = header.partition_leader_epoch
        if self._known_epochs.epoch_at(header.base_offset) == epoch:
            return False
        successor = successor_of(self._segments, self._segments.index(segment), position + header.size)
        return successor is not None and epoch_before <= successor.partition_leader_epoch < epoch

    def _begin_epoch(self, epochs: EpochCache, header: BatchHeader, end: int) -> None:
        """Start a batch's epoch at `end`, the end of the batch before, or where the checkpoint says.

        Compaction may have left a gap between the two batches. Only the checkpoint knows an epoch that begins
        within that gap.
        """
        epoch = header.partition_leader_epoch
        if end < header.base_offset and self._known_epochs.epoch_at(header.base_offset) == epoch:
            self._keep_epochs_of_gap(epochs, end, header.base_offset, epoch)
        if epoch > epochs.latest:
            epochs.assign(epoch, end)

    def _with_corrected_epoch(
        self, segment: Segment, position: int, header: BatchHeader, epochs: EpochCache
    ) -> BatchHeader:
        """The header, corrected if the batch was synced and nothing but its epoch is wrong."""
        was_synced = header.base_offset < self._recovery_point
        contradicted = was_synced and contradicts(self._known_epochs, header)
        if not contradicted and header.partition_leader_epoch >= epochs.latest:
            return header
        if not self._epochs_settled:
            raise _EpochsContradictedError
        if not contradicted or header.base_offset != segment.next_offset:
            return header
        return correct_epoch(segment, position, header, self._known_epochs.epoch_at(header.base_offset))

    def _is_misplaced(self, segment: Segment, position: int, header: BatchHeader) -> bool:
        """Whether a batch has a wrong offset, or is synced and has a wrong epoch. No checksum covers them.

        A batch that begins past its predecessor's end follows a gap of compaction, or has a corrupt offset.
        The next batch decides. Suppose that the predecessor ends at 10, and this batch claims offset 74. If
        the next batch begins at 11, then 74 is corrupt. If the next batch begins at 75, the gap is real.
        """
        was_synced = header.base_offset < self._recovery_point
        adjoins_predecessor = header.base_offset == segment.next_offset
        if adjoins_predecessor and not was_synced:
            return False
        if was_synced and contradicts(self._known_epochs, header):
            return True
        if adjoins_predecessor:
            return False
        skips_recovery_point = segment.next_offset < self._recovery_point and not was_synced
        if skips_recovery_point and not self._config.compacts:
            return True  # without compaction, some batch ends exactly at the recovery point
        following = next(scan_valid(segment.file, position + header.size, segment.file.size()), None)
        if following is None:  # a wrong offset would lengthen the log, which would then win an election
            is_last = segment is self._segments[-1]
            if segment.next_offset >= self._recovery_point:
                return is_last and not self._may_have_gaps
            end_without_gap = segment.next_offset + header.last_offset_delta + 1
            return is_last and end_without_gap == self._recovery_point
        _, successor = following
        return segment.next_offset <= successor.base_offset < header.next_offset

    @staticmethod
    def _write_again(segment: Segment, offset: int) -> None:
        """Rewrite the segment from the batch at `offset`, so that the next sync covers it."""
        position = segment.locate(max(offset, segment.base_offset))
        while position < segment.size:
            piece = segment.file.read_at(position, min(_PIECE, segment.size - position))
            segment.file.write_at(position, piece)
            position += len(piece)

    def _drop_from(self, number: int, end: int, recovery_point: int) -> None:
        for segment in self._segments[number:]:
            size = segment.file.size()
            if size:
                self._note_loss(end, size, recovery_point)
            segment.file.close()
            for suffix in (LOG, *SEGMENT_INDEXES):
                self._storage.remove(segment.path(suffix))
            self._snapshots.remove(segment.base_offset)
        del self._segments[number:]

    def _note_loss(self, offset: int, size: int, recovery_point: int) -> None:
        before = self._recovered
        if before is not None:
            offset, size = before.offset, before.size + size
        self._recovered = Recovered(offset, size, was_synced=offset < recovery_point)
