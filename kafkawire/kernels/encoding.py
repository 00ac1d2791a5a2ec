"""Encodes the records of a batch, for producers. Source: `DefaultRecord.writeTo`.

Records and their fields are typed as `Any`, so that the compiled kernel accepts what the source accepts, such
as a `bytearray` for a value.
"""

from __future__ import annotations

from typing import Any, Final

from mypy_extensions import i64

from kafkawire.codec.varints import zigzag

_SHORT: Final = 8192
"""The numbers below this one need at most two bytes."""
_BYTES: Final = [bytes([byte]) for byte in range(256)]
_VARINTS: Final = _BYTES[:128:2] + [low + high for high in _BYTES[1:128] for low in _BYTES[128::2]]
"""The encodings of the short numbers."""

_NULL: Final = b"\x01"
_NO_HEADERS: Final = b"\x00"


def encode_records(records: list[Any]) -> tuple[bytes, Any]:
    """The records section of (timestamp, key, value[, headers]) tuples, and the largest timestamp.

    The first record has the base timestamp. Adjacent records reuse their encoded timestamp and headers.
    """
    varints = _VARINTS
    base_timestamp = records[0][0]
    max_timestamp = base_timestamp
    last_timestamp = base_timestamp
    stamp = b"\x00\x00"  # the attributes and the timestamp delta
    stamp_size: i64 = len(stamp)
    last_headers: Any = ()
    encoded_headers = _NO_HEADERS
    previous_tail = b""
    parts: list[Any] = []
    count: i64 = len(records)
    key_size: i64
    size: i64
    for index in range(count):
        record = records[index]
        if len(record) == 3:
            timestamp = record[0]
            key = record[1]
            value = record[2]
            tail = _NO_HEADERS
        else:
            timestamp, key, value, headers = record
            if headers is not last_headers and headers != last_headers:
                last_headers = headers
                encoded_headers = _encode_headers(headers)
            tail = encoded_headers
        if timestamp is not last_timestamp and timestamp != last_timestamp:
            last_timestamp = timestamp
            max_timestamp = max(max_timestamp, timestamp)
            stamp = b"\x00" + zigzag(timestamp - base_timestamp)
            stamp_size = len(stamp)

        offset = varints[index] if index < _SHORT else _varint(index)
        if key is None:
            key_field = _NULL
            key_size = 1
        else:
            size = len(key)
            key_field = (varints[size] if size < _SHORT else _varint(size)) + key
            key_size = len(key_field)
        if value is None:
            value = b""
            size = 0
            value_length = _NULL
        else:
            size = len(value)
            value_length = varints[size] if size < _SHORT else _varint(size)
        size += stamp_size + len(offset) + key_size + len(value_length) + len(tail)
        length = varints[size] if size < _SHORT else _varint(size)
        # mypyc turns this format into a single allocation.
        parts.append(b"%b%b%b%b%b%b" % (previous_tail, length, stamp, offset, key_field, value_length))
        parts.append(value)
        previous_tail = tail
    parts.append(previous_tail)
    return b"".join(parts), max_timestamp


def _encode_headers(headers: Any) -> bytes:
    parts = [_varint(len(headers))]
    for name, content in headers:
        encoded = name.encode()
        parts.append(_varint(len(encoded)) + encoded)
        parts.append(_NULL if content is None else _varint(len(content)) + content)
    return b"".join(parts)


def _varint(number: i64) -> bytes:
    """Encode a length or a count."""
    if number < _SHORT:
        return _VARINTS[number]
    encoded = b""
    rest = number * 2
    while rest > 0x7F:
        encoded += _BYTES[rest & 0x7F | 0x80]
        rest >>= 7
    return encoded + _BYTES[rest]
