"""Finds the damaged records that no replica has, and gives up only those."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from kafkawire.private.call import PrivateCall
from kafkawire.private.disks import (
    DESCRIBE_DAMAGE,
    DISCARD_DAMAGE,
    MAX_ASKED_REPLICAS,
    DiscardDamage,
    ReplicaDamage,
    ReplicaName,
)
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import (
    STATE_TOPICS,
    require_planned_topic,
    require_topic,
    select_partitions,
    topic_id_of,
)
from kraft.client.cluster import CachedTopic, Partition

_POLICY: Final = "cleanup.policy"


class LostRange(msgspec.Struct, frozen=True):
    """The offsets from `start_offset` and before `end_offset`. They are damaged in the log of `broker`."""

    start_offset: int
    end_offset: int
    broker: int

    @property
    def offsets(self) -> int:
        """The number of offsets, which is at least the number of records."""
        return self.end_offset - self.start_offset


class PartitionDamage(msgspec.Struct, frozen=True):
    """What the replicas of a damaged partition lack. All tuples of integers have broker ids.

    No replica that has answered has the `lost` ranges, but an `unanswered` replica may. A `barred` replica
    cannot lead. A `locating` replica has damage whose extent is not known yet.
    """

    topic: str
    partition: int
    lost: tuple[LostRange, ...] = ()
    unanswered: tuple[int, ...] = ()
    barred: tuple[int, ...] = ()
    locating: tuple[int, ...] = ()


class DamageSurvey(msgspec.Struct, frozen=True):
    """The damaged partitions, and the failure of each broker that has not answered."""

    partitions: tuple[PartitionDamage, ...] = ()
    failures: Mapping[int, OperationError] = {}


class DiscardPlan(msgspec.Struct, frozen=True):
    """The damaged partitions of a topic, the number of their lost offsets, and what a discard may cause."""

    name: str
    topic_id: str
    offsets: int
    partitions: tuple[PartitionDamage, ...]
    warnings: tuple[str, ...] = ()


def compare_replicas(
    topic: str, partition: Partition, answers: Mapping[int, ReplicaDamage]
) -> PartitionDamage:
    """Intersect what the replicas lack. `answers` are by broker.

    A replica may have the offsets and still be of no use, if it has diverged or has compacted differently.
    So the leader's refused ranges are lost too, unless an intact replica is in sync and can take over.
    """
    longest_first = sorted(answers, key=lambda broker: (-answers[broker].end_offset, broker))
    end = max((answer.end_offset for answer in answers.values()), default=0)
    lost = [range(end)]
    for answer in answers.values():
        damaged = [range(span.start, span.end) for span in answer.ranges if span.is_located]
        lost = _intersection(lost, _merged([*damaged, range(answer.end_offset, end)]))

    leader = answers.get(partition.leader)
    has_successor = any(not answer.ranges for broker, answer in answers.items() if broker in partition.isr)
    if leader is not None and not has_successor:
        refused = (
            range(span.start, span.end) for span in leader.ranges if span.is_located and span.is_refused
        )
        lost = _merged([*lost, *refused])

    def holder(offsets: range) -> int:
        return partition.leader if leader and leader.end_offset >= offsets.stop else longest_first[0]

    return PartitionDamage(
        topic,
        partition.index,
        tuple(LostRange(span.start, span.stop, holder(span)) for span in lost if span),
        unanswered=tuple(sorted(set(partition.replicas) - answers.keys())),
        barred=tuple(sorted(broker for broker, answer in answers.items() if answer.is_barred)),
        locating=tuple(sorted(broker for broker, answer in answers.items() if _is_locating(answer))),
    )


def _is_locating(replica: ReplicaDamage) -> bool:
    return replica.is_verifying or not all(damaged.is_located for damaged in replica.ranges)


def _merged(ranges: Iterable[range]) -> list[range]:
    merged: list[range] = []
    for span in sorted(filter(None, ranges), key=lambda span: span.start):
        if merged and span.start <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, span.stop))
        else:
            merged.append(span)
    return merged


def _intersection(left: Sequence[range], right: Sequence[range]) -> list[range]:
    """Both sequences ascend, and so does the result."""
    common = []
    i = 0
    j = 0
    while i < len(left) and j < len(right):
        if both := range(max(left[i].start, right[j].start), min(left[i].stop, right[j].stop)):
            common.append(both)
        if left[i].stop < right[j].stop:
            i += 1
        else:
            j += 1
    return common


async def survey_damage(target: Target, chosen: Sequence[tuple[CachedTopic, Partition]]) -> DamageSurvey:
    """Ask each replica of the `chosen` partitions for its damage."""
    answers: dict[ReplicaName, dict[int, ReplicaDamage]] = {_name(*pair): {} for pair in chosen}
    held: dict[int, list[ReplicaName]] = {}
    for topic, partition in chosen:
        for broker in partition.replicas:
            held.setdefault(broker, []).append(_name(topic, partition))
    failures: dict[int, OperationError] = {}

    async def ask(broker: int, names: list[ReplicaName]) -> None:
        try:
            for first in range(0, len(names), MAX_ASKED_REPLICAS):
                part = names[first : first + MAX_ASKED_REPLICAS]
                for answer in await _ask(target, broker, DESCRIBE_DAMAGE, part, target.broker_timeout):
                    answers[answer.replica][broker] = answer
        except OperationError as error:
            failures[broker] = error

    await asyncio.gather(*(ask(broker, names) for broker, names in held.items()))
    damaged = []
    for topic, partition in chosen:
        found = answers[_name(topic, partition)]
        if any(answer.ranges or answer.is_barred for answer in found.values()):
            damaged.append(compare_replicas(topic.name, partition, found))
    return DamageSurvey(tuple(damaged), failures)


async def plan_discard(target: Target, name: str, partitions: Iterable[int] | None = None) -> DiscardPlan:
    """Preview the discard of the damaged records that no replica has. Raises OperationError."""
    topic = await require_topic(target, name)
    chosen = [(topic, topic.partitions[index]) for _, index in select_partitions(topic, partitions)]
    survey = await survey_damage(target, chosen)
    warnings = []
    for broker, error in sorted(survey.failures.items()):
        if error.kind in (FailureKind.DENIED, FailureKind.UNSUPPORTED):
            raise error
        warnings.append(f"broker {broker} has not answered, so its replicas are unknown: {error.reason}")
    for damage in survey.partitions:
        warnings += (
            f"broker {broker} has not opened its replica of partition {damage.partition}"
            for broker in damage.unanswered
            if broker not in survey.failures
        )
        warnings += (
            f"broker {broker} is still examining partition {damage.partition}: repeat this command later"
            for broker in damage.locating
        )
    if losing := [damage for damage in survey.partitions if damage.lost]:
        warnings += await _consequences(target, name, losing)
    offsets = sum(lost.offsets for damage in losing for lost in damage.lost)
    return DiscardPlan(name, topic_id_of(topic), offsets, survey.partitions, tuple(warnings))


async def _consequences(target: Target, name: str, losing: Sequence[PartitionDamage]) -> list[str]:
    warnings = ["a backup may still have these records: see `kraft backups restore`"]
    if name in STATE_TOPICS:
        warnings.append("the coordinator forgets the offsets, transactions or schemas in these records")
    if await _may_be_compacted(target, name):
        warnings.append(
            "in a compacted topic, deleted keys and older values can return, "
            "and another damaged replica may have these records in a form that does not fit"
        )
    if any(damage.barred for damage in losing):
        warnings.append(
            "a transaction that has ended in these records can stay open: see `kraft transactions hanging`"
        )
    return warnings


async def _may_be_compacted(target: Target, name: str) -> bool:
    with suppress(OperationError):
        for resource in (await topic_values(target, [name], [_POLICY])).resources:
            return "compact" in resource.values().get(_POLICY, "compact")
    return True


def refuse_unknown_replicas(plan: DiscardPlan) -> None:
    """Raise OperationError if a replica that has not answered may have records of the plan."""
    if brokers := sorted(
        {broker for damage in plan.partitions if damage.lost for broker in damage.unanswered}
    ):
        named = f"broker{'s' * (len(brokers) > 1)} {', '.join(map(str, brokers))}"
        raise OperationError(
            FailureKind.CONFLICT,
            f"{named} may have an intact copy of these records",
            "Start each replica's broker, and the replicas repair each other. "
            "If a replica is lost for good, add --force.",
        )


async def discard_range(target: Target, plan: DiscardPlan, partition: int, lost: LostRange) -> None:
    """Give up one previewed range. Records that a replica has meanwhile stay. Raises OperationError."""
    topic = await require_planned_topic(target, plan.name, plan.topic_id)
    wanted = DiscardDamage(_name(topic, topic.partitions[partition]), lost.start_offset, lost.end_offset)
    await _ask(target, lost.broker, DISCARD_DAMAGE, wanted, target.timeout)


def _name(topic: CachedTopic, partition: Partition) -> ReplicaName:
    return ReplicaName(topic.name, topic.topic_id, partition.index)


async def _ask[A, R](target: Target, broker: int, call: PrivateCall[A, R], argument: A, timeout: float) -> R:
    return await ask_private(
        target, call, argument, subject="damaged ranges", since="0.21.0", broker_id=broker, timeout=timeout
    )
