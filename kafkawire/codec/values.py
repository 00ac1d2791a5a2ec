"""Readers and encoders of single values, which the compiled codecs call.

A reader returns the value and the position after it. Every length is checked against the remaining bytes
before anything is allocated. Readers raise KafkaError(INVALID_REQUEST), IndexError, struct.error or
UnicodeDecodeError; `decoders` turns the last three into the first.
"""

from struct import Struct
from typing import Final
from uuid import UUID

from kafkawire.codec.declarations import Operations
from kafkawire.codec.primitives import invalid, read_unsigned
from kafkawire.codec.varints import unsigned

MAX_STRING_BYTES: Final = 2**15 - 1

_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")
_UINT32: Final = Struct(">I")
_UUID: Final = Struct("16s")
_ZERO_UUID: Final = bytes(16)
_NOT_REQUESTED: Final = 1 << 31


class ItemBudget:
    """Bounds the array items and tagged fields of one message, all together."""

    __slots__ = ("_left",)

    def __init__(self, most: int) -> None:
        self._left = most

    def spend(self, count: int) -> None:
        """Account for `count` items; raises KafkaError(INVALID_REQUEST) beyond the limit."""
        self._left -= count
        if self._left < 0:
            raise invalid(f"{count} more items exceed the limit of one message")


def read_length(
    data: memoryview, position: int, compact: bool, nullable: bool, plain: Struct = _INT32
) -> tuple[int, int]:
    """Read a count of bytes or array items; -1 is null. An item takes at least one byte."""
    if not compact:
        (length,) = plain.unpack_from(data, position)
        position += plain.size
    elif data[position] < 0x80:
        length = data[position] - 1
        position += 1
    else:
        length, position = read_unsigned(data, position)
        length -= 1
    if not (-1 if nullable else 0) <= length <= len(data) - position:
        raise invalid(f"a field has the impossible length {length}")
    return length, position


def encode_length(length: int, compact: bool, plain: Struct = _INT32) -> bytes:
    """Encode a count of bytes or array items; -1 is null."""
    return unsigned(length + 1) if compact else plain.pack(length)


def read_string(data: memoryview, position: int, compact: bool, nullable: bool) -> tuple[str | None, int]:
    """Read a UTF-8 string."""
    length, position = read_length(data, position, compact, nullable, _INT16)
    if length < 0:
        return None, position
    if length > MAX_STRING_BYTES:
        raise invalid(f"a string of {length} bytes is too long")
    return str(data[position : position + length], "utf-8"), position + length


def encode_string(value: str | None, compact: bool, nullable: bool) -> bytes:
    """Encode a string as UTF-8."""
    if value is None:
        return encode_length(-1 if nullable else 0, compact, _INT16)
    encoded = value.encode()
    return encode_length(len(encoded), compact, _INT16) + encoded


def read_bytes(data: memoryview, position: int, compact: bool, nullable: bool) -> tuple[bytes | None, int]:
    """Read bytes into a copy, since the receive buffer is reused."""
    length, position = read_length(data, position, compact, nullable)
    if length < 0:
        return None, position
    return bytes(data[position : position + length]), position + length


def encode_bytes(value: bytes | None, compact: bool, nullable: bool) -> bytes:
    """Encode bytes after their length."""
    if value is None:
        return encode_length(-1 if nullable else 0, compact)
    return encode_length(len(value), compact) + value


def read_uuid(data: memoryview, position: int, *_: bool) -> tuple[UUID | None, int]:
    """Read a UUID; zero is None."""
    (raw,) = _UUID.unpack_from(data, position)
    return None if raw == _ZERO_UUID else UUID(bytes=raw), position + _UUID.size


def encode_uuid(value: UUID | None, *_: bool) -> bytes:
    """Encode a UUID; None is zero."""
    return _ZERO_UUID if value is None else value.bytes


def read_operations(data: memoryview, position: int, *_: bool) -> tuple[Operations, int]:
    """Read a bit field of authorized operations."""
    (bits,) = _UINT32.unpack_from(data, position)
    operations = None if bits == _NOT_REQUESTED else {bit for bit in range(32) if bits >> bit & 1}
    return operations, position + _UINT32.size


def encode_operations(value: Operations, *_: bool) -> bytes:
    """Encode authorized operations as a bit field."""
    return _UINT32.pack(_NOT_REQUESTED if value is None else sum(1 << bit for bit in value))
