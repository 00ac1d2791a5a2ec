"""Builds record batches, as producers do."""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from crc32c import crc32c

from kafkawire.batches.header import (
    CONTROL,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    MAGIC,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    TRANSACTIONAL,
)
from kafkawire.codec.varints import zigzag
from kafkawire.compression import Compression, compress

UP_TO_CRC = Struct(">qiibI")
"""Base offset, length, leader epoch, magic, CRC."""
AFTER_CRC = Struct(">hiqqqhii")
"""Attributes, last offset delta, base and maximum timestamp, producer id, epoch, sequence, record count."""

Headers = Sequence[tuple[str, bytes | None]]
NewRecord = (
    tuple[int, bytes | None, bytes | None]  # timestamp, key, value
    | tuple[int, bytes | None, bytes | None, Headers]
)


def build_batch(
    records: Sequence[NewRecord],
    *,
    base_offset: int = 0,
    leader_epoch: int = -1,
    compression: Compression = Compression.NONE,
    producer_id: int = NO_PRODUCER_ID,
    producer_epoch: int = -1,
    base_sequence: int = NO_SEQUENCE,
    transactional: bool = False,
    control: bool = False,
    log_append_time_ms: int | None = None,
) -> bytes:
    """Build a batch of one or more `records`: (timestamp in ms, key, value), optionally with headers.

    Offsets are consecutive from `base_offset`. `log_append_time_ms` marks the batch as LogAppendTime.
    """
    if not records:
        raise ValueError("a batch holds one record at least")
    base_timestamp = records[0][0]
    section, max_timestamp = _encode_records(records)
    attributes = int(compression)
    if transactional:
        attributes |= TRANSACTIONAL
    if control:
        attributes |= CONTROL
    if log_append_time_ms is not None:
        attributes |= LOG_APPEND_TIME
        max_timestamp = log_append_time_ms
    count = len(records)
    covered = AFTER_CRC.pack(
        attributes,
        count - 1,
        base_timestamp,
        max_timestamp,
        producer_id,
        producer_epoch,
        base_sequence,
        count,
    )
    payload = compress(compression, section)
    length = UP_TO_CRC.size - LOG_OVERHEAD + len(covered) + len(payload)
    crc = crc32c(payload, crc32c(covered))
    return UP_TO_CRC.pack(base_offset, length, leader_epoch, MAGIC, crc) + covered + payload


class _Varints(dict[int, bytes]):
    """Encodes lengths and offset deltas, and caches encodings of up to two bytes."""

    def __missing__(self, number: int) -> bytes:
        encoded = zigzag(number)
        if len(encoded) <= 2:
            self[number] = encoded
        return encoded


_VARINTS = _Varints()
_NULL = zigzag(-1)
_NO_HEADERS = zigzag(0)


def _encode_records(records: Sequence[NewRecord]) -> tuple[bytes, int]:
    """The records section and its highest timestamp. Adjacent records reuse equal encoded fields."""
    varints = _VARINTS
    base_timestamp = max_timestamp = last_timestamp = records[0][0]
    stamp = bytes(2)  # attributes and timestamp delta
    last_headers: Headers = ()
    encoded_headers = _NO_HEADERS
    parts: list[bytes] = []
    for delta, record in enumerate(records):
        if len(record) == 3:
            timestamp, key, value = record
            tail = _NO_HEADERS
        else:
            timestamp, key, value, headers = record
            if headers != last_headers:
                last_headers, encoded_headers = headers, _encode_headers(headers)
            tail = encoded_headers
        if timestamp != last_timestamp:
            last_timestamp, max_timestamp = timestamp, max(max_timestamp, timestamp)
            stamp = b"\x00" + zigzag(timestamp - base_timestamp)
        if value is None:
            value, length = b"", _NULL
        else:
            length = varints[len(value)]
        head = stamp + varints[delta] + (_NULL if key is None else varints[len(key)] + key) + length
        parts += (varints[len(head) + len(value) + len(tail)], head, value, tail)
    return b"".join(parts), max_timestamp


def _encode_headers(headers: Headers) -> bytes:
    parts = [zigzag(len(headers))]
    for name, content in headers:
        encoded = name.encode()
        parts += (zigzag(len(encoded)), encoded, _NULL if content is None else zigzag(len(content)) + content)
    return b"".join(parts)
