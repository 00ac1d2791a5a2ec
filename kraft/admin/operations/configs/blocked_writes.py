"""Foresees the partitions that a change leaves short of in-sync replicas: the finding `under-min-isr`."""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from kraft.admin.operations.cluster.diagnosis import CONSEQUENCES
from kraft.admin.operations.configs.reading import ConfigScope, NewValues, inherited_values, topic_values
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.client.cluster import CachedTopic, Partition

MIN_ISR: Final = "min.insync.replicas"


class MinimumEffects(NamedTuple):
    """The effects of new minimums, as clauses by topic. A `capped` minimum exceeds the topic's replicas."""

    blocked: dict[str, str]
    capped: dict[str, str]


def blocks_writes(partition: Partition, minimum: int, *, replicas: int) -> bool:
    """Whether a partition with a leader refuses acks=all, with this minimum and this number of replicas."""
    return partition.leader >= 0 and len(partition.isr) < min(minimum, replicas)


def blocked_text(topic: str, partitions: int) -> str:
    """The doctor's finding, as a clause on the future."""
    return f"{counted(partitions, 'partition')} of {topic} would be {CONSEQUENCES['under-min-isr']}"


def refusal_of_blocked(clauses: Iterable[str], otherwise: str = "") -> OperationError:
    """The error for a change that stops writes. `otherwise` is a sentence on how to insist."""
    first, *others = clauses
    reason = first + (f", and so in {counted(len(others), 'more topic')}" if others else "")
    advice = f"Bring the replicas back in sync first; see `kraft doctor`. {otherwise}"
    return OperationError(FailureKind.CONFLICT, reason, advice.rstrip())


async def present_minimums(target: Target, names: Iterable[str], *source: ConfigScope) -> dict[str, int]:
    """The minimum of each topic that the principal may describe, or only of those with a `source`."""
    described = await topic_values(target, list(names), [MIN_ISR])
    values = {topic.name: topic.values(*source).get(MIN_ISR) for topic in described.resources}
    return {name: int(value) for name, value in values.items() if value}


async def minimum_effects(target: Target, scope: ConfigScope, values: NewValues) -> MinimumEffects:
    """What the new values of MIN_ISR would do to the partitions as they are now. The values are valid."""
    new = {name: configs[MIN_ISR] for name, configs in values.items() if MIN_ISR in configs}
    if not new or scope not in (ConfigScope.TOPIC, ConfigScope.CLUSTER):
        return MinimumEffects({}, {})
    topics = await fetch_topics(target, new if scope is ConfigScope.TOPIC else None)
    ailing = [topic for topic in topics if any(map(_lacks_replica, topic.partitions))]
    names = [topic.name for topic in ailing]
    if scope is ConfigScope.TOPIC:
        inherited = await inherited_values(target, [name for name in names if new[name] is None], MIN_ISR)
        after = {name: new[name] or inherited.get(name) for name in names}
        capped = _capped(topics, new)
    else:
        with_own_value = await present_minimums(target, names, ConfigScope.TOPIC)
        after = {name: new[""] for name in names if name not in with_own_value}
        capped = {}
    before = await present_minimums(target, names)
    blocked = {}
    for topic in ailing:
        minimum = after.get(topic.name)
        if minimum and (count := _newly_blocked(topic, before.get(topic.name, 1), int(minimum))):
            blocked[topic.name] = blocked_text(topic.name, count)
    return MinimumEffects(blocked, capped)


def _lacks_replica(partition: Partition) -> bool:
    return len(partition.isr) < len(partition.replicas)


def _newly_blocked(topic: CachedTopic, before: int, after: int) -> int:
    return sum(
        blocks_writes(partition, after, replicas=len(partition.replicas))
        and not blocks_writes(partition, before, replicas=len(partition.replicas))
        for partition in topic.partitions
    )


def _capped(topics: Iterable[CachedTopic], minimums: Mapping[str, str | None]) -> dict[str, str]:
    capped = {}
    for topic in topics:
        minimum = minimums[topic.name]
        factor = max((len(partition.replicas) for partition in topic.partitions), default=0)
        if minimum and 0 < factor < int(minimum):
            capped[topic.name] = (
                f"{topic.name} has {counted(factor, 'replica')}, so {MIN_ISR}={minimum} acts as {factor}: "
                "one restart stops writes with acks=all"
            )
    return capped
