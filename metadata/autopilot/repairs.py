"""Plans the moves that safety or an operator demands: off lost and drained brokers, and to three replicas.

Each move takes a replica off a leaving broker, or adds missing replicas. No move goes onto a leaving broker.
So the repairs end. The partitions with the fewest in-sync replicas go first.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain, filterfalse, islice
from typing import Final

from kafkawire.steps import Steps
from metadata.autopilot.census import PARTITIONS_PER_STEP
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.settings import grows, wanted_factor
from metadata.autopilot.survey import Entry, Load, ReplicaCounts, swapped
from metadata.controller.commands.autopilot_commands import Withdrawal
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.durability import possible_factor
from metadata.image import TopicImage
from metadata.levels import Level, allows
from metadata.new_replicas import takes_new_replicas
from metadata.records import MoveReason, TopicOrigin
from metadata.topic_image import GROWN_REPLICAS
from metadata.topic_index import Trait

CROWDED: Final = 0.85
"""The used share of a broker's disks from which replicas move away."""
BRIMFUL: Final = 0.95
"""The used share up to which a repair fills a broker's disks. A full broker would refuse all writes."""
NEGLIGIBLE: Final = 0.01
"""A replica below this share of the free space goes to brimful disks too."""
MAX_GROWN_TOPICS: Final = 100
"""Topics whose `min.insync.replicas` one decision changes."""


def withdrawals(survey: ReplicaCounts) -> Iterator[Withdrawal]:
    """The new replicas of running moves that cannot catch up, or that nobody wants any more."""
    image = survey.image
    for entry in survey.running:
        partition = entry.image
        key = (entry.topic.topic_id, entry.number)
        is_undone = survey.own_moves[key] is MoveReason.DRAIN and not any(
            map(image.autopilot.drain_of, partition.removing)
        )
        if partition.has_leader:
            for broker_id in partition.adding:
                if broker_id in partition.isr or broker_id in partition.elr:
                    continue
                if is_undone or _is_hopeless(survey, entry, broker_id):
                    entry.is_planned = True
                    yield Withdrawal(entry.topic.name, *key, partition.partition_epoch, broker_id)
                    break


def _is_hopeless(survey: ReplicaCounts, entry: Entry, broker_id: int) -> bool:
    image = survey.image
    return (
        _is_lost(survey, entry, broker_id)
        or survey.loads[broker_id].is_full
        or not takes_new_replicas(image, image.brokers[broker_id])
    )


def _is_lost(survey: ReplicaCounts, entry: Entry, broker_id: int) -> bool:
    standing = survey.situation.standing
    return (
        broker_id in standing.lost
        or broker_id not in survey.loads
        or (broker_id in entry.image.offline and broker_id in standing.lost_directories)
    )


def plan_repairs(survey: ReplicaCounts) -> Steps[bool]:
    """Plan as many repairs as may run. Returns whether a repair only waits for its turn."""
    repairs = _Repairs(survey)
    for entry in (yield from _needy(survey)):
        if not survey.has_room:
            return True
        repairs.plan(entry)
        yield
    return repairs.is_waiting or survey.postponed > 0


def _needy(survey: ReplicaCounts) -> Steps[Iterable[Entry]]:
    """The partitions on brokers that may be leaving, and those that have to grow; small ISRs first."""
    census = survey.census
    standing = survey.situation.standing
    leaving = {drain.broker_id for drain in survey.image.autopilot.drains}
    found: list[Iterable[Entry]] = []
    if survey.situation.settings.is_enabled:
        leaving |= standing.lost | (census.totals.keys() - survey.loads.keys())
        leaving.update(
            broker_id for broker_id in standing.lost_directories if census.totals[broker_id].offline
        )
    if survey.situation.settings.is_enabled or survey.image.topics.has(Trait.GROWING):
        found.append(survey.entries(census.short_of_replicas))
    for broker_id in sorted(leaving):
        found.append((yield from survey.held_by(broker_id)))
    by_isr_size = defaultdict[int, dict[int, Entry]](dict)
    for done, entry in enumerate(chain.from_iterable(found), 1):
        by_isr_size[len(entry.image.isr)][id(entry)] = entry
        if done % PARTITIONS_PER_STEP == 0:
            yield
    return chain.from_iterable(by_isr_size[size].values() for size in sorted(by_isr_size))


