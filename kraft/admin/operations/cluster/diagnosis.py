"""Derives from a survey which nodes are down, and which operations fail as a result."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from enum import StrEnum
from typing import Final, Literal

import msgspec

from kraft.admin.operations.cluster.survey import Survey, Unknown
from kraft.admin.operations.safe_text import counted
from kraft.client.admin import Quorum, RegisteredBroker, Voter
from kraft.client.cluster import Partition

NodeState = Literal["up", "fenced", "unreachable", "down"]
Shortage = Literal["offline", "under-min-isr", "under-replicated"]

SILENT_MS: Final = 1000
"""A controller counts as down after this silence. Raft's heartbeats are at most 75 ms apart."""

MAX_NAMED_APART: Final = 3
"""More brokers in one state share one symptom or finding, as when a rack fails."""

CONSEQUENCES: Final[dict[Shortage, str]] = {
    "offline": "without a reachable leader: reads and writes fail",
    "under-min-isr": "short of in-sync replicas: writes with acks=all fail",
    "under-replicated": "under-replicated: reads and writes still work",
}
_REMEDIES: Final = {
    "down": "Start it, or check its network. Unregister it if it is permanently lost.",
    "unreachable": "Check that it runs, its advertised.listeners, and the network from this machine.",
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
    now = max(member.last_fetch_ms for member in quorum.voters)
    return now - voter.last_fetch_ms >= SILENT_MS


def broker_state(survey: Survey, broker: RegisteredBroker) -> NodeState:
    """Combines the controllers' view (fenced or not) with this machine's probe."""
    if broker.node_id in survey.unreachable:
        return "down" if broker.fenced else "unreachable"
    return "fenced" if broker.fenced or broker.node_id in survey.disconnected else "up"


def lagging_replicas(survey: Survey, topic: str, partition: Partition) -> tuple[int, ...]:
    """The replicas outside the ISR, except those that a reassignment is still copying.

    This machine's probes say nothing about replication. They count only without a quorum, when nobody can
    remove a dead replica from the ISR.
    """
    lost = survey.unreachable if survey.lacks_quorum else ()
    behind = (replica for replica in partition.replicas if replica not in partition.isr or replica in lost)
    return tuple(replica for replica in behind if (topic, partition.index, replica) not in survey.arriving)


def ailing(survey: Survey) -> list[tuple[str, Partition]]:
    """Partitions that lack a reachable leader, or have a lagging replica."""
    silent = survey.unreachable
    return [
        (topic, partition)
        for topic, partition in survey.partitions()
        if partition.leader < 0
        or partition.leader in silent
        or ((silent or partition.isr != partition.replicas) and lagging_replicas(survey, topic, partition))
        or (survey.arriving and _blocks_acks_all(survey, topic, partition))
    ]


def settled_partitions(survey: Survey) -> list[Partition]:
    """The partitions to which no reassignment is adding a replica."""
    moving = {(replica.topic, replica.partition) for replica in survey.arriving}
    return [partition for topic, partition in survey.partitions() if (topic, partition.index) not in moving]


def unfollowed_leaders(partitions: Iterable[Partition], live: Collection[int]) -> dict[int, list[int]]:
    """The leaders that are the likely cause of lag, each with its `live` followers outside the ISR.

    No follower is in sync with such a leader. Either several lag, or the one follows another leader well.
    """
    behind: dict[int, set[int]] = {}
    followed = set[int]()
    following = set[int]()
    for partition in partitions:
        if partition.leader in live:
            if len(partition.isr) > 1:
                followed.add(partition.leader)
                following.update(node for node in partition.isr if node != partition.leader)
            else:
                behind.setdefault(partition.leader, set()).update(
                    set(partition.replicas).intersection(live) - {partition.leader}
                )
    return {
        leader: sorted(followers)
        for leader, followers in sorted(behind.items())
        if leader not in followed and (len(followers) > 1 or followers & following)
    }


def unfollowed_advice(leader: int, followers: Iterable[int]) -> str:
    """The cause and the remedy for an item of `unfollowed_leaders`."""
    return (
        f"broker {leader} has no follower in sync, "
        f"although the cluster is in contact with {named_brokers(followers)}. "
        f"If the lag persists, check the log of broker {leader}, and the network to its node.listener."
    )


def named_brokers(node_ids: Iterable[int]) -> str:
    """`broker 1`, `brokers 1, 2 and 3`."""
    *first, last = sorted(set(node_ids))
    return f"brokers {', '.join(map(str, first))} and {last}" if first else f"broker {last}"


def shared_rack(racks: Iterable[str | None]) -> str:
    """` in rack a` if all brokers are in that rack, else nothing."""
    first, *others = set(racks)
    return f" in rack {first}" if first and not others else ""


def shortage(survey: Survey, topic: str, partition: Partition) -> Shortage:
    """The severity of an ailing partition's state."""
    if partition.leader < 0 or partition.leader in survey.unreachable:
        return "offline"
    return "under-min-isr" if _blocks_acks_all(survey, topic, partition) else "under-replicated"


def shortage_text(kind: Shortage, count: int, partitions: int, worse: int) -> str:
    """The sentence about `count` of a cluster's `partitions`.

    `worse` counts the under-replicated partitions that are offline or short of in-sync replicas too.
    """
    if kind == "under-replicated" and worse:
        return f"{counted(count + worse, 'partition')} {CONSEQUENCES[kind]} in {count:,} of them."
    if kind != "under-replicated" and count < partitions:
        return f"{count:,} of {partitions:,} partitions {CONSEQUENCES[kind]}."
    return f"{counted(count, 'partition')} {CONSEQUENCES[kind]}."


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
            "If a majority is up, an election may be in progress.",
        )
        yield Symptom(
            Health.UNAVAILABLE, f"leaders and in-sync replicas are as {survey.source} last knew them."
        )
        return
    down = [voter for voter in quorum.voters if is_down(quorum, voter)]
    up = len(quorum.voters) - len(down)
    needed = len(quorum.voters) // 2 + 1
    for voter in down:
        yield Symptom(
            Health.DEGRADED,
            f"controller {voter.node_id} is down: the quorum has {up} controllers and needs {needed}. "
            "Start it, or check its network.",
        )


