"""The entries beside a segment: a second copy of each batch's header, with a checksum.

Kafka's checksum omits a batch's base offset, length and leader epoch, and says nothing of its partition. A
batch that disagrees with a valid entry is damaged. An entry also has all that the log's state needs of its
batch, so the loss of the batch does not touch that state. docs/design/damage.md has the rules.

`<offset>.entries` consists of slots of 74 bytes. The last four bytes of a slot are its CRC-32C, which is
seeded with the topic id, the partition, the segment's base offset and the slot's number.

    slot 0      the number of slots int64 (-1 after a truncation), the log's recovery point int64
    the others  the batch's header, the type int8 of its transaction marker (-1 without one), the marker's
                coordinator epoch int32, and the batch's position uint32

The entries ascend by position. Any of them may be missing or invalid.
"""

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from kafkawire.aliases import Buffer
from kafkawire.batches.header import CONTROL
from kafkawire.records import (
    BATCH_OVERHEAD,
    LOG_OVERHEAD,
    BatchHeader,
    ControlRecord,
    ControlType,
    read_header,
)
from logstore.disk.files import ENTRIES, path_of
from logstore.disk.storage import File, StorageError
from logstore.segments.loads import DiskLoad, WouldWait
from logstore.segments.scan import IDENTITY_BYTES, control_of
from logstore.segments.segment_files import SegmentFile, SegmentFiles

SLOT: Final = 74
"""Bytes of an entry."""

_BODY: Final = SLOT - 4
_FRAME: Final = Struct(">qii6xBi")
"""A batch's base offset, length, leader epoch, flags and last offset delta."""
_HEADER: Final = Struct(">qiibIhiqqqhii")
_MARKER: Final = Struct(">bi")
_POSITION_AT: Final = BATCH_OVERHEAD + _MARKER.size
_FIRST_SLOT: Final = Struct(f">qq{_BODY - 16}x")
_IDENTITY: Final = Struct(f">{IDENTITY_BYTES}s{SLOT - IDENTITY_BYTES}x")
_NOT_A_MARKER: Final = _MARKER.pack(-1, 0)
_SLOTS_AT_ONCE: Final = 512
_KEPT_PLACES: Final = 32

_ReadAt = Callable[[int, int], bytes]


class Entry(NamedTuple):
    """The batch that was written at `position`."""

    position: int
    header: BatchHeader
    control: ControlRecord | None


class StoredEntries(NamedTuple):
    """What the first slot says. In a complete file, no entry behind the last one was lost."""

    is_complete: bool
    recovery_point: int
    end_position: int = 0
    """The end of the last entry's batch, in a complete file."""


class _ColdError(Exception):
    """A piece of the file is not in the page cache."""


