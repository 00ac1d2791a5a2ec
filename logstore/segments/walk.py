"""Walks through a segment, and tells its intact batches from its damage.

This is the one place that judges a segment's bytes. A batch with a valid entry must agree with that entry.
Any other batch is *unverified*: it must match Kafka's checksum, and continue its predecessor with the next
offset and the same leader epoch. `_Walk._may_rise` has the exceptions.

A walk yields what it finds, and between those findings the steps of its reads (see `logstore.steps`).
"""

import contextlib
from collections import deque
from collections.abc import Callable, Generator, Iterator
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, ControlRecord, check_crc, read_header
from logstore.epochs import NO_EPOCH, EpochCache
from logstore.segments.damage import Damage
from logstore.segments.entries import Entry
from logstore.segments.salvage import find_successor
from logstore.segments.scan import MAX_SPAN, NEAR, control_of, scan_valid
from logstore.segments.segment import Segment
from logstore.segments.slices import VirtualFile
from logstore.steps import BlockingRead, LogStep, LogSteps

NO_LIMIT: Final = 2**63 - 1
_LARGEST_UNCHECKED: Final = 8 << 20
"""Bytes of a batch that is read at once on the word of its length field, which may be corrupt."""
_BYTES_PER_ENTRY: Final = 512
"""A walk reads one entry for so many bytes of its chunk."""


class LogFacts(NamedTuple):
    """What a log knows without its segments. `epochs` are exact below the offset `known_to`.

    Epochs from a checkpoint without a checksum convict no batch from that offset on.
    """

    epochs: EpochCache
    may_have_gaps: bool
    start_offset: int
    known_to: int = NO_LIMIT
    have_epochs_checksum: bool = True


class Source(Enum):
    """The way in which a walk reads."""

    HERE = auto()
    """In the caller's thread, without steps. Within an attempt, the walk raises WouldWait."""
    CACHE = auto()
    """In a thread, as readers see the file. Cold bytes stay out of the page cache."""
    MEDIUM = auto()
    """In a thread, past the page cache."""


class Batch(NamedTuple):
    """A batch whose header is known. It `is_lost` if only its entry is left.

    `data` is empty if the batch is lost, or if the walk was asked for headers only.
    """

    position: int
    header: BatchHeader
    control: ControlRecord | None
    data: bytes | memoryview
    has_entry: bool
    is_lost: bool = False

    @property
    def start(self) -> int:
        return self.header.base_offset

    @property
    def end(self) -> int:
        return self.header.next_offset

    @property
    def end_position(self) -> int:
        return self.position + self.header.size


Found = Batch | Damage
"""A `Damage` is a *hole*: neither its batches nor their entries are left."""


def damage_of(found: Found) -> Damage | None:
    """The damaged range of a finding; None for an intact batch."""
    if isinstance(found, Damage):
        return found
    if not found.is_lost:
        return None
    return Damage(found.start, found.end, found.position, found.end_position, found.header.largest_timestamp)


def walk(
    segment: Segment,
    facts: LogFacts,
    source: Source,
    *,
    start: int = 0,
    chunk: int = NEAR,
    headers_only: bool = False,
    locates: bool = True,
) -> Generator[Found | LogStep]:
    """Walk an open segment to its present end, from shortly before the offset `start`. Raises StorageError.

    With `headers_only`, an entry stands in for its batch, which is not read. Without `locates`, a hole
    reaches to the next entry or the segment's end, because the search for its end may read the whole file.
    """
    position = 0
    offset = segment.base_offset
    if start > offset:
        find = partial(_anchor_before, segment, start)
        position, offset = find() if source is Source.HERE else (yield from segment.at_hand(find))
    walking = _Walk(segment, facts, source, chunk, position, offset, segment.size, segment.next_offset)
    yield from walking.findings(headers_only=headers_only, locates=locates)


def walk_here(
    segment: Segment, facts: LogFacts, *, start: int = 0, headers_only: bool = False, locates: bool = True
) -> Iterator[Found]:
    """The findings of a `walk` in this thread."""
    return _findings(
        walk(segment, facts, Source.HERE, start=start, headers_only=headers_only, locates=locates)
    )


