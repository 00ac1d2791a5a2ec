"""Summarizes a cluster: its nodes, its quorum, and the partitions whose replicas lag."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Literal

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.backups.status import BackupSummary, summary_of
from kraft.admin.operations.cluster.diagnosis import (
    SILENT_MS,
    Health,
    NodeState,
    Shortage,
    Symptom,
    ailing,
    broker_state,
    diagnose,
    lagging_replicas,
    shortage,
)
from kraft.admin.operations.cluster.quorum import QuorumOverview, quorum_overview
from kraft.admin.operations.cluster.survey import NodeMarks, Survey, Surveyor, Unknown, address_of
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import is_internal
from kraft.client.cluster import Partition


class NodeOverview(msgspec.Struct, frozen=True):
    """A broker, a controller, or both. The counts are partitions.

    `address` is None for a dedicated controller, and for a broker that has replicas but is not listed.
    Before Kafka 4.0, a cluster does not list its fenced brokers. `version` is known only for a running
    kraft-node, since 0.2.0. A `learner` is a controller without a vote. `full_disks` counts the log
    directories that take no records. `drain` and `full_disks` are known only while a controller is active.
    `machine` is the id of the machine's first broker, if the machine runs several broker processes.
    """

    node_id: int
    roles: tuple[Literal["broker", "controller"], ...]
    state: NodeState
    active_controller: bool = False
    address: str | None = None
    rack: str | None = None
    leaders: int = 0
    preferred: int = 0
    replicas: int = 0
    in_sync: int = 0
    version: str | None = None
    drain: Literal["draining", "drained"] | None = None
    learner: bool = False
    full_disks: int = 0
    machine: int | None = None


class LaggingPartition(msgspec.Struct, frozen=True):
    """A partition with `lagging` replicas or without a reachable leader. `leader` is -1 for no leader.

    `down` has those of the lagging replicas whose broker is down.
    """

    topic: str
    partition: int
    state: Shortage
    leader: int
    leader_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    lagging: tuple[int, ...]
    down: tuple[int, ...] = ()
    internal: bool = False


class ClusterOverview(msgspec.Struct, frozen=True):
    """A cluster at one moment. `quorum`, `topics` and `partitions` are None if they are unknown.

    Without a quorum, leaders and in-sync replicas may be `outdated`. `hidden` names the parts that ACLs hide
    from the caller; `health` says nothing about those parts. `health_text` is the health for people.
    `topics` includes the `internal_topics`. `lagging` begins with the partitions of the users' topics.
    The `backup` does not count for the health. It is None without a bucket, or if it is unknown.
    `gaps` names the checks that got no answer, and about which `health` says nothing either.
    """

    cluster_id: str | None
    health: Health
    symptoms: tuple[Symptom, ...]
    nodes: tuple[NodeOverview, ...]
    quorum: QuorumOverview | None
    topics: int | None
    partitions: int | None
    under_replicated: int
    offline: int
    lagging: tuple[LaggingPartition, ...]
    outdated: bool = False
    hidden: tuple[str, ...] = ()
    internal_topics: int = 0
    health_text: str = ""
    backup: BackupSummary | None = None
    restoring_topics: int = 0
    gaps: tuple[str, ...] = ()
    backup_ended: bool = False
    """Whether the cluster had a backup, and has none."""

    @property
    def brokers(self) -> list[NodeOverview]:
        """The nodes with the broker role."""
        return [node for node in self.nodes if "broker" in node.roles]


def count_machines(nodes: Iterable[NodeOverview]) -> int:
    """The highest replication factor that these brokers allow."""
    return len({node.node_id if node.machine is None else node.machine for node in nodes})


async def describe_cluster(target: Target, timeout: float | None = None) -> ClusterOverview:
    """Survey a cluster. Dead nodes are part of the result; raises OperationError if no broker responds."""
    async with Surveyor(target, timeout) as surveyor:
        survey = await surveyor.survey()
        return with_marks(overview_of(survey), await surveyor.node_marks(survey))


def with_marks(overview: ClusterOverview, marks: NodeMarks) -> ClusterOverview:
    """Add the drains, the full disks and the backup, in place of earlier marks. A full disk is a symptom."""
    drains = {node.node_id: node.state for node in marks.piloted if node.state in ("draining", "drained")}
    nodes = tuple(
        replace(node, drain=drains.get(node.node_id), full_disks=marks.full_disks.get(node.node_id, 0))
        for node in overview.nodes
    )
    earlier = _of_full_disks(overview.nodes)
    symptoms = (*(symptom for symptom in overview.symptoms if symptom not in earlier), *_of_full_disks(nodes))
    restoring = sum(topic.is_restoring for topic in marks.backup.topics)
    marked = replace(overview, nodes=nodes, backup=summary_of(marks.backup), restoring_topics=restoring)
    marked = replace(marked, gaps=marks.gaps, backup_ended=marks.backup.ended is not None)
    return _with_symptoms(marked, symptoms)


def _of_full_disks(nodes: Sequence[NodeOverview]) -> list[Symptom]:
    return [
        Symptom(
            Health.UNAVAILABLE,
            f"broker {node.node_id} has {counted(node.full_disks, 'full disk')}: records are refused there. "
            "Delete or truncate topics, or add space.",
        )
        for node in nodes
        if node.full_disks
    ]


def _with_symptoms(overview: ClusterOverview, symptoms: Sequence[Symptom]) -> ClusterOverview:
    """The worst symptom decides the health."""
    health = max((symptom.health for symptom in symptoms), key=list(Health).index, default=Health.HEALTHY)
    is_partial = health is Health.UNAVAILABLE and overview.offline < (overview.partitions or 0)
    text = ("partly " if is_partial else "") + health.value
    return replace(overview, health=health, symptoms=tuple(symptoms), health_text=text)


def worst_first(lagging: Iterable[LaggingPartition]) -> list[LaggingPartition]:
    """Offline partitions, then the users' partitions with the fewest in-sync replicas."""
    return sorted(
        lagging, key=lambda partition: (partition.state != "offline", partition.internal, len(partition.isr))
    )


