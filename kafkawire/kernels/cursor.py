"""Walks the records of a batch, and checks their framing. Source: `DefaultRecord.readFrom`.

    length | attributes | timestamp delta | offset delta | key | value | header count | headers

A kernel calls `advance` until that returns False, which ends one step of the work. The kernel's caller then
pauses, and repeats the kernel for as long as `next_step` returns True.

Compiled code reads only `bytes` quickly, but a section is usually a view, and may have 128 MB. The cursor
therefore copies one *window* of the section at a time. All positions count from the start of the current
window. A record may end beyond its window, and the fields there are read from the section itself.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from kafkawire.aliases import Buffer
from kafkawire.kernels import IS_COMPILED
from kafkawire.kernels.varints import invalid, varint, varlong

RECORDS_PER_STEP: Final = 1000 if IS_COMPILED else 64
WINDOW_BYTES: Final = 64 * 1024
ANY_OFFSETS: Final = 1 << 31
"""In place of the last offset delta: the records' offsets are not checked."""

_LONGEST_VARINT: Final = 5
_LONGEST_PREFIX: Final = 26
"""Bytes of a record before its key."""
_LONG_OR_NEGATIVE: Final = 0x81
_NULL: Final = 1
"""The length -1 as a varint."""


@final
class RecordCursor:
    """The current record of a decompressed records section. A null key or value has the length -1.

    The methods raise KafkaError(INVALID_RECORD) for lengths, counts and offsets that do not fit the batch.
    """

    def __init__(
        self, section: Buffer, count: i64, last_offset_delta: i64, step: i64 = RECORDS_PER_STEP
    ) -> None:
        size: i64 = len(section)
        self._section = section
        self._count = count
        self._last_offset_delta = last_offset_delta
        self.window = bytes(section if size <= WINDOW_BYTES else section[:WINDOW_BYTES])
        self._window_start: i64 = 0
        """The position of the window in the section."""
        self._section_end = size
        self.step_end: i64 = min(step, count)
        self._step = step
        self.passed: i64 = 0
        """The number of records up to and including the current one."""
        self.start: i64 = 0
        self.length: i64 = 0
        self.timestamp_delta: i64 = 0
        self.offset_delta: i64 = -1
        self.key_at: i64 = 0
        self.key_length: i64 = 0
        self.value_length: i64 = 0
        self.value_end: i64 = 0
        self.end: i64 = 0

    def advance(self) -> bool:
        """Move to the next record of this step, if there is one. Does not look into the record's headers.

        The usual varints are read in place, because a call for each would double the uncompiled cost.
        """
        at: i64 = self.end
        if self.passed >= self.step_end or at > WINDOW_BYTES - _LONGEST_PREFIX:
            return False
        data = self.window
        self.start = at
        high: i64
        try:
            length: i64 = data[at]
            if not length & _LONG_OR_NEGATIVE:
                length = length >> 1
                at = at + 1
            elif not length & 1 and (high := data[at + 1]) < 0x80:
                length = (length >> 1) + high * 64 - 64
                at = at + 2
            else:
                length, at = varint(data, at)
            end: i64 = at + length

            delta: i64 = data[at + 1]  # after the attributes, in which no bit has a meaning
            if not delta & _LONG_OR_NEGATIVE:
                delta = delta >> 1
                at = at + 2
            elif not delta & 1 and (high := data[at + 2]) < 0x80:
                delta = (delta >> 1) + high * 64 - 64
                at = at + 3
            else:
                delta, at = varlong(data, at + 1)
            self.timestamp_delta = delta

            delta = data[at]
            if not delta & _LONG_OR_NEGATIVE:
                delta = delta >> 1
                at = at + 1
            elif not delta & 1 and (high := data[at + 1]) < 0x80:
                delta = (delta >> 1) + high * 64 - 64
                at = at + 2
            else:
                delta, at = varint(data, at)

            size: i64 = data[at]
            if not size & _LONG_OR_NEGATIVE:
                size = size >> 1
                at = at + 1
            elif size == _NULL:
                size = -1
                at = at + 1
            else:
                size, at = self.length_at(at)
            self.key_at = at
            self.key_length = size
            if size > 0:
                at += size

            if at >= WINDOW_BYTES - 1 or (size := data[at]) & 1:
                size, at = self.length_at(at)
            elif size < 0x80:
                size = size >> 1
                at = at + 1
            elif (high := data[at + 1]) < 0x80:
                size = (size >> 1) + high * 64 - 64
                at = at + 2
            else:
                size, at = self.length_at(at)
            if size > 0:
                at += size
        except IndexError:
            raise invalid("a record is incomplete") from None

        if not at < end <= self._section_end:
            raise invalid(f"a record's length of {length} bytes does not match its fields or its batch")
        header_count: i64 = data[at] if at < WINDOW_BYTES else self._section[self._window_start + at]
        if (header_count == 0) != (at + 1 == end):
            raise invalid(f"the headers do not fit a record of {length} bytes")
        if (
            not self.offset_delta < delta <= self._last_offset_delta
            and self._last_offset_delta != ANY_OFFSETS
        ):
            raise invalid(f"the offset delta {delta} is out of order, or beyond the end of its batch")
        self.length = length
        self.offset_delta = delta
        self.value_length = size
        self.value_end = at
        self.end = end
        self.passed += 1
        return True

    def next_step(self) -> bool:
        """Begin another step, if a record is left. The positions of the current record become void."""
        if self.passed >= self._count:
            if self._count < 0:
                raise invalid(f"{self._count} records")
            if self.end != self._section_end:
                raise invalid(f"{self._section_end - self.end} bytes follow the last record")
            return False
        if self.end > WINDOW_BYTES - _LONGEST_PREFIX:
            self.window = bytes(self.view(self.end, self.end + WINDOW_BYTES))
            self._window_start += self.end
            self._section_end -= self.end
            self.end = 0
        self.step_end = min(self._count, self.passed + self._step)
        return True

    def offset_delta_at(self) -> i64:
        """The position of the current record's offset delta, which follows its timestamp delta."""
        at = self.end - self.length + 1
        while self.window[at] >= 0x80:
            at += 1
        return at + 1

    def length_at(self, at: i64) -> tuple[i64, i64]:
        """The length of the field at `at`, which is -1 or more, and the position of the field's bytes."""
        try:
            if at <= WINDOW_BYTES - _LONGEST_VARINT:
                length: i64 = self.window[at]
                if not length & _LONG_OR_NEGATIVE:
                    return length >> 1, at + 1
                length, at = varint(self.window, at)
            else:
                length, width = varint(self.piece(at, at + _LONGEST_VARINT), 0)
                at += width
        except IndexError:
            raise invalid("a record is incomplete") from None
        if length < -1:
            raise invalid(f"a field of {length} bytes")
        return length, at

    def piece(self, start: i64, end: i64) -> bytes:
        """A copy of the bytes between two positions."""
        return self.window[start:end] if end <= WINDOW_BYTES else bytes(self.view(start, end))

    def view(self, start: i64, end: i64) -> memoryview:
        """The bytes between two positions, without a copy."""
        return memoryview(self._section)[self._window_start + start : self._window_start + end]

    def header_count(self) -> tuple[i64, i64]:
        """The number of the current record's headers, and the position of the first."""
        count, at = self.length_at(self.value_end)
        if count < 0 or count * 2 > self.end - at or (count == 0 and at != self.end):
            raise invalid(f"{count} record headers")
        return count, at

    def header_at(self, at: i64, is_last: bool) -> tuple[i64, i64, i64, i64]:
        """The start and the end of a header's name, and the length and the end of its value."""
        length, name_at = self.length_at(at)
        if length < 0:
            raise invalid("a record header without a name")
        name_end = name_at + length
        length, at = self.length_at(name_end)
        if length > 0:
            at += length
        if at > self.end or (is_last and at != self.end):
            raise invalid(f"the headers do not fit a record of {self.length} bytes")
        return name_at, name_end, length, at