def walk_unloaded(
    segment: Segment, facts: LogFacts, epoch: int, following: Segment | None, *, is_strict: bool
) -> Iterator[Found]:
    """Walk the part of a file behind the segment's counted batches, for a recovery. Raises StorageError.

    `epoch` is that of the batch before. In the last segment, a final hole ends at NO_LIMIT. Without
    `is_strict`, offsets and epochs may also rise behind the last entry of a complete file.
    """
    limit = NO_LIMIT if following is None else following.base_offset
    size = segment.file.size()
    walking = _Walk(segment, facts, Source.HERE, 1 << 20, segment.size, segment.next_offset, size, limit)
    walking.epoch = epoch
    walking.has_all_rises = is_strict and segment.entries.stored().is_complete
    if following is not None:
        first = next(scan_valid(following.file, 0, following.file.size()), None)
        walking.following = None if first is None else first[1]
    return _findings(walking.findings(headers_only=False, locates=True))


def walk_near(segment: Segment, facts: LogFacts, offset: int) -> Iterator[Found]:
    """The headers of a segment that is not loaded, from its last entry before `offset` on.

    Raises StorageError.
    """
    position = 0
    start = segment.base_offset
    if (entry := segment.entries.last_before(offset)) is not None:
        position = entry.position
        start = entry.header.base_offset
    walking = _Walk(segment, facts, Source.HERE, NEAR, position, start, segment.file.size(), NO_LIMIT)
    return _findings(walking.findings(headers_only=True, locates=True))


def walk_without_entries(segment: Segment, facts: LogFacts, limit: int) -> Generator[Found | LogStep]:
    """Walk a whole file by its batches alone, up to the offset `limit`. Raises StorageError."""
    facts = facts._replace(epochs=EpochCache())
    size = segment.file.size()
    walking = _Walk(segment, facts, Source.CACHE, 1 << 19, 0, segment.base_offset, size, limit)
    walking.has_more_entries = False
    return walking.findings(headers_only=False, locates=False)


def _findings(steps: Iterator[Found | LogStep]) -> Iterator[Found]:
    return (found for found in steps if isinstance(found, tuple))


def _anchor_before(segment: Segment, offset: int) -> tuple[int, int]:
    """The position and the offset of a batch that begins at or before `offset`."""
    anchors = [(0, segment.base_offset)]
    anchors += ((damage.end_position, damage.end) for damage in segment.damage if damage.end <= offset)
    with contextlib.suppress(KafkaError):  # without an index, the walk begins earlier
        index = segment.indexes.offsets
        distance = 1
        entry = index.floor(offset - 1)
        while entry.position > max(anchors)[0]:
            header = _header_of(memoryview(segment.file.read_at(entry.position, BATCH_OVERHEAD)))
            is_confirmed = header is not None and header.last_offset == entry.last_offset
            if header is not None and is_confirmed and not segment.is_damaged_at(entry.position):
                return entry.position, header.base_offset
            entry = index.floor_position(max(0, entry.position - distance))
            distance = 4 * distance + NEAR
    return max(anchors)


class _Readable(VirtualFile):
    """A function that reads, as a `File`."""

    def __init__(self, read_at: Callable[[int, int], bytes]) -> None:
        self._read_at = read_at

    def read_at(self, position: int, size: int) -> bytes:
        return self._read_at(position, size)


