"""Validates a batch by its header before a leader appends it.

The order and the error codes follow Kafka's `ProduceRequest.validateRecords`,
`UnifiedLog.analyzeAndValidateRecords` and `LogValidator`. `logstore.record_checks` checks the records.
"""

from collections.abc import Sequence
from enum import Enum, auto
from typing import Final

import msgspec

from kafkawire.aliases import Buffer
from kafkawire.batches.framing import lz4_flaw
from kafkawire.batches.header import COMPRESSION_MASK, CONTROL, LOG_APPEND_TIME, TRANSACTIONAL
from kafkawire.batches.unpacked_size import LARGEST_RATIOS, may_exceed
from kafkawire.compression import LONGEST_START, USUAL_STARTS, Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BATCH_OVERHEAD,
    LOG_OVERHEAD,
    SMALLEST_RECORD,
    BatchHeader,
    ControlRecord,
    check_crc,
    headers,
)
from logstore.config import CREATE_TIME, LogConfig
from logstore.segments.scan import control_of

_LZ4 = Compression.LZ4.value
_PLAUSIBLE_LZ4_BLOCKS = 512
"""Clients write blocks of 64 KiB. The headers of more blocks are checked in a thread."""
_PLAUSIBLE_RECORDS_PER_BYTE: Final = 4

_REFUSED: Final = LOG_APPEND_TIME | CONTROL


class Origin(Enum):
    """The source of a batch that a leader appends (`AppendOrigin`)."""

    CLIENT = auto()
    """A producer: exactly one batch. Its records are decoded only if the header or the topic demands it."""
    SAMPLED = auto()
    """A producer whose batch was picked to have its records decoded and checked."""
    PREPARED = auto()
    """A producer's batch that was prepared for the topic's current configuration."""
    COORDINATOR = auto()
    """A coordinator of this cluster: may write transaction markers."""
    RAFT_LEADER = auto()
    """The quorum's leader: entries of its own log."""


def no_batch(records: Buffer, error: KafkaError) -> KafkaError:
    """The error for a batch with an unreadable header.

    A missing batch or an old format is INVALID_RECORD, as in Kafka, because producers would retry
    CORRUPT_MESSAGE in vain.
    """
    if len(records) < BATCH_OVERHEAD or error.code is ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT:
        return KafkaError(ErrorCode.INVALID_RECORD, error.message)
    return error


def check_client_batch(records: Buffer, header: BatchHeader, config: LogConfig, now_ms: int) -> bool:
    """Check the header of a produced batch, except the checksum.

    Returns True if the header is doubtful or the records may be too large, so that they must be decoded.

    Raises KafkaError: INVALID_RECORD, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, UNSUPPORTED_COMPRESSION_TYPE,
    INVALID_TIMESTAMP.
    """
    offset, length, _, _, _, attributes, last_delta, base_ms, max_ms, producer, epoch, sequence, count = (
        header
    )
    size = length + LOG_OVERHEAD
    if size != len(records):
        if size > len(records):
            raise KafkaError(ErrorCode.INVALID_RECORD, f"{len(records)} bytes of a batch of {size}")
        raise KafkaError(ErrorCode.INVALID_RECORD, "a partition accepts exactly one batch per request")
    if offset != 0:
        raise KafkaError(ErrorCode.INVALID_RECORD, f"base offset {offset} instead of 0")
    if size > config.max_message_bytes or size > config.segment_bytes:
        check_size(size, config)
    if count <= 0 or last_delta != count - 1:
        raise KafkaError(ErrorCode.INVALID_RECORD, f"{count} records with a last offset of {last_delta}")
    if attributes & _REFUSED:
        _refuse(attributes)
    if producer < 0:
        if attributes & TRANSACTIONAL:
            raise KafkaError(ErrorCode.INVALID_RECORD, "a transaction without a producer id")
    elif sequence < 0 or epoch < 0:
        raise KafkaError(ErrorCode.INVALID_RECORD, f"producer id with epoch {epoch} and sequence {sequence}")
    if codec := attributes & COMPRESSION_MASK:
        if codec not in USUAL_STARTS:
            raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"compression type {codec}")
        start = bytes(records[BATCH_OVERHEAD : BATCH_OVERHEAD + LONGEST_START])
        if count > _PLAUSIBLE_RECORDS_PER_BYTE * size or not start.startswith(USUAL_STARTS[codec]):
            return True
        if codec == _LZ4 and lz4_flaw(memoryview(records)[BATCH_OVERHEAD:], _PLAUSIBLE_LZ4_BLOCKS):
            return True
        limit = config.undecoded_limit
        if size * LARGEST_RATIOS[codec] > limit and may_exceed(codec, records, limit):
            return True
    elif count * SMALLEST_RECORD > size - BATCH_OVERHEAD:
        raise KafkaError(ErrorCode.INVALID_RECORD, f"{count} records do not fit into {size} bytes")
    has_plausible_times = 0 <= base_ms <= max_ms <= now_ms + config.message_timestamp_after_max_ms
    return config.message_timestamp_type == CREATE_TIME and not has_plausible_times


