"""Plans the moves that spread partitions: over racks, off crowded disks, and evenly over the brokers.

These moves come to rest. Take four numbers, in this order:

1. the pairs of replicas that share a partition and a rack,
2. the bytes by which disks are fuller than CROWDED,
3. the sum of the squares of the brokers' weights,
4. the sum of the squares of the brokers' preferred leaderships.

Each move lowers one number, and raises no earlier number. None can fall for ever. While all disks are fuller
than ROOMY, the second number does not count. That phase does not return, since no move fills a disk so far.

Sizes change while clients write. So differences below TOLERANCE are left alone, a disk takes replicas only up
to ROOMY, and a replica does not return to a broker that it has lately left.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from heapq import nlargest
from math import ceil
from operator import attrgetter
from typing import Final, NamedTuple

from kafkawire.steps import Steps
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.repairs import CROWDED
from metadata.autopilot.survey import (
    MAX_COPIES,
    SMALLEST_WEIGHT,
    Entry,
    Load,
    ReplicaCounts,
    in_steps,
    swapped,
)
from metadata.records import MoveReason

ROOMY: Final = 0.75
"""The used share up to which a broker's disks take replicas for balance."""
TOLERANCE: Final = 0.1
"""The difference between two brokers that is left alone, as a share of the mean."""
MAX_CANDIDATES: Final = 256
"""Partitions that are compared at a time for the moves between two brokers."""


_Kind = tuple[str, int]
"""A topic, and the order of magnitude of a partition's size."""


class _Measure(NamedTuple):
    """Something to even out. `held` tells which of a broker's partitions count for it."""

    of_broker: Callable[[Load], int]
    of_partition: Callable[[Entry], int]
    held: Callable[[Entry, Load], bool]
    offered: Callable[[Load, Load], Steps[Sequence[Entry]]]
    may_move: Callable[[Entry, Load, Load], bool]
    moved: Callable[[tuple[int, ...], int, int], tuple[int, ...]]
    reason: MoveReason
    least: int = 1
    """The amount of the lightest partition."""

    def lies_between(self, mean: float, source: Load, target: Load) -> bool:
        """Whether a move could bring both brokers nearer to the mean."""
        return min(self.of_broker(source) - mean, mean - self.of_broker(target)) > self.least / 2


