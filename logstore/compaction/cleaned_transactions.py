"""Tracks transactions while a cleaning reads a log from its start.

Aborted records can be removed. A marker must stay while any batch of its transaction remains; otherwise
readers would see that batch as undecided, or as part of another transaction. Source:
`CleanedTransactionMetadata` of Kafka's `LogCleaner`.
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

from kafkawire.records import BatchHeader, ControlRecord, ControlType
from logstore.segments.aborted import AbortedTransaction

_FIRST_OFFSET = attrgetter("first_offset")


class PassedMarker(NamedTuple):
    """The state at a marker: `stale` if its transaction has no batch left; `aborted` is its index entry."""

    stale: bool
    aborted: AbortedTransaction | None = None


class CleanedTransactions:
    """Tracks transactions, given every batch in order. `aborted` are the range's aborted transactions."""

    __slots__ = ("_aborted", "_committed", "_open", "_passed", "_seen")

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        self._aborted = sorted(aborted, key=_FIRST_OFFSET)
        self._passed = 0
        # By producer: the current aborted or committed transaction, and whether any of its batches remain.
        self._open: dict[int, AbortedTransaction] = {}
        self._seen: set[int] = set()
        self._committed: set[int] = set()

    def _advance(self, offset: int) -> None:
        while self._passed < len(self._aborted) and self._aborted[self._passed].first_offset <= offset:
            begun = self._aborted[self._passed]
            self._open[begun.producer_id] = begun
            self._passed += 1

    def has_batches(self, producer_id: int) -> bool:
        """Whether a transactional batch of the producer has passed since its last marker."""
        return producer_id in self._seen or producer_id in self._committed

    def pass_data(self, header: BatchHeader) -> bool:
        """Track a data batch; True if it belongs to an aborted transaction."""
        self._advance(header.last_offset)
        if not header.is_transactional:
            return False
        if header.producer_id in self._open:
            self._seen.add(header.producer_id)
            return True
        self._committed.add(header.producer_id)
        return False

    def pass_marker(self, header: BatchHeader, control: ControlRecord | None) -> PassedMarker:
        """Pass a control batch; `control` is None for an empty batch."""
        self._advance(header.last_offset)
        producer_id = header.producer_id
        if control is None:
            return PassedMarker(stale=True)
        if control.kind is ControlType.COMMIT:
            stale = producer_id not in self._committed
            self._committed.discard(producer_id)
            return PassedMarker(stale)
        aborted = self._open.pop(producer_id, None)
        stale = aborted is None or producer_id not in self._seen
        self._seen.discard(producer_id)
        return PassedMarker(stale, None if stale else aborted)