def check_size(size: int, config: LogConfig, *, recompressed: bool = False) -> None:
    """Refuse a batch that is too large for the topic: MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE."""
    batch = f"{size} bytes as {config.compression_type}" if recompressed else f"{size} bytes"
    if size > config.max_message_bytes:
        raise KafkaError(
            ErrorCode.MESSAGE_TOO_LARGE, f"{batch}, max.message.bytes is {config.max_message_bytes}"
        )
    if size > config.segment_bytes:
        raise KafkaError(ErrorCode.RECORD_LIST_TOO_LARGE, f"{batch}, segment.bytes is {config.segment_bytes}")


def _refuse(attributes: int) -> None:
    if attributes & CONTROL:
        raise KafkaError(ErrorCode.INVALID_RECORD, "clients do not write control records")
    raise KafkaError(ErrorCode.INVALID_TIMESTAMP, "producers do not set the log append time")


class OffsetsOutOfOrder(Exception):  # noqa: N818 - it says what is wrong, as Kafka's names do
    """A follower was given batches that do not continue its log."""

    def __init__(self, expected: int, found: int) -> None:
        super().__init__(f"batches from offset {found} on for a log that ends at {expected}")
        self.expected = expected
        self.found = found


class StampedBatch(msgspec.Struct, frozen=True, gc=False):
    """A batch of `records` as its leader stamped it; `control` if it is a transaction marker.

    The other fields repeat properties of the header, which an append would compute several times.
    """

    position: int
    header: BatchHeader
    control: ControlRecord | None
    size: int
    next_offset: int
    largest_timestamp: int


def check_leader_batches(
    records: Buffer, expected: int, *, gaps: bool, inside_first: bool, newest_epoch: int, unverified_size: int
) -> list[StampedBatch]:
    """The whole batches that a follower fetched for offset `expected`, without a partial last batch.

    `gaps` allows compacted offsets, and `inside_first` lets the first batch start before `expected`. Batches
    after `newest_epoch` are dropped: a leader deposed while sending may have mixed its old and new log.
    The checksums of batches with `unverified_size` bytes or more are left to `verify_batches`.
    Raises OffsetsOutOfOrder, KafkaError(CORRUPT_MESSAGE, INVALID_RECORD).
    """
    batches: list[StampedBatch] = []
    for position, header in headers(records):
        base = header.base_offset
        if header.partition_leader_epoch > newest_epoch:
            break
        size = LOG_OVERHEAD + header.batch_length
        if header.last_offset_delta < 0 or (
            size < unverified_size and not check_crc(records, position, header)
        ):
            raise _damaged(base)
        if base != expected:
            begins_before = inside_first and not batches and base < expected < header.next_offset
            if not begins_before and not (gaps and base > expected):
                raise OffsetsOutOfOrder(expected, base)
        control = control_of(records, position, header) if header.producer_id >= 0 else None
        expected = base + header.last_offset_delta + 1
        batches.append(StampedBatch(position, header, control, size, expected, header.largest_timestamp))
    return batches


def verify_batches(records: Buffer, batches: Sequence[StampedBatch]) -> None:
    """Raise KafkaError(CORRUPT_MESSAGE) if a checksum is wrong. Any thread may call."""
    for batch in batches:
        if not check_crc(records, batch.position, batch.header):
            raise _damaged(batch.header.base_offset)


def _damaged(offset: int) -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {offset} is damaged")


def writable(records: Buffer) -> bytearray | memoryview:
    """Return the bytes, copied if they cannot be stamped in place."""
    if isinstance(records, memoryview):
        return bytearray(records) if records.readonly else records
    return bytearray(records) if isinstance(records, bytes) else records


def comparable_checksum(header: BatchHeader) -> int | None:
    """The batch's CRC, which all replicas share. None if compaction has changed the batch."""
    is_compacted = header.record_count <= header.last_offset_delta or header.has_delete_horizon
    return None if is_compacted else header.crc
