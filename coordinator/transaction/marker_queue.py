"""Tracks the transaction markers that partitions have not acknowledged, and batches them by broker.

A marker is resent until its partition acknowledges it or is known to be deleted. A partition missing from
this broker's metadata may be brand new, and stays queued until newer metadata lack it too (`unknown`,
`deleted`). Duplicate markers are harmless before the transaction completes, since the producer cannot start
another. Source: Kafka's `TransactionMarkerChannelManager` and `TransactionMarkerRequestCompletionHandler`.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import Decided
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode
from kafkawire.records import ControlType

MAX_PARTITIONS: Final = 2000
"""Maximum number of partitions in one call."""

NO_LEADER: Final = -1

LeaderOf = Callable[[PartitionName], int | None]
"""Returns a partition's leader: NO_LEADER if it has no leader, None if the partition is unknown here."""

_ACKNOWLEDGING_CODES: Final = frozenset(
    {
        ErrorCode.NONE,
        # The partition's format has no transactions, so it needs no marker.
        ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT,
        # A later epoch has written there, which proves that this transaction has completed.
        ErrorCode.INVALID_PRODUCER_EPOCH,
    }
)


class Marker(NamedTuple):
    """One transaction's marker for the partitions of one broker."""

    producer: TransactionOwner
    kind: ControlType
    coordinator_epoch: int
    partitions: tuple[PartitionName, ...]
    bumped: bool = False
    """Whether the marker bumps the epoch. A partition at that epoch or later has the marker (KIP-890)."""


class PendingMarkers:
    """A transaction of shard `index` with unacknowledged markers."""

    __slots__ = ("decided", "index", "left", "unsent")

    def __init__(self, index: int, decided: Decided) -> None:
        self.index = index
        self.decided = decided
        self.left = set(decided.partitions)
        self.unsent = set(decided.partitions)

    def marker(self, partitions: Iterable[PartitionName]) -> Marker:
        """The marker for some of the partitions."""
        decided = self.decided
        return Marker(
            decided.producer,
            decided.kind,
            decided.coordinator_epoch,
            tuple(sorted(partitions)),
            decided.bumped,
        )


class MarkerEntry(NamedTuple):
    """The markers of one transaction within one call to a broker."""

    delivery: PendingMarkers
    marker: Marker


Missing = Sequence[tuple[PendingMarkers, PartitionName]]
"""Partitions that need a marker and are missing from this broker's metadata."""


class MarkerQueue:
    """The queue of pending markers. Completed transactions wait for `take_acknowledged`."""

    def __init__(self) -> None:
        self._deliveries: dict[tuple[int, Decided], PendingMarkers] = {}
        self._waiting: dict[PendingMarkers, None] = {}
        self._acknowledged: list[PendingMarkers] = []
        self._unknown: dict[tuple[PendingMarkers, PartitionName], None] = {}

    def __len__(self) -> int:
        """The number of transactions with unacknowledged markers."""
        return len(self._deliveries)

    @property
    def waiting(self) -> bool:
        """Whether any marker waits to be sent."""
        return bool(self._waiting)

    def add(self, index: int, decided: Decided) -> None:
        """Queue a transaction's markers, unless they are already queued."""
        key = (index, decided)
        if key in self._deliveries:
            return
        delivery = PendingMarkers(index, decided)
        self._deliveries[key] = delivery
        if delivery.left:
            self._waiting[delivery] = None
        else:
            self._finish(delivery)

    def forget(self, index: int) -> None:
        """Drop the markers of shard `index`; its new coordinator sends them."""
        for key, delivery in tuple(self._deliveries.items()):
            if key[0] == index:
                self._drop(delivery)

    def take_acknowledged(self) -> list[PendingMarkers]:
        """Take the transactions whose markers are all acknowledged."""
        acknowledged = self._acknowledged
        self._acknowledged = []
        return acknowledged

    def take(
        self, leader_of: LeaderOf, may_send: Callable[[int], bool]
    ) -> list[tuple[int, list[MarkerEntry]]]:
        """Take the next calls as (broker, entries).

        Markers for busy brokers or leaderless partitions stay.
        """
        calls: dict[int, list[MarkerEntry]] = {}
        sizes: dict[int, int] = {}
        for delivery in tuple(self._waiting):
            for broker, partitions in self._by_leader(delivery, leader_of).items():
                if not may_send(broker) or sizes.get(broker, 0) >= MAX_PARTITIONS:
                    continue
                taken = partitions[: MAX_PARTITIONS - sizes.get(broker, 0)]
                sizes[broker] = sizes.get(broker, 0) + len(taken)
                delivery.unsent.difference_update(taken)
                calls.setdefault(broker, []).append(MarkerEntry(delivery, delivery.marker(taken)))
            if not delivery.unsent:
                self._waiting.pop(delivery, None)
        return list(calls.items())

    def _by_leader(self, delivery: PendingMarkers, leader_of: LeaderOf) -> dict[int, list[PartitionName]]:
        brokers: dict[int, list[PartitionName]] = {}
        for partition in sorted(delivery.unsent):
            broker = leader_of(partition)
            if broker is None:
                self._unknown[delivery, partition] = None
            elif broker != NO_LEADER:
                brokers.setdefault(broker, []).append(partition)
        return brokers

    def unknown(self) -> Missing:
        """The partitions that `take` did not find since the last call of this method."""
        found = tuple(self._unknown)
        self._unknown = {}
        return found

    def deleted(self, missing: Missing, leader_of: LeaderOf) -> None:
        """Drop the markers of partitions that are still missing.

        Call only when `leader_of` uses metadata newer than the call of `unknown` that returned them.
        """
        for delivery, partition in missing:
            if partition in delivery.unsent and leader_of(partition) is None:
                delivery.unsent.discard(partition)
                self._acknowledge(delivery, partition)

    def on_reply(self, entry: MarkerEntry, codes: Iterable[ErrorCode]) -> None:
        """Apply a broker's reply, which has one code for each partition of the entry."""
        for partition, code in zip(entry.marker.partitions, codes, strict=True):
            if code in _ACKNOWLEDGING_CODES:
                self._acknowledge(entry.delivery, partition)
            elif code is ErrorCode.TRANSACTION_COORDINATOR_FENCED:
                self._drop(entry.delivery)
            else:
                self._requeue(entry.delivery, partition)

    def lost(self, entry: MarkerEntry) -> None:
        """Queue an entry again after a lost reply."""
        for partition in entry.marker.partitions:
            self._requeue(entry.delivery, partition)

    def _acknowledge(self, delivery: PendingMarkers, partition: PartitionName) -> None:
        delivery.left.discard(partition)
        if not delivery.left and self._is_current(delivery):
            self._finish(delivery)

    def _requeue(self, delivery: PendingMarkers, partition: PartitionName) -> None:
        if self._is_current(delivery) and partition in delivery.left:
            delivery.unsent.add(partition)
            self._waiting[delivery] = None

    def _finish(self, delivery: PendingMarkers) -> None:
        self._drop(delivery)
        self._acknowledged.append(delivery)

    def _drop(self, delivery: PendingMarkers) -> None:
        if self._is_current(delivery):
            del self._deliveries[delivery.index, delivery.decided]
        self._waiting.pop(delivery, None)

    def _is_current(self, delivery: PendingMarkers) -> bool:
        return self._deliveries.get((delivery.index, delivery.decided)) is delivery