def _of_brokers(survey: Survey) -> Iterator[Symptom]:
    by_state: dict[NodeState, list[RegisteredBroker]] = {}
    for broker in survey.brokers:
        by_state.setdefault(broker_state(survey, broker), []).append(broker)
    for broker in survey.brokers:
        state = broker_state(survey, broker)
        alike = by_state[state]
        if state == "up" or (len(alike) > MAX_NAMED_APART and broker is not alike[0]):
            continue
        runs = (
            "is disconnected from the other nodes"
            if broker.node_id in survey.disconnected
            else "may not lead partitions"
        )
        reason = survey.unreachable.get(broker.node_id, f"it runs, but {runs}")
        # A reason that is a whole sentence has its own remedy.
        text = reason if reason.endswith(".") else f"{reason}. {_REMEDIES[state]}"
        if len(alike) > MAX_NAMED_APART:
            named = named_brokers(member.node_id for member in alike)
            where = shared_rack(member.rack for member in alike)
            yield Symptom(Health.DEGRADED, f"{named}{where} are {state}. Broker {broker.node_id}: {text}")
        else:
            yield Symptom(Health.DEGRADED, f"broker {broker.node_id} is {state}: {text}")


def _of_partitions(survey: Survey) -> Iterator[Symptom]:
    if isinstance(survey.topics, Unknown):
        advice = "" if survey.disconnected else " `kraft cluster --timeout 30s` waits longer."
        yield Symptom(Health.DEGRADED, f"cannot list the partitions: {survey.topics.reason}.{advice}")
    live = [
        broker.node_id
        for broker in survey.brokers
        if not broker.fenced and broker.node_id not in survey.disconnected
    ]
    for leader, followers in unfollowed_leaders(settled_partitions(survey), live).items():
        yield Symptom(Health.DEGRADED, unfollowed_advice(leader, followers))
    found = ailing(survey)
    counts = Counter(shortage(survey, topic, partition) for topic, partition in found)
    short = sum(
        partition.leader < 0 or bool(lagging_replicas(survey, topic, partition)) for topic, partition in found
    )
    for kind in CONSEQUENCES:
        if counts[kind]:
            health = Health.DEGRADED if kind == "under-replicated" else Health.UNAVAILABLE
            worse = short - counts["under-replicated"]
            yield Symptom(health, shortage_text(kind, counts[kind], len(survey.partitions()), worse))


def _blocks_acks_all(survey: Survey, topic: str, partition: Partition) -> bool:
    if survey.lacks_quorum and not survey.unreachable.keys().isdisjoint(partition.isr):
        return True  # only the active controller can remove a dead replica from the ISR
    return len(partition.isr) < min(survey.min_isr.get(topic, 1), len(partition.replicas))
