"""Checks each record of a produced batch, and names the invalid records (KIP-467).

Source: `LogValidator.validateRecord`.
"""

from collections.abc import Sequence

from kafkawire.aliases import Buffer
from kafkawire.batches.header import BATCH_OVERHEAD, COMPRESSION_MASK, BatchHeader
from kafkawire.batches.unpacking import QUICK_BYTES, unpack_quickly
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels import IS_COMPILED
from kafkawire.kernels.cursor import RECORDS_PER_STEP, RecordCursor
from kafkawire.kernels.validate import MAX_RECORD_ERRORS, Validation, is_plain_record
from logstore.config import AS_PRODUCED, CODECS, CREATE_TIME, LogConfig
from logstore.segments.indexes import MAX_TIMESTAMP
from logstore.steps import LogSteps

_BYTES_AT_ONCE = QUICK_BYTES if IS_COMPILED else 16 * 1024
_STEPS_AT_ONCE = 40
"""Limits of a batch that is checked within its append."""


class InvalidRecordsError(KafkaError):
    """A batch has invalid records. `record_errors` holds their indexes in the batch, with the reasons."""

    def __init__(self, code: ErrorCode, record_errors: Sequence[tuple[int, str]]) -> None:
        index, reason = record_errors[0]
        super().__init__(code, f"record {index} of the batch is invalid: {reason}")
        self.record_errors = tuple(record_errors)


def is_valid_as_sent(records: Buffer, header: BatchHeader, config: LogConfig, now_ms: int) -> bool:
    """Whether a short check shows that a batch can be stored unchanged. Its header must not be doubtful.

    This is the path of nearly all batches. `logstore.preparation` takes the others: those that are invalid,
    must be rewritten, or take long.
    """
    codec = header.attributes & COMPRESSION_MASK
    if header.record_count == 1 and not codec and config.compression_type == AS_PRODUCED:
        timestamp = header.max_timestamp
        is_recent = now_ms - timestamp <= config.message_timestamp_before_max_ms
        has_valid_time = is_recent and timestamp == header.base_timestamp
        if has_valid_time and is_plain_record(records[BATCH_OVERHEAD:], config.compacts):
            return True
    is_long = len(records) > _BYTES_AT_ONCE or header.record_count > _STEPS_AT_ONCE * RECORDS_PER_STEP
    if is_long or CODECS.get(config.compression_type, codec) != codec:
        return False
    section = memoryview(records)[BATCH_OVERHEAD:]
    payload = unpack_quickly(codec, section, _BYTES_AT_ONCE) if codec else section
    if payload is None:
        return False
    validation = _validation(header, payload, config, now_ms)
    steps = 1
    while validation.step():
        steps += 1
        if steps > _STEPS_AT_ONCE:
            return False
    if validation.errors:
        return False
    return (
        validation.largest_timestamp == header.max_timestamp or config.message_timestamp_type != CREATE_TIME
    )


def check_records(header: BatchHeader, payload: memoryview, config: LogConfig, now_ms: int) -> LogSteps[int]:
    """Check the decompressed records of a batch, and return the max timestamp (ms) for its header.

    Raises InvalidRecordsError: INVALID_TIMESTAMP if any timestamp is out of range, else INVALID_RECORD.
    """
    validation = _validation(header, payload, config, now_ms)
    while validation.step():
        yield None
    if errors := validation.errors[:MAX_RECORD_ERRORS]:
        code = ErrorCode.INVALID_TIMESTAMP if validation.has_invalid_timestamp else ErrorCode.INVALID_RECORD
        # Bytes after the last record count against that record: clients look the index up in their batch.
        last = header.record_count - 1
        raise InvalidRecordsError(code, [(min(index, last), reason) for index, reason in errors])
    keeps_timestamps = config.message_timestamp_type == CREATE_TIME
    return validation.largest_timestamp if keeps_timestamps else header.max_timestamp


def _validation(header: BatchHeader, payload: Buffer, config: LogConfig, now_ms: int) -> Validation:
    times = None
    if config.message_timestamp_type == CREATE_TIME:
        latest = min(now_ms + config.message_timestamp_after_max_ms, MAX_TIMESTAMP)
        times = (now_ms - config.message_timestamp_before_max_ms, latest)
    # Uncompressed records are limited by `max.message.bytes` alone.
    max_bytes = (
        config.max_decompressed_message_bytes if header.attributes & COMPRESSION_MASK else len(payload)
    )
    checks_headers = IS_COMPILED or config.validate_all_records
    cursor = RecordCursor(payload, header.record_count, header.last_offset_delta)
    return Validation(cursor, header.base_timestamp, times, config.compacts, max_bytes, checks_headers)
