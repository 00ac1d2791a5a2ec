"""The header of a record batch: read, checked and stamped without a copy and without decoding a record.

The layout and its source are described in `kafkawire.records`.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from kafkawire.aliases import Buffer
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError

BATCH_OVERHEAD: Final = 61
"""Bytes of a batch's header."""

LOG_OVERHEAD: Final = 12
"""Bytes that `batch_length` does not count: base offset and the length itself."""
SMALLEST_RECORD: Final = 7
"""Bytes: length, attributes, timestamp delta, offset delta, key length, value length, header count."""

MAGIC: Final = 2
NO_PRODUCER_ID: Final = -1
NO_SEQUENCE: Final = -1

_HEADER: Final = Struct(">qiibIhiqqqhii")
_BASE_OFFSET: Final = Struct(">q")
_LENGTH: Final = Struct(">8xI")
_LEADER_EPOCH: Final = Struct(">i")
_LEADER_EPOCH_AT: Final = 12
_CRC_AT: Final = 17
_CRC: Final = Struct(">I")
_AFTER_CRC_AT: Final = 21
_ATTRIBUTES: Final = Struct(">h")
_BASE_TIMESTAMP_AT: Final = 27
_MAX_TIMESTAMP_AT: Final = 35
_TIMESTAMP: Final = Struct(">q")

FLAGS_AT: Final = 22
"""Position of the low byte of the attributes, which holds all of the following bits."""
COMPRESSION_MASK: Final = 0x07
LOG_APPEND_TIME: Final = 0x08
TRANSACTIONAL: Final = 0x10
CONTROL: Final = 0x20
DELETE_HORIZON: Final = 0x40

_MAX_INT32: Final = 2**31 - 1


class BatchHeader(NamedTuple):
    """The header of one batch, field for field. Timestamps are milliseconds since the epoch."""

    base_offset: int
    batch_length: int
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    record_count: int

    @property
    def size(self) -> int:
        """Bytes of the whole batch."""
        return LOG_OVERHEAD + self.batch_length

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def compression(self) -> Compression:
        """The codec. Raises KafkaError(UNSUPPORTED_COMPRESSION_TYPE) for the undefined codes 5 to 7."""
        number = self.attributes & COMPRESSION_MASK
        if number > Compression.ZSTD:
            raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"compression type {number}")
        return Compression(number)

    @property
    def log_append_time(self) -> bool:
        """True if the broker set the time: every record then carries `max_timestamp`."""
        return self.attributes & LOG_APPEND_TIME != 0

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL != 0

    @property
    def is_control(self) -> bool:
        """True for a batch that holds a transaction marker and no data."""
        return self.attributes & CONTROL != 0

    @property
    def has_delete_horizon(self) -> bool:
        """True if `base_timestamp` is the time when tombstones and markers expire (KIP-534)."""
        return self.attributes & DELETE_HORIZON != 0

    @property
    def largest_timestamp(self) -> int:
        """The larger of `max_timestamp` and the first record's timestamp.

        Some producers omit `max_timestamp`. The result is -1 for a batch that compaction has emptied.
        """
        if not self.record_count:
            return -1
        if self.max_timestamp >= self.base_timestamp or self.attributes & (DELETE_HORIZON | LOG_APPEND_TIME):
            return self.max_timestamp
        # Compaction computes `max_timestamp`, and may have removed the first record.
        is_compacted = self.record_count <= self.last_offset_delta
        return self.max_timestamp if is_compacted else self.base_timestamp

    @property
    def has_producer(self) -> bool:
        """True if an idempotent or transactional producer wrote the batch."""
        return self.producer_id > NO_PRODUCER_ID

    @property
    def last_sequence(self) -> int:
        """Sequence of the last record; sequences wrap from 2^31-1 to 0. -1 without sequences."""
        if self.base_sequence == NO_SEQUENCE:
            return NO_SEQUENCE
        return (self.base_sequence + self.last_offset_delta) & _MAX_INT32