class BalancePlanner:
    """Plans one wave of one kind of move."""

    def __init__(self, survey: ReplicaCounts) -> None:
        self._survey = survey
        self._view = survey.situation.view
        image = survey.image
        self._members = [
            load
            for broker_id, load in survey.loads.items()
            if image.is_active(broker_id) and image.autopilot.drain_of(broker_id) is None
        ]
        self._offers: dict[tuple[int, str | None], list[Entry]] = {}
        """By source and the rack of a target."""
        self._led: dict[int, dict[int, list[Entry]]] = {}
        """By preferred leader and follower."""
        self._candidates: dict[tuple[MoveReason, int, int], list[tuple[_Kind, Entry]]] = {}
        """By source and target."""
        self._kind_counts: dict[tuple[MoveReason, int], Counter[_Kind]] = {}
        self._all_are_tight = all(load.used_share() > ROOMY for load in survey.targets)
        """Brokers that share one volume look alike. A move between them changes nothing on the disk."""

    def plan(self) -> Steps[None]:
        """Plan the first kind of move that is needed."""
        survey = self._survey
        for stage in (self._spread_racks, self._relieve_disks, self._even_replicas, self._even_leaders):
            if not survey.moves:
                yield from stage()

    def _may_copy(self, entry: Entry, source: Load, target: Load) -> bool:
        """Whether the replica may go from `source` to `target` without harm to machines, racks or disks."""
        survey = self._survey
        replicas = entry.replicas
        if target.broker_id in replicas or entry.is_moving or entry.is_placed:
            return False
        if self._all_are_tight:
            has_space = (
                target.fits(10 * entry.size) and target.used_share(entry.size) <= source.used_share() + 0.01
            )
        else:
            has_space = target.used_share(entry.size) <= ROOMY
        others = [broker_id for broker_id in replicas if broker_id != source.broker_id]
        return (
            has_space
            and entry.image.has_leader
            and all(broker_id in entry.image.isr for broker_id in others)
            and self._view.rules(entry.topic.name).min_isr <= len(replicas)
            and not survey.shares_machine(target, others)
            and self._keeps_racks(entry, source, target)
            and (entry.topic.topic_id, entry.number, target.broker_id) not in survey.situation.departures
        )

    def _keeps_racks(self, entry: Entry, source: Load, target: Load) -> bool:
        if target.rack in (None, source.rack):
            return True
        others = [broker_id for broker_id in entry.replicas if broker_id != source.broker_id]
        return self._survey.in_rack(target, others) <= self._survey.in_rack(source, others)

    def _copy(self, entry: Entry, source: Load, targets: Sequence[Load], reason: MoveReason) -> bool:
        """Move the replica to the lightest of `targets` that may take it. Returns whether one may."""
        survey = self._survey
        allowed = (
            target for target in survey.lightest_first(targets) if self._may_copy(entry, source, target)
        )
        target = next(allowed, None)
        if target is not None and survey.is_busy(target):
            survey.postponed += 1
        elif target is not None:
            survey.plan(entry, swapped(entry.replicas, source.broker_id, target.broker_id), reason)
        return target is not None

    # -- racks and disks --------------------------------------------------------------------------

    def _spread_racks(self) -> Steps[None]:
        survey = self._survey
        better: dict[tuple[int, ...], tuple[Load, list[Load]] | None] = {}
        for entry in survey.entries(survey.census.short_of_racks):
            if not survey.has_room:
                return
            if entry.replicas not in better:
                better[entry.replicas] = self._better_racks(entry.replicas)
            if (found := better[entry.replicas]) is not None:
                self._copy(entry, *found, MoveReason.RACKS)
            yield

    def _better_racks(self, replicas: tuple[int, ...]) -> tuple[Load, list[Load]] | None:
        """A replica in the partition's fullest rack, and the brokers in racks with at least two fewer."""
        survey = self._survey
        loads = survey.loads_of(replicas)
        source = max(
            loads, key=lambda load: (survey.in_rack(load, replicas), survey.weight(load)), default=None
        )
        most = 0 if source is None else survey.in_rack(source, replicas)
        racks: list[str | None] = [load.rack for load in loads if load.rack is not None]
        targets = [load for load in survey.targets if racks.count(load.rack) <= most - 2]
        return (source, targets) if source is not None and targets else None

    def _relieve_disks(self) -> Steps[None]:
        survey = self._survey
        for source in sorted(self._members, key=Load.used_share, reverse=True):
            if not _is_crowded(source):
                continue
            can_move = False
            held = [] if self._all_are_tight else (yield from survey.held_by(source.broker_id))
            for entry in nlargest(MAX_CANDIDATES, held, key=attrgetter("size")):
                if entry.size and _is_crowded(source) and survey.has_room:
                    can_move |= self._copy(entry, source, survey.targets, MoveReason.DISK)
                    yield
            if not can_move and survey.has_room:
                survey.hinder(ObstacleKind.CROWDED, source.broker_id)

    # -- replicas and leaders ---------------------------------------------------------------------

    def _even_replicas(self) -> Steps[None]:
        survey = self._survey
        is_calm = survey.situation.standing.is_calm

        def may_move(entry: Entry, source: Load, target: Load) -> bool:
            # A third broker may be about to start, and growth would then copy the replica back.
            return (is_calm or not entry.has_to_grow) and self._may_copy(entry, source, target)

        def weight(entry: Entry) -> int:
            return survey.unit + entry.size

        return self._even_out(
            _Measure(
                of_broker=survey.weight,
                of_partition=weight,
                held=_holds,
                offered=self._offered_replicas,
                may_move=may_move,
                moved=swapped,
                reason=MoveReason.BALANCE,
                least=survey.unit,
            )
        )

    def _even_leaders(self) -> Steps[None]:
        def may_move(entry: Entry, _: Load, target: Load) -> bool:
            partition = entry.image
            leader = target.broker_id
            is_free = (
                not entry.is_moving and not entry.is_placed and len(partition.isr) == len(entry.replicas)
            )
            return leader in partition.isr and is_free

        if self._view.config.leader_balance_interval is not None:
            measure = _Measure(
                of_broker=lambda load: load.led,
                of_partition=lambda _: 1,
                held=_leads,
                offered=self._offered_leaderships,
                may_move=may_move,
                moved=_led_by,
                reason=MoveReason.LEADERS,
            )
            yield from self._even_out(measure)

    def _even_out(self, measure: _Measure) -> Steps[None]:
        """Move from heavy to light brokers, first only from above the mean to below the mean."""
        survey = self._survey
        mean = sum(map(measure.of_broker, self._members)) / max(1, len(self._members))
        for crosses_mean in (True, False):
            planned = -1
            while planned < len(survey.moves):
                planned = len(survey.moves)
                yield from self._ask_each_source(measure, mean, crosses_mean=crosses_mean)
            if survey.moves and any(map(survey.is_busy, survey.targets)):
                return  # the next wave may fill that broker further

    def _ask_each_source(self, measure: _Measure, mean: float, *, crosses_mean: bool) -> Steps[None]:
        """A source that is at the mean already gives one partition to a target, so that all give alike."""
        survey = self._survey
        amount = measure.of_broker
        targets = sorted(survey.targets, key=amount)
        for source in sorted(self._members, key=amount, reverse=True):
            planned = len(survey.moves)
            for target in targets:
                if not survey.has_room or amount(source) - amount(target) <= measure.least + TOLERANCE * mean:
                    break
                if not survey.is_busy(target) and crosses_mean == measure.lies_between(mean, source, target):
                    yield from self._hand_over(measure, source, target, mean)
            if len(survey.moves) > planned:
                targets = sorted(survey.targets, key=amount)
            yield

    def _offered_replicas(self, source: Load, target: Load) -> Steps[Sequence[Entry]]:
        """The partitions that `source` could give to any broker in the rack of `target`."""
        key = source.broker_id, target.rack
        if key not in self._offers and not self._is_bound_to_rack(source, target):
            held = yield from self._survey.held_by(source.broker_id)
            self._offers[key] = yield from _select(
                held, lambda entry: self._keeps_racks(entry, source, target)
            )
        return self._offers.get(key, ())

    def _is_bound_to_rack(self, source: Load, target: Load) -> bool:
        """Whether each partition of `source` has a replica in the target's rack, and no other in its own.

        With racks of different sizes, most pairs of brokers are so, and stay uneven for good.
        """
        if source.rack is None or target.rack is None or source.rack == target.rack:
            return False
        partners = self._survey.census.partners
        broker_id = source.broker_id
        return (
            partners[broker_id, target.rack] == source.before.replicas
            and not partners[broker_id, source.rack]
        )

    def _offered_leaderships(self, source: Load, target: Load) -> Steps[Sequence[Entry]]:
        """The partitions that prefer `source` as their leader, and have a replica on `target`."""
        if source.broker_id not in self._led:
            led: dict[int, list[Entry]] = defaultdict(list)
            self._led[source.broker_id] = led
            held = yield from self._survey.held_by(source.broker_id)
            for entries in in_steps(held):
                for entry in entries:
                    if _leads(entry, source):
                        for follower in entry.replicas[1:]:
                            led[follower].append(entry)
                yield
        return self._led[source.broker_id].get(target.broker_id, ())

    def _hand_over(self, measure: _Measure, source: Load, target: Load, mean: float) -> Steps[None]:
        """Move partitions of one broker to another, until one of the two reaches the mean."""
        survey = self._survey
        amount = measure.of_broker

        def pays(entry: Entry) -> bool:
            return amount(source) - amount(target) > measure.of_partition(entry) + TOLERANCE * mean

        def is_allowed(entry: Entry) -> bool:
            return pays(entry) and measure.may_move(entry, source, target)

        pair = measure.reason, source.broker_id, target.broker_id
        if pair not in self._candidates:
            found = yield from _sample((yield from measure.offered(source, target)), is_allowed)
            self._candidates[pair] = [(self._kind(entry), entry) for entry in found]
        if not (candidates := self._candidates[pair]):
            return
        given = yield from self._kinds(measure, source)
        taken = yield from self._kinds(measure, target)

        def need(candidate: tuple[_Kind, Entry]) -> tuple[float, bool, int]:
            """First the kind that is spread worst, then a follower, whose move disturbs no client."""
            kind, entry = candidate
            surplus = (given[kind] - taken[kind] - 1) / max(1, given[kind] + taken[kind])
            return surplus, entry.image.leader != source.broker_id, -entry.size

        while candidates and survey.has_room and not survey.is_busy(target):
            needs = list(map(need, candidates))
            kind, entry = candidates.pop(needs.index(max(needs)))
            if is_allowed(entry):
                replicas = measure.moved(entry.replicas, source.broker_id, target.broker_id)
                survey.plan(entry, replicas, measure.reason)
                given[kind] -= 1
                taken[kind] += 1
                if not measure.lies_between(mean, source, target):
                    break
            yield
        yield

    def _kind(self, entry: Entry) -> _Kind:
        """A new broker gets its share of each kind. Topics with few partitions count as one topic."""
        is_large = len(entry.topic.partitions) >= len(self._members)
        return entry.topic.name if is_large else "", (entry.size // SMALLEST_WEIGHT).bit_length()

    def _kinds(self, measure: _Measure, load: Load) -> Steps[Counter[_Kind]]:
        """A broker's partitions by kind. The caller keeps the counts true as it plans moves."""
        key = measure.reason, load.broker_id
        if key not in self._kind_counts:
            counts: Counter[_Kind] = Counter()
            self._kind_counts[key] = counts
            for entries in in_steps((yield from self._survey.held_by(load.broker_id))):
                counts.update([self._kind(entry) for entry in entries if measure.held(entry, load)])
                yield
        return self._kind_counts[key]


def _select(entries: Sequence[Entry], test: Callable[[Entry], bool]) -> Steps[list[Entry]]:
    selected: list[Entry] = []
    for some in in_steps(entries):
        selected += filter(test, some)
        yield
    return selected


def _sample(entries: Sequence[Entry], test: Callable[[Entry], bool]) -> Steps[list[Entry]]:
    """Enough entries for a wave that pass the test, from all parts of the list."""
    stride = ceil(len(entries) / MAX_CANDIDATES)
    selected: list[Entry] = []
    for first in range(stride):
        selected += yield from _select(entries[first::stride], test)
        if len(selected) >= MAX_COPIES:
            break
    return selected


def _is_crowded(load: Load) -> bool:
    return load.used_share(-load.leaving) > CROWDED


def _holds(entry: Entry, load: Load) -> bool:
    return load.broker_id in entry.replicas


def _leads(entry: Entry, load: Load) -> bool:
    return entry.replicas[0] == load.broker_id


def _led_by(replicas: tuple[int, ...], _former: int, leader: int) -> tuple[int, ...]:
    return (leader, *(broker_id for broker_id in replicas if broker_id != leader))