class Entries:
    """The entries of one segment: those in its file, and the `unsaved` headers by position."""

    __slots__ = (
        "_base_offset",
        "_epoch",
        "_files",
        "_lock",
        "_next_offset",
        "_places",
        "_saved_to",
        "_suffix",
        "_unsaved",
    )

    def __init__(self, files: SegmentFiles, base_offset: int, suffix: str = "") -> None:
        self._files = files
        self._base_offset = base_offset
        self._suffix = suffix
        self._unsaved: dict[int, bytes] = {}
        self._next_offset = -1
        self._epoch = -1
        self._saved_to = 0
        """The entries below this position are in the file. A thread raises it while it holds `_lock`."""
        self._lock = files.storage.new_lock()
        self._places: dict[int, int] = {}
        """The slots at which recent reads have ended, by the position of the next batch."""

    @property
    def path(self) -> str:
        return path_of(self._files.directory, self._base_offset, ENTRIES) + self._suffix

    @property
    def unsaved(self) -> dict[int, bytes]:
        """The headers that no save has written yet, by position."""
        saved_to = self._saved_to
        if next(iter(self._unsaved), saved_to) < saved_to:
            self._unsaved = {at: header for at, header in self._unsaved.items() if at >= saved_to}
        return self._unsaved

    @property
    def may_lack_file(self) -> bool:
        """Whether the next save may create the file."""
        return not self._saved_to

    @property
    def _seed(self) -> int:
        seed: int = crc32c(self._files.identity + self._base_offset.to_bytes(8))
        return seed

    # Writing.

    def add(self, position: int, batches: Buffer) -> bool:
        """Note the batches that are about to be written at `position`.

        Returns False if a batch does not continue its predecessor. The caller must then save the entries
        before the batches count, because recovery could not tell that batch from a damaged one.
        """
        at = 0
        size = len(batches)
        continues = True
        while at < size:
            base_offset, length, epoch, flags, delta = _FRAME.unpack_from(batches, at)
            end = at + LOG_OVERHEAD + length
            entry = bytes(batches[at : at + BATCH_OVERHEAD])
            self._unsaved[position + at] = entry
            if flags & CONTROL:
                self._unsaved[position + at] += _marker(control_of(batches, at, read_header(entry)))
            if base_offset != self._next_offset or epoch != self._epoch:
                continues = False
                self._epoch = epoch
            self._next_offset = base_offset + delta + 1
            at = end
        return continues

    def add_lost(self, entry: Entry) -> None:
        """Keep the entry of a batch whose bytes are lost."""
        self._unsaved[entry.position] = _HEADER.pack(*entry.header) + _marker(entry.control)

    def forget_from(self, position: int) -> None:
        """Drop the unsaved entries from `position` on. The next batch continues nothing."""
        self._unsaved = {at: header for at, header in self.unsaved.items() if at < position}
        self._saved_to = min(self._saved_to, position)
        self._next_offset = -1

    def saving(self, recovery_point: int) -> Callable[[], None]:
        """Work for a thread that appends the unsaved entries, without a sync. The work raises StorageError.

        An entry stays unsaved until a work has written it. So a work may fail, never run, or be overtaken.
        """
        return partial(self._save, self.path, dict(self.unsaved), recovery_point)

    def _save(self, path: str, headers: dict[int, bytes], recovery_point: int) -> None:
        with self._lock:
            unsaved = {at: header for at, header in headers.items() if at >= self._saved_to}
            if unsaved or not self._saved_to:
                self._append(path, unsaved, recovery_point)
                self._saved_to = max(unsaved, default=-1) + 1

    def _append(self, path: str, unsaved: dict[int, bytes], recovery_point: int) -> None:
        seed = self._seed
        try:
            file = self._files.storage.open(path, create=True)
        except FileNotFoundError as error:
            raise StorageError(path, "the directory is gone") from error
        with contextlib.closing(file):
            slot = max(1, file.size() // SLOT)
            bodies = (_encode(position, header) for position, header in unsaved.items())
            data = b"".join(_seal(body, seed, number) for number, body in enumerate(bodies, slot))
            try:
                file.write_at(slot * SLOT, data)
                file.write_at(0, _seal(_FIRST_SLOT.pack(slot + len(unsaved), recovery_point), seed, 0))
            except StorageError:  # the caller may undo its batches, and no entry may outlive its batch
                file.truncate(min(file.size(), slot * SLOT))
                raise

    def truncating(self, position: int, recovery_point: int) -> Callable[[], None]:
        """Work for a thread that durably removes the entries from `position` on. Raises StorageError.

        The file is then not complete, since a crash may keep the segment from following.
        """
        self.forget_from(position)
        self._places.clear()
        return partial(self._truncate, self.path, position, recovery_point)

    def _truncate(self, path: str, position: int, recovery_point: int) -> None:
        with (
            contextlib.suppress(FileNotFoundError),
            contextlib.closing(self._files.storage.open(path)) as file,
        ):
            slots = file.size() // SLOT
            if slots:
                kept = self._slot_of(file.read_at, slots, position)
                file.write_at(0, _seal(_FIRST_SLOT.pack(-1, recovery_point), self._seed, 0))
                file.truncate(kept * SLOT)
                file.sync()

    def remove_outdated(self) -> None:
        """Remove a file that describes an earlier segment. No save may be queued. Raises StorageError."""
        self._files.storage.remove(self.path)
        self._places.clear()

    def first_slot_of_copy(self, first: bytes, synced_to: int) -> bytes:
        """The slot `first` for a copy of the log that is durable only below `synced_to`.

        A recovery point describes one disk. With the original's, a torn write would pass for synced damage.
        """
        if (fields := self._fields_of_first(first)) is None:
            return first
        counted, recovery_point = fields
        return _seal(_FIRST_SLOT.pack(counted, min(recovery_point, synced_to)), self._seed, 0)

    def _fields_of_first(self, first: bytes) -> tuple[int, int] | None:
        """The count of slots and the recovery point; None if the first slot is corrupt."""
        return _FIRST_SLOT.unpack_from(first) if first == _seal(first[:_BODY], self._seed, 0) else None

    # Reading. All methods raise StorageError.

    def stored(self) -> StoredEntries:
        """The first slot, for a recovery."""

        def read(read_at: _ReadAt, slots: int) -> StoredEntries | None:
            fields = self._fields_of_first(read_at(0, SLOT))
            if not slots or fields is None:
                return None
            counted, recovery_point = fields
            last = self._valid(read_at, slots - 1, 1) if counted == slots else []
            if not last or slots == 1:
                return StoredEntries(bool(last), recovery_point)
            position, header, _ = _decode(last[0][1])
            return StoredEntries(True, recovery_point, position + header.size)

        return self._reading(read) or StoredEntries(False, 0)

    def is_unwritten(self) -> bool:
        """Whether the file is missing or empty, as beside a segment that never had a batch."""
        try:
            with contextlib.closing(self._files.storage.open(self.path)) as file:
                return not file.size()
        except FileNotFoundError:
            return True

    def saved_from(self, position: int, most: int) -> list[Entry]:
        """The file's first valid entries from `position` on: at most `most`. Any thread may call."""
        return self._reading(partial(self._read_from, position, most)) or []

    def last_before(self, offset: int) -> Entry | None:
        """The file's last valid entry whose batch begins before `offset`. Any thread may call."""

        def read(read_at: _ReadAt, slots: int) -> Entry | None:
            found = self._valid(read_at, slots - 1, 1) if slots > 1 else []
            if not found or _base_offset_of(found[0][1]) >= offset:
                slot = self._slot_of(read_at, slots, offset, _base_offset_of)
                found = self._valid(read_at, slot - 1, 1) if slot > 1 else []
            return _decode(found[0][1]) if found else None

        return self._reading(read)

    def saved_at_hand(self, source: SegmentFile, position: int, most: int) -> list[Entry]:
        """As `saved_from`. Within an attempt, raises WouldWait instead of waiting for the disk."""
        return self._at_hand(source, (position, most), partial(self._read_from, position, most)) or []

    def unsaved_from(self, position: int, most: int) -> list[Entry]:
        """The first unsaved entries from `position` on."""
        found = ((at, header) for at, header in self.unsaved.items() if at >= position)
        return [_decode(_encode(at, header)) for at, header in islice(found, most)]

    def count_agreeing(self, source: SegmentFile, positions: Sequence[int], identities: list[bytes]) -> int:
        """The number of leading batches that no valid entry contradicts. Raises as `saved_at_hand` does.

        The batches lie between `positions`, which has one item more. An identity is a header up to the end
        of Kafka's checksum.
        """
        unsaved = self.unsaved
        differing = None
        if positions[0] not in unsaved:
            read = partial(self._read_differing, positions[0], positions[-1], identities)
            differing = self._at_hand(source, (positions[0], positions[-1], None), read)
        if differing or positions[-2] in unsaved:
            saved = differing or {}
            for count, (position, identity) in enumerate(zip(positions, identities, strict=False)):
                if not (saved.get(position) or unsaved.get(position, identity)).startswith(identity):
                    return count
        return len(identities)

    def _read_differing(
        self, start: int, end: int, identities: list[bytes], read_at: _ReadAt, slots: int
    ) -> dict[int, bytes]:
        """The valid entries of these batches by position; none if all agree, which needs no checksum."""
        slot = self._places.pop(start, None) or self._slot_of(read_at, slots, start)
        data = read_at(slot * SLOT, len(identities) * SLOT)
        if len(data) % SLOT == 0 and [identity for (identity,) in _IDENTITY.iter_unpack(data)] == identities:
            if len(self._places) >= _KEPT_PLACES:
                self._places.clear()
            self._places[end] = slot + len(identities)
            return {}
        return {_position_of(body): body for _, body in self._valid(read_at, slot, len(identities))}

    def _read_from(self, position: int, most: int, read_at: _ReadAt, slots: int) -> list[Entry]:
        for slot in range(self._slot_of(read_at, slots, position), slots, most):
            if found := self._valid(read_at, slot, most):
                return [_decode(body) for _, body in found]
        return []

    def _slot_of(
        self, read_at: _ReadAt, slots: int, limit: int, key: Callable[[bytes], int] | None = None
    ) -> int:
        """The slot behind the last valid entry whose position, or whose `key`, is below `limit`."""
        key = key or _position_of
        low = 1
        high = slots
        while low < high:
            middle = (low + high) // 2
            slot = middle
            count = 1
            while not (found := self._valid(read_at, slot, count)) and slot + count < high:
                slot += count
                count = min(_SLOTS_AT_ONCE, high - slot)
            if found and key(found[0][1]) < limit:
                low = found[0][0] + 1
            else:
                high = middle
        return low

    def _valid(self, read_at: _ReadAt, first: int, count: int) -> list[tuple[int, bytes]]:
        """The number and the content of each valid slot among `count` slots."""
        data = read_at(first * SLOT, count * SLOT)
        seed = self._seed
        slots = enumerate((data[at : at + SLOT] for at in range(0, len(data), SLOT)), first)
        return [(number, slot) for number, slot in slots if slot == _seal(slot[:_BODY], seed, number)]

    def _reading[Found](
        self, read: Callable[[_ReadAt, int], Found], *, may_wait: bool = True
    ) -> Found | None:
        """Call `read` with the file and its number of slots. None if the file is missing or unreadable."""
        storage = self._files.storage
        try:
            if not may_wait and not storage.cache.has_name(self.path):
                raise _ColdError
            with contextlib.closing(storage.open(self.path)) as file:
                return read(
                    file.read_at if may_wait else partial(self._read_cached, file), file.size() // SLOT
                )
        except FileNotFoundError:
            return None
        except StorageError as error:
            if not self._files.tolerates(error):
                raise
            return None

    def _read_cached(self, file: File, position: int, size: int) -> bytes:
        size = min(size, file.size() - position)
        if size > 0 and not self._files.storage.cache.has(file, position, size):
            raise _ColdError
        return file.read_at(position, size) if size > 0 else b""

    def _at_hand[Found](
        self, source: SegmentFile, name: object, read: Callable[[_ReadAt, int], Found]
    ) -> Found | None:
        if not self._files.keeps_entries:
            return None
        loads = self._files.loads
        subject = (source.version, ENTRIES, name)
        if (load := loads.finished.get(subject)) is not None and load.is_done:
            outcome: Found | None = load.outcome
            return outcome
        try:
            return self._reading(read, may_wait=loads.read is None)
        except _ColdError:
            raise WouldWait(DiskLoad(loads, source.path, subject, partial(self._reading, read))) from None


def _seal(body: bytes, seed: int, slot: int) -> bytes:
    checksum: int = crc32c(body, seed ^ slot)
    return body + checksum.to_bytes(4)


def _marker(control: ControlRecord | None) -> bytes:
    return _NOT_A_MARKER if control is None else _MARKER.pack(*control)


def _encode(position: int, header: bytes) -> bytes:
    """An entry without its checksum. The `header` of a control batch has its marker already."""
    return (header + _NOT_A_MARKER)[:_POSITION_AT] + position.to_bytes(4)


def _position_of(entry: bytes) -> int:
    return int.from_bytes(entry[_POSITION_AT:_BODY])


def _base_offset_of(entry: bytes) -> int:
    return int.from_bytes(entry[:8])


def _decode(entry: bytes) -> Entry:
    kind, coordinator_epoch = _MARKER.unpack_from(entry, BATCH_OVERHEAD)
    control = None if kind < 0 else ControlRecord(ControlType(kind), coordinator_epoch)
    return Entry(_position_of(entry), read_header(entry), control)
