"""Tracks transactions while a cleaning reads a log from its start.

Aborted records can be removed. A marker must stay while any batch of its transaction remains; otherwise
readers would see that batch as undecided, or as part of another transaction. Source:
`CleanedTransactionMetadata` of Kafka's `LogCleaner`.
"""

from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

from kafkawire.records import BatchHeader, ControlRecord, ControlType
from logstore.segments.aborted import AbortedTransaction

_FIRST_OFFSET = attrgetter("first_offset")


class PassedMarker(NamedTuple):
    """A marker `is_unneeded` if its transaction has no batch left. `aborted` is the marker's index entry."""

    is_unneeded: bool
    aborted: AbortedTransaction | None = None


class CleanedTransactions:
    """Tracks transactions, given every batch in order. `aborted` are the range's aborted transactions."""

    __slots__ = ("_aborted", "_begun", "_open", "_with_aborted_batches", "_with_committed_batches")

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        self._aborted = sorted(aborted, key=_FIRST_OFFSET)
        self._begun = 0
        """The number of aborted transactions whose first offset the cleaning has reached."""
        self._open: dict[int, AbortedTransaction] = {}
        """The aborted transactions that have begun, and whose marker is yet to come, by producer id."""
        # The ids of the producers that have had a batch since their last marker.
        self._with_aborted_batches: set[int] = set()
        self._with_committed_batches: set[int] = set()

    def _advance(self, offset: int) -> None:
        while self._begun < len(self._aborted) and self._aborted[self._begun].first_offset <= offset:
            begun = self._aborted[self._begun]
            self._open[begun.producer_id] = begun
            self._begun += 1

    def has_batches(self, producer_id: int) -> bool:
        """Whether a transactional batch of the producer has passed since its last marker."""
        return producer_id in self._with_aborted_batches or producer_id in self._with_committed_batches

    def pass_data(self, header: BatchHeader) -> bool:
        """Track a data batch; True if it belongs to an aborted transaction."""
        self._advance(header.last_offset)
        if not header.is_transactional:
            return False
        if header.producer_id in self._open:
            self._with_aborted_batches.add(header.producer_id)
            return True
        self._with_committed_batches.add(header.producer_id)
        return False

    def pass_marker(self, header: BatchHeader, control: ControlRecord | None) -> PassedMarker:
        """Pass a control batch; `control` is None for an empty batch."""
        self._advance(header.last_offset)
        producer_id = header.producer_id
        if control is None:
            return PassedMarker(is_unneeded=True)
        if control.kind is ControlType.COMMIT:
            is_unneeded = producer_id not in self._with_committed_batches
            self._with_committed_batches.discard(producer_id)
            return PassedMarker(is_unneeded)
        aborted = self._open.pop(producer_id, None)
        is_unneeded = aborted is None or producer_id not in self._with_aborted_batches
        self._with_aborted_batches.discard(producer_id)
        return PassedMarker(is_unneeded, None if is_unneeded else aborted)
