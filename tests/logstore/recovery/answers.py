"""All that a log answers, and the same answers derived from a plain list of its batches by Kafka's rules."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from kafkawire.records import BatchHeader, ControlType, read_header
from logstore.log import Log
from logstore.steps import run
from tests.rotten_logs import batches_of


class Written(NamedTuple):
    """A stamped batch. `outcome` and `coordinator_epoch` are those of a marker."""

    data: bytes
    header: BatchHeader
    outcome: ControlType | None = None
    coordinator_epoch: int = -1


class Producer(NamedTuple):
    epoch: int = -1
    last_sequence: int = -1
    last_offset: int = -1
    transaction_start: int | None = None
    coordinator_epoch: int = -1


class Aborted(NamedTuple):
    producer_id: int
    first_offset: int
    marker_offset: int


def replayed(written: Sequence[Written]) -> tuple[dict[int, Producer], list[Aborted]]:
    """The producers and the aborted transactions after these batches."""
    producers: dict[int, Producer] = {}
    aborted = []
    for _, header, outcome, coordinator_epoch in written:
        if not header.has_producer:
            continue
        state = producers.get(header.producer_id, Producer())
        if header.producer_epoch != state.epoch:
            state = state._replace(epoch=header.producer_epoch, last_sequence=-1, last_offset=-1)
        if outcome is None:
            state = state._replace(last_sequence=header.last_sequence, last_offset=header.last_offset)
            if header.is_transactional and state.transaction_start is None:
                state = state._replace(transaction_start=header.base_offset)
        else:
            if outcome is ControlType.ABORT and state.transaction_start is not None:
                aborted.append(Aborted(header.producer_id, state.transaction_start, header.base_offset))
            state = state._replace(transaction_start=None, coordinator_epoch=coordinator_epoch)
        producers[header.producer_id] = state
    return producers, aborted


def check_answers(log: Log, written: Sequence[Written], start: int) -> None:
    """Check a log that has had exactly these batches, and whose records below `start` are deleted."""
    end = written[-1].header.next_offset if written else start
    visible = [batch for batch in written if batch.header.next_offset > start]
    assert (log.start_offset, log.end_offset, log.is_barred) == (start, end, False)
    assert batches_of(log) == [batch.data for batch in visible]
    for data, header, *_ in visible:
        assert log.read(header.last_offset, 1, up_to=end).bytes() == data
        assert log.epoch_at(header.last_offset) == header.partition_leader_epoch
        assert log.known_checksum(header.last_offset) in (None, read_header(data).crc)
    for (_, before, *_), (_, after, *_) in pairwise(visible):
        if (epoch := before.partition_leader_epoch) != after.partition_leader_epoch:
            assert log.end_offset_for_epoch(epoch) == (epoch, after.base_offset)
    _check_times(log, [batch.header for batch in visible])
    _check_transactions(log, written)
    assert not log.integrity.has_findings


def _check_times(log: Log, visible: list[BatchHeader]) -> None:
    """All records of a batch have one timestamp."""
    for wanted in {header.max_timestamp for header in visible[::3]}:
        first = next(header for header in visible if header.max_timestamp >= wanted)
        found: Any = run(log.offset_for_time(wanted, up_to=log.end_offset))
        assert found.offset == max(first.base_offset, log.start_offset)


def _check_transactions(log: Log, written: Sequence[Written]) -> None:
    producers, aborted = replayed(written)
    assert producers == {
        state.producer_id: Producer(*(getattr(state, name) for name in Producer._fields))
        for state in log.producers
    }
    starts = [state.transaction_start for state in producers.values() if state.transaction_start is not None]
    assert log.first_undecided() == min(starts, default=None)
    for first in range(log.start_offset, log.end_offset, 3):
        stop = min(first + 5, log.end_offset)
        expected = [each[:2] for each in aborted if each.marker_offset >= first and each.first_offset < stop]
        assert sorted(log.aborted_transactions(first, stop)) == sorted(expected)
