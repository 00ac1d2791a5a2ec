"""A producer's whole state as a plain value. A snapshot, in Kafka's format, has only its last batch."""

from typing import NamedTuple

from logstore.producers.producers import ProducerState, RememberedBatch


class ProducerSummary(NamedTuple):
    """The stored form of a `ProducerState`."""

    producer_id: int
    epoch: int
    coordinator_epoch: int
    last_timestamp: int | None
    active_ms: int
    transaction_start: int | None
    batches: tuple[RememberedBatch, ...]


def summary_of(state: ProducerState) -> ProducerSummary:
    """A copy that later batches do not change."""
    return ProducerSummary(
        state.producer_id,
        state.epoch,
        state.coordinator_epoch,
        state.last_timestamp,
        state.active_ms,
        state.transaction_start,
        tuple(state.batches),
    )


def state_of(summary: ProducerSummary) -> ProducerState:
    """The inverse of `summary_of`."""
    state = ProducerState(summary.producer_id, summary.epoch)
    state.coordinator_epoch = summary.coordinator_epoch
    state.last_timestamp = summary.last_timestamp
    state.active_ms = summary.active_ms
    state.transaction_start = summary.transaction_start
    state.batches.extend(summary.batches)
    return state
