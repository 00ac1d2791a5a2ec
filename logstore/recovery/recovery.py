"""Opens a log, and recovers it after an unclean stop.

Recovery walks through all segments from the recovery point's segment on. It rebuilds their indexes, the
epochs, the producers' state and the aborted transactions, from the recovery checkpoint on if that is valid
(see `resuming`).

Damage below the recovery point is never cut. Above that point, it may be a torn write. For example, a log
ends at 900, and its recovery point is 500:

- A bad batch at 300 was once synced, and perhaps acknowledged. It awaits its repair.
- A bad batch at 899 is cut, since nothing intact follows.
- A bad batch at 700 stays, and bars the log until a replica fills the hole, or the hole ends the log.

A log that promises syncs is rewritten from its recovery point. After a failed sync the page cache looks
intact, but no later sync would write it (Rebello et al., ATC'20). Source: Kafka's `LogLoader` and
`LogSegment.recover`.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import msgspec

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader
from logstore.checkpoints import have_epochs_checksum, read_epochs, write_epochs
from logstore.compaction.purges import Purges, stored_purge
from logstore.compaction.swap import finish_swap
from logstore.config import LogConfig
from logstore.disk.files import ENTRIES, INCOMPLETE_SNAPSHOTS, LEFTOVERS, LOG, SEGMENT_INDEXES, offset_in_name
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.epochs import NO_EPOCH, EpochCache, EpochStart
from logstore.manifest import Listing, marked_first, read_manifest
from logstore.producers.expiry import expiry_at
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import note_found
from logstore.producers.snapshots import BATCHES_PER_SNAPSHOT, SnapshotFiles
from logstore.recovery.absence import Expected
from logstore.recovery.checkpoint import read_checkpoint
from logstore.recovery.resuming import resume
from logstore.recovery.state import EpochsOfBatches, ProducerReplay, is_outdated, is_refuted
from logstore.segments.abort_check import AbortCheck
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.damage import Damage, add_damage
from logstore.segments.index import CorruptIndexError
from logstore.segments.outdated_entries import are_entries_outdated
from logstore.segments.scan import scan_headers
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFiles
from logstore.segments.walk import NO_LIMIT, Batch, Found, LogFacts, damage_of, walk_here, walk_unloaded
from logstore.steps import run

_PIECE = 1 << 20


class Recovered(NamedTuple):
    """The data that recovery dropped: `size` bytes from `offset` on."""

    offset: int
    size: int
    was_synced: bool
    """True if `offset` is below the recovery point.

    The disk has then lost synced, perhaps acknowledged, records.
    """


BeforeCut = Callable[[Recovered, Iterator[Batch]], None]
"""Takes a loss that recovery is about to cause or accept, and the intact batches among the lost bytes."""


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
    torn_from: int | None = None
    """See `LogSyncState`."""
    verified_last: BatchHeader | None = None
    """The last batch whose checksum recovery has verified."""
    witnessed_to: int = NO_LIMIT
    """The base offset of the last batch, if nothing confirms that batch's new epoch or its gap."""


