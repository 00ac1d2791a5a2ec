"""Finds the bytes by which records name their schemas. `kafkawire.batches.schema_tags` has the format."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from mypy_extensions import i64

from kafkawire.kernels.cursor import WINDOW_BYTES, RecordCursor
from kafkawire.kernels.varints import varint, varlong

ID_BYTES: Final = 5
GUID_BYTES: Final = 17
MAX_HEADERS: Final = 1000
"""A record with more headers has no valid tag in them."""
_SHORT: Final[list[i64]] = [(code >> 1) ^ -(code & 1) for code in range(1 << 14)]
"""The values of the varints of one or two bytes."""


def find_other_tags(
    cursor: RecordCursor, field: str, known: Container[bytes], found: list[tuple[int, bytes]]
) -> i64:
    """Add the step's records whose `key` or `value` is not null, and has no `known` tag.

    Returns the number of records and headers that were read.
    """
    of_keys = field == "key"
    name = f"__{field}_schema_id".encode()
    before = cursor.passed
    header_work: i64 = 0
    known_headers = b""
    while header_work < MAX_HEADERS:
        _skip_known(cursor, of_keys, name, known, known_headers)
        if not cursor.advance():
            break
        length = cursor.key_length if of_keys else cursor.value_length
        if length < 0:
            continue
        tag: bytes | None = None
        if cursor.end - cursor.value_end > WINDOW_BYTES or name in cursor.piece(cursor.value_end, cursor.end):
            tag, count = _tag_in_headers(cursor, name)
            header_work += count + 1
        if tag is None:
            tag = _tag_at(cursor, cursor.key_at if of_keys else cursor.value_end - length, length)
        elif tag in known and cursor.end <= WINDOW_BYTES:
            known_headers = cursor.window[cursor.value_end : cursor.end]
        if tag not in known:
            found.append((cursor.passed - 1, tag))
    return cursor.passed - before + header_work


def _skip_known(
    cursor: RecordCursor, of_keys: bool, name: bytes, known: Container[bytes], known_headers: bytes
) -> None:
    """Pass the next records while they lie within the window, and plainly have a known tag.

    This shortcut reads only the fields that lead to the tag, which halves the uncompiled cost. The cursor
    judges the record at which the shortcut stops.
    """
    data = cursor.window
    passed = cursor.passed
    step_end = cursor.step_end
    start = cursor.end
    size: i64 = len(data)
    low: i64
    high: i64
    try:
        while passed < step_end:
            if (low := data[start]) < 0x80:
                length = _SHORT[low]
                at = start + 1
            elif (high := data[start + 1]) < 0x80:
                length = _SHORT[high * 0x80 + low - 0x80]
                at = start + 2
            else:
                length, at = varint(data, start)
            end = at + length
            # Skip the attributes and the timestamp delta, and then the offset delta.
            at = (
                at + 2 if data[at + 1] < 0x80 else at + 3 if data[at + 2] < 0x80 else varlong(data, at + 1)[1]
            )
            at = at + 1 if data[at] < 0x80 else at + 2 if data[at + 1] < 0x80 else varint(data, at)[1]
            if (low := data[at]) < 0x80:
                key_length = _SHORT[low]
                key_at = at + 1
            else:
                key_length, key_at = varint(data, at)
            at = key_at + key_length if key_length > 0 else key_at
            if (low := data[at]) < 0x80:
                length = _SHORT[low]
                at = at + 1
            elif (high := data[at + 1]) < 0x80:
                length = _SHORT[high * 0x80 + low - 0x80]
                at = at + 2
            else:
                length, at = varint(data, at)
            headers_at = at + length if length > 0 else at
            if not headers_at < end <= size:
                break
            if of_keys:
                length = key_length
                at = key_at
            if data[headers_at] and data.find(name, headers_at, end) >= 0:
                if data[headers_at:end] != known_headers:
                    break
            elif length >= 0:
                width = GUID_BYTES if data[at] else ID_BYTES
                if length < width or data[at : at + width] not in known:
                    break
            passed = passed + 1
            start = end
    except IndexError:
        pass  # the window ends within the record
    cursor.passed = passed
    cursor.end = start


def _tag_at(cursor: RecordCursor, at: i64, length: i64) -> bytes:
    start = cursor.piece(at, at + GUID_BYTES)
    width = GUID_BYTES if length and start[0] else ID_BYTES
    return start[:width] if length >= width else b""


def _tag_in_headers(cursor: RecordCursor, name: bytes) -> tuple[bytes | None, i64]:
    """The tag in the last header of a name, and the number of headers that were read."""
    count, at = cursor.header_count()
    if count > MAX_HEADERS:
        return b"", 0
    tag: bytes | None = None
    for number in range(count):
        name_at, name_end, length, at = cursor.header_at(at, number == count - 1)
        if name_end - name_at == len(name) and cursor.piece(name_at, name_end) == name:
            tag = None if length < 0 else _tag_at(cursor, at - length, length)
    return tag, count
