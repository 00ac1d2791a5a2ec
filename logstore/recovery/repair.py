"""Repairs a damaged segment from other replicas, and lifts the bar of a repaired log.

A repair is a generator. Beside its steps it yields a `Wanted` for each range that it needs, and the caller
offers it the batches of one replica after the other. The new segment is swapped in like a compacted segment.

`repair_segment` keeps the local batches, and takes only uncompacted copies. Each replica compacts by itself,
so any other copy could bring back a deleted key. For example, our first segment has a=1, and our damaged
second segment has the tombstone of `a`. The source has dropped both. With the source's second segment, our
log would say a=1 for ever. `replace_compacted` therefore takes all compacted segments from one source.
"""

import contextlib
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Generator
from operator import attrgetter
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.batches.rewriter import empty_batch, placeholder_at
from kafkawire.errors import KafkaError
from kafkawire.records import (
    BATCH_OVERHEAD,
    BatchHeader,
    build_control_batch,
    check_crc,
    headers,
    read_header,
)
from kafkawire.steps import take_while
from logstore.compaction.cleaned_segment import CleanedSegment
from logstore.content import LogContent
from logstore.epochs import EpochCache
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import note_found
from logstore.recovery.integrity import Integrity
from logstore.recovery.state import EpochsOfBatches, ProducerReplay
from logstore.rolling import roll
from logstore.segments.damage import Damage, add_damage
from logstore.segments.outdated_entries import are_entries_outdated
from logstore.segments.scan import MAX_SPAN, control_of
from logstore.segments.segment import Segment
from logstore.segments.walk import Batch, Found, Source, damage_of, walk
from logstore.steps import LogStep, LogSteps, run

_BASE_OFFSET: Final = attrgetter("base_offset")
NOTHING: Final = range(0)


class RepairAborted(Exception):  # noqa: N818 - not a new error
    """The repair is impossible now, or the log was truncated, shortened by retention or closed meanwhile."""


class RepairTooLarge(RepairAborted):
    """The range to repair does not fit into one segment, so the log needs a new copy."""


class Wanted:
    """A request for the batches from `offset` on, and before `up_to`.

    Only a source that has the batch of `proof`, an offset with its leader epoch, is known to have this log's
    history. `takes` judges the first batch of an offer. `entry` is the header of the first batch, if known.
    """

    def __init__(
        self,
        offset: int,
        up_to: int,
        takes: Callable[[BatchHeader], bool],
        proof: tuple[int, int] | None = None,
        *,
        takes_gap: bool = False,
        entry: BatchHeader | None = None,
    ) -> None:
        self.entry = entry
        self.offset = offset
        self.up_to = up_to
        self.proof = proof
        self._takes = takes
        self._takes_gap = takes_gap
        self.batches: deque[bytes] = deque()
        self.is_answered = False

    def offer(self, records: Buffer) -> bool:
        """Take a source's intact batches. No bytes mean that it has a gap up to `up_to`."""
        batches: deque[bytes] = deque()
        with contextlib.suppress(KafkaError):
            for position, header in headers(records):
                if not check_crc(records, position, header) or header.next_offset > self.up_to:
                    break
                batches.append(bytes(records[position : position + header.size]))
        self.is_answered = (
            self._takes(read_header(batches[0])) if batches else self._takes_gap and not records
        )
        if self.is_answered:
            self.batches = batches
        return self.is_answered


type RepairSteps[T] = Generator[LogStep | Wanted, None, T]


def repair_segment(
    content: LogContent, integrity: Integrity, base_offset: int, chunk: int, given_up: range = NOTHING
) -> RepairSteps[bool]:
    """Repair as much of a segment as the sources allow. Returns whether the segment was replaced.

    Empty batches take the place of what no source has of the offsets `given_up`. Raises RepairAborted,
    StorageError, FileNotFoundError.
    """
    yield from _roll_past(content, base_offset)
    segment = content.segments.all[content.segments.holding(base_offset)]
    if segment is content.segments.active and segment.damage:  # an empty file that was removed
        segment.file.reopen()
        content.storage.open(segment.file.path, create=True).close()
        segment.damage.clear()
        integrity.refresh()
        return True
    if segment.base_offset != base_offset or not segment.damage:
        raise RepairAborted("the damaged segment no longer exists")
    if (yield from _checked(content, segment, _without_outdated_entries(content, segment))):
        integrity.verify_again(segment)
        return True
    repair = _Repair(content, integrity, [segment], chunk, given_up)
    return (yield from _with_synced_names(content, _checked(content, segment, repair.mend())))


