"""Converts message sets of the formats 0 and 1 to record batches. Brokers serve old segments unconverted.

An entry has an offset (int64), a size (int32) and a message: CRC-32, magic, attributes, in format 1 a
timestamp, then key and value. A compressed message wraps a message set in its value, and has the offset of
its last record. Wrapped offsets are absolute in format 0, and relative in format 1 (KIP-31, KIP-32).
"""

from collections.abc import Iterator
from itertools import groupby
from struct import Struct
from struct import error as struct_error
from typing import NamedTuple
from zlib import crc32

from kafkawire.batches.builder import build_batch
from kafkawire.batches.header import COMPRESSION_MASK, LOG_APPEND_TIME, LOG_OVERHEAD
from kafkawire.batches.unpacking import decompress
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError

MAX_CONVERTED = 2 * 1024 * 1024
"""Decompressed bytes after which the remaining entries are left to the next fetch."""

_ENTRY = Struct(">qiIb")
"""Offset, size, four bytes and magic. Entries of all formats have the magic at the same position."""
_MAGIC_AT = 16
_OLD = (0, 1)
_TIMESTAMP = Struct(">q")
_LENGTH = Struct(">i")
_NO_TIMESTAMP = -1
_LZ4_START = b"\x04\x22\x4d\x18\x60\x40"
_LZ4_CHECKSUM = b"\x82"
"""The checksum of that frame header. Format 0 has a wrong checksum there (KIP-57)."""


class _Message(NamedTuple):
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    magic: int
    attributes: int


def as_record_batches(data: memoryview, limit: int | None = None) -> memoryview:
    """The start of fetched `data` as record batches, up to a change of format. Record batches are not copied.

    Stops after `limit` converted bytes, and before a corrupt old entry. If that entry is the first, raises
    KafkaError with its offset.
    """
    position = 0
    last = len(data) - _ENTRY.size
    while position <= last:
        _, size, _, magic = _ENTRY.unpack_from(data, position)
        if magic in _OLD:
            return data[:position] if position else memoryview(_converted(data, limit or MAX_CONVERTED))
        if size <= 0:
            break
        position += LOG_OVERHEAD + size
    return data


def _converted(data: memoryview, limit: int) -> bytes:
    messages: list[_Message] = []
    size = 0
    try:
        for entry in _entries(data):
            unwrapped, unwrapped_size = _unwrapped(entry)
            messages += unwrapped
            if (size := size + unwrapped_size) >= min(limit, MAX_CONVERTED):
                break
    except KafkaError as error:
        if not messages:
            offset = _ENTRY.unpack_from(data)[0]
            raise KafkaError(error.code, f"the message at offset {offset}: {error.message}") from error
    batches = []
    # Compaction leaves gaps, and a built batch has consecutive offsets.
    for _, numbered in groupby(enumerate(messages), lambda pair: pair[1].offset - pair[0]):
        run = [message for _, message in numbered]
        records = [(message.timestamp, message.key, message.value) for message in run]
        batches.append(build_batch(records, base_offset=run[0].offset))
    return b"".join(batches)


def _entries(data: memoryview) -> Iterator[memoryview]:
    """The whole old entries at the start of `data`."""
    while len(data) >= _ENTRY.size:
        _, size, crc, magic = _ENTRY.unpack_from(data)
        end = LOG_OVERHEAD + size
        if magic not in _OLD or end > len(data):
            return
        if end <= _ENTRY.size or crc32(data[_MAGIC_AT:end]) != crc:
            raise _corrupt("wrong checksum")
        yield data[:end]
        data = data[end:]


def _unwrapped(entry: memoryview) -> tuple[list[_Message], int]:
    """The records of an entry with their absolute offsets, and their decompressed bytes."""
    wrapper = _message(entry)
    codec = wrapper.attributes & COMPRESSION_MASK
    packed = wrapper.value or b""
    if codec == Compression.NONE:
        return [wrapper], len(entry)
    if codec > Compression.LZ4:
        raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"compression type {codec}")
    if codec == Compression.LZ4 and packed.startswith(_LZ4_START):
        packed = _LZ4_START + _LZ4_CHECKSUM + packed[len(_LZ4_START) + 1 :]
    unpacked = memoryview(decompress(Compression(codec), packed))
    entries = list(_entries(unpacked))
    inner = list(map(_message, entries))
    is_whole = inner and sum(map(len, entries)) == len(unpacked)
    if not is_whole or any(message.attributes & COMPRESSION_MASK for message in inner):
        raise _corrupt("the compressed messages are malformed")
    shift = wrapper.offset - inner[-1].offset if wrapper.magic else 0
    if wrapper.magic and wrapper.attributes & LOG_APPEND_TIME:
        inner = [message._replace(timestamp=wrapper.timestamp) for message in inner]
    return [message._replace(offset=message.offset + shift) for message in inner], len(unpacked)


def _message(entry: memoryview) -> _Message:
    offset, _, _, magic = _ENTRY.unpack_from(entry)
    attributes = entry[_ENTRY.size]
    position = _ENTRY.size + 1
    try:
        timestamp = _TIMESTAMP.unpack_from(entry, position)[0] if magic else _NO_TIMESTAMP
        key, position = _field(entry, position + magic * _TIMESTAMP.size)
        value, position = _field(entry, position)
    except struct_error:
        raise _corrupt("the message is incomplete") from None
    if position != len(entry):
        raise _corrupt("the lengths of the message do not add up")
    return _Message(offset, max(timestamp, _NO_TIMESTAMP), key, value, magic, attributes)


def _field(entry: memoryview, position: int) -> tuple[bytes | None, int]:
    (length,) = _LENGTH.unpack_from(entry, position)
    start = position + _LENGTH.size
    return (None, start) if length < 0 else (bytes(entry[start : start + length]), start + length)


def _corrupt(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, reason)
