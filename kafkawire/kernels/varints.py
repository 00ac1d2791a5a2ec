"""Reads the signed varints of records. Source: `org.apache.kafka.common.utils.ByteUtils`.

`at` must not be negative. The readers raise IndexError at the end of the data, which their callers translate.
A number that is longer than its type raises KafkaError(INVALID_RECORD).
"""

from __future__ import annotations

from mypy_extensions import i64

from kafkawire.errors import ErrorCode, KafkaError


def varint(data: bytes, at: i64) -> tuple[i64, i64]:
    """The 32-bit number at `at`, and the position after it."""
    low: i64 = data[at]
    if low < 0x80:
        return (low >> 1) ^ -(low & 1), at + 1
    high: i64 = data[at + 1]
    if high < 0x80:
        return ((low >> 1) + high * 64 - 64) ^ -(low & 1), at + 2
    return _long_number(data, at, 31)


def varlong(data: bytes, at: i64) -> tuple[i64, i64]:
    """The 64-bit number at `at`, and the position after it."""
    low: i64 = data[at]
    if low < 0x80:
        return (low >> 1) ^ -(low & 1), at + 1
    high: i64 = data[at + 1]
    if high < 0x80:
        return ((low >> 1) + high * 64 - 64) ^ -(low & 1), at + 2
    return _long_number(data, at, 63)


def _long_number(data: bytes, at: i64, bits: i64) -> tuple[i64, i64]:
    """The sign is kept apart from the other `bits`, so that no intermediate value overflows."""
    low: i64 = data[at]
    magnitude: i64 = (low >> 1) - 64
    shift: i64 = 6
    while True:
        at += 1
        byte: i64 = data[at]
        if shift + 7 > bits and byte >> (bits - shift):
            raise invalid(f"a varint of more than {bits + 1} bits")
        if byte < 0x80:
            return (magnitude + (byte << shift)) ^ -(low & 1), at + 1
        magnitude += (byte - 0x80) << shift
        shift += 7


def as_int64(value: int) -> int:
    """Wrap around as Java's long does: a producer chooses both the base timestamp and the delta."""
    return (value + (1 << 63)) % (1 << 64) - (1 << 63)


def invalid(reason: str) -> KafkaError:
    """The error for malformed records."""
    return KafkaError(ErrorCode.INVALID_RECORD, reason)
