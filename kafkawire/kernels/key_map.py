"""Maps each key in a range of a log to its newest offset, in 24 bytes a key.

Like Kafka's `SkimpyOffsetMap`, the map stores hashes instead of keys, so a collision would delete a record.
The hashes are keyed by a secret, so a producer can neither choose colliding keys nor crowd one part of the
table. Compiled code hashes short keys with SipHash. BLAKE2b is faster for long keys, and in uncompiled code.

As in Python's dict, the entries lie in the order of their arrival, and a hash table with linear probing has
their numbers. A new key then costs only one access to a random place in memory, which is its main cost.

    slot     a tag of 1 to 255 from the hash, or 0 if the slot is free | 4 bytes for the entry's number
    entry    word 0: 30 bits of the hash | 32 bits for the offset's distance from the first offset
             word 1: 62 bits of the hash

Further bits of the hash select the slot. Words have only 62 bits, because larger integers are slow in
compiled code. A lookup confuses two keys with a chance of about 2**-92 at most.
"""

from __future__ import annotations

import mmap
from hashlib import blake2b
from struct import Struct, calcsize
from typing import Final, final

from mypy_extensions import i64, u64

from kafkawire.kernels import IS_COMPILED
from kafkawire.kernels.cursor import WINDOW_BYTES, RecordCursor
from kafkawire.kernels.siphash import siphash

ENTRY_BYTES: Final = 24
"""Memory per key: 16 bytes of its entry, 7 of a table that is at most 72% full, and a byte of marks."""
_SLOT_BYTES: Final = 5
_ALLOCATED_AT_ONCE: Final = 512 * 1024
_MAX_MEMORY: Final = 1 << 31
_LOW_HALF: Final = 0xFFFF_FFFF
_LONGEST_SIPHASHED: Final[i64] = 1024 if IS_COMPILED else -1
_DIGEST: Final = Struct("<IIQ")


@final
class KeyMap:
    """A map of at most `memory` bytes for the offsets from `start` to `stop`. At least one key fits.

    The map also marks each offset that a later record has replaced, so that most records of the range are
    hashed only once. `secret` influences no result.
    """

    def __init__(self, memory: int, start: int, stop: int, secret: bytes) -> None:
        entries = min(memory, _MAX_MEMORY) // ENTRY_BYTES
        capacity = max(1, min(entries, stop - start))
        self.memory = memoryview(mmap.mmap(-1, capacity * 16, access=mmap.ACCESS_COPY))
        """The entries. Only the used pages take memory."""
        self._words = self.memory.cast("l" if calcsize("l") == 8 else "q")  # "l" converts faster
        self._table = bytearray()
        self._slots: i64 = max(capacity + 1, capacity * 7 // _SLOT_BYTES)
        self._capacity: i64 = capacity
        self._count: i64 = 0
        self._marks = bytearray()
        self._max_marks: i64 = 8 * entries
        digest = blake2b(secret).digest()
        self._key0: u64 = int.from_bytes(digest[:8])
        self._key1: u64 = int.from_bytes(digest[8:16])
        self._new_blake2b = blake2b(digest[16:32], digest_size=16).copy
        self._start = start
        self._stop = stop
        self._first_offset = -1
        self.is_full = False
        """Whether a key did not fit. The map then takes no later record."""
        self.end = start
        """The offset after the last record in the map."""

    def allocate(self) -> bool:
        """Allocate a part of the table. Repeat this step until it returns False, before any other call."""
        missing = self._slots * _SLOT_BYTES - len(self._table)
        self._table.extend(bytes(min(missing, _ALLOCATED_AT_ONCE)))
        return missing > _ALLOCATED_AT_ONCE

    def collect(self, base_offset: int, cursor: RecordCursor) -> None:
        """Add the keys of one step. Offsets must ascend."""
        while cursor.advance():
            delta: int = cursor.offset_delta
            offset = base_offset + delta
            if cursor.key_length >= 0 and self._start <= offset < self._stop and not self.is_full:
                self.is_full = not self._add(cursor, offset)

    def is_replaced(self, cursor: RecordCursor, offset: int) -> bool:
        """Whether the map has a later record with the key of the current record, which is at `offset`."""
        if self._first_offset < 0:
            return False
        distance: i64 = offset - self._first_offset
        if 0 <= distance < self._max_marks:
            index = distance >> 3
            return index < len(self._marks) and self._marks[index] >> (distance & 7) & 1 == 1
        newest = self._find(cursor, False)[1]
        return newest >= 0 and newest > distance

    def _add(self, cursor: RecordCursor, offset: int) -> bool:
        if self._first_offset < 0:
            self._first_offset = offset
        distance: i64 = offset - self._first_offset
        if not 0 <= distance <= _LOW_HALF:
            return False
        entry, replaced, high_half = self._find(cursor, True)
        if entry < 0:
            return False
        if 0 <= replaced < self._max_marks and replaced < distance:
            index = replaced >> 3
            if index >= len(self._marks):
                self._marks.extend(bytes(index + 64 - len(self._marks)))
            self._marks[index] |= 1 << (replaced & 7)
        self._words[2 * entry] = high_half << 32 | distance
        self.end = offset + 1
        return True

    def _find(self, cursor: RecordCursor, adds: bool) -> tuple[i64, i64, i64]:
        """The key's entry or -1, its stored distance or -1, and the bits of the hash for word 0.

        With `adds`, an unknown key gets an entry if there is room. The caller must then write word 0.
        """
        is_short = cursor.key_length <= _LONGEST_SIPHASHED
        low, high, second = self._siphash(cursor) if is_short else self._blake2b(cursor)
        table = self._table
        at = low % self._slots * _SLOT_BYTES
        tag = low >> 24 or 1
        high_half = high >> 2
        while stored := table[at]:
            if stored == tag:
                entry: i64 = table[at + 1] | table[at + 2] << 8 | table[at + 3] << 16 | table[at + 4] << 24
                word: i64 = self._words[2 * entry]
                if word >> 32 == high_half and self._words[2 * entry + 1] == second:
                    return entry, word & _LOW_HALF, high_half
            at = (at or self._slots * _SLOT_BYTES) - _SLOT_BYTES
        entry = self._count
        if not adds or entry == self._capacity:
            return -1, -1, high_half
        self._count += 1
        table[at] = tag
        table[at + 1] = entry & 0xFF
        table[at + 2] = entry >> 8 & 0xFF
        table[at + 3] = entry >> 16 & 0xFF
        table[at + 4] = entry >> 24
        self._words[2 * entry + 1] = second
        return entry, -1, high_half

    def _siphash(self, cursor: RecordCursor) -> tuple[i64, i64, i64]:
        """The key's hash, in parts of 32, 32 and 62 bits."""
        data = cursor.window
        start = cursor.key_at
        end = cursor.key_at + cursor.key_length
        if end > WINDOW_BYTES:
            data = cursor.piece(start, end)
            start = 0
            end = cursor.key_length
        first, second = siphash(self._key0, self._key1, data, start, end)
        return i64(first & _LOW_HALF), i64(first >> 32), i64(second >> 2)

    def _blake2b(self, cursor: RecordCursor) -> tuple[i64, i64, i64]:
        """Like `_siphash`."""
        hashed = self._new_blake2b()
        start = cursor.key_at
        end = cursor.key_at + cursor.key_length
        hashed.update(cursor.window[start:end] if end <= WINDOW_BYTES else cursor.view(start, end))
        low, high, second = _DIGEST.unpack(hashed.digest())
        return low, high, second >> 2