def replace_compacted(content: LogContent, integrity: Integrity, chunk: int) -> RepairSteps[bool]:
    """Replace a compacted log up to its first damaged segment, and at least its compacted range.

    All batches must come from one source, which must have no damage there. Raises as `repair_segment` does.
    """
    if content.purged_to > content.end_offset:
        raise RepairAborted("the log is still being copied")
    yield from _roll_past(content, max(min(integrity.damaged, default=0), content.purged_to - 1))
    if not integrity.damaged:
        raise RepairAborted("the damaged segment no longer exists")
    closed = content.segments.all[:-1]
    number = content.segments.holding(min(integrity.damaged))
    old = closed[: max(number + 1, bisect_left(closed, content.compacted_to, key=_BASE_OFFSET))]
    if len(old) <= number:
        raise RepairAborted("the damaged segment is not closed")
    if old[-1].next_offset - old[0].base_offset > MAX_SPAN:
        raise RepairTooLarge("the range to repair has too many offsets for one segment")
    repair = _Repair(content, integrity, old, chunk, NOTHING)
    return (yield from _with_synced_names(content, _checked(content, old[0], repair.replace())))


def _without_outdated_entries(content: LogContent, segment: Segment) -> RepairSteps[bool]:
    """Remove the entries of a closed segment if they are the cause of its damage."""
    if not content.config.keeps_entries:
        return False
    if not (yield from are_entries_outdated(segment, content.facts, segment.next_offset)):
        return False
    yield from content.until_idle()
    segment.entries.remove_outdated()
    segment.file.edits += 1  # a finished load may have the old entries
    content.rewrites += 1
    content.durability.names_changed = True
    return True


def _with_synced_names(content: LogContent, steps: RepairSteps[bool]) -> RepairSteps[bool]:
    is_replaced = yield from steps
    if is_replaced:
        yield from content.sync_names()
    return is_replaced


def _roll_past(content: LogContent, offset: int) -> LogSteps[None]:
    """Close the segment of `offset`, since only closed segments can be replaced."""
    while content.segments.active.base_offset <= offset and (busy := roll(content)) is not None:
        yield busy


def _checked[T](content: LogContent, first: Segment, steps: RepairSteps[T]) -> RepairSteps[T]:
    """Take the steps while the log is not truncated, and has the segment `first`."""
    truncations = content.truncations

    def is_unchanged() -> bool:
        return content.failure is None and content.truncations == truncations and first in content.segments

    if (done := (yield from take_while(steps, is_unchanged))) is None:
        raise RepairAborted("the log has changed")
    return done.result


