"""Places new replicas evenly over brokers and racks.

1. The leader of a partition is the active broker that leads the fewest partitions of the topic.
2. Each follower is the broker with the fewest replicas of the topic, in a rack that the partition uses least,
   and never on a machine that the partition has already. An inactive broker is chosen only if no active
   broker has as good a rack: a restart passes, and a placement lasts.
3. Among such brokers, the one with the least total load wins, and then chance decides.

So each topic spreads over all brokers, and its remainder evens out the totals. For example, three brokers
lead 100 partitions each, and a fourth broker is new. Of a topic with five partitions, the new broker leads
two, and not all five: the new topic may be the busiest.

Chance gives a broker other partners in each partition, so a failed broker's leaderships spread over many
brokers. If racks differ in size, rack diversity wins over balance, as in Kafka's `StripedReplicaPlacer`.
"""

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from itertools import chain
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.decision import RandomSource
from metadata.image import BrokerImage
from metadata.machines import count_machines
from metadata.topic_index import BrokerLoad

ReplicaIds = tuple[int, ...]

_ROUND_PARTITIONS: Final = 1000
"""About so many partitions are placed individually. A larger topic repeats them if they are even."""
_REPLICA_MICROSECONDS: Final = 10
_BROKERS_PER_MICROSECOND: Final = 4
"""The pace of a search through the brokers."""


class BrokerPool:
    """The brokers that take new replicas. A broker without a rack has a rack of its own."""

    def __init__(self, brokers: Sequence[BrokerImage]) -> None:
        self.racks = {
            broker.broker_id: broker.broker_id if broker.rack is None else broker.rack for broker in brokers
        }
        self.machines = {broker.broker_id: broker.machine for broker in brokers}
        self.active = frozenset(broker.broker_id for broker in brokers if broker.active)
        self.active_racks = len({self.racks[broker_id] for broker_id in self.active})
        self._machine_count = count_machines(brokers)

    def check(self, factor: int) -> None:
        """Raise KafkaError(INVALID_REPLICATION_FACTOR) if the brokers cannot satisfy the factor."""
        problem = ""
        brokers = len(self.machines)
        machines = self._machine_count
        if machines < factor and machines < brokers:
            problem = (
                f"The target replication factor of {factor} cannot be reached because the {brokers} brokers "
                f"run on only {machines} machine(s), and no two replicas share a machine."
            )
        elif factor > brokers:
            problem = (
                f"The target replication factor of {factor} cannot be reached because only {brokers} "
                "broker(s) are registered."
            )
        elif not self.active:
            problem = "All brokers are currently fenced or in controlled shutdown."
        if problem:
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"Unable to replicate the partition {factor} time(s): {problem}",
            )


class _Ranking:
    """Brokers in the order of their count in the current topic, then of their total count, then of chance."""

    def __init__(self, totals: Mapping[int, int], random: RandomSource) -> None:
        self._random = random
        self._keys = {broker: (0, total, random.getrandbits(30), broker) for broker, total in totals.items()}
        self.order = sorted(self._keys.values())
        self.in_topic = Counter[int]()

    def add(self, broker: int, in_topic: int = 1, total: int = 1) -> None:
        """Raise a broker's counts. Brokers outside the ranking are ignored."""
        if (old := self._keys.get(broker)) is not None:
            new = old[0] + in_topic, old[1] + total, self._random.getrandbits(30), broker
            self._keys[broker] = new
            del self.order[bisect_left(self.order, old)]
            insort(self.order, new)
            self.in_topic[broker] = new[0]

    def begin_topic(self) -> None:
        """Forget the counts of the current topic."""
        for broker, count in list(self.in_topic.items()):
            self.add(broker, -count, 0)
        self.in_topic.clear()


