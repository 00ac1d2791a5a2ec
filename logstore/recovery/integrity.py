"""Verifies a log's batches, and tracks which segments are corrupt.

The disk may change a batch at any time, so every read verifies what it returns. Only *fresh* batches are
trusted: those that were just verified and appended to the active segment. A follower that refuses a fresh
batch asks for the batch again, and that read verifies. A background scan, `scrub`, verifies the rest: the
batches of an earlier process, and each file whose reader has called `SegmentFile.report_damage`.

The checksum does not cover a batch's base offset and leader epoch. These must fit the neighbouring batches,
the segment and the epoch checkpoint. A closed segment must end where the next one begins: otherwise its end,
or a whole segment, is missing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, check_crc, read_header
from kafkawire.steps import take_while
from logstore.compaction.cleaned_segment import BatchReader
from logstore.content import LogContent
from logstore.disk.storage import File, StorageFullError
from logstore.recovery.epoch_evidence import (
    contradicts,
    correct_epoch,
    neighbours,
    observe_in_steps,
    predecessor_in,
)
from logstore.recovery.removed_files import restore_file
from logstore.recovery.salvage import find_anchored_batch
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.scan import MAX_VERIFIED_BATCHES, extend_run, scan_headers, scan_valid
from logstore.segments.segment import Segment, SegmentView
from logstore.segments.slices import LogSlice
from logstore.steps import LogSteps

MAX_VERIFIED_BYTES = 4 << 20
"""Limit of the bytes that a read verifies and returns. The first batch may be larger."""
_WINDOW_OF_SMALL_BATCHES = 1 << 20
"""The same limit for batches so small that MAX_VERIFIED_BATCHES ends the read earlier."""


class UnverifiedRange(msgspec.Struct):
    """The unverified bytes `start` to `end` of a segment, starting at a batch, and below `end_offset`.

    The last verified batch has the offsets from `previous` to before `next_offset`. `truncations` is the
    log's count of truncations when the verification began. `is_retry` marks a segment that counts as damaged
    already. It is verified again, because the damage may only have been a failed read.
    """

    segment: Segment
    end: int
    end_offset: int
    previous: int
    next_offset: int
    truncations: int
    start: int = 0
    is_retry: bool = False
    is_time_index_wrong: bool = False

    def restart_if_truncated(self, truncations: int) -> None:
        """Restart after a truncation, since `start` may now lie inside another batch."""
        if self.truncations != truncations:
            self.truncations = truncations
            self.restart()

    def restart(self) -> None:
        """Count all batches before `end` as unverified again."""
        self.start = 0
        self.previous = self.next_offset = self.segment.base_offset


class Integrity:
    """The verification state of a log.

    `unverified` has the unverified range by file. `damaged` has each corrupt segment's first unreadable
    offset, by base offset.
    """

    def __init__(self, content: LogContent, inherited: Iterable[Segment]) -> None:
        """`inherited` are the segments that were not verified when the log was opened."""
        self._content = content
        self.unverified: dict[File, UnverifiedRange] = {}
        self.damaged: dict[int, int] = {}
        self._epochs_refuted = False
        """Whether batches have shown that the epoch checkpoint is wrong."""
        self._mark_unverified(inherited)
        self.is_in_doubt = False
        """Whether a verification has a cause, and is no routine. The scrubber resets this."""
        self.fresh_from = max((span.end_offset for span in self.unverified.values()), default=0)
        """The offset from which the batches of the active segment are fresh."""
        self._end_when_aged = content.end_offset
        self._suspects = content.segments.files.suspects
        self._removed: list[Segment] = []
        """The segments whose open files have lost their names."""
        for segment in content.segments.all:
            if segment.hole is not None:
                self._mark_damaged(segment, segment.hole.offset)

    def expect_repairs(self) -> None:
        """Treat missing segment files and failed reads as damage from now on."""
        self._content.segments.files.is_repairable = True

    def watch(self, call_scrubber: Callable[[], None]) -> None:
        """Have `call_scrubber` called after each event that gives the scrubber work, in any thread.

        So the scrubber need not ask the other logs.
        """
        self._content.segments.files.call_scrubber = call_scrubber

    def call_scrubber(self) -> None:
        """Have the scrubber look at this log."""
        self._content.segments.files.call_scrubber()

    def _doubt(self) -> None:
        self.is_in_doubt = True
        self.call_scrubber()

    @property
    def has_fresh_batches(self) -> bool:
        """Whether `age` has work left."""
        return self.fresh_from < self._content.end_offset

    def age(self) -> None:
        """End the freshness of the batches that were in the log at the previous call.

        The caller calls at regular intervals, so a batch stays fresh for one to two intervals.
        """
        self.fresh_from = max(self.fresh_from, self._end_when_aged)
        self._end_when_aged = self._content.end_offset

    def end_freshness(self) -> None:
        """Have reads verify all batches so far, because a reader may have refused a fresh batch."""
        self._distrust(self._content.segments.active)

    def is_fresh(self, offset: int) -> bool:
        """Whether a read at `offset` is served without verification."""
        return offset >= self.fresh_from and offset >= self._content.segments.active.base_offset

    def _distrust(self, segment: Segment) -> None:
        self.fresh_from = max(self.fresh_from, segment.next_offset)

    def _take_suspects(self) -> None:
        """Have the reported files verified before all others."""
        if not self._suspects:
            return
        self._doubt()
        for segment in self._content.segments.all:
            if segment.file in self._suspects:
                self._distrust(segment)
                if segment.base_offset not in self.damaged:
                    self.unverified.pop(segment.file, None)
                    waiting = self.unverified
                    self.unverified = {}  # so that this segment comes first
                    self._mark_unverified((segment,))
                    self.unverified |= waiting
        self._suspects.clear()

    def _mark_unverified(self, segments: Iterable[Segment]) -> None:
        for segment in segments:
            if segment.size or segment.next_offset > segment.base_offset:
                base = segment.base_offset
                self.unverified[segment.file] = UnverifiedRange(
                    segment, segment.size, segment.next_offset, base, base, self._content.truncations
                )

    def mark_all_unverified(self) -> None:
        """Mark the whole log as unverified."""
        self._mark_unverified(self._content.segments.all)
        self._doubt()
        self.end_freshness()

    def retry_failed_reads(self) -> None:
        """Have the damaged segments verified again, if failed reads have counted as damage.

        A read may fail only for a while, as on a network disk. A segment that passes the new verification is
        intact, and needs no repair.
        """
        segments = self._content.segments
        if not segments.files.has_failed_reads:
            return
        self._doubt()
        for base_offset, offset in self.damaged.items():
            segment = segments.all[segments.holding(base_offset)]
            span = self.unverified.get(segment.file)
            can_resume = span is not None and (span.is_retry or span.next_offset == offset)
            if not can_resume:
                self._mark_unverified((segment,))
            if segment.hole is None and segment.file in self.unverified:
                self.unverified[segment.file].is_retry = True

    def _is_due(self, span: UnverifiedRange) -> bool:
        return span.is_retry or span.segment.base_offset not in self.damaged

    @property
    def needs_scrub(self) -> bool:
        """Whether `scrub` has unverified segments or leader epochs to check."""
        if self._suspects:
            self._take_suspects()
        if self._epochs_refuted or self._removed:
            return True
        return any(map(self._is_due, self.unverified.values()))

    @property
    def has_findings(self) -> bool:
        """Whether a batch or the leader epochs are known to be corrupt."""
        return bool(self.damaged or self._removed or self._suspects) or self._epochs_refuted

    @property
    def has_reports(self) -> bool:
        """Whether a reader has just named a corrupt file, which `scrub` verifies next."""
        return bool(self._suspects)

    @property
    def is_suspect(self) -> bool:
        """Whether the log has damage, or may have damage that the next verification finds."""
        return self.needs_scrub or bool(self.damaged)

    def forget(self, segments: Iterable[Segment]) -> None:
        """Drop the state of deleted segments."""
        for segment in segments:
            self.unverified.pop(segment.file, None)
            self.damaged.pop(segment.base_offset, None)

    def forget_deleted(self) -> None:
        """Drop the state of the segments that retention has deleted."""
        first = self._content.segments.first_offset
        self.forget([span.segment for span in self.unverified.values() if span.segment.base_offset < first])
        self.damaged = {base: offset for base, offset in self.damaged.items() if base >= first}

    def forget_truncated(self) -> None:
        """Drop the state of the batches that a truncation or a reset has removed."""
        content = self._content
        present = {segment.file for segment in content.segments.all}
        self.unverified = {file: span for file, span in self.unverified.items() if file in present}
        bases = {segment.base_offset for segment in content.segments.all}
        self.damaged = {
            base: offset
            for base, offset in self.damaged.items()
            if base in bases and offset < content.end_offset
        }
        self.fresh_from = min(self.fresh_from, content.end_offset)
        self._end_when_aged = min(self._end_when_aged, content.end_offset)

    def fits(self, header: BatchHeader, segment: Segment, position: int) -> bool:
        """Whether the unchecksummed fields of a batch fit its `position`.

        Corrects a wrong leader epoch. Raises StorageError.
        """
        in_segment = segment.base_offset <= header.base_offset <= header.last_offset < segment.next_offset
        return in_segment and (
            self.has_known_epoch(header) or self._resolve_epoch_conflict(header, segment, position)
        )

    def has_known_epoch(self, header: BatchHeader) -> bool:
        """Whether a batch has the known leader epoch of its offset."""
        return not contradicts(self._content.epochs, header)

    def _resolve_epoch_conflict(self, header: BatchHeader, segment: Segment, position: int) -> bool:
        """Whether only a leader epoch is wrong, in the batch or in the checkpoint; see `epoch_evidence`.

        A corrupt base offset shows as a wrong epoch too, if it moves the batch into another epoch's range. So
        the batch's epoch is corrected only if a neighbour or the segment's name confirms its offsets.
        """
        content = self._content
        number = content.segments.holding(segment.base_offset)
        before, successor = neighbours(content.segments.all, number, position, header)
        adjacent = [neighbour for neighbour in (before, successor) if neighbour is not None]
        if any(contradicts(content.epochs, neighbour) for neighbour in adjacent):
            self._epochs_refuted = True
            self._doubt()
            return True
        end = header.base_offset if before is None else before.next_offset
        start = header.next_offset if successor is None else successor.base_offset
        in_order = end <= header.base_offset and header.next_offset <= start
        adjoins_predecessor = before is not None and end == header.base_offset
        adjoins_successor = successor is not None and start == header.next_offset
        begins_segment = not position and header.base_offset == segment.base_offset
        has_right_offsets = in_order and (adjoins_predecessor or adjoins_successor or begins_segment)
        if has_right_offsets:
            correct_epoch(segment, position, header, content.epochs.epoch_at(header.base_offset))
        return has_right_offsets

    # Reading.

    def read_on(self, offset: int, max_bytes: int, up_to: int) -> LogSlice | None:
        """A verified read that begins where an earlier read has ended.

        An exact read scans headers to find its last batch, and `confirm` then goes over the same bytes. This
        read only estimates its size, and lets the verification find the last batch. Returns None in any
        doubt, and the caller then reads exactly. Raises StorageError.
        """
        segments = self._content.segments
        segment = segments.all[segments.holding(offset)]
        if (found := segment.estimate(offset, max_bytes)) is None:
            return None
        segments.keep_warm(segment)
        size, end, base_offset = self._loaded_prefix(found, segment) or self._valid_prefix(found, segment)
        if not size or base_offset != offset or end > up_to:
            return None
        segment.note_resume(end, found.position + size)
        return LogSlice(found.file, found.position, size, end, True)

    def confirm(self, found: LogSlice, offset: int) -> LogSlice:
        """Verify the result of a read at `offset`, and end it before the first corrupt batch.

        Raises KafkaError(CORRUPT_MESSAGE) if the first batch is corrupt; StorageError.
        """
        if found.size:
            segments = self._content.segments
            number = segments.holding(offset)
            while segments.all[number].file is not found.file:  # compaction may have emptied segments
                number += 1
            segment = segments.all[number]
            size, next_offset, base_offset = self._loaded_prefix(found, segment) or self._valid_prefix(
                found, segment
            )
            if not size or (base_offset < offset and not _contains(segment, found.position, offset)):
                self._mark_damaged(segment, max(offset, segment.base_offset))
                raise _damaged(offset)
            found = LogSlice(found.file, found.position, size, next_offset, is_old=True)
            if base_offset <= offset:
                return found
        self._confirm_gap(offset, found)
        return found

    def _loaded_prefix(self, found: LogSlice, segment: Segment) -> tuple[int, int, int] | None:
        """As `_valid_prefix`, if a load has verified the batches and left no doubt. Raises WouldWait."""
        if segment.file.is_warm(found.position):
            return None
        size = min(found.size + BATCH_OVERHEAD, segment.size - found.position)
        segment.file.expect(found.position, size)
        run, epochs = segment.file.take_run(found.position, size), self._content.epochs
        if run is None:
            return None
        first_offset = run.base_offsets[0]
        if first_offset < segment.base_offset or run.epoch != epochs.epoch_at(first_offset):
            return None
        limit = min(segment.next_offset, epochs.end_offset_for(run.epoch, segment.next_offset).end_offset)
        for end, next_offset in reversed(run.ends):
            if end <= found.size and next_offset <= limit:
                return end, next_offset, first_offset
        return None

    def _valid_prefix(self, found: LogSlice, segment: Segment) -> tuple[int, int, int]:
        """Verify the batches of `found`, up to the first corrupt batch.

        Returns the size of the valid batches, their end offset, and the first batch's base offset. One more
        header is read behind the slice, because only a successor shows that a base offset is too high.
        """
        size = found.size if found.size <= _WINDOW_OF_SMALL_BATCHES else _window(found)
        data = found.file.read_at(found.position, size + BATCH_OVERHEAD)
        view = memoryview(data)[:size]
        epochs = self._content.epochs
        base_offset = -1
        ends = [(0, -1)]  # the end position and the end offset of each valid batch, after this first entry
        while len(data) - (position := ends[-1][0]) >= BATCH_OVERHEAD:
            try:
                header = read_header(data, position)
            except KafkaError:
                break
            if not position:
                base_offset = header.base_offset
            elif header.base_offset < ends[-1][1]:
                ends.pop()  # this batch or its predecessor has a wrong offset
                break
            is_at_limit = position == size or len(ends) > MAX_VERIFIED_BATCHES
            if is_at_limit or not check_crc(view, position, header):
                break
            if not self.fits(header, segment, found.position + position):
                break
            ends.append((position + header.size, header.next_offset))
            if ends[-1][0] < size:
                epoch = epochs.epoch_at(header.base_offset)
                limit = min(segment.next_offset, epochs.end_offset_for(epoch, segment.next_offset).end_offset)
                extend_run(ends, view, epoch, limit, MAX_VERIFIED_BATCHES + 1)
        return (*ends[-1], base_offset)

    def _confirm_gap(self, offset: int, found: LogSlice) -> None:
        """Check that a gap at `offset` comes from compaction, and not from a corrupt header.

        Verifies the batches from the last index entry before `offset` to the batch found.
        """
        segments = self._content.segments
        for segment in segments.all[segments.holding(offset) :]:
            try:
                if self._holds_next_batch(segment, offset, found):
                    return
            except KafkaError as error:
                self._mark_damaged(segment, max(offset, segment.base_offset))
                raise _damaged(offset) from error

    def _holds_next_batch(self, segment: Segment, offset: int, found: LogSlice) -> bool:
        """Whether the batch after `offset` is in this segment; raises KafkaError if it is corrupt."""
        has_found_batch = segment.file is found.file
        if has_found_batch:
            end = found.position
        elif found.size:  # the read has passed this whole segment
            end = segment.size
        else:
            end = segment.locate(offset)
        if end:
            self._confirm_before(segment, offset, end)
        if not has_found_batch and end == segment.size and self._needs_whole_end(segment):
            raise _damaged(offset)
        if not found.size and end < segment.size:
            self._confirm_unread(segment, offset, end)
            return True
        return has_found_batch

    def _needs_whole_end(self, segment: Segment) -> bool:
        """Whether a segment's batches must reach the next segment. Compaction keeps the last batch."""
        content = self._content
        return segment is not content.segments.active and segment.next_offset > content.local_start

    def _confirm_before(self, segment: Segment, offset: int, end: int) -> None:
        """Check that no batch before position `end` contains `offset`."""
        reached, after = segment.position_before(offset), segment.base_offset
        for position, header in scan_valid(segment.file, reached, end):
            is_in_order = after <= header.base_offset <= header.last_offset < offset
            if not self.fits(header, segment, position) or not is_in_order:
                break
            reached, after = position + header.size, header.next_offset
        if reached < end:
            raise _damaged(offset)

    def _confirm_unread(self, segment: Segment, offset: int, position: int) -> None:
        """Verify the batch at `position`, whose header says that it exceeds the read at `offset`."""
        found = next(scan_valid(segment.file, position, segment.size), None)
        if found is None or not self.fits(found[1], segment, found[0]):
            raise _damaged(offset)

    def _mark_damaged(self, segment: Segment, offset: int) -> None:
        known = self.damaged.get(segment.base_offset, offset)
        # Damage below the log start needs no repair, and must not hide later damage in its segment.
        is_known_deleted = known < self._content.local_start <= offset
        self.damaged[segment.base_offset] = offset if is_known_deleted else min(known, offset)
        self._doubt()
        self._distrust(segment)

    def unreadable(self, offset: int) -> KafkaError:
        """Record a failed lookup of `offset`, and return the error to raise."""
        segments = self._content.segments
        self._mark_damaged(segments.all[segments.holding(offset)], offset)
        return _damaged(offset)

    def refuse_transactions(self, start: int, end: int) -> None:
        """Raise KafkaError(CORRUPT_MESSAGE) if [start, end) has transactional records; StorageError.

        The caller knows that damage may hide their abort marker, so they must not pass for committed.
        """
        while start < end:
            found = self._content.segments.read_closed(start, MAX_VERIFIED_BYTES, end, True)
            if not found.size:
                break
            for _, header in scan_headers(found.file, found.position, found.position + found.size):
                if header.is_transactional and not header.is_control:
                    raise _unknown_outcome(header.base_offset)
            start = max(start + 1, found.next_offset)

    # Background verification.

    def check_file(self, checked: SegmentView) -> bool:
        """Notice a file that is missing or short, without a read. Raises StorageError.

        Returns True for a newly missing file that is still open. `scrub` writes that file again.
        """
        segments = self._content.segments
        segment = segments.all[segments.holding(checked.base_offset)]
        if segment is not checked:  # deleted or replaced meanwhile
            return False
        storage, file = segments.files.storage, segment.file
        stamp = storage.stamp(file.path)
        if stamp is None and (segment in self._removed or not storage.exists(self._content.directory)):
            return False
        if stamp is None and file.keep_removed():
            self._removed.append(segment)
            self._doubt()
            return True
        looks_short = stamp is None or stamp[1] < segment.size  # a stamp's second item is the size
        if looks_short and file.size() < segment.size:
            self._mark_damaged(segment, segment.next_offset - 1)
        return False

    def scrub(self, chunk: int) -> LogSteps[None]:
        """Verify the rest of one unverified segment, `chunk` bytes per step. Raises StorageError."""
        while self._removed:
            try:
                with contextlib.suppress(StorageFullError):  # the next `check_file` finds the file again
                    if self._removed[0] in self._content.segments.all:
                        yield from restore_file(self._content, self._removed[0])
            finally:
                del self._removed[0]
        self._take_suspects()
        if self._epochs_refuted:
            yield from self._find_epochs()
        files = {segment.file for segment in self._content.segments.all}
        self.unverified = {file: span for file, span in self.unverified.items() if file in files}
        for span in self.unverified.values():
            if self._is_due(span):
                layout = self._layout
                with contextlib.closing(self._scrub_range(span, chunk)) as steps:
                    for step in steps:
                        yield step
                        if self._layout != layout or self._content.segments.has_deleted(span.segment):
                            return  # the file may be closed; the next scan continues
                return

    @property
    def _layout(self) -> tuple[int, int, str | None]:
        """A value that changes when segments are truncated or replaced."""
        content = self._content
        return content.truncations, content.replacements, content.failure

    def _find_epochs(self) -> LogSteps[None]:
        """Rebuild the leader epochs from the batches."""
        content = self._content

        def state() -> object:
            return self._layout, content.segments.first_offset, content.epochs.entries

        before = state()
        observing = observe_in_steps(content.segments.all, content.epochs)
        done = yield from take_while(observing, lambda: state() == before)
        if done is None:
            return  # the next scan restarts
        evidence = done.result
        self._epochs_refuted = False
        if evidence.refutes_known:
            content.replace_epochs(evidence.epochs())

    def _scrub_range(self, span: UnverifiedRange, chunk: int) -> LogSteps[None]:
        segment = span.segment
        span.restart_if_truncated(self._content.truncations)
        reader = BatchReader(segment, span.start, chunk)
        # The batch at `span.end` is read too: only a successor shows that a base offset is too high.
        while reader.position <= span.end and reader.position < segment.size:
            try:
                header, _ = yield from reader.next()
            except KafkaError:
                header = None
            if header is None or not self.fits(header, segment, reader.position - header.size):
                self._end_scrub(span, span.next_offset)
                return
            if header.base_offset < span.next_offset:
                self._end_scrub(span, span.previous)  # this batch or its predecessor has a wrong offset
                span.restart()  # so that readers verify the predecessor
                return
            if header.largest_timestamp > segment.largest_timestamp[0]:
                span.is_time_index_wrong = True  # a search by time would pass over this batch
            span.previous = span.next_offset
            span.next_offset = header.next_offset
            span.start = reader.position
            yield None
        is_short = reader.position >= segment.size and span.next_offset < segment.next_offset
        if is_short and self._needs_whole_end(segment):
            self._end_scrub(span, span.next_offset)
            span.restart()  # an unverified read ends with its last batch, and not with the segment
        elif self.unverified.get(segment.file) is span:  # unless it was marked unverified again
            del self.unverified[segment.file]
            self._end_scrub(span, None)
            if span.is_time_index_wrong:
                with contextlib.suppress(KafkaError):  # new damage, which the segment reports itself
                    segment.rebuild_indexes()
                self._content.segments.keep_warm(segment)

    def _end_scrub(self, span: UnverifiedRange, damaged_at: int | None) -> None:
        """Record the result of a verification. The result of a retry replaces the earlier finding."""
        if span.is_retry:
            span.is_retry = False
            self.damaged.pop(span.segment.base_offset, None)
        if damaged_at is not None:
            self._mark_damaged(span.segment, damaged_at)

    def readable_from(self) -> int | None:
        """An offset after all known damage, from which the log can be read. None if nothing is unreadable.

        The offset follows the damage closely, unless a corrupt header hides the next batches. Raises
        StorageError.
        """
        content = self._content
        offset = max(self.damaged.values(), default=-1)
        if offset < content.local_start:
            return None
        segment, distance = content.segments.all[content.segments.holding(offset)], 1
        while (probed := offset + distance) < segment.next_offset:
            with contextlib.suppress(KafkaError):
                found = segment.read(probed, 1, segment.next_offset, True)
                size, _, base_offset = self._valid_prefix(found, segment) if found.size else (0, -1, -1)
                if size:
                    return max(offset + 1, min(probed, base_offset))
            distance *= 2
        return segment.next_offset

    # Repairing other replicas.

    def salvage(self, offset: int) -> LogSlice:
        """The intact batch that begins at `offset`, although a corrupt header nearby fails each read.

        Raises KafkaError(CORRUPT_MESSAGE) if there is no such batch; StorageError.
        """
        segments = self._content.segments
        segment = segments.all[segments.holding(offset)]
        position = find_anchored_batch(segment, offset)
        found = None if position is None else next(scan_valid(segment.file, position, segment.size), None)
        if found is not None and self.has_known_epoch(header := found[1]):
            return LogSlice(segment.file, found[0], header.size, header.next_offset)
        raise _damaged(offset)

    def aborted(self, start: int, end: int) -> list[AbortedTransaction]:
        """The aborted transactions whose markers lie in [start, end), for a replica that copies this range.

        Raises KafkaError(CORRUPT_MESSAGE) if a corrupt batch may hide a transaction's start.
        """
        found = [
            aborted for aborted in self._content.segments.aborted_from(start) if aborted.last_offset < end
        ]
        if gap := self._content.producers.gap:
            for aborted in found:
                if aborted.first_offset < gap.end and aborted.last_offset >= gap.start:
                    raise _unknown_outcome(aborted.first_offset)
        return found


def _contains(segment: Segment, position: int, offset: int) -> bool:
    """Whether the valid batch at `position`, which begins before `offset`, really has that offset.

    Only the predecessor shows that a base offset is too low. Raises StorageError.
    """
    header = read_header(segment.file.read_at(position, BATCH_OVERHEAD))
    before = predecessor_in(segment, position, header)
    return offset < header.next_offset and (before is None or before.next_offset <= header.base_offset)


def _window(found: LogSlice) -> int:
    """The bytes of a large slice that one read verifies, by the size of the first batch."""
    try:
        first = read_header(found.file.read_at(found.position, BATCH_OVERHEAD)).size
    except KafkaError:
        return 0
    window = min(max(first * MAX_VERIFIED_BATCHES, _WINDOW_OF_SMALL_BATCHES), MAX_VERIFIED_BYTES)
    return min(found.size, max(window, first))


def _unknown_outcome(offset: int) -> KafkaError:
    return KafkaError(
        ErrorCode.CORRUPT_MESSAGE, f"a damaged batch may hide the end of the transaction at offset {offset}"
    )


def _damaged(offset: int) -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {offset} is damaged")
