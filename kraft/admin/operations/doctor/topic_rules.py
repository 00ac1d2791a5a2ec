"""Rules on replicas, durability and balance."""

from collections import Counter
from collections.abc import Iterator, Sequence
from statistics import fmean
from typing import Final

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.diagnosis import (
    CONSEQUENCES,
    named_brokers,
    shortage_text,
    unfollowed_advice,
    unfollowed_leaders,
)
from kraft.admin.operations.cluster.elections import restart_empty_advice
from kraft.admin.operations.cluster.overview import LaggingPartition, NodeOverview, count_machines
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, topic_flags, topics_advice
from kraft.admin.operations.reassignment.throttling import LIST_KEYS
from kraft.admin.operations.safe_text import counted
from kraft.client.cluster import CachedTopic

MIN_ISR: Final = "min.insync.replicas"
UNCLEAN: Final = "unclean.leader.election.enable"
EXAMINED_KEYS: Final = (MIN_ISR, UNCLEAN, *LIST_KEYS)
SAFE_FACTOR: Final = 3
_UNFENCED: Final = frozenset({"up", "unreachable"})
"""The states of brokers that the cluster counts as alive, whether or not this machine reaches them."""
MAX_DISPLACED: Final = 0.1
"""The share of a broker's preferred partitions that others may lead; Kafka's former default."""
_ALWAYS_SHOWN: Final = 4
"""The subjects of a finding that every screen has room for."""
MAX_SPREAD: Final = 0.5
MIN_SPREAD: Final = 10
"""Brokers are uneven if they differ by MAX_SPREAD of the mean, and by this many partitions."""


def replicas(evidence: Evidence) -> Iterator[Finding]:
    """Finds partitions that lack a leader or in-sync replicas. New replicas of a move or restore may lag."""
    if evidence.overview.partitions is None:
        summary = "The partitions could not be listed: some may be offline."
        advice = "Check the network to the brokers. `kraft doctor --timeout 1m` waits longer."
        yield Finding("unknown-partitions", "warning", summary, (), advice, "kraft cluster")
    adding = {move.key: move.adding for move in evidence.moves}
    restoring = {topic.name for topic in evidence.backup.topics if topic.is_restoring}
    explained = {(entry.topic, entry.partition) for entry in evidence.waiting_for_disks}  # by `disk-missing`
    overview = evidence.overview
    worse = overview.under_replicated - sum(
        partition.state == "under-replicated" for partition in overview.lagging
    )
    for state in CONSEQUENCES:
        found = [partition for partition in evidence.overview.lagging if partition.state == state]
        severity: Severity = "critical"
        if state == "offline":
            found = [entry for entry in found if (entry.topic, entry.partition) not in explained]
        elif state == "under-replicated":
            severity = "warning"
            found = [
                partition
                for partition in found
                if set(partition.lagging).difference(adding.get((partition.topic, partition.partition), ()))
                and (partition.down or partition.topic not in restoring)
            ]
        if not found:
            continue
        advice, command = (_next_for_leaders if state == "offline" else _next_for_followers)(evidence, found)
        subjects = tuple(f"{partition.topic}-{partition.partition}" for partition in found)
        summary = shortage_text(state, len(found), overview.partitions or 0, worse)
        yield Finding(state, severity, summary, subjects, advice, command)


