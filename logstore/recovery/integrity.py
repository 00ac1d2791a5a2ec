"""Verifies an open log's batches, and tracks its damaged ranges.

The disk may change a batch at any time, so every read verifies what it returns. Only *fresh* batches are
trusted: those that were just verified and appended to the active segment. A follower that refuses a fresh
batch asks for the batch again, and that read verifies. A background scan, `scrub`, verifies the rest: the
batches of an earlier process, and each file whose reader has called `SegmentFile.report_damage`.

A read that begins at a batch, and whose batches agree with their entries, needs no more than their checksums.
In any other case a walk through the segment decides (see `logstore.segments.walk`).
"""

import contextlib
from collections.abc import Callable, Iterable

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, read_header
from kafkawire.steps import take_while
from logstore.content import LogContent
from logstore.recovery.renewal import correct_aborts
from logstore.segments.abort_check import AbortCheck
from logstore.segments.damage import Damage, add_damage
from logstore.segments.indexes import NO_TIMESTAMP
from logstore.segments.scan import IDENTITY_BYTES, MAX_VERIFIED_BATCHES, extend_run
from logstore.segments.segment import Segment, SegmentView
from logstore.segments.slices import EMPTY_SLICE, LogSlice
from logstore.segments.walk import Batch, Source, damage_of, walk, walk_here
from logstore.steps import LogSteps

MAX_VERIFIED_BYTES = 4 << 20
"""Limit of the bytes that a read verifies and returns. The first batch may be larger."""
_WINDOW_OF_SMALL_BATCHES = 1 << 20
"""The same limit for batches so small that MAX_VERIFIED_BATCHES ends the read earlier."""

_Run = tuple[list[bytes], list[tuple[int, int]]]
"""The first IDENTITY_BYTES of some batches, and the end position and the end offset of each."""