class _Repair:
    """Writes one segment in place of the segments `old`. It has the offsets before `_end` so far."""

    def __init__(
        self, content: LogContent, integrity: Integrity, old: list[Segment], chunk: int, given_up: range
    ) -> None:
        self._content = content
        self._integrity = integrity
        self._old = old
        self._chunk = chunk
        self._given_up = given_up
        self._facts = content.facts
        self._end = old[0].base_offset
        self._up_to = old[-1].next_offset
        self._copies: deque[bytes] = deque()
        self._damage: list[Damage] = []
        """The damage that remains."""
        self._has_mended = False
        self._last_epoch = 0
        """The leader epoch of the last old batch. The log has forgotten the epochs of deleted records."""
        self._states = ProducerStates()
        self._starts_log = self._facts.start_offset > self._end
        """Whether the new segment starts without producers, since markers may be missing from then on."""

    # One segment, batch by batch.

    def mend(self) -> RepairSteps[bool]:
        content = self._content
        (segment,) = self._old
        if not (yield from self._can_mend(segment)):
            return False
        if not self._starts_log:
            replay = ProducerReplay(
                content.snapshots, self._facts, content.producer_expiry, content.until_idle
            )
            earlier = content.segments.all[: content.segments.holding(segment.base_offset)]
            self._states = yield from replay.derive(earlier, segment.base_offset)
        files = content.segments.files
        known = tuple(segment.damage)
        failed_reads = files.failed_reads
        with self._new_segment() as new:
            is_doubtful = False
            for found in walk(segment, self._facts, Source.CACHE, chunk=self._chunk):
                if isinstance(found, Batch):
                    self._last_epoch = found.header.partition_leader_epoch
                if not isinstance(found, tuple):
                    yield found
                elif found.end > max(self._end, self._facts.start_offset):
                    # An unverified batch behind a hole was found by a search, and may be foreign.
                    is_doubtful = isinstance(found, Damage) or (is_doubtful and not found.has_entry)
                    if is_doubtful or damage_of(found) is not None:
                        is_doubtful &= yield from self._replace(new, found)
                    else:
                        yield from self._keep(new, found)
            is_fruitless = self._damage and not self._has_mended
            needs_file = any(damage.start == damage.end for damage in segment.damage)
            may_drop_intact = files.failed_reads > failed_reads and not self._is_shown_to_operator(known)
            if (is_fruitless and not needs_file) or (self._damage and may_drop_intact):
                segment.damage = [damage for damage in segment.damage if damage.is_located]
                segment.file.report_damage()
                self._integrity.refresh()
                return False
            for transaction in segment.aborted:
                if transaction.last_offset >= self._facts.start_offset:
                    new.aborted.include(transaction)
            new.aborted.is_lost = segment.aborted.is_lost and self._states.incomplete
            yield from self._swap(new)
        return True

    def _is_shown_to_operator(self, known: tuple[Damage, ...]) -> bool:
        """Whether this is a discard that leaves only damage which was `known` at its preview.

        The new segment has no bytes of the damage that remains. After a failed read, those bytes may be the
        last intact copy, so the old segment stays. Only a discard goes on, or of two unreadable ranges
        neither could ever be given up.
        """
        return bool(self._given_up) and all(
            any(old.start <= left.start and left.end <= old.end for old in known) for left in self._damage
        )

    def _can_mend(self, segment: Segment) -> RepairSteps[bool]:
        """Whether a new segment would have less damage. Finding that out is cheaper than a copy."""
        start = self._facts.start_offset
        for damage in tuple(segment.damage):
            is_given_up = damage.start < self._given_up.stop and self._given_up.start < damage.end
            if is_given_up or not damage.is_located or damage.end <= max(start, damage.start):
                return True
            for found in walk(segment, self._facts, Source.CACHE, start=damage.start, chunk=self._chunk):
                if not isinstance(found, tuple):
                    yield found
                elif found.start >= damage.end:
                    break
                elif found.end > max(start, damage.start):
                    self._copies.clear()
                    if damage_of(found) is None or (yield from self._copy_of(found, max(found.start, start))):
                        self._has_mended = True
                        return True
        return False

    def _replace(self, new: CleanedSegment, found: Found) -> RepairSteps[bool]:
        """Put copies in the place of a finding. Returns whether the next unverified batch is doubtful too."""
        while (offset := max(self._end, found.start, self._facts.start_offset)) < found.end:
            if copy := (yield from self._copy_of(found, offset)):
                yield from self._write(new, copy)
                self._has_mended |= damage_of(found) is not None
                if isinstance(found, Batch) and copy == found.data:
                    return False
            elif isinstance(found, Batch) and not found.is_lost:
                yield from self._keep(new, found)
                return False
            else:
                yield from self._leave_out(new, found, offset)
        return True

    def _copy_of(self, found: Found, offset: int) -> RepairSteps[bytes]:
        """Another replica's batch at `offset`, or no bytes. An entry has all of a transaction marker."""
        content = self._content
        if isinstance(found, Batch) and found.is_lost and found.control is not None:
            if read_header(marker := _stand_in(found)) == found.header:
                return marker
        is_hole = isinstance(found, Damage)
        # The next epoch may have begun in this hole. Then only a replica that has that epoch knows where.
        later = content.epochs.starts_within(offset + 1, content.end_offset, 1)
        is_proof_needed = content.epochs.is_guessed and is_hole and bool(later)

        def is_wider_discard(header: BatchHeader) -> bool:
            """Whether the source has given up more than this finding, as one empty batch."""
            is_empty = not header.record_count and not content.is_compacted
            is_wider = header.base_offset < offset or found.end < header.next_offset
            is_here = header.base_offset <= offset < header.next_offset
            is_of_epoch = not content.epochs.contradict(offset, header.partition_leader_epoch)
            return is_empty and is_wider and is_here and is_of_epoch and damage_of(found) is not None

        def is_better_than_discard(header: BatchHeader) -> bool:
            """Whether a batch of another compaction may stand where an operator gives up the records.

            It revives no key unless this log has purged a later tombstone, or lacks the batch's marker.
            """
            may_differ = content.is_compacted and offset in self._given_up and content.purged_to <= offset
            is_within = offset <= header.base_offset and header.next_offset <= found.end
            is_of_epoch = not content.epochs.contradict(header.base_offset, header.partition_leader_epoch)
            is_plain = not header.is_transactional and damage_of(found) is not None
            return may_differ and is_within and is_of_epoch and is_plain

        def takes(header: BatchHeader) -> bool:
            if is_better_than_discard(header):
                return True
            if is_wider_discard(header) or (
                isinstance(found, Batch) and found.has_entry and header == found.header
            ):
                return True
            is_first = offset == self._facts.start_offset and header.base_offset < offset < header.next_offset
            if header.base_offset != offset and not is_first:
                return False
            if not is_proof_needed and content.epochs.contradict(offset, header.partition_leader_epoch):
                return False
            if found.end < header.next_offset and (is_hole or damage_of(found) is not None):
                return False
            is_whole = header.record_count == header.last_offset_delta + 1
            if isinstance(found, Batch) and found.has_entry:  # an erasure or an operator may have emptied it
                return not content.is_compacted and (is_first or not is_whole)
            return not content.is_compacted or (is_whole and offset >= content.compacted_to)

        while self._copies and read_header(self._copies[0]).next_offset <= offset:
            self._copies.popleft()
        if is_proof_needed or not (self._copies and takes(read_header(self._copies[0]))):
            proof = (later[0].start_offset, later[0].epoch) if is_proof_needed else None
            entry = found.header if isinstance(found, Batch) and found.has_entry else None
            wanted = Wanted(offset, self._up_to, takes, proof, entry=entry)
            yield wanted
            self._copies = wanted.batches
        if self._copies and is_wider_discard(empty := read_header(self._copies[0])):
            count = min(found.end, empty.next_offset) - offset
            return placeholder_at(offset, empty.partition_leader_epoch, count)
        return self._copies[0] if self._copies else b""

    def _leave_out(self, new: CleanedSegment, found: Found, offset: int) -> LogSteps[None]:
        """Go on without the batches from `offset` on: give them up, or keep them as damage."""
        given_up = self._given_up
        position = new.size
        if isinstance(found, Batch):
            if found.end - 1 in given_up:
                yield from self._write(new, _stand_in(found))
                self._has_mended = True
                return
            left: Found = found
            yield from new.add_hole(found.header.size, found.header, found.control)
        else:
            epochs = self._content.epochs
            ends = [found.end, *(border for border in (given_up.start, given_up.stop) if border > offset)]
            if offset in given_up:
                ends += (entry.start_offset for entry in epochs.starts_within(offset + 1, found.end, 1))
                epoch = epochs.epoch_at(offset if epochs.epoch_at(offset) >= 0 else found.end)
                yield from self._write(new, placeholder_at(offset, max(0, epoch), min(ends) - offset))
                self._has_mended = True
                return
            left = found._replace(start=offset, end=min(ends))
            yield from new.add_hole(BATCH_OVERHEAD)
        damage = damage_of(left)
        assert damage is not None
        add_damage(self._damage, damage._replace(position=position, end_position=new.size))
        self._note(new, left)

    # A compacted range, as a whole.

    def replace(self) -> RepairSteps[bool]:
        content = self._content
        self._starts_log = True
        offset = max(self._end, self._facts.start_offset)

        def takes(header: BatchHeader) -> bool:
            is_next = header.base_offset >= self._end and header.next_offset > offset
            return is_next and not self._facts.epochs.contradict(
                header.last_offset, header.partition_leader_epoch
            )

        with self._new_segment() as new:
            while offset < self._up_to:
                wanted = Wanted(offset, self._up_to, takes, takes_gap=True)
                yield wanted
                if not wanted.is_answered:
                    return False
                if not wanted.batches:  # recovery would treat a gap between segments as lost writes
                    epoch = max(0, content.epochs.epoch_at(self._up_to - 1))
                    wanted.batches.append(placeholder_at(self._up_to - 1, epoch))
                for batch in wanted.batches:
                    if not takes(read_header(batch)):
                        return False
                    yield from self._write(new, batch)
                    offset = self._end
            content.note_purge(self._up_to)  # the source may have purged anything in the range
            yield from self._swap(new)
            content.purges.count += 1
            content.cleaned_to = min(content.cleaned_to, self._old[0].base_offset)
        return True

    # Writing.

    def _new_segment(self) -> contextlib.AbstractContextManager[CleanedSegment]:
        if self._content.rewriting:
            raise RepairAborted("the log is being compacted")
        return self._content.cleaned_segment(self._end, self._chunk)

    def _keep(self, new: CleanedSegment, found: Found) -> LogSteps[None]:
        assert isinstance(found, Batch)
        if found.start >= self._end:
            yield from self._write(new, bytes(found.data))

    def _write(self, new: CleanedSegment, batch: bytes) -> LogSteps[None]:
        if not new.has_room(len(batch) + BATCH_OVERHEAD):  # a placeholder may follow
            raise RepairTooLarge("the range to repair has too many bytes for one segment")
        header = read_header(batch)
        self._note(new, Batch(new.size, header, control_of(batch, 0, header), batch, True))
        yield from new.add(batch)
        yield None

    def _note(self, new: CleanedSegment, found: Found) -> None:
        self._end = found.end
        if (
            aborted := note_found(self._states, found, self._facts, self._content.producer_expiry)
        ) is not None:
            new.aborted.append(aborted)

    def _swap(self, new: CleanedSegment) -> LogSteps[None]:
        content = self._content
        base_offset = self._old[0].base_offset
        if self._end < self._up_to:  # all records are deleted
            epoch = max(self._last_epoch, content.epochs.epoch_at(self._end))
            yield from self._write(new, placeholder_at(self._up_to - 1, epoch))
        yield from new.finish()
        clear_snapshot = (yield from content.snapshots.stage_empty(base_offset)) if self._starts_log else None
        yield from content.until_idle()
        if clear_snapshot is not None:
            clear_snapshot()
        content.swap(self._old)
        content.erased_to = 0
        content.segments.all[content.segments.holding(base_offset)].damage = self._damage
        self._integrity.refresh()


