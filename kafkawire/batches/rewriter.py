"""Rewrites record batches: removes records for log compaction, or changes the compression.

Records are copied without decoding values or headers. A rewritten batch keeps its base offset, last offset
and sequences, so offsets and producer state are unaffected. Source: `MemoryRecords.filterTo`, and KIP-534,
which stores the delete horizon of tombstones in the base timestamp.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from crc32c import crc32c

from kafkawire.batches.builder import AFTER_CRC, UP_TO_CRC
from kafkawire.batches.header import (
    COMPRESSION_MASK,
    CONTROL,
    DELETE_HORIZON,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    MAGIC,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    TRANSACTIONAL,
    BatchHeader,
)
from kafkawire.codec.varints import zigzag
from kafkawire.compression import Compression, compress
from kafkawire.kernels.cursor import RecordCursor
from kafkawire.kernels.varints import as_int64

_NO_TIMESTAMP = -1


class RawRecord(NamedTuple):
    """An undecoded record.

    `encoded` starts with the length, and has the offset delta at `rest`. `timestamp` (ms) derives from the
    batch's base timestamp, even with LogAppendTime.
    """

    offset: int
    timestamp: int
    key: bytes | None
    is_tombstone: bool
    encoded: bytes
    rest: int


def raw_records(header: BatchHeader, payload: bytes | memoryview) -> Iterator[RawRecord]:
    """The records of a batch whose records section decompresses to `payload`.

    Raises KafkaError(INVALID_RECORD) for lengths, counts or offsets that do not fit the batch.
    """
    cursor = RecordCursor(payload, header.record_count, header.last_offset_delta)
    base_offset = header.base_offset
    base_timestamp = header.base_timestamp
    while cursor.next_step():
        while cursor.advance():
            start = cursor.start
            encoded = cursor.piece(start, cursor.end)
            key_at = cursor.key_at - start
            fields = (
                base_offset + cursor.offset_delta,
                base_timestamp + cursor.timestamp_delta,
                None if cursor.key_length < 0 else encoded[key_at : key_at + cursor.key_length],
                cursor.value_length < 0,
                encoded,
                cursor.offset_delta_at() - start,
            )
            yield tuple.__new__(RawRecord, fields)


def with_base_timestamp(record: RawRecord, base_timestamp: int) -> bytes:
    """Re-encode the record for a batch with a different base timestamp (ms)."""
    body = b"\x00" + zigzag(as_int64(record.timestamp - base_timestamp)) + record.encoded[record.rest :]
    return zigzag(len(body)) + body


def rebuild_batch(
    header: BatchHeader, kept: Sequence[RawRecord], section: bytes, delete_horizon_ms: int | None = None
) -> bytes:
    """Rebuild the batch of `header` with only `kept`: one or more records, compressed in `section`.

    If `delete_horizon_ms` is given, it is stored, and the records' timestamps must be relative to it.
    """
    largest = max(record.timestamp for record in kept)
    return shortened_batch(header, len(kept), largest, section, delete_horizon_ms)


def shortened_batch(
    header: BatchHeader, count: int, largest_timestamp: int, section: bytes, delete_horizon_ms: int | None
) -> bytes:
    """Like `rebuild_batch`, given only the number of kept records and their largest timestamp (ms)."""
    attributes = header.attributes
    base_timestamp = header.base_timestamp
    if delete_horizon_ms is not None:
        attributes |= DELETE_HORIZON
        base_timestamp = delete_horizon_ms
    max_timestamp = header.max_timestamp if header.log_append_time else as_int64(largest_timestamp)
    return _seal(header, attributes, base_timestamp, max_timestamp, count, section)


def recompress_batch(
    header: BatchHeader, payload: bytes | memoryview, kind: Compression, level: int | None = None
) -> bytes:
    """Rebuild the batch of `header`, compressing its decompressed records `payload` as `kind`."""
    attributes = header.attributes & ~COMPRESSION_MASK | kind
    section = compress(kind, payload, level)
    count = header.record_count
    return _seal(header, attributes, header.base_timestamp, header.max_timestamp, count, section)


def empty_batch(header: BatchHeader) -> bytes:
    """The batch of `header` without records, which preserves the producer's last sequence."""
    attributes = header.attributes & (LOG_APPEND_TIME | TRANSACTIONAL | CONTROL)
    return _seal(header, attributes, _NO_TIMESTAMP, header.max_timestamp, 0, b"")


def placeholder_batch(header: BatchHeader) -> bytes:
    """An empty batch that keeps only the offsets and epoch of `header`."""
    anonymous = header._replace(producer_id=NO_PRODUCER_ID, producer_epoch=-1, base_sequence=NO_SEQUENCE)
    return _seal(anonymous, 0, _NO_TIMESTAMP, header.max_timestamp, 0, b"")


def placeholder_at(offset: int, leader_epoch: int, count: int = 1) -> bytes:
    """An empty batch of `count` offsets, for use when no original header exists."""
    header = BatchHeader(
        offset,
        0,
        leader_epoch,
        MAGIC,
        0,
        0,
        count - 1,
        _NO_TIMESTAMP,
        _NO_TIMESTAMP,
        NO_PRODUCER_ID,
        -1,
        NO_SEQUENCE,
        0,
    )
    return placeholder_batch(header)


def _seal(
    header: BatchHeader, attributes: int, base_timestamp: int, max_timestamp: int, count: int, section: bytes
) -> bytes:
    covered = (
        AFTER_CRC.pack(
            attributes,
            header.last_offset_delta,
            base_timestamp,
            max_timestamp,
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
            count,
        )
        + section
    )
    length = UP_TO_CRC.size - LOG_OVERHEAD + len(covered)
    before = UP_TO_CRC.pack(
        header.base_offset, length, header.partition_leader_epoch, header.magic, crc32c(covered)
    )
    return before + covered
