"""Decodes all records of a batch at once, for consumers. Source: `DefaultRecord.readFrom`.

These loops read the usual varints in place, and keep their state in local variables. A `RecordCursor` would
double their cost where they run uncompiled. Positions only grow, because each length is checked before it is
added, and no length has more than 32 bits. So a position neither wraps around nor becomes negative.

The functions raise KafkaError(INVALID_RECORD) for a malformed record.
"""

from __future__ import annotations

from typing import Any, Final

from mypy_extensions import i64

from kafkawire.kernels.varints import invalid, varint, varlong

_NULL: Final = 1
"""The length -1 as a varint."""

_SPECIAL: Final = 255
_LOW_BITS: Final = bytes([_SPECIAL if byte & 1 else byte >> 1 for byte in range(256)])
"""By a varint's first byte: its number if below 64, and `_SPECIAL` if the number is negative.

The values from 64 to 127 mean that more bytes follow. They are 64 more than the number's lowest six bits.
"""


def decode_columns(
    data: bytes,
    count: i64,
    base_offset: int | None,
    base_timestamp: int,
    first: i64 = 0,
    stop: int | None = None,
) -> tuple[list[int], list[Any], list[Any], list[Any], list[Any]]:
    """The offsets, timestamps, keys, values and headers of the `count` records in `data[first:stop]`.

    A caller who knows that the offsets are consecutive passes no `base_offset`, and gets no offsets.
    """
    if stop is None:
        stop = len(data)
    if count < 0 or count > stop - first:
        raise invalid(f"{count} records do not fit into {stop - first} bytes")
    timestamp: object = base_timestamp  # as an `int`, it would become a new object for each record
    offsets: list[int] = []
    timestamps: list[Any] = [timestamp] * count
    keys: list[Any] = [None] * count
    values: list[Any] = [None] * count
    headers: list[Any] = [()] * count
    low_bits = _LOW_BITS
    last_delta: i64 = 0
    end = first
    delta: i64
    high: i64
    try:
        for index in range(count):
            size: i64 = low_bits[data[end]]
            if size < 64:
                at = end + 1
            elif size < 128 and (high := data[end + 1]) < 128:
                size = size - 64 + high * 64
                at = end + 2
            else:
                size, at = varint(data, end)
            end = at + size

            byte: i64 = data[at + 1]  # after the attributes, in which no bit has a meaning
            if byte:
                if (delta := low_bits[byte]) < 64:
                    at += 2
                else:
                    delta, at = varlong(data, at + 1)
                if delta != last_delta:
                    last_delta = delta
                    timestamp = base_timestamp + int(delta)
                timestamps[index] = timestamp
            else:
                at += 2

            if base_offset is not None:
                delta, at = varint(data, at)
                offsets.append(base_offset + int(delta))
            elif data[at] < 128:
                at += 1
            elif data[at + 1] < 128:
                at += 2
            elif data[at + 2] < 128:
                at += 3
            else:
                at = varint(data, at)[1]

            size = data[at]
            if size == _NULL:
                at += 1
            elif (size := low_bits[size]) < 64:
                start = at + 1
                at = start + size
                keys[index] = data[start:at]
            else:
                keys[index], at = _field(data, at)

            size = low_bits[data[at]]
            if size < 64:
                start = at + 1
                at = start + size
                values[index] = data[start:at]
            elif size < 128 and (high := data[at + 1]) < 128:
                start = at + 2
                at = start + (size - 64 + high * 64)
                values[index] = data[start:at]
            elif data[at] == _NULL:
                at += 1
            else:
                values[index], at = _field(data, at)

            if data[at]:
                headers[index] = _headers(data, at, end)
            elif at + 1 != end:
                raise invalid("a record's fields do not fit its length")
    except IndexError:
        raise invalid("a record is incomplete") from None
    if end != stop:
        raise invalid(
            "a record is incomplete" if end > stop else f"{stop - end} bytes follow the last record"
        )
    return offsets, timestamps, keys, values, headers


def _field(data: bytes, at: i64) -> tuple[bytes | None, i64]:
    """The bytes whose length stands at `at`, and the position after them."""
    size, at = varint(data, at)
    if size == -1:
        return None, at
    end = at + size
    if size < 0 or end > len(data):
        raise invalid(f"a field of {size} bytes")
    return data[at:end], end


def _headers(data: bytes, at: i64, end: i64) -> tuple[object, ...]:
    count, at = varint(data, at)
    if count < 0 or count * 2 > end - at:
        raise invalid(f"{count} record headers")
    headers: list[object] = []
    for _ in range(count):
        name, at = _field(data, at)
        if name is None:
            raise invalid("a record header without a name")
        value, at = _field(data, at)
        headers.append((name.decode("utf-8", "replace"), value))
    if at != end:
        raise invalid("a record's headers do not fit its length")
    return tuple(headers)


def record_starts(data: bytes, at: i64, count: i64) -> list[int]:
    """The positions of `count` records from `at` on, and then the end of the last, which may exceed `data`.

    Reads only the records' lengths. The caller checks their fields.
    """
    starts: list[int] = [at]
    low_bits = _LOW_BITS
    high: i64
    try:
        for _ in range(count):
            size: i64 = low_bits[data[at]]
            if size < 64:
                at += size + 1
            elif size < 128 and (high := data[at + 1]) < 128:
                at += size - 62 + high * 64  # with the two bytes of the length
            else:
                size, at = varint(data, at)
                if size < 0:
                    raise invalid(f"a record of {size} bytes")
                at += size
            starts.append(at)
    except IndexError:
        raise invalid("a record is incomplete") from None
    return starts
