"""Confluent's wire format: a zero byte, the schema's id in four bytes, then the encoded value.

A header may have the prefix instead, usually as the byte 1 and the schema's GUID.
"""

from typing import TYPE_CHECKING
from uuid import UUID

if TYPE_CHECKING:
    from kafkawire.batches.columns import RecordHeaders


SchemaKey = int | UUID
"""The id or the GUID of a schema."""

KEY_ID_HEADER = "__key_schema_id"
VALUE_ID_HEADER = "__value_schema_id"
_GUID_MAGIC = b"\1"
_GUID_PREFIX_BYTES = 17
_MAGIC = b"\0"
PREFIX_BYTES = 5


def prefix_of(schema_id: int) -> bytes:
    """The bytes before each value of a schema."""
    return _MAGIC + schema_id.to_bytes(4)


def schema_id_of(data: bytes) -> int | None:
    """The id in a payload's prefix, which is a positive 32-bit integer; None without such a prefix."""
    framed = len(data) >= PREFIX_BYTES and data[:1] == _MAGIC and data[1] < 0x80
    return int.from_bytes(data[1:PREFIX_BYTES]) if framed else None


class HeaderFramed(bytes):
    """A header's prefix, followed by the `stored` key or value. Only such a payload can name a GUID."""

    stored: bytes


def with_header_prefix(data: bytes | None, headers: RecordHeaders, name: str) -> bytes | None:
    """The key or value behind the prefix in the last header `name`; unchanged without such a prefix."""
    if data is None or not headers or not (prefix := dict(headers).get(name)):
        return data
    if schema_key_of(HeaderFramed(prefix)) is None:
        return data
    framed = HeaderFramed(prefix + data)
    framed.stored = data
    return framed


def prefix_length(data: bytes) -> int:
    """The number of bytes that name the schema of a framed payload."""
    return _GUID_PREFIX_BYTES if type(data) is HeaderFramed and data[:1] == _GUID_MAGIC else PREFIX_BYTES


def schema_key_of(data: bytes) -> SchemaKey | None:
    """The id or GUID that a payload names, or None."""
    if prefix_length(data) == _GUID_PREFIX_BYTES and len(data) >= _GUID_PREFIX_BYTES:
        return UUID(bytes=data[1:_GUID_PREFIX_BYTES])
    return schema_id_of(data)
