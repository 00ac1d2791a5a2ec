"""Appends a leader's batch: checks the batch, stamps its offset and leader epoch, writes it, and counts it.

`Log.append_as_leader` describes the answers and the errors. No queued change may block appends, except a
`WriteChain` that admits the batch. The batches of a follower have their stamps already, and go through
`logstore.copying`.
"""

from functools import partial
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BatchHeader,
    ControlRecord,
    check_crc,
    read_header,
    stamp,
    stamp_log_append_time,
)
from logstore.appends import LogAppendInfo, QueuedAppend
from logstore.busy import Busy
from logstore.config import LOG_APPEND_TIME
from logstore.content import LogContent
from logstore.preparation import LongPreparation, prepare_at_once
from logstore.producers.producers import RememberedBatch
from logstore.record_checks import is_valid_as_sent
from logstore.rolling import roll
from logstore.segments.scan import control_of
from logstore.segments.segment import Segment
from logstore.validation import (
    Origin,
    check_client_batch,
    writable,
)
from logstore.write_chain import WriteChain

_CLIENT: Final = Origin.CLIENT  # looking up an enum member would cost every append
_SAMPLED: Final = Origin.SAMPLED


def append_for_client(
    content: LogContent, records: Buffer, header: BatchHeader, leader_epoch: int, now_ms: int, origin: Origin
) -> LogAppendInfo | QueuedAppend | LongPreparation | Busy:
    """Check a producer's batch and its sequence, decode its records if that is due, and write it."""
    config = content.config
    is_doubtful = check_client_batch(records, header, config, now_ms)
    # The third origin, PREPARED, has been decoded already.
    must_decode = origin is _SAMPLED or (origin is _CLIENT and (is_doubtful or config.decodes_records))
    is_stamped = config.message_timestamp_type == LOG_APPEND_TIME
    if not check_crc(records, 0, header):
        raise _wrong_checksum()
    chain = WriteChain.at_end_of(content) if content.changes.blocks_appends else None
    # The chain has checked a batch that follows one of the same producer.
    if header.producer_id >= 0 and (chain is None or not chain.has_batch_of(header.producer_id)):
        original = content.producers.check(header)  # raises for a wrong epoch or sequence
        if original is not None:
            return _duplicate_result(content, original)

    if must_decode and (is_doubtful or not is_valid_as_sent(records, header, config, now_ms)):
        prepared = prepare_at_once(records, header, config, now_ms)
        if isinstance(prepared, LongPreparation):
            return prepared
        records = prepared  # recompression makes a new batch
        header = read_header(prepared)

    if chain is None:
        offset = content.end_offset
        timestamp = now_ms if is_stamped else header.max_timestamp
        end = offset + header.last_offset_delta + 1
        is_full = content.segments.must_roll(config, len(records), end, timestamp, now_ms)
        if is_full and (busy := roll(content)) is not None:
            return busy
    elif chain.admits(header, leader_epoch, now_ms, is_from_client=True):
        offset = chain.end_offset  # asked again, since decoding may have changed the batch
    else:
        return chain.busy
    batch = writable(records)
    append_time_ms = -1
    if is_stamped:
        stamp_log_append_time(batch, 0, header, now_ms)
        header = read_header(batch)
        append_time_ms = now_ms
    stamp(batch, 0, offset, leader_epoch)
    if leader_epoch != content.epochs.latest:
        content.assign_newer_epoch(leader_epoch, offset)
    size = len(batch)
    if chain is None and (size < content.queued_append_bytes or not content.queues_append(size)):
        return _count(content, content.write(batch), size, header, append_time_ms, None)
    count = partial(_count, content, content.segments.active, size, header, append_time_ms, None)
    return (chain or WriteChain(content)).add(batch, header, count)


def append_for_cluster(
    content: LogContent, records: Buffer, header: BatchHeader, leader_epoch: int, now_ms: int
) -> LogAppendInfo | QueuedAppend | Busy:
    """Write a batch of a coordinator or of the quorum's leader. The batch may be a transaction marker."""
    if header.size != len(records):
        raise KafkaError(ErrorCode.INVALID_RECORD, f"one batch of {header.size} in {len(records)} bytes")
    if not check_crc(records, 0, header):
        raise _wrong_checksum()
    marker = control_of(records, 0, header) if header.producer_id >= 0 else None
    if marker is not None:
        content.producers.check_marker(header, marker)
    chain = WriteChain.at_end_of(content) if content.changes.blocks_appends else None
    if chain is None:
        end = content.end_offset + header.last_offset_delta + 1
        is_full = content.segments.must_roll(content.config, header.size, end, header.max_timestamp, now_ms)
        if is_full and (busy := roll(content)) is not None:
            return busy
    batch = writable(records)
    offset = content.end_offset if chain is None else chain.end_offset
    stamp(batch, 0, offset, leader_epoch)
    if leader_epoch != content.epochs.latest:
        content.assign_newer_epoch(leader_epoch, offset)
    if chain is None and not content.queues_append(header.size):
        return _count(content, content.write(batch), header.size, header, -1, marker)
    count = partial(_count, content, content.segments.active, header.size, header, -1, marker)
    return (chain or WriteChain(content)).add(batch, header, count)


def _count(
    content: LogContent,
    segment: Segment,
    size: int,
    header: BatchHeader,
    append_time_ms: int,
    marker: ControlRecord | None,
) -> LogAppendInfo:
    """Make a written batch a part of the log: of its segment, its end offset and its producers' state."""
    first_offset = content.end_offset
    next_offset = first_offset + header.last_offset_delta + 1
    segment.note(size, next_offset, header.max_timestamp)
    content.end_offset = next_offset
    content.last_written = header
    if header.producer_id >= 0:
        content.note_producer(header, marker, first_offset)
    return LogAppendInfo(first_offset, next_offset - 1, append_time_ms, content.log_start, False)


def _duplicate_result(content: LogContent, known: RememberedBatch) -> LogAppendInfo:
    append_time = known.timestamp if content.config.message_timestamp_type == LOG_APPEND_TIME else -1
    return LogAppendInfo(known.first_offset, known.last_offset, append_time, content.log_start, True)


def _wrong_checksum() -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, "the checksum is wrong")