def node_state_text(node: NodeOverview) -> str:
    """A node's state with its marks, such as `up, drained, disk full`."""
    full = "disk full" if node.full_disks == 1 else f"{node.full_disks} disks full"
    return ", ".join(filter(None, (node.state, node.drain, full if node.full_disks else None)))


def overview_of(survey: Survey) -> ClusterOverview:
    """Summarize a survey."""
    quorum = quorum_of(survey)
    partitions = [partition for _, partition in survey.partitions()]
    brokers = _brokers(survey, partitions)
    down = {key for key, broker in brokers.items() if broker.state == "down"}
    topics = () if isinstance(survey.topics, Unknown) else survey.topics
    internal = {topic.name for topic in topics if is_internal(topic)}
    found = (
        _lagging(survey, topic, partition, down, topic in internal) for topic, partition in ailing(survey)
    )
    lagging = tuple(sorted(found, key=lambda partition: partition.internal))
    nodes = _with_controllers(brokers, quorum)
    overview = ClusterOverview(
        survey.cluster_id,
        Health.HEALTHY,
        (),
        tuple(replace(node, version=survey.versions.get(node.node_id)) for node in nodes),
        quorum,
        topics=None if isinstance(survey.topics, Unknown) else len(survey.topics),
        partitions=None if isinstance(survey.topics, Unknown) else len(partitions),
        under_replicated=sum(partition.leader < 0 or bool(partition.lagging) for partition in lagging),
        offline=sum(partition.state == "offline" for partition in lagging),
        lagging=lagging,
        outdated=survey.lacks_quorum,
        hidden=survey.hidden,
        internal_topics=len(internal),
    )
    return _with_symptoms(overview, diagnose(survey))


def quorum_of(survey: Survey) -> QuorumOverview | None:
    """The quorum of a survey, if it is known."""
    return None if isinstance(survey.quorum, Unknown) else quorum_overview(survey.quorum)


def _lagging(
    survey: Survey, topic: str, partition: Partition, down: set[int], internal: bool
) -> LaggingPartition:
    behind = lagging_replicas(survey, topic, partition)
    dead = tuple(node for node in behind if node in down)
    state = shortage(survey, topic, partition)
    return LaggingPartition(
        topic=topic,
        partition=partition.index,
        state=state,
        leader=partition.leader,
        leader_epoch=partition.leader_epoch,
        replicas=partition.replicas,
        isr=partition.isr,
        lagging=behind,
        down=dead,
        internal=internal,
    )


def _brokers(survey: Survey, partitions: Sequence[Partition]) -> dict[int, NodeOverview]:
    leaders = Counter(partition.leader for partition in partitions)
    preferred = Counter(partition.replicas[0] for partition in partitions if partition.replicas)
    replicas = Counter(node for partition in partitions for node in partition.replicas)
    in_sync = Counter(node for partition in partitions for node in partition.isr)
    nodes = {node: NodeOverview(node, ("broker",), "down") for node in replicas}
    for broker in survey.brokers:
        state = broker_state(survey, broker)
        address = address_of(broker.host, broker.port)
        nodes[broker.node_id] = NodeOverview(
            broker.node_id,
            ("broker",),
            state,
            address=address,
            rack=broker.rack or None,
            machine=broker.machine,
        )
    return {
        key: replace(
            node, leaders=leaders[key], preferred=preferred[key], replicas=replicas[key], in_sync=in_sync[key]
        )
        for key, node in nodes.items()
    }


def _with_controllers(
    brokers: dict[int, NodeOverview], quorum: QuorumOverview | None
) -> tuple[NodeOverview, ...]:
    nodes = brokers.copy()
    if quorum:
        for voter in quorum.voters:
            node = nodes.get(voter.node_id) or NodeOverview(
                voter.node_id, (), "down" if voter.state == "down" else "up"
            )
            nodes[voter.node_id] = replace(
                node, roles=(*node.roles, "controller"), active_controller=voter.state == "active"
            )
    if quorum:
        for observer in quorum.observers:
            if observer.state == "learner":
                is_down = observer.silent_ms is None or observer.silent_ms >= SILENT_MS
                node = nodes.get(observer.node_id) or NodeOverview(
                    observer.node_id, (), "down" if is_down else "up"
                )
                if "controller" not in node.roles:  # a voter with a new disk is a learner under the same id
                    nodes[observer.node_id] = replace(node, roles=(*node.roles, "controller"), learner=True)
    return tuple(nodes[key] for key in sorted(nodes))
