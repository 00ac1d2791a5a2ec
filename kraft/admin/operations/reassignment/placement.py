"""Chooses the brokers of each partition, and moves few replicas. The same input gives the same result.

1. Replace the replicas of drained brokers, and reach the replication factor.
2. With any balance, spread each partition over as many racks as possible.
3. By count or size, move replicas from the fullest broker to the emptiest, never onto fewer racks.
4. Even out the preferred leaders by reordering replicas, which copies nothing.

No step puts two replicas of a partition on one machine.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Final

import msgspec

from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import counted

SIZE_TOLERANCE: Final = 0.1
"""Brokers whose bytes differ by this share of the mean count as even."""


class Balance(StrEnum):
    """The measure by which replicas are spread."""

    COUNT = "count"
    SIZE = "size"
    RACK = "rack"


class PlacedPartition(msgspec.Struct, frozen=True):
    """A partition, its replicas with the preferred leader first, and the bytes of one replica."""

    topic: str
    partition: int
    replicas: tuple[int, ...]
    size: int = 0


class PlacementGoal(msgspec.Struct, frozen=True):
    """The aims of a plan. Without `balance`, a replica moves only if another aim requires the move."""

    balance: Balance | None = None
    drain: frozenset[int] = frozenset()
    replication_factor: int | None = None


def place_replicas(
    partitions: Sequence[PlacedPartition],
    racks: Mapping[int, str | None],
    goal: PlacementGoal,
    machines: Mapping[int, int] | None = None,
) -> list[tuple[int, ...]]:
    """The new replicas of each partition. Raises OperationError if there are too few brokers.

    `racks` has the live brokers, and only those get new replicas. Brokers without a rack share one rack.
    `machines` has the machine of each broker that shares one.
    """
    layout = _Layout(partitions, racks, goal, machines or {})
    for number in sorted(range(len(partitions)), key=lambda number: -partitions[number].size):
        layout.resize(number, goal.replication_factor or len(partitions[number].replicas))
        if goal.balance is not None:
            layout.spread_over_racks(number)
    evens_out = goal.balance in (Balance.COUNT, Balance.SIZE)
    while evens_out and (layout.even_out(may_overshoot=False) or layout.even_out(may_overshoot=True)):
        pass
    return layout.with_even_leaders(reorder_all=evens_out)


class _Layout:
    """The replicas while they are planned. A partition's `number` is its position in the input."""

    def __init__(
        self,
        partitions: Sequence[PlacedPartition],
        racks: Mapping[int, str | None],
        goal: PlacementGoal,
        machines: Mapping[int, int],
    ) -> None:
        self._machines = machines
        self._partitions = partitions
        self._racks = {broker: racks[broker] for broker in sorted(racks) if broker not in goal.drain}
        self._by_size = goal.balance is Balance.SIZE
        self._weights = [partition.size if self._by_size else 1 for partition in partitions]
        self._replicas: list[list[int]] = [[] for _ in partitions]
        self._hosted: dict[int, set[int]] = {broker: set() for broker in self._racks}
        self._loads = Counter[int]()
        for number, partition in enumerate(partitions):
            for broker in partition.replicas:
                if broker not in goal.drain:
                    self._add(number, broker)

    def _add(self, number: int, broker: int) -> None:
        self._replicas[number].append(broker)
        self._hosted.setdefault(broker, set()).add(number)
        self._loads[broker] += self._weights[number]

    def _remove(self, number: int, broker: int) -> None:
        self._replicas[number].remove(broker)
        self._hosted[broker].remove(number)
        self._loads[broker] -= self._weights[number]

    def _racks_of(self, brokers: Iterable[int]) -> list[str | None]:
        return [self._racks[broker] for broker in brokers if broker in self._racks]

    def _is_apart(self, broker: int, others: Iterable[int]) -> bool:
        """Whether none of the `others` is on the broker's machine."""
        machine = self._machines.get(broker, broker)
        return all(self._machines.get(other, other) != machine for other in others)

    def _by_crowding(self, number: int, brokers: Iterable[int]) -> list[int]:
        """Live brokers, sorted by the partition's replicas in their rack, then by their load."""
        used = self._racks_of(self._replicas[number])
        return sorted(
            (broker for broker in brokers if broker in self._racks),
            key=lambda broker: (
                used.count(self._racks[broker]),
                self._loads[broker],
                len(self._hosted[broker]),
            ),
        )

    def resize(self, number: int, factor: int) -> None:
        """Drop or add replicas. Replicas on dead brokers are dropped first."""
        replicas = self._replicas[number]
        while len(replicas) > factor:
            dead = [broker for broker in replicas if broker not in self._racks]
            self._remove(number, (dead or self._by_crowding(number, replicas))[-1])
        while len(replicas) < factor:
            free = self._by_crowding(
                number, (candidate for candidate in self._racks if self._is_apart(candidate, replicas))
            )
            if not free:
                noun = "machine" if self._machines else "broker"
                raise invalid(
                    f"topic {self._partitions[number].topic!r} needs {counted(factor, 'replica')}, "
                    f"but only {counted(len(replicas), noun)} can hold them",
                    f"Add a {noun}, pass a smaller --replication-factor, or choose topics with --topic.",
                )
            self._add(number, free[0])

    def spread_over_racks(self, number: int) -> None:
        """Move replicas that share a rack to unused racks."""
        replicas = self._replicas[number]
        used = self._racks_of(replicas)
        for _ in range(min(len(used), len(set(self._racks.values()))) - len(set(used))):
            self._remove(number, self._by_crowding(number, replicas)[-1])
            self.resize(number, len(replicas) + 1)

    def even_out(self, *, may_overshoot: bool) -> bool:
        """Consider each replica once for each destination; returns whether any replica has moved.

        A move that carries a broker across the mean may cause further moves, so such moves come last.
        """
        mean = sum(self._loads[broker] for broker in self._racks) / max(1, len(self._racks))
        tolerance = mean * SIZE_TOLERANCE if self._by_size else 1
        queues: dict[tuple[int, int], Iterator[int]] = {}
        moved = False
        while True:
            for source, destination in self._uneven_pairs(tolerance):
                if (source, destination) not in queues:
                    queues[source, destination] = iter(self._candidates(source))
                full = self._loads[source]
                empty = self._loads[destination]
                most = full - empty - tolerance / 2
                if self._by_size and not may_overshoot:
                    most = min(most, min(full - mean, mean - empty) + tolerance / 2)
                if any(
                    self._try_move(number, source, destination, most)
                    for number in queues[source, destination]
                ):
                    moved = True
                    break
            else:
                return moved

    def _uneven_pairs(self, tolerance: float) -> Iterator[tuple[int, int]]:
        brokers = sorted(self._racks, key=self._loads.__getitem__)
        for source in reversed(brokers):
            for destination in brokers:
                if self._loads[source] - self._loads[destination] <= tolerance:
                    break
                yield source, destination

    def _candidates(self, broker: int) -> list[int]:
        """A broker's partitions: first those that move anyway, then the heaviest. Topics alternate."""
        hosted = [(number, self._partitions[number]) for number in sorted(self._hosted[broker])]
        totals = Counter(partition.topic for _, partition in hosted)
        seen = Counter[str]()
        ranks = {}
        for number, partition in hosted:
            seen[partition.topic] += 1
            share_of_topic = seen[partition.topic] / (totals[partition.topic] + 1)
            ranks[number] = (
                broker in partition.replicas,
                -self._weights[number],
                share_of_topic,
                partition.size,
            )
        return sorted(ranks, key=ranks.__getitem__)

    def _try_move(self, number: int, source: int, destination: int, most: float) -> bool:
        replicas = self._replicas[number]
        if not 0 < self._weights[number] <= most or source not in replicas or destination in replicas:
            return False
        staying = [broker for broker in replicas if broker != source]
        if not self._is_apart(destination, staying):
            return False
        others = self._racks_of(staying)
        if self._racks[destination] in others and self._racks[source] not in others:
            return False
        self._remove(number, source)
        self._add(number, destination)
        return True

    def with_even_leaders(self, *, reorder_all: bool) -> list[tuple[int, ...]]:
        """The result. Without `reorder_all`, only partitions that change anyway get another leader."""
        free = [
            replicas
            for replicas, before in zip(self._replicas, self._partitions, strict=True)
            if reorder_all or tuple(replicas) != before.replicas
        ]
        leads = Counter(replicas[0] for replicas in self._replicas)
        improved = True
        while improved:
            improved = False
            for replicas in free:
                first = replicas[0]
                live = [broker for broker in replicas if broker in self._racks]
                best = min(live, key=leads.__getitem__, default=first)
                if leads[first] - leads[best] > 1:
                    leads.update({first: -1, best: 1})
                    replicas.remove(best)
                    replicas.insert(0, best)
                    improved = True
        return [tuple(replicas) for replicas in self._replicas]
