"""Builds record batches, as producers do."""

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
from kafkawire.compression import Compression, compress
from kafkawire.kernels.encoding import encode_records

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
    section, max_timestamp = encode_records(records if isinstance(records, list) else list(records))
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
