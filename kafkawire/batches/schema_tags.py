"""Finds the schemas that a batch's records name, without decoding the records.

A tag is a zero byte and an id of 4 bytes, or the byte 1 and a GUID. The header `__key_schema_id` or
`__value_schema_id` has the tag. Without that header, the key or the value begins with the tag.
"""

from __future__ import annotations

from collections.abc import Container
from mmap import mmap
from typing import Final, cast
from uuid import UUID

from kafkawire.batches.reader import read_headers
from kafkawire.codec.varints import read_varint, read_varlong
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Steps

WORK_PER_STEP: Final = 1000
"""Records and decoded headers of one step. A record with more headers has no valid tag in them."""
MAX_FOUND: Final = 1000
_ID_BYTES: Final = 5
_GUID_BYTES: Final = 17
_SHORT: Final = [(code >> 1) ^ -(code & 1) for code in range(1 << 14)]
"""The values of the varints of one or two bytes."""

FoundTags = list[tuple[int, bytes]]
"""Indexes of records in their batch, each with the bytes in the place of its tag."""


def schema_of(tag: bytes) -> int | str | None:
    """The id or the GUID. None if the bytes are no tag."""
    if len(tag) == _ID_BYTES and tag[0] == 0:
        return int.from_bytes(tag[1:])
    return str(UUID(bytes=tag[1:])) if len(tag) == _GUID_BYTES and tag[0] == 1 else None


def other_tags(
    section: bytes | mmap, size: int, count: int, field: str, known: Container[bytes]
) -> Steps[FoundTags]:
    """The first records whose `key` or `value` is not null, and has no `known` tag.

    The first `size` bytes of `section` are `count` records. Raises KafkaError(INVALID_RECORD) otherwise.
    """
    try:
        return (yield from _scan(cast("bytes", section), size, count, field, known))
    except IndexError:
        raise KafkaError(ErrorCode.INVALID_RECORD, "the lengths of a record do not fit its batch") from None


def _scan(data: bytes, size: int, count: int, field: str, known: Container[bytes]) -> Steps[FoundTags]:
    """Short varints are read in place, since a call for each would double the cost."""
    found: FoundTags = []
    of_keys, name = field == "key", f"__{field}_schema_id".encode()
    end, step_end, last_headers, header_tag = 0, WORK_PER_STEP, b"", None
    for index in range(count):
        if index >= step_end:
            step_end = index + WORK_PER_STEP
            yield
        if (low := data[end]) < 0x80:
            length, at = _SHORT[low], end + 1
        elif (high := data[end + 1]) < 0x80:
            length, at = _SHORT[high * 0x80 + low - 0x80], end + 2
        else:
            length, at = read_varint(data, end)
        end, at = at + length, at + 1  # skip the attributes; then the deltas of timestamp and offset
        at = at + 1 if data[at] < 0x80 else at + 2 if data[at + 1] < 0x80 else read_varlong(data, at)[1]
        at = at + 1 if data[at] < 0x80 else at + 2 if data[at + 1] < 0x80 else read_varint(data, at)[1]
        key_length, key_at = (_SHORT[low], at + 1) if (low := data[at]) < 0x80 else read_varint(data, at)
        at = key_at + key_length if key_length > 0 else key_at
        if (low := data[at]) < 0x80:
            length, at = _SHORT[low], at + 1
        elif (high := data[at + 1]) < 0x80:
            length, at = _SHORT[high * 0x80 + low - 0x80], at + 2
        else:
            length, at = read_varint(data, at)
        headers_at = at + length if length > 0 else at
        if not headers_at < end <= size:
            raise IndexError
        if of_keys:
            length, at = key_length, key_at
        tag = None
        if data[headers_at] and data.find(name, headers_at, end) >= 0:
            if (headers := data[headers_at:end]) != last_headers:
                last_headers, (header_tag, work) = headers, _tag_in(headers, name.decode())
                step_end -= work
            tag = header_tag
        if tag is None:
            width = _GUID_BYTES if data[at] else _ID_BYTES
            tag = data[at : at + width] if length >= width else b""
        if tag not in known and length >= 0:
            found.append((index, tag))
            if len(found) == MAX_FOUND:
                return found
    if end != size:
        raise IndexError
    return found


def _tag_in(encoded: bytes, name: str) -> tuple[bytes | None, int]:
    """The tag in the last header of a name, and the number of decoded headers."""
    if read_varint(encoded, 0)[0] > WORK_PER_STEP:
        return b"", 0
    headers: list[tuple[str, bytes | None]] = []
    read_headers(encoded, 0, len(encoded), headers)
    value = dict(headers).get(name)
    return value and value[: _GUID_BYTES if value[0] else _ID_BYTES], len(headers)