class Placement:
    """Places the topics of one command. The replicas of each topic count towards the load for the next."""

    def __init__(self, pool: BrokerPool, load_of: Callable[[int], BrokerLoad], random: RandomSource) -> None:
        self._pool = pool
        self._random = random
        loads = {broker: load_of(broker) for broker in sorted(pool.machines)}
        active = {broker: load for broker, load in loads.items() if broker in pool.active}
        self._led = _Ranking({broker: load.preferred for broker, load in active.items()}, random)
        self._held = _Ranking({broker: load.replicas for broker, load in active.items()}, random)
        self._held_by_inactive = _Ranking(
            {broker: load.replicas for broker, load in loads.items() if broker not in active}, random
        )
        self._inherited = Counter[tuple[int, ...]]()
        """The partitions so far, by their leader and the broker that would take over."""
        self._searched = 0

    def place(
        self, count: int, factor: int, existing: Iterable[ReplicaIds] = ()
    ) -> Generator[int, None, list[ReplicaIds]]:
        """Replicas for `count` partitions, preferred leader first. Yields estimated microseconds of work.

        `existing` holds the topic's current partitions. Raises like `BrokerPool.check`.
        """
        self._pool.check(factor)
        for ranking in (self._led, self._held, self._held_by_inactive):
            ranking.begin_topic()
        yield from self._count(existing, 1, is_new=False)
        brokers = len(self._pool.active)
        size = brokers * max(2, _ROUND_PARTITIONS // brokers)
        placed: list[ReplicaIds] = []
        while len(placed) < count:
            block = yield from self._round(min(size, count - len(placed)), factor)
            placed += block
            if (repeats := (count - len(placed)) // size) and _is_even(block, brokers):
                placed += block * repeats
                yield from self._count(block, repeats, is_new=True)
        return placed

    def _count(self, partitions: Iterable[ReplicaIds], times: int, *, is_new: bool) -> Generator[int]:
        """Count partitions of the topic. The totals already include those that are not new."""
        led = Counter[int]()
        held = Counter[int]()
        for replicas in partitions:
            led[replicas[0]] += times
            for broker in replicas:
                held[broker] += times
            yield 1 + len(replicas) // 2
        for ranking, counts in ((self._led, led), (self._held, held), (self._held_by_inactive, held)):
            for broker, count in counts.items():
                ranking.add(broker, count, count if is_new else 0)
                yield 3

    def _round(self, count: int, factor: int) -> Generator[int, None, list[ReplicaIds]]:
        """Place partitions. All leaders come first, so that the followers even out the leaders' replicas."""
        partitions: list[list[int]] = []
        for _ in range(count):
            leader = self._led.order[0][-1]
            self._led.add(leader)
            self._held.add(leader)
            partitions.append([leader])
            yield _REPLICA_MICROSECONDS
        for chosen in partitions:
            while len(chosen) < factor:
                self._searched = 0
                chosen.append(self._take_follower(chosen))
                yield _REPLICA_MICROSECONDS + self._searched // _BROKERS_PER_MICROSECOND
        last = partitions[-len(self._pool.active) :]
        for chosen in last[-factor:]:
            yield from self._fill_up(chosen[0], last)
        block = []
        for chosen in partitions:
            block.append(self._in_order(chosen))
            yield 2 * factor
        return block

    def _take_follower(self, chosen: Sequence[int]) -> int:
        """Choose and count a further replica. The rack decides first, and then whether a broker is active."""
        ranking = self._held
        broker, in_rack = self._best(ranking, chosen)
        if in_rack and self._held_by_inactive.order:
            inactive, in_its_rack = self._best(self._held_by_inactive, chosen)
            if in_its_rack < in_rack:
                ranking = self._held_by_inactive
                broker = inactive
        assert broker is not None, "the pool has checked that it has enough machines"
        ranking.add(broker)
        return broker

    def _best(self, ranking: _Ranking, chosen: Sequence[int]) -> tuple[int | None, int]:
        """The first broker of the ranking among those in the least used racks, on a machine of its own.

        Also returns the partition's replicas in that rack. Without a broker, the count exceeds every other.
        """
        racks = self._pool.racks
        machines = self._pool.machines
        used = [racks[broker_id] for broker_id in chosen]
        taken = [machines[broker_id] for broker_id in chosen]
        has_unused_rack = len({*used}) < self._pool.active_racks or ranking is not self._held
        least_possible = 0 if has_unused_rack else min(map(used.count, used))
        best = None
        least = len(chosen) + 1
        for *_, broker in ranking.order:
            self._searched += 1
            if (in_rack := used.count(racks[broker])) < least and machines[broker] not in taken:
                best = broker
                least = in_rack
                if least == least_possible:
                    break
        return best, least

    def _fill_up(self, light: int, partitions: Sequence[list[int]]) -> Generator[int]:
        """Let a broker replace followers that have at least two more replicas of the topic.

        A broker cannot follow where it leads, so the leaders of the last partitions may have missed a turn.
        """
        racks = self._pool.racks
        machines = self._pool.machines
        held = self._held
        for chosen in partitions:
            if held.order[-1][0] - held.in_topic[light] < 2:
                return
            used = [racks[broker_id] for broker_id in chosen]
            for position, heavy in enumerate(chosen[1:], 1):
                is_heavier = held.in_topic[heavy] - held.in_topic[light] >= 2
                keeps_racks = racks[light] == racks[heavy] or (
                    used.count(racks[light]) < used.count(racks[heavy])
                )
                if (
                    is_heavier
                    and keeps_racks
                    and all(machines[broker_id] != machines[light] for broker_id in chosen)
                ):
                    chosen[position] = light
                    held.add(heavy, -1, -1)
                    held.add(light)
                    break
            yield 2 * len(chosen)

    def _in_order(self, chosen: Sequence[int]) -> ReplicaIds:
        """A partition's brokers. The second is the one that would inherit the least from the leader."""
        leader, *followers = chosen
        followers.sort(
            key=lambda broker: (
                broker not in self._pool.active,
                self._inherited[leader, broker],
                self._random.getrandbits(30),
            )
        )
        replicas = (leader, *followers)
        self._inherited[replicas[:2]] += 1
        return replicas


def _is_even(block: Sequence[ReplicaIds], brokers: int) -> bool:
    """Whether all brokers got the same number of replicas and of leaderships."""
    held = Counter(chain.from_iterable(block))
    led = Counter([replicas[0] for replicas in block])
    return len(held) == len(led) == brokers and len({*held.values()}) == len({*led.values()}) == 1