class _Repairs:
    def __init__(self, survey: ReplicaCounts) -> None:
        self._survey = survey
        self._most_replicas: dict[str, int] = {}
        has_processes = survey.machines < len(survey.loads)
        self._too_few = ObstacleKind.TOO_FEW_MACHINES if has_processes else ObstacleKind.TOO_FEW_BROKERS
        self._racks = {load.rack for load in survey.targets}
        self._first_factor = GROWN_REPLICAS
        """The replicas that a partition gets at once. Since level 18, a second machine is used too."""
        if allows(survey.image, Level.SAFE_DEFAULTS):
            self._first_factor = possible_factor(survey.image)
        self.is_waiting = False

    def plan(self, entry: Entry) -> None:
        survey = self._survey
        partition = entry.image
        leaving, reason = self._leaving(entry)
        is_due = leaving >= 0 or (self._may_grow(entry.topic) and entry.has_to_grow)
        if not is_due or entry.is_planned:
            return
        if leaving < 0 and survey.machines < self._next_factor(entry):
            self._lacks_machines(entry)
        elif not partition.has_leader:
            if leaving >= 0:
                is_any_up = any(map(survey.image.is_active, partition.replicas))
                survey.hinder(
                    ObstacleKind.NO_LEADER if is_any_up else ObstacleKind.NO_REPLICA_UP, leaving, entry
                )
        elif entry.is_moving and (entry.topic.topic_id, entry.number) not in survey.own_moves:
            if leaving >= 0:
                survey.hinder(ObstacleKind.MOVED_BY_USER, leaving, entry)
        elif not set(partition.adding) <= set(partition.isr):
            pass  # the running move comes first; a move that waits only for dead replicas is extended
        elif partition.leader not in survey.situation.sizes:
            self.is_waiting = True
        elif self._would_weaken_others(entry):
            survey.hinder(ObstacleKind.MIN_ISR, leaving, entry)
        elif survey.has_busy_leader(entry):
            self.is_waiting = True
        elif leaving >= 0:
            self._replace(entry, leaving, reason)
        else:
            self._grow(entry)

    def _may_grow(self, topic: TopicImage) -> bool:
        return self._survey.situation.settings.is_enabled or topic.is_growing

    def _next_factor(self, entry: Entry) -> int:
        """A partition grows to three replicas at once, and beyond by one replica at a time."""
        return min(wanted_factor(entry.topic), max(self._first_factor, len(entry.replicas) + 1))

    def _leaving(self, entry: Entry) -> tuple[int, MoveReason]:
        """The replica that leaves first, or -1. Replicas that are out of sync leave before the others."""
        survey = self._survey
        for broker_id in sorted(entry.replicas, key=entry.image.isr.__contains__):
            drain = survey.image.autopilot.drain_of(broker_id)
            if drain is None and not (
                survey.situation.settings.is_enabled and _is_lost(survey, entry, broker_id)
            ):
                continue
            if not entry.is_placed or (drain is not None and drain.moves_placed):
                return broker_id, MoveReason.REPLACE if drain is None else MoveReason.DRAIN
            survey.hinder(ObstacleKind.PLACED, broker_id, entry)
        return -1, MoveReason.GROW

    def _would_weaken_others(self, entry: Entry) -> bool:
        """Whether the move would lower a `min.insync.replicas` that other partitions rely on.

        A topic grows in waves, so the partitions that have grown already do not count.
        """
        situation = self._survey.situation
        topic = entry.topic
        replicas = len(assignment_of(entry.image).original)
        if situation.view.rules(topic.name).min_isr <= replicas:
            return False
        if topic.name not in self._most_replicas:
            is_growing = self._may_grow(topic) and (
                topic.wanted_replicas or (grows(topic) and topic.origin is not TopicOrigin.GROWN)
            )
            others = [topic.partitions[number] for number in topic.placed] if is_growing else topic.partitions
            self._most_replicas[topic.name] = max(
                (len(partition.replicas) - len(partition.adding) for partition in others), default=0
            )
        return self._most_replicas[topic.name] > replicas

    def _replace(self, entry: Entry, leaving: int, reason: MoveReason) -> None:
        target = self._best(entry, tuple(broker_id for broker_id in entry.replicas if broker_id != leaving))
        if target is None:
            self._survey.hinder(ObstacleKind.NO_TARGET, leaving, entry)
        elif self._survey.is_busy(target):
            self._survey.postponed += 1
        else:
            self._survey.plan(entry, swapped(entry.replicas, leaving, target.broker_id), reason)

    def _grow(self, entry: Entry) -> None:
        replicas = entry.replicas
        while len(replicas) < self._next_factor(entry):
            target = self._best(entry, replicas)
            if target is None:
                if replicas != entry.replicas and allows(self._survey.image, Level.SAFE_DEFAULTS):
                    break  # a second replica need not wait for the third
                self._lacks_machines(entry)
                return
            if self._survey.is_busy(target):
                self._survey.postponed += 1
                return
            replicas += (target.broker_id,)
        added = replicas[len(entry.replicas) :]
        if self._survey.loads[entry.image.leader].sending // len(added) % 2:
            added = added[::-1]  # the first follower takes over from a failed leader, so they take turns
        self._survey.plan(entry, (*entry.replicas, *added), MoveReason.GROW)

    def _lacks_machines(self, entry: Entry) -> None:
        is_usual = wanted_factor(entry.topic) >= GROWN_REPLICAS > len(entry.replicas)
        self._survey.hinder(self._too_few if is_usual else ObstacleKind.TOO_FEW_FOR_RESTORED, entry=entry)

    def _best(self, entry: Entry, staying: tuple[int, ...]) -> Load | None:
        """The broker for a new replica: by the emptiest rack, then space to spare, then the least load."""
        survey = self._survey
        taken = {*staying, *entry.image.replicas}
        used: list[str | None] = [load.rack for load in survey.loads_of(staying) if load.rack is not None]
        best = None
        least = (len(used) + 1, True)
        least_possible = min(map(used.count, self._racks), default=0), False
        for load in survey.lightest_first(survey.targets):
            cost = used.count(load.rack), load.used_share(entry.size) > CROWDED
            if cost >= least or load.broker_id in taken:
                continue
            if _has_space(load, entry.size) and not survey.shares_machine(load, staying):
                best = load
                least = cost
                if least == least_possible:
                    break
        return best


def _has_space(load: Load, size: int) -> bool:
    return load.fits(size) and (load.used_share(size) <= BRIMFUL or size < NEGLIGIBLE * load.free)


def find_grown(survey: ReplicaCounts) -> tuple[TopicImage, ...]:
    """The topics that have three replicas in sync for the first time, or whose default minimum falls."""
    census = survey.census
    names: Iterable[str] = ()
    if allows(survey.image, Level.SAFE_DEFAULTS):
        names = chain(census.unsettled, filterfalse(census.unsettled.__contains__, census.grown))
    elif survey.situation.settings.is_enabled:
        names = census.grown
    lowered = {lowered_topic.topic_id for lowered_topic in survey.image.autopilot.lowered}
    topics = map(survey.image.topics.by_name.__getitem__, names)
    return tuple(islice((topic for topic in topics if topic.topic_id not in lowered), MAX_GROWN_TOPICS))