class _Walk:
    """A walk that has reached `_position` and `_offset`. The segment ends at `_size` and at `_limit`."""

    def __init__(
        self,
        segment: Segment,
        facts: LogFacts,
        source: Source,
        chunk: int,
        position: int,
        offset: int,
        size: int,
        limit: int,
    ) -> None:
        self._segment = segment
        self._facts = facts
        self._source = source
        self._chunk = chunk
        self._position = position
        self._offset = offset
        self._size = size
        self._limit = limit
        self.epoch = NO_EPOCH
        """The leader epoch of the last batch."""
        self.has_all_rises = False
        """Whether each batch behind the last entry is known to continue its predecessor."""
        self.following: BatchHeader | None = None
        """The first batch of the next segment."""
        self._may_have_gaps = facts.may_have_gaps
        self._entries: deque[Entry] = deque()
        self.has_more_entries = True
        self._data = memoryview(b"")
        self._data_start = 0

    def findings(self, *, headers_only: bool, locates: bool) -> Generator[Found | LogStep]:
        entries = self._entries
        while self._offset < self._limit:
            if not entries and self.has_more_entries:
                yield from self._read_entries()
            found: Found | None = None
            if entries and entries[0].position == self._position:
                entry = entries.popleft()
                if headers_only:
                    found = Batch(*entry, b"", True)
                else:
                    found = yield from self._compare(entry)
            elif entries or self._position < self._size or self._limit != NO_LIMIT:
                found = yield from self._unverified(self._position, follows_hole=False)
                found = found or (yield from self._hole(locates))
            if found is None:
                return
            if isinstance(found, Batch):
                self.epoch = found.header.partition_leader_epoch
                self._may_have_gaps |= found.start > self._offset
            self._position = found.end_position
            self._offset = found.end
            yield found

    def _compare(self, entry: Entry) -> LogSteps[Batch]:
        position, header, control = entry
        data = self._at_hand(position, header.size) or (yield from self._read(position, header.size))
        if _header_of(data) == header and check_crc(data, 0, header):
            return Batch(position, header, control, data, True)
        return Batch(position, header, control, b"", True, True)

    @property
    def _bounds(self) -> tuple[int, int]:
        """The position and the offset at which the unverified batches end."""
        if self._entries:
            return self._entries[0].position, self._entries[0].header.base_offset
        return self._size, self._limit

    def _unverified(self, position: int, *, follows_hole: bool) -> LogSteps[Batch | None]:
        """The batch at `position`, if it passes the rule for batches without an entry."""
        stop, limit = self._bounds
        header = yield from self._header_at(position)
        if header is None or position + header.size > stop:
            return None
        limit = min(limit, self._segment.base_offset + MAX_SPAN)
        if not self._offset + follows_hole <= header.base_offset <= header.last_offset < limit:
            return None
        epoch = header.partition_leader_epoch
        known = self._facts.epochs.epoch_at(header.base_offset)
        is_contradicted = header.base_offset < self._facts.known_to and known not in (epoch, NO_EPOCH)
        if is_contradicted or epoch < self.epoch:
            return None
        if header.size > _LARGEST_UNCHECKED and not (
            yield from self._with_file(lambda file: any(scan_valid(file, position, position + header.size)))
        ):
            return None
        data = self._at_hand(position, header.size) or (yield from self._read(position, header.size))
        if not check_crc(data, 0, header):
            return None
        has_new_epoch = epoch > self.epoch and epoch != known
        if has_new_epoch or header.base_offset > self._offset:
            successor = yield from self._successor_at(position + header.size)
            if has_new_epoch and known == self.epoch != NO_EPOCH and self._begins_later(header, successor):
                return None
            if not self._may_rise(header, successor, has_new_epoch=has_new_epoch, follows_hole=follows_hole):
                return None
        try:
            return Batch(position, header, control_of(data, 0, header), data, False)
        except KafkaError:
            return None

    def _begins_later(self, header: BatchHeader, successor: BatchHeader | None) -> bool:
        """Whether the checkpoint lets a batch's epoch begin behind that batch, synced or not.

        An epoch has one start, unless restored controllers have assigned the epoch twice. The checkpoint may
        then be that of the other history, so it does not outvote two batches.
        """
        epoch = header.partition_leader_epoch
        starts = (entry.start_offset for entry in self._facts.epochs.entries if entry.epoch == epoch)
        start = next(starts, -1)
        if not self._facts.have_epochs_checksum or start <= header.base_offset:
            return False
        return (
            successor is None or successor.partition_leader_epoch != epoch or successor.base_offset >= start
        )

    def _may_rise(
        self, header: BatchHeader, successor: BatchHeader | None, *, has_new_epoch: bool, follows_hole: bool
    ) -> bool:
        """Whether an unverified batch may have a higher offset or epoch than its predecessor implies.

        A log with entries saves them with each such batch, so behind the last entry of a complete file
        nothing rises, unless two batches agree on a new epoch, and so show that the file is old. Elsewhere
        the next batch must not go back: of the epochs 3, 19, 3, the second is corrupt. Without a next batch,
        only compaction or a known end explains a higher offset.
        """
        skips_offsets = header.base_offset > self._offset
        if self.has_all_rises and not self._entries:
            if not has_new_epoch:
                return follows_hole
            return not skips_offsets and successor is not None and _continues(successor, header)
        if successor is not None:
            undoes_epoch = self.epoch <= successor.partition_leader_epoch < header.partition_leader_epoch
            undoes_offset = self._offset <= successor.base_offset < header.next_offset
            return not (has_new_epoch and undoes_epoch) and not (skips_offsets and undoes_offset)
        if not skips_offsets or follows_hole or header.next_offset in (self._limit, self._facts.known_to):
            return True
        would_end_without_gap = self._offset + header.last_offset_delta + 1
        return self._may_have_gaps and would_end_without_gap != self._facts.known_to

    def _successor_at(self, position: int) -> LogSteps[BatchHeader | None]:
        if position < self._bounds[0]:
            return (yield from self._header_at(position))
        return self._entries[0].header if self._entries else self.following

    def _hole(self, locates: bool) -> LogSteps[Damage]:
        """The hole that begins here. It ends at the next batch that counts, or at the next entry."""
        stop, limit = self._bounds
        at: int | None = self._position
        while locates and at is not None:
            end = min(stop, self._size)
            search = partial(find_successor, position=at, end=end, after=self._offset, limit=limit)
            at = yield from self._with_file(search)
            if at is not None and (batch := (yield from self._unverified(at, follows_hole=True))):
                return Damage(self._offset, batch.start, self._position, at)
        return Damage(self._offset, limit, self._position, max(stop, self._position))

    # Reading.

    def _read_entries(self) -> LogSteps[None]:
        segment = self._segment
        most = max(self._chunk // _BYTES_PER_ENTRY, 16)
        entries = segment.entries
        position = self._position
        if self._source is Source.HERE:
            found = entries.saved_at_hand(segment.file, position, most)
        else:
            found = yield from _in_thread(partial(entries.saved_from, position, most), 0)
        for entry in found or entries.unsaved_from(position, most):
            is_in_range = self._offset <= entry.header.base_offset and entry.header.next_offset <= self._limit
            if is_in_range and entry.position >= position:  # so the walk always advances
                self._entries.append(entry)
                position = entry.position + entry.header.size
        self.has_more_entries = bool(self._entries)

    def _header_at(self, position: int) -> LogSteps[BatchHeader | None]:
        data = self._at_hand(position, BATCH_OVERHEAD) or (yield from self._read(position, BATCH_OVERHEAD))
        return _header_of(data)

    def _at_hand(self, position: int, size: int) -> memoryview | None:
        at = position - self._data_start
        return self._data[at : at + size] if 0 <= at <= len(self._data) - size else None

    def _read(self, position: int, size: int) -> LogSteps[memoryview]:
        """Read a chunk. The result is short at the file's end, and after a failed read."""
        wanted = min(max(size, self._chunk), self._size - position)
        data = b""
        if wanted > 0:
            data = yield from self._with_file(lambda file: file.read_at(position, wanted), wanted)
        if len(data) < size < wanted:  # the unreadable sector may belong to a later batch
            data = yield from self._with_file(lambda file: file.read_at(position, size), size)
        self._data = memoryview(data)
        self._data_start = position
        return self._data[:size]

    def _with_file[Result](self, work: Callable[[_Readable], Result], size: int = 0) -> LogSteps[Result]:
        file = self._segment.file
        if self._source is Source.HERE:
            return work(_Readable(file.read_at))
        yield from self._segment.at_hand(file.open_at_hand)
        read_at = file.medium_reader() if self._source is Source.MEDIUM else file.reader()
        return (yield from _in_thread(partial(work, _Readable(read_at)), size))


def _continues(header: BatchHeader, previous: BatchHeader) -> bool:
    has_next_offset = header.base_offset == previous.next_offset
    return has_next_offset and header.partition_leader_epoch >= previous.partition_leader_epoch


def _in_thread[Result](work: Callable[[], Result], size: int) -> LogSteps[Result]:
    reading = BlockingRead(work, size)
    yield reading
    return reading.result


def _header_of(data: memoryview) -> BatchHeader | None:
    try:
        return read_header(data)
    except KafkaError:
        return None
