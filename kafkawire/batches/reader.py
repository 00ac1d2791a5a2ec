"""Decompresses and decodes the records of a batch. Consumers need this; brokers rarely do."""

from collections.abc import Iterator
from typing import NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.batches.header import (
    BATCH_OVERHEAD,
    COMPRESSION_MASK,
    LOG_APPEND_TIME,
    SMALLEST_RECORD,
    BatchHeader,
    read_header,
)
from kafkawire.batches.unpacking import decompress
from kafkawire.codec.varints import read_varint
from kafkawire.compression import DEFAULT_LIMIT
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.decoding import decode_columns, record_starts
from kafkawire.kernels.varints import invalid

_DECODED_AT_ONCE = 128


class DecodedRecord(NamedTuple):
    """One record as a consumer sees it. `timestamp` is in milliseconds since the epoch."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


def records(
    buffer: Buffer,
    position: int = 0,
    *,
    header: BatchHeader | None = None,
    limit: int = DEFAULT_LIMIT,
) -> Iterator[DecodedRecord]:
    """The records of the batch at `position`, decompressed to at most `limit` bytes.

    Pass the batch's `header` if it is already parsed. Does not verify the checksum. Raises KafkaError:
    CORRUPT_MESSAGE (truncated, or does not decompress), UNSUPPORTED_COMPRESSION_TYPE,
    UNSUPPORTED_FOR_MESSAGE_FORMAT, MESSAGE_TOO_LARGE (past `limit`), INVALID_RECORD (inconsistent lengths or
    counts).
    """
    if header is None:
        header = read_header(buffer, position)
    payload = records_section(header, buffer, position, limit=limit)
    check_record_count(payload, header)
    return parse_records(payload, header)


def check_record_count(payload: Buffer, header: BatchHeader) -> None:
    """Raise KafkaError(INVALID_RECORD) if the records section is too short for the header's count."""
    if not 0 <= header.record_count * SMALLEST_RECORD <= len(payload):
        raise invalid(f"{header.record_count} records do not fit into {len(payload)} bytes")


def records_section(
    header: BatchHeader, buffer: Buffer, position: int = 0, *, limit: int = DEFAULT_LIMIT
) -> bytes:
    """The records of the batch at `position` as bytes, decompressed to at most `limit`.

    Raises KafkaError: CORRUPT_MESSAGE, UNSUPPORTED_COMPRESSION_TYPE, MESSAGE_TOO_LARGE.
    """
    if position + header.size > len(buffer):
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the batch is incomplete")
    section = memoryview(buffer)[position + BATCH_OVERHEAD : position + header.size]
    if not header.attributes & COMPRESSION_MASK and len(section) <= limit:
        return bytes(section)
    return decompress(header.compression, section, limit)


def parse_records(payload: bytes, header: BatchHeader) -> Iterator[DecodedRecord]:
    """Decode a decompressed records section, a few records at a time; raises KafkaError(INVALID_RECORD)."""
    append_time = header.max_timestamp if header.attributes & LOG_APPEND_TIME else None
    start = 0
    left = header.record_count
    while True:
        count = left
        end = len(payload)
        if left > _DECODED_AT_ONCE:
            count = _DECODED_AT_ONCE
            end = record_starts(payload, start, _DECODED_AT_ONCE)[-1]
        offsets, timestamps, keys, values, headers = decode_columns(
            payload, count, header.base_offset, header.base_timestamp, start, end
        )
        for index in range(count):
            timestamp = timestamps[index] if append_time is None else append_time
            fields = (offsets[index], timestamp, keys[index], values[index], [*headers[index]])
            yield tuple.__new__(DecodedRecord, fields)
        start = end
        left = left - count
        if not left:
            return


def _read_bytes(payload: bytes, position: int, end: int) -> tuple[bytes | None, int]:
    length, position = read_varint(payload, position)
    if length < 0:
        if length != -1:
            raise invalid(f"a field of {length} bytes")
        return None, position
    stop = position + length
    if stop > end:
        raise invalid(f"a field of {length} bytes")
    return payload[position:stop], stop
