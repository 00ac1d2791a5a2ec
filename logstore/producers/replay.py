"""Derives producer state from batches, in the same way for an append, a replay and a recovery."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from functools import partial

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, ControlRecord, check_crc, parse_control_record, records
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.producers import ProducerStates
from logstore.producers.snapshots import SnapshotFiles
from logstore.segments.aborted import AbortedTransaction, AbortedTransactions
from logstore.segments.segment import Segment
from logstore.steps import LogSteps, run

_BATCHES_PER_STEP = 128
_EARLIER_ENTRIES = 8
_EARLIER_BYTES = 256 * 1024
_VERIFIED_BYTES = 16 * 1024
"""The largest batch that a replay verifies. Reading larger batches would slow down truncations."""


def control_of(buffer: Buffer, position: int, header: BatchHeader) -> ControlRecord | None:
    """The marker in a producer's control batch, None for any other batch; raises KafkaError.

    A control batch emptied by compaction has no marker.
    """
    if not (header.is_control and header.has_producer and header.record_count):
        return None
    return parse_control_record(next(records(buffer, position, header=header)))


def note_batch(
    states: ProducerStates,
    header: BatchHeader,
    control: ControlRecord | None,
    first_offset: int,
    now_ms: int,
) -> AbortedTransaction | None:
    """Apply a producer's batch that is written at `now_ms`; return the transaction that it aborts, if any."""
    if control is not None:
        return states.finish(header, control, first_offset)
    if not header.is_control:
        states.record(header, first_offset, now_ms)
    return None


def note_past_batch(
    states: ProducerStates, header: BatchHeader, control: ControlRecord | None, expiry: ProducerExpiry
) -> AbortedTransaction | None:
    """As `note_batch`, for a stamped batch that was written at an unknown time."""
    aborted = note_batch(states, header, control, header.base_offset, expiry.now_ms)
    if control is not None or not header.is_control:
        states.date_by_timestamp(header, expiry)
    return aborted


def note_stored_batch(
    states: ProducerStates, segment: Segment, position: int, header: BatchHeader, expiry: ProducerExpiry
) -> AbortedTransaction | None:
    """Apply a batch in a segment file; only markers are read. Raises StorageError, KafkaError."""
    if not header.has_producer:
        return None
    control = None
    if header.is_control:
        control = control_of(segment.file.read_at(position, header.size), 0, header)
    return note_past_batch(states, header, control, expiry)


def restore_producers(
    snapshots: SnapshotFiles, segments: Sequence[Segment], end: int, expiry: ProducerExpiry
) -> ProducerStates:
    """Restore producer state up to `end` from the latest snapshot and the batches after it.

    A corrupt batch makes the state `incomplete`. Raises StorageError.
    """
    start, states = load_producers(snapshots, segments, end)
    run(replay_range(states, segments, start, end, expiry))
    return states


def load_producers(
    snapshots: SnapshotFiles, segments: Sequence[Segment], end: int
) -> tuple[int, ProducerStates]:
    """The offset and the state of the latest usable snapshot up to `end`. Raises StorageError."""
    start, states = snapshots.load(at_most=end)
    first = segments[0].base_offset if segments else end
    if start is None or start < first:
        # A snapshot from before the first segment may hold transactions whose markers are deleted.
        return first, ProducerStates()
    states.forget_deleted_gap(first)
    if len(states):
        _remember_earlier(states, segments, start)
    return start, states


def replay_range(
    states: ProducerStates, segments: Sequence[Segment], start: int, end: int, expiry: ProducerExpiry
) -> LogSteps[None]:
    """Apply the batches in [start, end) to `states`. Raises StorageError."""
    for segment in segments:
        if segment.next_offset > start and segment.base_offset < end:
            yield from replay_segment(states, segment, start, end, expiry)


def replay_segment(
    states: ProducerStates, segment: Segment, start: int, end: float, expiry: ProducerExpiry
) -> LogSteps[AbortedTransactions]:
    """Apply a segment's batches in [start, end) to `states`; return the transactions that they abort.

    No checksum covers a base offset, so each offset must fit between its neighbours. The scan therefore
    includes one batch on either side of the range. Batches that are appended between the steps count too.
    Raises StorageError.
    """
    aborted = AbortedTransactions()

    def note_gap() -> None:
        states.note_gap(max(start, segment.base_offset), int(min(end, segment.next_offset)))

    try:
        resume_at, reached, replayed = 0, segment.base_offset, 0
        if start > segment.base_offset:
            resume_at = yield from segment.at_hand(partial(segment.locate, start - 1))
        yield None
        while resume_at < segment.size:
            batches = yield from segment.next_headers(resume_at)
            if not batches:  # a corrupt length
                note_gap()
                break
            for position, header in batches:
                if header.base_offset < reached or header.next_offset > segment.next_offset:
                    note_gap()
                    return aborted
                if reached >= end:
                    return aborted
                resume_at, reached = position + header.size, header.next_offset
                if reached <= start or header.base_offset >= end:
                    continue
                note = partial(_note_unverified, states, segment, position, header, expiry)
                try:
                    # Only a transactional batch may need more of the file than its header.
                    transaction = (yield from segment.at_hand(note)) if header.is_transactional else note()
                    if transaction is not None:
                        aborted.append(transaction)
                except KafkaError:
                    note_gap()
                replayed += 1
                if replayed % _BATCHES_PER_STEP == 0:
                    yield None
        if segment.hole is not None and segment.hole.offset < end:
            states.note_gap(max(start, segment.hole.offset), int(min(end, segment.next_offset)))
    except KafkaError:
        note_gap()
    return aborted


def _note_unverified(
    states: ProducerStates, segment: Segment, position: int, header: BatchHeader, expiry: ProducerExpiry
) -> AbortedTransaction | None:
    """As `note_stored_batch`, but first verify a small batch that begins or ends a transaction."""
    begins = header.is_transactional and not states.has_open(header.producer_id, header.producer_epoch)
    if not (begins or header.is_control) or header.size > _VERIFIED_BYTES:
        return note_stored_batch(states, segment, position, header, expiry)
    batch = segment.file.read_at(position, header.size)
    if not check_crc(batch, 0, header):
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the checksum is wrong")
    if header.has_producer:
        return note_past_batch(states, header, control_of(batch, 0, header), expiry)
    return None


def _remember_earlier(states: ProducerStates, segments: Sequence[Segment], start: int) -> None:
    # A snapshot has one batch per producer, but a retry may repeat any of the last five. The batches just
    # before the snapshot most likely include them.
    segment = next((earlier for earlier in reversed(segments) if earlier.base_offset < start), None)
    if segment is None:
        return
    with contextlib.suppress(KafkaError):  # corrupt: fall back to each producer's last batch
        states.remember_earlier(segment.last_headers(_EARLIER_ENTRIES, _EARLIER_BYTES, before=start))