def _next_for_leaders(evidence: Evidence, found: Sequence[LaggingPartition]) -> tuple[str, str]:
    """The advice and the command. An unclean election is named only where nothing else can help."""
    states = _states(evidence)
    leaderless = [partition for partition in found if partition.leader < 0]
    steps = _steps_for_absent(states, {node for partition in leaderless for node in partition.replicas})
    if leaders := {partition.leader for partition in found if partition.leader >= 0}:
        steps.insert(
            0,
            f"This machine cannot reach {named_brokers(leaders)}: check process, address and network.",
        )
    stuck = [
        partition.topic
        for partition in leaderless
        if "fenced" not in (own := {states.get(node) for node in partition.replicas}) and own & _UNFENCED
    ]
    silent = {
        node for partition in leaderless for node in partition.replicas if states.get(node) == "unreachable"
    }
    if silent and not steps:
        steps = [f"This machine cannot reach {named_brokers(silent)}: check process, address and network."]
    steps = steps or ["All replicas are running: read the active controller's log."]
    # While a broker is registered, `broker-down` leads to a drain, which names the same steps.
    registered = {broker.node_id for broker in evidence.overview.brokers if broker.address}
    orphans = [
        partition
        for partition in leaderless
        if partition.replicas and registered.isdisjoint(partition.replicas)
    ]
    if orphans and not evidence.lacks_quorum and _live_count(evidence):
        steps.append(restart_empty_advice(orphans[0].replicas[0]))
    if not stuck or evidence.lacks_quorum:
        return " ".join(steps), "kraft brokers list"
    steps.append("The last resort is an unclean election, which may lose records.")
    return topics_advice(" ".join(steps), stuck), shell_safe(t"kraft elect --unclean {topic_flags(stuck)}")


def _next_for_followers(evidence: Evidence, found: Sequence[LaggingPartition]) -> tuple[str, str]:
    """The advice and the command, which name the broker that the lagging replicas have in common."""
    states = _states(evidence)
    steps = _steps_for_absent(states, {node for partition in found for node in partition.lagging})
    live = [node for node, state in states.items() if state in _UNFENCED]
    links = {
        (partition.leader, node)
        for partition in found
        for node in partition.lagging
        if node not in partition.isr and node in live
    }
    partitions = (partition for topic in evidence.topics for partition in topic.partitions)
    suspects = unfollowed_leaders(partitions, live)
    blamed = sorted(suspects.keys() & {leader for leader, _ in links})
    steps += (unfollowed_advice(leader, suspects[leader]).capitalize() for leader in blamed)
    if rest := [link for link in links if link[0] not in suspects]:
        leaders, followers = (named_brokers(broker_ids) for broker_ids in zip(*rest, strict=True))
        steps.append(
            f"The cluster is in contact with {followers}. "
            f"If the lag persists, check the disk there, and the network to {leaders}."
        )
    if silent := {
        node for partition in found for node in partition.lagging if node in partition.isr and node in live
    }:
        steps.append(f"Check that {named_brokers(silent)} can be reached.")
    command = (
        shell_safe(t"kraft brokers describe {blamed[0]}")
        if blamed
        else "kraft topics list --under-replicated"
    )
    return " ".join(steps), command


def _states(evidence: Evidence) -> dict[int, str]:
    degraded = {directory.broker: "degraded" for directory in evidence.directories if directory.error}
    return {broker.node_id: broker.state for broker in evidence.overview.brokers} | degraded


def _steps_for_absent(states: dict[int, str], brokers: set[int]) -> list[str]:
    steps = {
        "down": "Start {}, or check the network there.",
        "fenced": "Check the network from {} to the controllers.",
        "degraded": "Repair the failed disk of {0}, then restart {0}.",
    }
    return [
        step.format(named_brokers(nodes))
        for state, step in steps.items()
        if (nodes := [broker for broker in brokers if states.get(broker) == state])
    ]


def replication_factors(evidence: Evidence) -> Iterator[Finding]:
    """Finds topics with one replica, where the cluster has brokers for more."""
    names = tuple(topic.name for topic in evidence.topics if _factor(topic) == 1)
    if names and _live_count(evidence) > 1:
        summary = f"{counted(len(names), 'topic')} with one replica: a lost disk loses records."
        advice = _growth_advice(evidence, "Add replicas.", names)
        yield Finding("one-replica", "note", summary, names, advice, _grow(evidence, names))