def _stand_in(lost: Batch) -> bytes:
    """What the entry of a lost batch can restore: a transaction marker, or a batch without its records."""
    header = lost.header
    if lost.control is None:
        return empty_batch(header)
    return build_control_batch(
        lost.control.kind,
        timestamp=header.max_timestamp,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        coordinator_epoch=lost.control.coordinator_epoch,
        base_offset=header.base_offset,
        leader_epoch=header.partition_leader_epoch,
    )


def lift_bar(content: LogContent) -> LogSteps[None]:
    """Derive the state of a barred log again, as a start would. Raises RepairAborted, StorageError.

    The log stays barred if a hole remains. A follower may append meanwhile.
    """
    if content.is_barred and content.durability.torn_from is None:
        for step in _checked(content, content.segments.all[0], _deriving(content)):
            assert not isinstance(step, Wanted)
            yield step


def _deriving(content: LogContent) -> RepairSteps[None]:
    replacements = content.replacements
    segments = content.segments
    epochs = None
    if content.epochs.is_guessed:
        end = content.end_offset
        facts = content.facts._replace(epochs=EpochCache())
        found = EpochsOfBatches(EpochCache(), facts, segments.first_offset)
        yield from found.read(tuple(segments.all))
        if (epochs := found.epochs).is_guessed:
            return
    replay = ProducerReplay(content.snapshots, content.facts, content.producer_expiry, content.until_idle)
    yield from replay.derive(tuple(segments.all), content.end_offset)
    yield from replay.go_on(tuple(segments.all), content.end_offset)
    yield from content.until_idle()
    replay.until_idle = tuple
    states = run(replay.go_on(segments.all, content.end_offset))  # without a pause, so no append is missed
    if states.incomplete or content.replacements != replacements:
        return
    if epochs is not None:
        later = [entry for entry in content.epochs.entries if entry.start_offset >= end]
        content.replace_epochs(EpochCache([*epochs.entries, *later]))
    states.verifications = content.producers.verifications
    content.producers = states
