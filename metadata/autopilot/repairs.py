"""Plans the moves that safety or an operator demands: off lost and drained brokers, and to three replicas.

Each move takes a replica off a leaving broker, or adds missing replicas. No move goes onto a leaving broker.
So the repairs end. The partitions with the fewest in-sync replicas go first.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kafkawire.steps import Steps
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.settings import GROWN_REPLICAS, grows, is_grown, wanted_factor
from metadata.autopilot.survey import PARTITIONS_PER_STEP, Entry, Load, ReplicaCounts, in_steps, swapped
from metadata.controller.commands.autopilot_commands import Withdrawal
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.image import TopicImage
from metadata.new_replicas import takes_new_replicas
from metadata.records import MoveReason, TopicOrigin

CROWDED: Final = 0.85
"""The used share of a broker's disks from which replicas move away."""
BRIMFUL: Final = 0.95
"""The used share up to which a repair fills a broker's disks. A full broker would refuse all writes."""
NEGLIGIBLE: Final = 0.01
"""A replica below this share of the free space goes to brimful disks too."""
MAX_GROWN_TOPICS: Final = 100
"""Topics whose `min.insync.replicas` one decision raises."""
_REPAIRS_PER_STEP: Final = 20


def withdrawals(survey: ReplicaCounts) -> Iterator[Withdrawal]:
    """The new replicas of running moves that cannot catch up, or that nobody wants any more."""
    image = survey.image
    for entry in survey.running:
        partition, key = entry.image, (entry.topic.topic_id, entry.number)
        is_undone = survey.own_moves[key] is MoveReason.DRAIN and not any(
            map(image.autopilot.drain_of, partition.removing)
        )
        for broker_id in partition.adding if partition.has_leader else ():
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
    situation = survey.situation
    staying = survey.loads.keys() - situation.standing.lost - situation.standing.lost_directories
    staying -= {each.broker_id for each in survey.image.autopilot.drains}
    is_enabled = situation.settings.is_enabled
    needy: list[Entry] = []
    for entries in in_steps(survey.entries):
        needy += [
            each
            for each in entries
            if not staying.issuperset(each.replicas) or (is_enabled and each.has_to_grow)
        ]
        yield
    needy.sort(key=lambda entry: len(entry.image.isr))
    repairs = _Repairs(survey)
    for number, entry in enumerate(needy):
        if not survey.has_room:
            return True
        repairs.plan(entry)
        if number % _REPAIRS_PER_STEP == 0:
            yield
    return repairs.is_waiting


class _Repairs:
    def __init__(self, survey: ReplicaCounts) -> None:
        self._survey = survey
        self._most_replicas: dict[str, int] = {}
        has_processes = survey.machines < len(survey.loads)
        self._too_few = ObstacleKind.TOO_FEW_MACHINES if has_processes else ObstacleKind.TOO_FEW_BROKERS
        self.is_waiting = False

    def plan(self, entry: Entry) -> None:
        survey, partition = self._survey, entry.image
        leaving, reason = self._leaving(entry)
        is_due = leaving >= 0 or (survey.situation.settings.is_enabled and entry.has_to_grow)
        if not is_due or entry.is_planned:
            return
        if leaving < 0 and survey.machines < _next_factor(entry):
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
        elif leaving >= 0:
            self._replace(entry, leaving, reason)
        else:
            self._grow(entry)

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
        situation, topic = self._survey.situation, entry.topic
        replicas = len(assignment_of(entry.image).original)
        if situation.view.rules(topic.name).min_isr <= replicas:
            return False
        if topic.name not in self._most_replicas:
            is_growing = situation.settings.is_enabled and (
                topic.wanted_replicas or (grows(topic) and topic.origin is not TopicOrigin.GROWN)
            )
            others = [topic.partitions[each] for each in topic.placed] if is_growing else topic.partitions
            self._most_replicas[topic.name] = max(
                (len(each.replicas) - len(each.adding) for each in others), default=0
            )
        return self._most_replicas[topic.name] > replicas

    def _replace(self, entry: Entry, leaving: int, reason: MoveReason) -> None:
        target = self._best(entry, tuple(each for each in entry.replicas if each != leaving))
        if target is None:
            self._survey.hinder(ObstacleKind.NO_TARGET, leaving, entry)
        elif self._survey.is_busy(target):
            self.is_waiting = True
        else:
            self._survey.plan(entry, swapped(entry.replicas, leaving, target.broker_id), reason)

    def _grow(self, entry: Entry) -> None:
        replicas = entry.replicas
        while len(replicas) < _next_factor(entry):
            target = self._best(entry, replicas)
            if target is None:
                self._lacks_machines(entry)
                return
            if self._survey.is_busy(target):
                self.is_waiting = True
                return
            replicas += (target.broker_id,)
        self._survey.plan(entry, replicas, MoveReason.GROW)

    def _lacks_machines(self, entry: Entry) -> None:
        is_usual = _next_factor(entry) == GROWN_REPLICAS
        self._survey.hinder(self._too_few if is_usual else ObstacleKind.TOO_FEW_FOR_RESTORED, entry=entry)

    def _best(self, entry: Entry, staying: tuple[int, ...]) -> Load | None:
        """The broker for a new replica: by the emptiest rack, then space to spare, then the least load."""
        survey, taken = self._survey, {*staying, *entry.image.replicas}
        apart = (load for load in survey.targets if not survey.shares_machine(load, staying))
        return min(
            (load for load in apart if load.broker_id not in taken and _has_space(load, entry.size)),
            key=lambda load: (
                survey.in_rack(load, staying),
                load.used_share(entry.size) > CROWDED,
                survey.weight(load),
            ),
            default=None,
        )


def _next_factor(entry: Entry) -> int:
    """A partition grows to three replicas at once, and beyond by one replica at a time."""
    return min(wanted_factor(entry.topic), max(GROWN_REPLICAS, len(entry.replicas) + 1))


def _has_space(load: Load, size: int) -> bool:
    return load.fits(size) and (load.used_share(size) <= BRIMFUL or size < NEGLIGIBLE * load.free)


def find_grown(survey: ReplicaCounts, found: list[TopicImage]) -> Steps[None]:
    """Collect the topics that have three replicas in sync for the first time."""
    lowered = {each.topic_id for each in survey.image.autopilot.lowered}
    seen = 0
    for topic in survey.image.topics:
        seen += 1
        if topic.origin is not TopicOrigin.GROWN and topic.topic_id not in lowered and grows(topic):
            seen += len(topic.partitions) // 10
            if is_grown(topic):
                found.append(topic)
        if len(found) == MAX_GROWN_TOPICS:
            return
        if seen >= PARTITIONS_PER_STEP:
            seen = 0
            yield