def min_insync_replicas(evidence: Evidence) -> Iterator[Finding]:
    """Finds values that risk acknowledged records, and values that leave no replica to spare."""
    risky: dict[tuple[bool, int], list[str]] = {}
    for topic in evidence.topics:
        needed = int(evidence.configs.get(topic.name, {}).get(MIN_ISR, 0))
        factor = _factor(topic)
        is_low = needed == 1 and factor > 1 and not topic.internal and _live_count(evidence) >= SAFE_FACTOR
        if is_low or (factor and needed >= max(2, factor)):
            risky.setdefault((is_low, min(factor, SAFE_FACTOR)), []).append(topic.name)
    for (is_low, factor), listed in sorted(risky.items()):
        names = tuple(listed)
        if factor < SAFE_FACTOR <= _live_count(evidence):
            advice = _growth_advice(evidence, f"Use three replicas with {MIN_ISR}=2.", names)
            command = _grow(evidence, names)
        elif factor < SAFE_FACTOR <= count_machines(evidence.overview.brokers):
            advice = "Bring back the missing brokers, and then use three replicas."
            command = "kraft brokers list"
        else:
            step = (
                "Require two of three replicas."
                if factor == SAFE_FACTOR
                else "Add brokers, or require fewer in-sync replicas."
            )
            advice = topics_advice(step, names)
            command = shell_safe(
                t"kraft configs set {topic_flags(names)} {MIN_ISR}={max(1, factor - 1)} --dry-run"
            )
        topics = counted(len(names), "topic")
        if is_low:
            summary = f"{topics} with {MIN_ISR}=1: an acknowledged record may be on one disk only."
            yield Finding("min-isr-loses-data", "note", summary, names, advice, command)
        else:
            summary = f"{topics} whose {MIN_ISR} needs every replica: one restart stops writes with acks=all."
            yield Finding("min-isr-blocks-writes", "note", summary, names, advice, command)


def unclean_elections(evidence: Evidence) -> Iterator[Finding]:
    """Finds topics that may elect a replica outside the ISR."""
    if names := tuple(name for name, configs in evidence.configs.items() if configs.get(UNCLEAN) == "true"):
        summary = (
            f"{counted(len(names), 'topic')} with unclean elections, which may lose acknowledged records."
        )
        command = shell_safe(t"kraft configs set {topic_flags(names)} {UNCLEAN}=false --dry-run")
        advice = topics_advice("Turn them off, unless availability comes first.", names)
        if evidence.mirrored_topics.intersection(names):
            advice += " Change a mirrored topic at its source."
        yield Finding("unclean-elections", "note", summary, names, advice, command)


def leaders(evidence: Evidence) -> Iterator[Finding]:
    """Finds leaders that have not returned to their preferred broker, and uneven assignments."""
    live = [broker for broker in evidence.overview.brokers if broker.state == "up"]
    partitions = (partition for topic in evidence.topics for partition in topic.partitions)
    displaced = Counter(
        partition.replicas[0]
        for partition in partitions
        if partition.replicas
        and partition.leader not in (-1, partition.replicas[0])
        and partition.replicas[0] in partition.isr
    )
    if idle := [broker for broker in live if displaced[broker.node_id] > MAX_DISPLACED * broker.preferred]:
        summary = f"{counted(displaced.total(), 'partition')} not led by the preferred replica."
        idle.sort(key=lambda broker: -displaced[broker.node_id])
        subjects = tuple(
            f"broker {broker.node_id} lacks {displaced[broker.node_id]} of {broker.preferred}"
            for broker in idle
        )
        advice = (
            "Elect the preferred leaders. "
            "If that is refused, check the broker's log, and the network from the other brokers to it."
        )
        yield Finding("uneven-leaders", "note", summary, subjects, advice, "kraft elect")
    # Racks and machines of different sizes force uneven replicas.
    in_racks = any(broker.rack or broker.machine is not None for broker in live)
    is_uneven = _is_uneven([broker.preferred for broker in live]) or (
        not in_racks and _is_uneven([broker.replicas for broker in live])
    )
    if is_uneven and evidence.knows_moves and not evidence.moves:
        subjects = tuple(
            f"broker {broker.node_id} has {broker.replicas} and is the preferred leader of {broker.preferred}"
            for broker in _outliers_first(live)
        )
        summary = "Replicas or preferred leaders are spread unevenly."
        yield Finding(
            "uneven-replicas", "note", summary, subjects, *_spread(evidence, "Even out the brokers.", "count")
        )