class LogLoader:
    """Opens the log in one directory; used once. `identity` is that of `SegmentFiles`."""

    def __init__(
        self, storage: Storage, directory: str, config: LogConfig, now_ms: int, identity: bytes = b""
    ) -> None:
        self._storage = storage
        self._directory = directory
        self._config = config
        self._now_ms = now_ms
        self._snapshots = SnapshotFiles(storage, directory)
        files = SegmentFiles(storage, directory, identity)
        files.keeps_entries = config.keeps_entries
        files.renews_side_files = config.renews_side_files
        self._segments: list[Segment] = []
        self._log = LoadedLog(
            files=files,
            segments=self._segments,
            epochs=EpochCache(),
            producers=ProducerStates(),
            recovered=None,
            unsynced=[],
            inherited=[],
        )
        self._facts = LogFacts(EpochCache(), config.compacts, 0, 0)
        """Its `known_to` is the recovery point."""
        self._epochs = EpochsOfBatches(self._log.epochs, self._facts, 0)
        self._expiry = expiry_at(now_ms, config)
        self._batches_since_snapshot = 0
        self._expected = Expected(None, 0, None)

    def begin(self) -> LoadedLog:
        """Create a log in a new, empty directory. Raises StorageError."""
        self._segments.append(self._open(0))
        if self._config.keeps_entries:
            self._storage.open(self._segments[0].path(ENTRIES), create=True).close()
        return self._log

    def load(
        self, recovery_point: int, *, clean: bool, log_start: int, start_is_exact: bool, before_cut: BeforeCut
    ) -> LoadedLog:
        """See `Log.open`; raises StorageError."""
        log = self._log
        segments = self._segments
        self._storage.make_directory(self._directory)
        log.listing = read_manifest(self._storage, self._directory)
        known = read_epochs(self._storage, self._directory)
        may_be_tiered = self._config.remote_storage_enable or self._config.remote_log_delete_on_disable
        removed_to = log_start if start_is_exact and not may_be_tiered else self._removed_to(known)
        self._expected = Expected(log.listing, log_start, removed_to)
        # A power loss never removes the first segment. Its absence is damage, and no torn write, so it
        # counts as synced. The entries have a second copy of an earlier recovery point.
        lost_start_to = self._open_segments()
        synced = max(recovery_point, lost_start_to, segments[-1].entries.stored().recovery_point)
        may_have_gaps = self._config.compacts or bool(log.purged_to)
        self._facts = LogFacts(
            epochs=EpochCache(known or ()),
            may_have_gaps=may_have_gaps,
            start_offset=self._expected.start,
            known_to=synced,
            have_epochs_checksum=bool(known) and have_epochs_checksum(self._storage, self._directory),
        )

        is_trusted = clean and self._load_last(recovery_point)
        first = self._load_closed(NO_LIMIT if is_trusted else synced)
        log.inherited = segments[:] if is_trusted else segments[:first]
        self._remove_outdated_entries(first)
        if known is not None and self._are_epochs_wrong(segments[-1].next_offset if is_trusted else synced):
            known = None
            self._facts = self._facts._replace(epochs=EpochCache())
        for segment in segments[:first]:
            self._confirm_aborts(segment)
        end = segments[first].next_offset if is_trusted else segments[first].base_offset
        self._derive_state(known, end)
        if is_trusted and not self._confirm_last_aborts():
            self._derive_producers(end)
        if not is_trusted:
            self._recover(first, before_cut)
        elif not recovery_point and self._expected.lacks_last_segment(segments[-1]):
            self._note_loss(0, iter(()), before_cut)
        segments[-1].file.unshare()
        self._store_epochs(known or [], clean=clean)
        self._snapshots.prune(segment.base_offset for segment in segments)
        log.producers.incomplete |= log.epochs.is_guessed
        log.producers.expire(self._expiry)
        return log

    # Files.

    def _removed_to(self, epochs: list[EpochStart] | None) -> int | None:
        """The offset up to which retention has removed segments, if the log has lost its manifest.

        The file `<offset>.first` has that offset. The first leader epoch shows the removals from the time
        before the log had such a file.
        """
        if self._log.listing is not None or not self._config.keeps_manifest:
            return None
        marked = marked_first(self._storage.list(self._directory))
        return max(marked, epochs[0].start_offset if epochs else 0)

    def _open_segments(self) -> int:
        """Open the segments. An empty segment takes the place of a lost one.

        Returns the end of the lost first segments, or 0.
        """
        finish_swap(self._storage, self._directory)
        log = self._log
        expected = self._expected
        names = self._storage.list(self._directory)
        log.purged_to = stored_purge(names)
        if log.purged_to is None and expected.purged_to is not None:
            log.purged_to = expected.purged_to
            Purges(self._storage, self._directory, None).store(expected.purged_to)
        if marks := _offsets_in(names, INCOMPLETE_SNAPSHOTS):
            self._snapshots.remove_incomplete(marks)
        bases = sorted({*_offsets_in(names, LOG), *_offsets_in(names, ENTRIES)})
        missing = expected.missing_first_segment(bases)
        if missing is not None:
            bases.insert(0, missing)
        self._segments += (self._open(base) for base in bases or [expected.start])
        self._segments[:] = expected.with_lost_segments(self._segments, self._open)
        kept = {None, *(segment.base_offset for segment in self._segments)}
        for name in names:
            is_orphan = any(offset_in_name(name, suffix) not in kept for suffix in SEGMENT_INDEXES)
            if is_orphan or name.endswith(LEFTOVERS):
                self._storage.remove(f"{self._directory}/{name}")
        if missing is None and not (len(bases) > 1 and expected.was_short(bases[0])):
            return 0
        return next((segment.base_offset for segment in self._segments[1:] if segment.file.size()), bases[-1])

    def _open(self, base_offset: int) -> Segment:
        return Segment(
            self._log.files, base_offset, interval=self._config.index_interval_bytes, now_ms=self._now_ms
        )

    def _load_last(self, recovery_point: int) -> bool:
        """Whether the last segment is as a clean stop leaves it: indexed, and synced to its end."""
        last = self._segments[-1]
        with contextlib.suppress(CorruptIndexError, KafkaError):
            has_batches = last.file.size() > 0
            is_whole = last.load_last() if has_batches else last.entries.is_unwritten()
            return is_whole and recovery_point in (0, last.next_offset)
        return False

    def _load_closed(self, synced: int) -> int:
        """Load the closed segments that end below `synced`, and return their number.

        A recovery point at a segment's very end does not cover the indexes that were saved after that sync.
        """
        for number, segment in enumerate(self._segments[:-1]):
            if (end := self._segments[number + 1].base_offset) >= synced:
                return number
            segment.load_closed(end)
            # In a log without a manifest only empty files are examined here. The scrubber finds the rest.
            self._expected.check(segment, is_examined=self._config.keeps_manifest or not segment.size)
        return len(self._segments) - 1

    # Side files that may be older than their segments.

    def _remove_outdated_entries(self, first: int) -> None:
        """Examine the entries from which this start takes the log's state. A repair examines the others."""
        if not self._config.keeps_entries:
            return
        segments = self._segments
        for number, segment in enumerate(segments):
            if number >= first - 1 or segment.aborted.is_unconfirmed or segment.aborted.is_lost:
                limit = segments[number + 1].base_offset if segment is not segments[-1] else NO_LIMIT
                if run(are_entries_outdated(segment, self._facts, limit)):
                    segment.entries.remove_outdated()

    def _are_epochs_wrong(self, synced: int) -> bool:
        """Whether the batches refute the checkpoint. Without a checksum, it may also be corrupt."""
        facts = self._facts
        loaded = self._log.inherited
        others = self._segments[len(loaded) :]
        may_be_corrupt = bool(facts.epochs.entries) and not facts.have_epochs_checksum
        is_wrong = may_be_corrupt and is_refuted(facts.epochs, facts.known_to, loaded, others)
        # Without entries, the search for the last synced batch would read a segment twice at each recovery.
        is_wrong = is_wrong or is_outdated(
            facts, synced, loaded, others if self._config.keeps_entries else ()
        )
        for segment in self._segments[: min(len(loaded), len(self._segments) - 1)]:
            segment.release()
        return is_wrong

    def _confirm_aborts(self, segment: Segment) -> bool:
        """Compare an unconfirmed transaction index with the markers. False if the index is now lost.

        Before a log has a manifest, nothing could confirm that a segment has no aborts.
        """
        index = segment.aborted
        if not index.is_unconfirmed or index.is_lost or not self._config.keeps_manifest:
            return True
        check = AbortCheck(segment)
        for found in walk_here(segment, self._facts, headers_only=True):
            check.note(found)
        if not check.disagrees and not (check.may_hide_marker and not index):
            return True
        segment.aborted = AbortedTransactions(is_lost=True)
        with contextlib.suppress(StorageFullError):
            segment.save_aborted()
        return False

    def _confirm_last_aborts(self) -> bool:
        """As `_confirm_aborts` for the last segment, which no manifest describes.

        Only a log with transactional producers pays for that at its start. The verification covers the rest.
        """
        last = self._segments[-1]
        has_markers = any(producer.coordinator_epoch != NO_EPOCH for producer in self._log.producers)
        return not (has_markers or last.aborted) or self._confirm_aborts(last)

    # State.

    def _derive_state(self, known: list[EpochStart] | None, end: int) -> None:
        """Get the epochs and the producers of the loaded segments, which end at `end`."""
        log = self._log
        self._epochs = EpochsOfBatches(log.epochs, self._facts, self._segments[0].base_offset)
        if known is None:
            run(self._epochs.read(log.inherited))
        else:
            log.epochs = EpochCache(known)
            log.epochs.truncate_end(end)
            self._epochs = EpochsOfBatches(log.epochs, self._facts, end)
        self._derive_producers(end)

    def _derive_producers(self, end: int) -> None:
        replay = ProducerReplay(self._snapshots, self._facts, self._expiry)
        self._log.producers = run(replay.derive(self._log.inherited, end))

    def _store_epochs(self, known: list[EpochStart], *, clean: bool) -> None:
        """Bring the checkpoint up to date, or leave that to the log's next sync.

        A checkpoint may wait if it lacks only the epochs of unsynced batches, as it does in a running log.
        Two syncs for each log would slow a start.
        """
        epochs = self._log.epochs
        epochs.truncate_end(self._segments[-1].next_offset)
        entries = epochs.entries
        promises_syncs = self._config.flush_messages == 1
        may_have_failed_to_sync = self._config.relies_on_syncs and not clean
        if epochs.is_guessed or (entries == known and not may_have_failed_to_sync):
            return
        is_unsynced = (entry.start_offset >= self._facts.known_to for entry in entries[len(known) :])
        self._log.epochs_unsaved = True
        if clean or promises_syncs or entries[: len(known)] != known or not all(is_unsynced):
            with contextlib.suppress(StorageFullError):  # another recovery would find the same epochs
                checksum = self._config.checksums_epochs
                write_epochs(self._storage, self._directory, entries, durable=True, with_checksum=checksum)
                self._log.epochs_unsaved = False

    # Recovery.

    def _recover(self, first: int, before_cut: BeforeCut) -> None:
        """Verify the segments from number `first` on, and cut what cannot stay."""
        log = self._log
        segments = self._segments
        for segment in segments[first:]:
            segment.clear()
        self._skip_to_checkpoint(first)
        self._snapshots.remove_after(segments[first].next_offset)
        last = self._count_batches(first)
        stored = segments[last].entries.stored()
        self._cut_behind(last, before_cut)
        if self._config.keeps_entries and stored.is_complete and not segments[last].damage:
            _enter_again(segments[last], stored.end_position)
        if self._config.relies_on_syncs:
            for segment in segments[first:]:
                _write_again(segment, self._facts.known_to)
        active = segments[-1]
        if active.damage and active.damage[-1].end == active.next_offset:
            self._begin_segment(active.next_offset)  # only a segment's name can tell where a hole ends
            segments.append(self._open(active.next_offset))
        for segment in segments[first:-1]:
            log.unsynced += segment.save()
            segment.seal()

    def _skip_to_checkpoint(self, number: int) -> None:
        """Set a segment to its valid checkpoint, if it has one."""
        log = self._log
        segment = self._segments[number]
        limit = NO_LIMIT if segment is self._segments[-1] else self._segments[number + 1].base_offset
        found = None if log.producers.incomplete else read_checkpoint(self._storage, self._directory)
        if not found or found.base_offset != segment.base_offset or found.spans[-1].next_offset > limit:
            return
        resumed = resume(segment, found, self._facts.epochs, self._facts.known_to)
        if resumed is None or resumed.epochs[0].epoch < log.epochs.latest:
            segment.clear()
            return
        for epoch, start_offset in resumed.epochs:
            log.epochs.assign(epoch, start_offset)
        log.producers = resumed.producers
        self._epochs = EpochsOfBatches(log.epochs, self._facts, segment.next_offset)

    def _count_batches(self, first: int) -> int:
        """Add the segments' batches to the log's state. Returns the number of the segment in which it ends.

        Unsynced damage waits for the next intact batch, which decides whether the log goes on behind it.
        """
        synced = self._facts.known_to
        epoch = self._log.epochs.latest
        waiting: list[tuple[int, Found]] = []
        last = first
        for number in range(first, len(self._segments)):
            for found in self._findings(number, epoch, is_strict=self._config.keeps_entries):
                if isinstance(found, Damage) and found.start < synced < found.end:
                    last = self._count(last, number, found._replace(end=synced))
                    waiting.append((number, found._replace(start=synced, position=found.end_position)))
                    continue
                if isinstance(found, Batch):
                    epoch = found.header.partition_leader_epoch
                if found.end > synced and damage_of(found) is not None:
                    waiting.append((number, found))
                    continue
                if waiting:
                    has_hole = any(isinstance(finding, Damage) for _, finding in waiting)
                    hides_epoch_start = has_hole and self._epochs.is_unexplained(found.start, epoch)
                    if hides_epoch_start or not self._config.keeps_entries:
                        return last
                    self._log.producers.incomplete = True
                    if self._log.torn_from is None:
                        self._log.torn_from = max(waiting[0][1].start, synced)
                    for its_number, damaged in waiting:
                        last = self._count(last, its_number, damaged)
                    waiting.clear()
                last = self._count(last, number, found)
            if not waiting:
                last = self._enter(last, min(number + 1, len(self._segments) - 1))
        return last

    def _findings(self, number: int, epoch: int, *, is_strict: bool) -> Iterator[Found]:
        following = self._segments[number + 1] if number + 1 < len(self._segments) else None
        return walk_unloaded(self._segments[number], self._facts, epoch, following, is_strict=is_strict)

    def _enter(self, last: int, number: int) -> int:
        """Go on from the segment `last` to the segment `number`."""
        if number > last:
            self._begin_segment(self._segments[number].base_offset)
        return number

    def _begin_segment(self, base_offset: int) -> None:
        if not self._log.producers.incomplete:
            self._log.unsynced.append(self._snapshots.save(base_offset, self._log.producers))

    def _count(self, last: int, number: int, found: Found) -> int:
        """Add a finding to the state of the log and of the segment `number`, which is returned."""
        log = self._log
        segment = self._segments[self._enter(last, number)]
        if (damage := damage_of(found)) is not None:
            add_damage(segment.damage, damage)
        log.verified_last = None
        log.witnessed_to = NO_LIMIT
        if isinstance(found, Damage):
            segment.note_hole(found)
        else:
            header = found.header
            if not found.has_entry and (
                found.start > segment.next_offset
                or self._epochs.is_unexplained(found.start, header.partition_leader_epoch)
            ):
                log.witnessed_to = found.start
            segment.note(header.size, header.next_offset, header.largest_timestamp)
            log.verified_last = None if found.is_lost else header
        self._epochs.note(found)
        if (aborted := note_found(log.producers, found, self._facts, self._expiry)) is not None:
            segment.aborted.append(aborted)
        self._batches_since_snapshot += 1
        is_snapshot_due = self._batches_since_snapshot >= max(BATCHES_PER_SNAPSHOT, len(log.producers))
        if is_snapshot_due and not log.producers.incomplete:
            self._batches_since_snapshot = 0
            with contextlib.suppress(StorageError):  # then a truncation takes longer
                self._snapshots.save(found.end, log.producers)
        return number

    def _cut_behind(self, last: int, before_cut: BeforeCut) -> None:
        """Fit the files to the counted batches, and drop the segments after number `last`."""
        segments = self._segments
        end = self._segments[last]
        size = sum(max(0, segment.file.size() - segment.size) for segment in segments[last:])
        lacks_segments = last == len(segments) - 1 and self._expected.lacks_last_segment(end)
        if size or lacks_segments:
            rest = (
                found
                for number in range(last, len(segments))
                for found in self._findings(number, NO_EPOCH, is_strict=False)
                if isinstance(found, Batch) and not found.is_lost
            )
            self._note_loss(size, rest, before_cut, last)
        for segment in reversed(segments[last + 1 :]):
            segment.file.close()
            for suffix in (ENTRIES, LOG, *SEGMENT_INDEXES):
                self._storage.remove(segment.path(suffix))
        del segments[last + 1 :]
        if size or end.entries.saved_from(end.size, 1):
            end.entries.truncating(end.size, min(self._facts.known_to, end.next_offset))()
        for segment in segments[len(self._log.inherited) :]:
            if segment.file.size() != segment.size:
                segment.truncate_file()

    def _note_loss(self, size: int, rest: Iterator[Batch], before_cut: BeforeCut, last: int = -1) -> None:
        end = self._segments[last].next_offset
        self._log.recovered = Recovered(end, size, was_synced=end < self._facts.known_to)
        before_cut(self._log.recovered, rest)


def _offsets_in(names: Sequence[str], suffix: str) -> list[int]:
    return [offset for name in names if (offset := offset_in_name(name, suffix)) is not None]


def _enter_again(segment: Segment, position: int) -> None:
    """Give the recovered batches from `position` on the entries that the last process had not saved."""
    for at, header in scan_headers(segment.file, position, segment.size):
        segment.entries.add(
            at, segment.file.read_at(at, header.size if header.is_control else BATCH_OVERHEAD)
        )
    segment.entries.forget_from(segment.size)  # the first batch of this process continues nothing


def _write_again(segment: Segment, offset: int) -> None:
    """Rewrite the segment from shortly before `offset`, so that the next sync covers it."""
    if offset >= segment.next_offset:
        return
    for position in range(segment.indexes.offsets.floor(offset).position, segment.size, _PIECE):
        segment.file.write_at(position, segment.file.read_at(position, min(_PIECE, segment.size - position)))
