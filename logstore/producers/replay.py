"""Derives producer state from batches, in the same way for an append, a replay and a recovery."""

import contextlib
from collections.abc import Callable, Sequence

from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, ControlRecord
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.producers import ProducerStates
from logstore.producers.snapshots import SnapshotFiles
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.segment import Segment
from logstore.segments.walk import Batch, Found, LogFacts, Source, walk
from logstore.steps import LogSteps, run

_BATCHES_PER_STEP = 64
_CHUNK = 256 * 1024
_EARLIER_ENTRIES = 8
_EARLIER_BYTES = 256 * 1024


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


def note_found(
    states: ProducerStates, found: Found, facts: LogFacts, expiry: ProducerExpiry
) -> AbortedTransaction | None:
    """As `note_past_batch`, for a finding of a walk. A hole makes the state `incomplete`.

    A hole among deleted records only ends the transactions before it, whose markers it may have had.
    """
    if isinstance(found, Batch):
        has_producer = found.header.has_producer
        return note_past_batch(states, found.header, found.control, expiry) if has_producer else None
    if found.end > facts.start_offset:
        states.incomplete = True
    else:
        states.forget_all()
    return None


def restore_producers(
    snapshots: SnapshotFiles, segments: Sequence[Segment], facts: LogFacts, end: int, expiry: ProducerExpiry
) -> ProducerStates:
    """Restore producer state up to `end` from the latest snapshot and the batches after it.

    A hole makes the state `incomplete`. Raises StorageError.
    """
    start, states = load_producers(snapshots, segments, end)
    run(replay_range(states, segments, facts, start, end, expiry))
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
    if len(states):
        _remember_earlier(states, segments, start)
    return start, states


def replay_range(
    states: ProducerStates,
    segments: Sequence[Segment],
    facts: LogFacts,
    start: int,
    end: int,
    expiry: ProducerExpiry,
    on_abort: Callable[[AbortedTransaction], object] = lambda _: None,
) -> LogSteps[None]:
    """Apply the batches in [start, end) to `states`, up to the first hole. Raises StorageError."""
    for segment in segments:
        if not max(start, segment.base_offset) < min(end, segment.next_offset):
            continue
        steps = walk(segment, facts, Source.CACHE, start=start, chunk=_CHUNK, headers_only=True)
        for count, found in enumerate(steps):
            if not isinstance(found, tuple):
                yield found
            elif found.start >= end:
                return
            elif found.end > start:
                if (aborted := note_found(states, found, facts, expiry)) is not None:
                    on_abort(aborted)
                if states.incomplete:
                    segment.file.report_damage()
                    return
                if found.end >= end:
                    return
            if count % _BATCHES_PER_STEP == 0:
                yield None


def _remember_earlier(states: ProducerStates, segments: Sequence[Segment], start: int) -> None:
    # A snapshot has one batch per producer, but a retry may repeat any of the last five. The batches just
    # before the snapshot most likely include them.
    segment = next((earlier for earlier in reversed(segments) if earlier.base_offset < start), None)
    if segment is None:
        return
    with contextlib.suppress(KafkaError):  # corrupt: fall back to each producer's last batch
        states.remember_earlier(segment.last_headers(_EARLIER_ENTRIES, _EARLIER_BYTES, before=start))