def read_header(buffer: Buffer, position: int = 0) -> BatchHeader:
    """The header of the batch at `position`; the records need not be there. Copies nothing.

    Raises KafkaError: CORRUPT_MESSAGE if fewer than 61 bytes are left, or the length or magic is invalid;
    UNSUPPORTED_FOR_MESSAGE_FORMAT for message sets from before 2017 (magic 0 and 1).
    """
    if len(buffer) - position < BATCH_OVERHEAD:
        left = len(buffer) - position
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"{left} bytes cannot hold a batch header")
    fields = _HEADER.unpack_from(buffer, position)
    if fields[3] != MAGIC:
        if fields[3] in (0, 1):
            raise KafkaError(ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT, f"message format {fields[3]}")
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"magic {fields[3]}")
    if fields[1] < BATCH_OVERHEAD - LOG_OVERHEAD:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"batch length {fields[1]}")
    return tuple.__new__(BatchHeader, fields)


def is_zstd(buffer: Buffer) -> bool:
    """True if `buffer` starts with a batch that is marked as zstd."""
    if len(buffer) < BATCH_OVERHEAD:
        return False
    (attributes,) = _ATTRIBUTES.unpack_from(buffer, _AFTER_CRC_AT)
    return bool(attributes & COMPRESSION_MASK == Compression.ZSTD)


def headers(buffer: Buffer) -> Iterator[tuple[int, BatchHeader]]:
    """Position and header of each whole batch in `buffer`; a partial batch at the end is left out.

    Raises KafkaError like `read_header`.
    """
    size = len(buffer)
    position = 0
    while size - position >= BATCH_OVERHEAD:
        header = read_header(buffer, position)
        end = position + LOG_OVERHEAD + header.batch_length
        if end > size:
            return
        yield position, header
        position = end


def size_of_batches(buffer: Buffer, count: int) -> int:
    """Bytes of the first `count` batches by their length fields; all bytes if no whole header follows."""
    position = 0
    size = len(buffer)
    while size - position >= BATCH_OVERHEAD:
        if not count:
            return position
        count -= 1
        position += LOG_OVERHEAD + _LENGTH.unpack_from(buffer, position)[0]
    return size


def check_crc(buffer: Buffer, position: int, header: BatchHeader) -> bool:
    """True if the batch is complete and matches its checksum. Copies nothing."""
    end = position + LOG_OVERHEAD + header.batch_length
    if end > len(buffer):
        return False
    view = buffer if isinstance(buffer, memoryview) else memoryview(buffer)
    crc: int = crc32c(view[position + _AFTER_CRC_AT : end])
    return crc == header.crc


def checksum_outside_transaction(header: BatchHeader) -> int:
    """The checksum that the batch would have without its transactional flag.

    A CRC is linear: a flipped bit changes the checksums of all messages of one length in the same way.
    """
    if not header.is_transactional:
        return header.crc
    rest = bytes(header.size - _AFTER_CRC_AT - 2)
    change: int = crc32c(rest, crc32c(bytes([0, TRANSACTIONAL]))) ^ crc32c(rest, crc32c(bytes(2)))
    return header.crc ^ change


def stamp(buffer: bytearray | memoryview, position: int, base_offset: int, leader_epoch: int) -> None:
    """Set base offset and leader epoch of the batch at `position`. The checksum covers neither."""
    _BASE_OFFSET.pack_into(buffer, position, base_offset)
    _LEADER_EPOCH.pack_into(buffer, position + _LEADER_EPOCH_AT, leader_epoch)


def stamp_max_timestamp(
    buffer: bytearray | memoryview, position: int, header: BatchHeader, timestamp_ms: int
) -> None:
    """Set the largest timestamp of the batch at `position`, and recompute its checksum."""
    _TIMESTAMP.pack_into(buffer, position + _MAX_TIMESTAMP_AT, timestamp_ms)
    covered = memoryview(buffer)[position + _AFTER_CRC_AT : position + header.size]
    _CRC.pack_into(buffer, position + _CRC_AT, crc32c(covered))


def stamp_create_time(batch: bytearray, now_ms: int) -> None:
    """Set the time of a batch whose records all have one timestamp, and recompute its checksum."""
    _TIMESTAMP.pack_into(batch, _BASE_TIMESTAMP_AT, now_ms)
    stamp_max_timestamp(batch, 0, read_header(batch), now_ms)


def stamp_log_append_time(
    buffer: bytearray | memoryview, position: int, header: BatchHeader, now_ms: int
) -> None:
    """Mark the batch as LogAppendTime with `now_ms`, and recompute its checksum."""
    _ATTRIBUTES.pack_into(buffer, position + _AFTER_CRC_AT, header.attributes | LOG_APPEND_TIME)
    stamp_max_timestamp(buffer, position, header, now_ms)