class Integrity:
    """The verification state of a log. `unchecked` has the segments to verify, and how to read each."""

    def __init__(self, content: LogContent, inherited: Iterable[Segment]) -> None:
        """`inherited` are the segments that were not verified when the log was opened."""
        self._content = content
        self.unchecked: dict[Segment, Source] = {}
        self._mark_unchecked(inherited, Source.MEDIUM)
        self.is_in_doubt = False
        """Whether a verification has a cause, and is no routine. The scrubber resets this."""
        self.fresh_from = max((segment.next_offset for segment in self.unchecked), default=0)
        """The offset from which the batches of the active segment are fresh."""
        self._end_when_aged = content.end_offset
        self._suspects = content.segments.files.suspects
        self._with_damage: list[Segment] = []
        self._demanded: set[Segment] = set()
        """The unchecked segments for whose verification another replica waits."""
        self._retractions = 0
        """Counts the calls of `verify_again`, which void the findings of a running verification."""
        self.refresh()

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

    # Freshness.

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

    # Damage.

    @property
    def damaged(self) -> dict[int, int]:
        """The first damaged offset of each segment that needs a repair, by the segment's base offset."""
        return {segment.base_offset: segment.damage[0].start for segment in self._with_damage}

    @property
    def ranges(self) -> list[Damage]:
        """The damage above the local start, ascending."""
        start = self._content.local_start
        found = (damage for segment in self._with_damage for damage in segment.damage)
        return [
            damage._replace(start=max(damage.start, start))
            for damage in found
            if damage.end > max(damage.start, start)
        ]

    def next_damage(self, offset: int) -> Damage | None:
        """The first damaged range that ends after `offset`."""
        for segment in self._with_damage:
            for damage in segment.damage:
                if damage.end > max(offset, damage.start):
                    return damage
        return None

    def refresh(self) -> None:
        """Follow a change of the segments or of their damage."""
        content = self._content
        segments = self._content.segments.all
        self._with_damage = [segment for segment in segments if segment.damage]
        if self.unchecked:
            present = set(segments)
            self.unchecked = {
                segment: source for segment, source in self.unchecked.items() if segment in present
            }
            self._demanded &= present
        self.fresh_from = min(self.fresh_from, content.end_offset)
        self._end_when_aged = min(self._end_when_aged, content.end_offset)
        for segment in self._with_damage:
            self._distrust(segment)
        torn_from = content.durability.torn_from
        if torn_from is not None and self.next_damage(max(torn_from, content.local_start)) is None:
            content.durability.torn_from = None
        if self._with_damage or content.is_barred:
            self.call_scrubber()

    def note_damage(self, segment: Segment, damage: Damage) -> None:
        """Record a damaged range."""
        was_damaged = bool(segment.damage)
        add_damage(segment.damage, damage)
        if not was_damaged:
            self.refresh()
        self._doubt()

    def unreadable(self, offset: int) -> KafkaError:
        """Record a failed read of `offset`, and return its error. The scrubber locates the damage."""
        segments = self._content.segments
        segment = segments.all[segments.holding(offset)]
        if not any(damage.start <= offset < damage.end for damage in segment.damage):
            self.note_damage(segment, Damage(offset, offset + 1))
            segment.file.report_damage()
        return damaged_at(offset)

    @property
    def has_findings(self) -> bool:
        """Whether a batch is known or reported to be corrupt."""
        return bool(self._with_damage or self._suspects)

    @property
    def has_reports(self) -> bool:
        """Whether a reader has just named a corrupt file, which `scrub` verifies next."""
        return bool(self._suspects)

    @property
    def is_suspect(self) -> bool:
        """Whether the log has damage, or may have damage that the next verification finds."""
        return self.needs_scrub or bool(self._with_damage) or self._content.is_barred

    # Reading. These methods raise StorageError, and WouldWait within an attempt.

    def read(self, offset: int, max_bytes: int, up_to: int, at_least_one: bool) -> LogSlice:
        """See `Log.read`, for batches that are not fresh. Raises KafkaError(CORRUPT_MESSAGE)."""
        damage = self.next_damage(offset)
        if damage is not None and damage.start <= offset:
            raise damaged_at(offset)
        limit = up_to if damage is None else min(up_to, damage.start)
        if (continued := self._read_on(offset, max_bytes, limit)) is not None:
            return continued
        try:
            found = self._content.segments.read_closed(offset, max_bytes, limit, at_least_one)
        except KafkaError:
            found = EMPTY_SLICE
            at_least_one = at_least_one or max_bytes >= BATCH_OVERHEAD
        return self.confirm(found, offset, up_to) if found.size or at_least_one else found

    def _read_on(self, offset: int, max_bytes: int, up_to: int) -> LogSlice | None:
        """A verified read that begins where an earlier read has ended; None in any doubt.

        An exact read scans headers to find its last batch, and `confirm` then goes over the same bytes. This
        read only estimates its size, and lets the verification find the last batch.
        """
        segments = self._content.segments
        segment = segments.all[segments.holding(offset)]
        if (found := segment.estimate(offset, max_bytes)) is None:
            return None
        segments.keep_warm(segment)
        valid, base_offset = self._valid_prefix(found, segment)
        if base_offset != offset or valid.next_offset > up_to:
            return None
        segment.note_resume(valid.next_offset, valid.position + valid.size)
        return valid

    def confirm(self, found: LogSlice, offset: int, up_to: int) -> LogSlice:
        """Verify the result of a read at `offset`, and end it before the first corrupt batch.

        Raises KafkaError(CORRUPT_MESSAGE) if the batch of that offset is damaged.
        """
        valid = EMPTY_SLICE
        segments = self._content.segments
        if found.size:
            number = segments.holding(offset)
            while segments.all[number].file is not found.file:  # compaction may have emptied segments
                number += 1
            valid, base_offset = self._valid_prefix(found, segments.all[number])
            if base_offset == offset:
                return valid
        first = self._first_batch(offset, up_to)
        return valid if valid.size and (valid.file, valid.position) == (first.file, first.position) else first

    def _first_batch(self, offset: int, up_to: int) -> LogSlice:
        """The first batch that ends after `offset`, unless it exceeds `up_to`. Raises KafkaError."""
        content = self._content
        for segment in content.segments.all[content.segments.holding(offset) :]:
            if segment.base_offset >= up_to:
                break
            for found in walk_here(segment, content.facts, start=offset, locates=False):
                if found.end <= offset:
                    continue
                if found.start >= up_to:
                    return EMPTY_SLICE
                if damage_of(found) is not None:
                    raise self.unreadable(max(offset, found.start))
                size = found.end_position - found.position
                is_wanted = found.end <= up_to
                return (
                    LogSlice(segment.file, found.position, size, found.end, True)
                    if is_wanted
                    else EMPTY_SLICE
                )
        return EMPTY_SLICE

    def _valid_prefix(self, found: LogSlice, segment: Segment) -> tuple[LogSlice, int]:
        """The batches of `found` before the first doubtful batch, and their base offset or -1."""
        identities, ends = self._loaded_run(found, segment) or self._read_run(found, segment)
        if not identities:
            return EMPTY_SLICE, -1
        positions = [found.position, *(found.position + end for end, _ in ends)]
        count = segment.entries.count_agreeing(segment.file, positions, identities)
        if not count:
            return EMPTY_SLICE, -1
        size, next_offset = ends[count - 1]
        return LogSlice(found.file, found.position, size, next_offset, True), _base_offset(identities[0])

    def _limit_of(self, offset: int, epoch: int, segment: Segment) -> int:
        """The offset up to which batches of `epoch` may follow `offset`; 0 if the epoch is wrong."""
        epochs = self._content.epochs
        if offset < segment.base_offset or epochs.contradict(offset, epoch):
            return 0
        later = epochs.starts_within(offset + 1, segment.next_offset, 2)  # the log may start within a batch
        return next((entry.start_offset for entry in later if entry.epoch != epoch), segment.next_offset)

    def _loaded_run(self, found: LogSlice, segment: Segment) -> _Run | None:
        """As `_read_run`, if a load has verified the batches and left no doubt."""
        if segment.file.is_warm(found.position):
            return None
        size = min(found.size + BATCH_OVERHEAD, segment.size - found.position)
        segment.file.expect(found.position, size)
        if (run := segment.file.take_run(found.position, size)) is None:
            return None
        limit = self._limit_of(_base_offset(run.identities[0]), run.epoch, segment)
        ends = [(end, offset) for end, offset in run.ends if end <= found.size and offset <= limit]
        return (run.identities[: len(ends)], ends) if ends else None

    def _read_run(self, found: LogSlice, segment: Segment) -> _Run:
        """The leading batches of `found` that match their checksums and the log's epochs.

        One more header is read behind them. A base offset without an entry may be too high, and only the next
        batch shows that.
        """
        size = found.size if found.size <= _WINDOW_OF_SMALL_BATCHES else _window(found)
        data = found.file.read_at(found.position, min(size + BATCH_OVERHEAD, segment.size - found.position))
        view = memoryview(data)[:size]
        ends = [(0, segment.base_offset)]
        with contextlib.suppress(KafkaError):  # no header follows
            while True:
                count = len(ends)
                (position, offset) = ends[-1]
                header = read_header(data, position)
                if header.base_offset < offset:
                    del ends[max(1, count - 1) :]
                    break
                limit = self._limit_of(header.base_offset, header.partition_leader_epoch, segment)
                extend_run(ends, view, header.partition_leader_epoch, limit, MAX_VERIFIED_BATCHES + 1)
                if len(ends) == count:
                    break
        return [data[at : at + IDENTITY_BYTES] for at, _ in ends[:-1]], ends[1:]

    # Background verification.

    def _mark_unchecked(self, segments: Iterable[Segment], source: Source) -> None:
        for segment in segments:
            if segment.next_offset > segment.base_offset:
                self.unchecked.setdefault(segment, source)

    def mark_all_unchecked(self) -> None:
        """Have the whole log verified."""
        self._mark_unchecked(self._content.segments.all, Source.MEDIUM)
        self._doubt()
        self.end_freshness()

    def demand_verification(self, end: int) -> None:
        """Have the batches below `end` verified at once, since another replica is to give up its copies."""
        segments = self._content.segments.all
        wanted = [segment for segment in segments if segment.base_offset < end]
        waiting = self.unchecked
        self.unchecked = {}
        self._mark_unchecked(wanted, Source.MEDIUM)
        self.unchecked |= waiting
        self._demanded.update(segment for segment in wanted if segment in self.unchecked)
        self._doubt()
        self.end_freshness()

    @property
    def is_awaited(self) -> bool:
        """Whether a verification that was demanded has yet to end."""
        return bool(self._demanded)

    def is_verified_below(self, end: int) -> bool:
        """Whether the demanded verifications have ended, and no segment below `end` is damaged or doubted."""
        if self._demanded or self._content.is_barred:
            return False
        reported = [segment for segment, source in self.unchecked.items() if source is Source.CACHE]
        is_doubted = any(segment.base_offset < end for segment in (*reported, *self._with_damage))
        return not is_doubted and not self._suspects

    def verify_again(self, segment: Segment) -> None:
        """Forget a segment's damage, whose cause lay in another file, and have the segment verified."""
        segment.damage = []
        self._retractions += 1
        self._mark_unchecked([segment], Source.MEDIUM)
        self._doubt()
        self.refresh()

    @property
    def needs_scrub(self) -> bool:
        """Whether `scrub` has work. The reported files come first, and are read as their readers saw them."""
        if self._suspects:
            self._doubt()
            reported = [segment for segment in self._content.segments.all if segment.file in self._suspects]
            self._suspects.clear()
            waiting = self.unchecked
            self.unchecked = {}
            self._mark_unchecked(reported, Source.CACHE)
            self.unchecked = self.unchecked | waiting | self.unchecked
            for segment in reported:
                self._distrust(segment)
        return bool(self.unchecked)

    def check_file(self, checked: SegmentView) -> bool:
        """Notice a file that is missing or short, without a read. Raises StorageError.

        Returns True for a newly missing file that is still open. A repair writes that file again.
        """
        segments = self._content.segments
        segment = segments.all[segments.holding(checked.base_offset)]
        if segment is not checked or segment.damage:  # deleted or replaced meanwhile, or known
            return False
        storage = segments.files.storage
        file = segment.file
        stamp = storage.stamp(file.path)
        if stamp is None and not storage.exists(self._content.directory):
            return False
        if stamp is None and file.keep_removed():
            self.note_damage(segment, Damage(segment.base_offset, segment.base_offset, 0, 0))
            return True
        looks_short = stamp is None or stamp[1] < segment.size  # a stamp's second item is the size
        if looks_short and file.size() < segment.size:
            self.unreadable(segment.next_offset - 1)
        return False

    def scrub(self, chunk: int) -> LogSteps[None]:
        """Verify one unchecked segment, `chunk` bytes per step. Raises StorageError."""
        if not self.needs_scrub:
            return
        content = self._content
        segment, source = next(iter(self.unchecked.items()))
        layout = (content.truncations, content.failure, self._retractions)

        def is_unchanged() -> bool:
            is_same_log = (content.truncations, content.failure, self._retractions) == layout
            return is_same_log and segment in content.segments

        aborts = AbortCheck(segment)
        found_here = list[Damage]()
        unlocated = [damaged for damaged in segment.damage if not damaged.is_located]
        largest_timestamp = NO_TIMESTAMP
        with contextlib.closing(walk(segment, content.facts, source, chunk=chunk)) as findings:
            for found in findings:
                if isinstance(found, Batch):
                    largest_timestamp = max(largest_timestamp, found.header.largest_timestamp)
                if isinstance(found, tuple):
                    aborts.note(found)
                damage = damage_of(found) if isinstance(found, tuple) else None
                if damage is not None and segment.next_offset > content.local_start:
                    add_damage(found_here, damage)
                    self.note_damage(segment, damage)
                yield None if isinstance(found, tuple) else found
                if not is_unchanged():
                    self.refresh()
                    return  # the file may be closed; the next scan begins again
        is_intact = not (found_here or segment.damage or content.is_barred)
        if is_intact and aborts.disagrees:
            corrected = yield from take_while(correct_aborts(content, segment, aborts), is_unchanged)
            if corrected is None or not corrected.result:
                self.refresh()
                return
        if self.unchecked.get(segment) is source:
            del self.unchecked[segment]
            self._demanded.discard(segment)
        # The earlier findings stay where this walk has none: the cache may hide what the medium has lost.
        for old in segment.damage:
            is_explained = source is Source.CACHE and old in unlocated
            if not is_explained and not any(map(old.overlaps, found_here)):
                add_damage(found_here, old)
        segment.damage = found_here
        if found_here:
            self._suspects.pop(segment.file, None)  # this walk's own failed reads
        elif largest_timestamp > segment.largest_timestamp[0]:  # a search by time would pass over a batch
            with contextlib.suppress(KafkaError):  # new damage, which the segment reports itself
                segment.rebuild_indexes()
            content.segments.keep_warm(segment)
        self.refresh()


def damaged_at(offset: int) -> KafkaError:
    """The error for a read of a damaged batch."""
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {offset} is damaged")


def _base_offset(identity: bytes) -> int:
    return int.from_bytes(identity[:8], signed=True)


def _window(found: LogSlice) -> int:
    """The bytes of a large slice that one read verifies, by the size of the first batch."""
    try:
        first = read_header(found.file.read_at(found.position, BATCH_OVERHEAD)).size
    except KafkaError:
        return 0
    window = min(max(first * MAX_VERIFIED_BATCHES, _WINDOW_OF_SMALL_BATCHES), MAX_VERIFIED_BYTES)
    return min(found.size, max(window, first))
