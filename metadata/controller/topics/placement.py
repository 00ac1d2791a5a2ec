"""Places new replicas evenly over brokers and racks, avoiding fenced brokers.

Each partition takes the brokers with the fewest replicas of the topic, from racks that it does not use yet,
and never two brokers of one machine. Ties are broken by:

1. fewer leaderships,
2. fewer partitions shared with the brokers already chosen,
3. round robin.

The chosen broker with the fewest leaderships is the preferred leader, and leaderships are then evened out.
The second replica varies, so that a failed broker's leaderships spread over many brokers.
If racks differ in size, rack diversity wins over balance, as in Kafka's `StripedReplicaPlacer`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Sequence
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import run_to_end
from metadata.image import BrokerImage
from metadata.machines import count_machines

ReplicaIds = tuple[int, ...]

_MAX_ROUND_PARTITIONS: Final = 1000
"""Limit of the partitions in one placement round, unless there are more brokers."""


def check_replication_factor(brokers: Sequence[BrokerImage], factor: int) -> None:
    """Raise KafkaError(INVALID_REPLICATION_FACTOR) if the brokers cannot satisfy the factor."""
    problem = ""
    machines = count_machines(brokers)
    if machines < factor and machines < len(brokers):
        problem = (
            f"The target replication factor of {factor} cannot be reached because the {len(brokers)} brokers "
            f"run on only {machines} machine(s), and no two replicas share a machine."
        )
    elif factor > len(brokers):
        problem = (
            f"The target replication factor of {factor} cannot be reached because only {len(brokers)} "
            "broker(s) are registered."
        )
    elif not any(broker.active for broker in brokers):
        problem = "All brokers are currently fenced or in controlled shutdown."
    if problem:
        raise KafkaError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"Unable to replicate the partition {factor} time(s): {problem}",
        )


def place(
    brokers: Sequence[BrokerImage],
    count: int,
    factor: int,
    rotation: int,
    existing: Iterable[ReplicaIds] = (),
) -> list[ReplicaIds]:
    """Replicas for `count` partitions, preferred leader first.

    `rotation` breaks ties. `existing` holds the topic's current partitions. Raises like
    `check_replication_factor`.
    """
    return run_to_end(place_in_steps(brokers, count, factor, rotation, existing))


def place_in_steps(
    brokers: Sequence[BrokerImage],
    count: int,
    factor: int,
    rotation: int,
    existing: Iterable[ReplicaIds] = (),
) -> Generator[int, None, list[ReplicaIds]]:
    """Like `place`, which is slow with many brokers. Regularly yields estimated microseconds of work."""
    check_replication_factor(brokers, factor)
    placement = _Placement(brokers, factor, rotation)
    for replicas, times in Counter(existing).items():
        placement.count(replicas, times)
        yield 5
    placed: list[ReplicaIds] = []
    while len(placed) < count:
        block = []
        for _ in range(min(placement.round, count - len(placed))):
            block.append(placement.next())
            yield 20 + 3 * placement.size * factor
        yield from placement.even_out(block)
        placed += block
        if len(block) == placement.round and _is_even(block, placement.size):
            # All counts grew equally, so the next round would repeat this round.
            rounds = (count - len(placed)) // len(block)
            placed += block * rounds
            for replicas in block:
                placement.count(replicas, rounds)
        yield 10 * len(block)
    return placed


def _is_even(block: Sequence[ReplicaIds], brokers: int) -> bool:
    """Whether all brokers got the same number of replicas and of leaderships."""
    held = Counter(broker for replicas in block for broker in replicas)
    led = Counter(replicas[0] for replicas in block)
    return len(held) == len(led) == brokers and len({*held.values()}) == len({*led.values()}) == 1


class _Placement:
    """Counters of the partitions placed so far."""

    def __init__(self, brokers: Sequence[BrokerImage], factor: int, rotation: int) -> None:
        active = [broker for broker in brokers if broker.active]
        pool = active if count_machines(active) >= factor else list(brokers)
        self._racks = {broker.broker_id: broker.rack for broker in pool}
        self._machines = {broker.broker_id: broker.machine for broker in pool}
        self._inactive = {broker.broker_id for broker in pool if not broker.active}
        self._order = sorted(self._racks)
        self._factor = factor
        self._rotation = rotation
        self._held: Counter[int] = Counter()
        self._led: Counter[int] = Counter()
        self._together: Counter[tuple[int, int]] = Counter()
        self._next: Counter[tuple[int, ...]] = Counter()
        self.size = len(self._order)
        """The number of participating brokers."""
        self.round = self.size * max(2, min(2 * (self.size - 1), _MAX_ROUND_PARTITIONS // self.size))
        """The number of partitions that are placed individually: a multiple of the broker count.

        If the limit allows, each pair of leader and follower occurs twice.
        """

    def count(self, replicas: ReplicaIds, times: int = 1) -> None:
        """Count partitions with these replicas."""
        for one in replicas:
            self._held[one] += times
            for other in replicas:
                self._together[one, other] += times
        self._led[replicas[0]] += times
        self._next[replicas[:2]] += times

    def next(self) -> ReplicaIds:
        """The replicas of the next partition."""
        first = self._rotation % len(self._order)
        self._rotation += 1
        by_turn = self._order[first:] + self._order[:first]
        chosen: list[int] = []
        while len(chosen) < self._factor:
            chosen.append(self._best(by_turn, chosen))
        replicas = self._in_order(chosen)
        self.count(replicas)
        return replicas

    def even_out(self, placed: list[ReplicaIds]) -> Generator[int, None, None]:
        """Change leaders until their counts are as even as these replicas allow. Yields microseconds of work.

        With racks, a broker that leads too much may share no partition with a broker that leads too little.
        Each broker of a chain between the two then passes one leadership on.
        """
        while chain := self._chain(placed):
            for number, leader in chain:
                old = placed[number]
                self._led[old[0]] -= 1
                self._next[old[:2]] -= 1
                new = placed[number] = self._led_by(leader, old)
                self._led[leader] += 1
                self._next[new[:2]] += 1
            yield len(placed) * self._factor

    def _chain(self, placed: Sequence[ReplicaIds]) -> list[tuple[int, int]]:
        """Partitions and new leaders, which move one leadership to a broker with at least two fewer."""
        led_by: defaultdict[int, list[int]] = defaultdict(list)
        for number, replicas in enumerate(placed):
            led_by[replicas[0]].append(number)
        seen = set(self._inactive)
        for first in sorted(led_by, key=lambda broker: -self._led[broker]):
            if first in seen:  # a broker that leads no less has tried all of its chains
                continue
            seen.add(first)
            reached: list[tuple[int, list[tuple[int, int]]]] = [(first, [])]
            for broker, chain in reached:
                if self._led[broker] < self._led[first] - 1:
                    return chain
                for number in led_by[broker]:
                    unseen = [follower for follower in placed[number] if follower not in seen]
                    seen.update(unseen)
                    reached += [(follower, [*chain, (number, follower)]) for follower in unseen]
        return []

    def _in_order(self, chosen: Sequence[int]) -> ReplicaIds:
        """A partition's brokers, in order of leader preference."""
        leader = min(chosen, key=lambda broker: (broker in self._inactive, self._led[broker]))
        return self._led_by(leader, chosen)

    def _led_by(self, leader: int, chosen: Sequence[int]) -> ReplicaIds:
        followers = sorted(
            (broker for broker in chosen if broker != leader),
            key=lambda broker: (broker in self._inactive, self._next[leader, broker]),
        )
        return (leader, *followers)

    def _best(self, by_turn: Sequence[int], chosen: Sequence[int]) -> int:
        used = [self._racks[broker] for broker in chosen]
        taken = [self._machines[broker] for broker in chosen]

        def cost(broker: int) -> tuple[bool, int, int, int, int]:
            rack = self._racks[broker]
            return (
                broker in self._inactive,
                0 if rack is None else used.count(rack),
                self._held[broker],
                self._led[broker],
                sum(self._together[broker, other] for other in chosen),
            )

        return min((broker for broker in by_turn if self._machines[broker] not in taken), key=cost)
