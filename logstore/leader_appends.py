"""Appends a leader's batch: checks the batch, stamps its offset and leader epoch, writes it, and counts it.

`Log.append_as_leader` describes the answers and the errors. No queued change may block appends. The batches
of a follower have their stamps already, and go through `logstore.copying`.
"""

from __future__ import annotations

from collections.abc import Generator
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
from logstore.appends import LogAppendInfo, QueuedAppend, queue_append, writing_in_thread
from logstore.busy import Busy
from logstore.changes import ChangeKind, Job
from logstore.config import LOG_APPEND_TIME
from logstore.content import LogContent
from logstore.preparation import LongPreparation, prepare_at_once
from logstore.producers.producers import RememberedBatch
from logstore.producers.replay import control_of
from logstore.rolling import roll
from logstore.segments.segment import Segment
from logstore.validation import (
    Origin,
    check_client_batch,
    writable,
)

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
    is_large = len(records) >= content.large_append_bytes
    # Decoding and stamping may compute a new checksum, so the producer's checksum must be checked first.
    thread_verifies = is_large and not must_decode and not is_stamped
    if not thread_verifies and not check_crc(records, 0, header):
        raise _wrong_checksum()
    if header.producer_id >= 0:
        try:
            original = content.producers.check(header)  # raises for a wrong epoch or sequence
        except KafkaError:
            _verify(records, header)  # a corrupt header must not pass for a producer's mistake
            raise
        if original is not None:
            _verify(records, header)
            return _duplicate_result(content, original)

    if must_decode:
        prepared = prepare_at_once(records, header, config, now_ms)
        if isinstance(prepared, LongPreparation):
            return prepared
        records, header = prepared, read_header(prepared)  # recompression makes a new batch

    timestamp = now_ms if is_stamped else header.max_timestamp
    end = content.end_offset + header.last_offset_delta + 1
    is_full = content.segments.must_roll(config, len(records), end, timestamp, now_ms)
    if is_full and (busy := roll(content)) is not None:
        return busy
    batch, append_time_ms = writable(records), -1
    if is_stamped:
        stamp_log_append_time(batch, 0, header, now_ms)
        header, append_time_ms = read_header(batch), now_ms
    stamp(batch, 0, content.end_offset, leader_epoch)
    if leader_epoch != content.epochs.latest:
        content.assign_newer_epoch(leader_epoch, content.end_offset)
    if is_large:
        return queue_append(
            content, _writing_large(content, batch, header, append_time_ms), ChangeKind.APPEND
        )
    return _count(content, content.write(batch), len(batch), header, append_time_ms, None)


def _writing_large(
    content: LogContent, batch: Buffer, header: BatchHeader, append_time_ms: int
) -> Generator[Job, None, LogAppendInfo]:
    segment = yield from writing_in_thread(content, batch, 1, partial(_verify, batch, header))
    return _count(content, segment, len(batch), header, append_time_ms, None)


def append_for_cluster(
    content: LogContent, records: Buffer, header: BatchHeader, leader_epoch: int, now_ms: int
) -> LogAppendInfo | Busy:
    """Write a batch of a coordinator or of the quorum's leader. The batch may be a transaction marker."""
    if header.size != len(records):
        raise KafkaError(ErrorCode.INVALID_RECORD, f"one batch of {header.size} in {len(records)} bytes")
    _verify(records, header)
    marker = control_of(records, 0, header) if header.producer_id >= 0 else None
    if marker is not None:
        content.producers.check_marker(header, marker)
    end = content.end_offset + header.last_offset_delta + 1
    is_full = content.segments.must_roll(content.config, header.size, end, header.max_timestamp, now_ms)
    if is_full and (busy := roll(content)) is not None:
        return busy
    batch = writable(records)
    stamp(batch, 0, content.end_offset, leader_epoch)
    if leader_epoch != content.epochs.latest:
        content.assign_newer_epoch(leader_epoch, content.end_offset)
    return _count(content, content.write(batch), len(batch), header, -1, marker)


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
    content.end_offset, content.last_written = next_offset, header
    if header.producer_id >= 0:
        content.note_producer(header, marker, first_offset)
    return LogAppendInfo(first_offset, next_offset - 1, append_time_ms, content.log_start, False)


def _duplicate_result(content: LogContent, known: RememberedBatch) -> LogAppendInfo:
    append_time = known.timestamp if content.config.message_timestamp_type == LOG_APPEND_TIME else -1
    return LogAppendInfo(known.first_offset, known.last_offset, append_time, content.log_start, True)


def _verify(records: Buffer, header: BatchHeader) -> None:
    if not check_crc(records, 0, header):
        raise _wrong_checksum()


def _wrong_checksum() -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, "the checksum is wrong")
