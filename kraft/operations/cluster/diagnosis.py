"""Derives from a survey which nodes are down, and which operations fail as a result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from enum import StrEnum
from typing import Final, Literal

import msgspec

from kraft.client.admin import Quorum, RegisteredBroker, Voter
from kraft.client.cluster import Partition
from kraft.operations.cluster.survey import Survey, Unknown
from kraft.operations.safe_text import counted

NodeState = Literal["up", "fenced", "unreachable", "down"]
Shortage = Literal["offline", "under-min-isr", "under-replicated"]

SILENT_MS: Final = 1000
"""A controller counts as down after this silence. Raft's heartbeats are at most 75 ms apart."""

CONSEQUENCES: Final[dict[Shortage, str]] = {
    "offline": "without a reachable leader: reads and writes fail.",
    "under-min-isr": "short of in-sync replicas: writes with acks=all fail.",
    "under-replicated": "under-replicated: reads and writes still work.",
}
_REMEDIES: Final = {
    "down": "Start it, or unregister it if it is gone for good.",
    "unreachable": "Check that it runs, and its advertised.listeners.",
    "fenced": "Check its log and its network to the controllers.",
}


class Health(StrEnum):
    """The states of a cluster, from best to worst."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    UNAVAILABLE = "unavailable"


class Symptom(msgspec.Struct, frozen=True):
    """One problem of a cluster, with its consequence or remedy."""

    health: Health
    text: str


def diagnose(survey: Survey) -> list[Symptom]:
    """The cluster's problems, causes before consequences; empty if it is healthy."""
    return [*_of_controllers(survey), *_of_brokers(survey), *_of_partitions(survey)]


def is_down(quorum: Quorum, voter: Voter) -> bool:
    """Whether a controller has stopped responding. Compares only times of the active controller's clock."""
    now = max(each.last_fetch_ms for each in quorum.voters)
    return now - voter.last_fetch_ms >= SILENT_MS


def broker_state(survey: Survey, broker: RegisteredBroker) -> NodeState:
    """Combines the controllers' view (fenced or not) with this machine's probe."""
    if broker.node_id in survey.unreachable:
        return "down" if broker.fenced else "unreachable"
    return "fenced" if broker.fenced else "up"


def under_replicated(survey: Survey) -> list[tuple[str, Partition]]:
    """Partitions that lack a leader, or have a replica that is out of sync or unreachable."""
    return [
        (topic, each)
        for topic, each in survey.partitions()
        if each.leader < 0 or len(set(each.isr).difference(survey.unreachable)) < len(each.replicas)
    ]


def shortage(survey: Survey, topic: str, partition: Partition) -> Shortage:
    """The severity of an under-replicated partition's state."""
    if partition.leader < 0 or partition.leader in survey.unreachable:
        return "offline"
    return "under-min-isr" if _blocks_acks_all(survey, topic, partition) else "under-replicated"


def _of_controllers(survey: Survey) -> Iterator[Symptom]:
    quorum = survey.quorum
    if isinstance(quorum, Unknown):
        if not survey.lacks_quorum:
            return
        yield Symptom(Health.UNAVAILABLE, f"no quorum: {quorum.reason.rstrip('.')}.")
        yield Symptom(
            Health.UNAVAILABLE,
            "topics cannot be changed, and failed leaders are not replaced. "
            "Start a majority of the controllers, or check the network between them and the brokers. "
            "If a majority is up, an election may be under way.",
        )
        return
    down = [voter for voter in quorum.voters if is_down(quorum, voter)]
    up, needed = len(quorum.voters) - len(down), len(quorum.voters) // 2 + 1
    for voter in down:
        yield Symptom(
            Health.DEGRADED,
            f"controller {voter.node_id} is down: the quorum has {up} controllers and needs {needed}. "
            "Start it, or check its network.",
        )


def _of_brokers(survey: Survey) -> Iterator[Symptom]:
    for broker in survey.brokers:
        state = broker_state(survey, broker)
        if state != "up":
            reason = survey.unreachable.get(broker.node_id, "it runs, but may not lead partitions")
            yield Symptom(
                Health.DEGRADED, f"broker {broker.node_id} is {state}: {reason}. {_REMEDIES[state]}"
            )


def _of_partitions(survey: Survey) -> Iterator[Symptom]:
    if isinstance(survey.topics, Unknown):
        yield Symptom(
            Health.DEGRADED, f"cannot list the partitions: {survey.topics.reason}. Raise --timeout."
        )
    counts = Counter(shortage(survey, *each) for each in under_replicated(survey))
    for kind, consequence in CONSEQUENCES.items():
        if counts[kind]:
            health = Health.DEGRADED if kind == "under-replicated" else Health.UNAVAILABLE
            yield Symptom(health, f"{counted(counts[kind], 'partition')} {consequence}")


def _blocks_acks_all(survey: Survey, topic: str, partition: Partition) -> bool:
    if survey.lacks_quorum and not survey.unreachable.keys().isdisjoint(partition.isr):
        return True  # only the active controller can remove a dead replica from the ISR
    return len(partition.isr) < min(survey.min_isr.get(topic, 1), len(partition.replicas))
