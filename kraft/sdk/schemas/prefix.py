"""Confluent's wire format: a zero byte, the schema's id in four bytes, then the encoded value."""

from __future__ import annotations

_MAGIC = b"\0"
PREFIX_BYTES = 5


def prefix_of(schema_id: int) -> bytes:
    """The bytes before each value of a schema."""
    return _MAGIC + schema_id.to_bytes(4)


def schema_id_of(data: bytes) -> int | None:
    """The id in a payload's prefix, which is a positive 32-bit integer; None without such a prefix."""
    framed = len(data) >= PREFIX_BYTES and data[:1] == _MAGIC and data[1] < 0x80
    return int.from_bytes(data[1:PREFIX_BYTES]) if framed else None