def _outliers_first(brokers: Sequence[NodeOverview]) -> Sequence[NodeOverview]:
    """Order many brokers by their distance from the mean, since a screen shows only the first subjects."""
    if len(brokers) <= _ALWAYS_SHOWN:
        return brokers
    replicas = fmean(broker.replicas for broker in brokers)
    preferred = fmean(broker.preferred for broker in brokers)
    return sorted(
        brokers, key=lambda broker: -abs(broker.replicas - replicas) - abs(broker.preferred - preferred)
    )


def racks(evidence: Evidence) -> Iterator[Finding]:
    """Finds partitions that span fewer racks than they could."""
    known = {broker.node_id: broker.rack for broker in evidence.overview.brokers}
    available = len(set(known.values()))
    if not all(known.values()) or available < 2:
        return
    fewest: dict[str, int] = {}
    for topic in evidence.topics:
        for partition in topic.partitions:
            spanned = len({known[broker] for broker in partition.replicas})
            if spanned < min(len(partition.replicas), available):
                fewest[topic.name] = min(spanned, fewest.get(topic.name, spanned))
    remedy = _spread(evidence, "Spread the replicas.", "rack")
    if names := tuple(name for name, spanned in fewest.items() if spanned == 1):
        summary = f"{counted(len(names), 'topic')} with all replicas of a partition in one rack."
        yield Finding("one-rack", "note", summary, names, *remedy)
    if names := tuple(name for name, spanned in fewest.items() if spanned > 1):
        summary = f"{counted(len(names), 'topic')} with a partition that spans fewer racks than it could."
        yield Finding("few-racks", "note", summary, names, *remedy)


def throttles(evidence: Evidence) -> Iterator[Finding]:
    """Finds throttles that a finished reassignment has left."""
    moving = {move.topic for move in evidence.moves}
    names = tuple(
        name
        for name, configs in evidence.configs.items()
        if name not in moving and any(":" in configs.get(key, "") for key in LIST_KEYS)
    )
    if names and evidence.knows_moves:
        summary = f"{counted(len(names), 'topic')} throttled without a reassignment: replicas recover slowly."
        advice = "Remove the throttles with `kraft reassign wait`."
        yield Finding("stale-throttles", "note", summary, names, advice, "kraft reassign status")


def _factor(topic: CachedTopic) -> int:
    return min((len(partition.replicas) for partition in topic.partitions), default=0)


def _live_count(evidence: Evidence) -> int:
    return count_machines(broker for broker in evidence.overview.brokers if broker.state in _UNFENCED)


def _spread(evidence: Evidence, advice: str, measure: str) -> tuple[str, str]:
    """The advice and the command. A reassignment would take the partitions away from the autopilot."""
    if not evidence.has_autopilot:
        return advice, shell_safe(t"kraft reassign plan --by {measure}")
    advice = (
        "The autopilot spreads the replicas, by their number and size. "
        "It does not move manually assigned replicas, until `kraft autopilot release` hands their topic back."
    )
    return advice, "kraft autopilot"


def _growth_advice(evidence: Evidence, step: str, names: tuple[str, ...]) -> str:
    if evidence.has_autopilot:
        step = (
            "The autopilot adds replicas only to topics that were created without a replication factor. "
            f"For the others: {step} Then hand each topic back with `kraft autopilot release`."
        )
    return topics_advice(step, names)


def _grow(evidence: Evidence, names: tuple[str, ...]) -> str:
    factor = min(SAFE_FACTOR, _live_count(evidence))
    return shell_safe(t"kraft reassign plan {topic_flags(names)} --replication-factor {factor}")


def _is_uneven(counts: list[int]) -> bool:
    return bool(counts) and max(counts) - min(counts) >= max(
        MIN_SPREAD, MAX_SPREAD * sum(counts) / len(counts)
    )
