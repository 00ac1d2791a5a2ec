"""`kraft cluster`: brokers, controllers, under-replicated partitions, and the diagnosis last."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, Final

import typer

from cli.commands.backups.age import ENDED_CELL, age_cell
from cli.frame.execution import DEGRADED, UNAVAILABLE
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import seconds_of
from cli.terminal.tables import Block, Cell, Styled, Table, ids, size
from kraft.admin.operations.cluster.diagnosis import Health
from kraft.admin.operations.cluster.overview import (
    ClusterOverview,
    LaggingPartition,
    NodeOverview,
    describe_cluster,
    node_state_text,
    worst_first,
)
from kraft.admin.operations.cluster.quorum import QuorumOverview
from kraft.admin.operations.safe_text import counted

STATUSES: Final = {Health.HEALTHY: 0, Health.DEGRADED: DEGRADED, Health.UNAVAILABLE: UNAVAILABLE}
HEALTH_COLOURS: Final = {Health.HEALTHY: "green", Health.DEGRADED: "yellow", Health.UNAVAILABLE: "red"}
_MAX_ROWS: Final = 30
"""Of more lagging partitions, only the worst get rows. The brokers would scroll out of sight."""
_MAX_INTERNAL_ROWS: Final = 3
"""An internal topic with more lagging partitions gets one line instead of rows."""

noun = Noun()


@noun.command(task="describe the cluster", examples=["kraft cluster"], connect=False, plain_refusals=True)
async def cluster(
    session: Invocation,
    timeout: Annotated[
        float,
        typer.Option(
            metavar="DURATION",
            parser=seconds_of,
            envvar="KRAFT_TIMEOUT",
            help="Time to wait for a node's response",
        ),
    ] = 1.25,
) -> int:
    """Show the nodes of a cluster, and diagnose its problems.

    Exit status: 0 healthy, 1 no broker responds, 3 degraded or not fully checked, 4 partly unavailable.
    """
    overview = await describe_cluster(session.target, timeout)
    session.show(overview, lambda: cluster_view(overview), [node.node_id for node in overview.nodes])
    session.warn(*overview.hidden, *overview.gaps)
    return max(STATUSES[overview.health], DEGRADED if overview.gaps else 0)


def cluster_view(overview: ClusterOverview) -> Iterator[Block]:
    """The tables and the diagnosis."""
    yield from (Styled(f"cluster {overview.cluster_id or '?'}", "bold"), "", broker_table(overview), "")
    if overview.quorum is not None:
        header = ("controller", "state", "epoch", "log end", "behind")
        yield _node_table(overview, header, _controller_rows(overview.quorum))
        yield ""
    if overview.topics is not None and overview.partitions is not None:
        counts = f"{counted(overview.topics, 'topic')}, {counted(overview.partitions, 'partition')}"
        short = f"{overview.under_replicated:,} under-replicated"
        internal = f" (with {counted(overview.internal_topics, 'internal topic')})"
        replication = "replication unknown without a quorum" if overview.outdated else short
        yield f"{counts}, {replication}{internal if overview.internal_topics else ''}"
        yield from _lagging_view(overview.lagging)
        yield ""
    if backup := overview.backup:
        yield ["backup: ", age_cell(backup), f", {size(backup.size).text} in {backup.url}"]
    if overview.backup_ended:
        yield ["backup: ", ENDED_CELL]
        yield ""
    if restoring := overview.restoring_topics:
        yield Styled(f"restoring {counted(restoring, 'topic')}: see `kraft backups status`", "yellow")
    for symptom in overview.symptoms:
        yield [_label(symptom.health), ": ", symptom.text]
    if not overview.symptoms:
        yield health_label(overview)


def health_label(overview: ClusterOverview) -> Styled:
    """The cluster's health. The label says so if a part of the cluster is hidden, or was not checked."""
    if overview.gaps and not overview.symptoms:
        return Styled("healthy, but not fully checked", "bold yellow")
    if overview.hidden and not overview.symptoms:
        return Styled("healthy in the visible part", "bold")
    if overview.restoring_topics and not overview.symptoms:
        return Styled("healthy, but not restored yet", "bold")
    return _label(overview.health)._replace(text=overview.health_text)


def node_state_cell(node: NodeOverview, usual: str = "") -> Styled:
    """A node's state with its marks. `usual` is the style of a node that is up and has no mark."""
    if node.state != "up" or node.full_disks:
        style = "bold red"
    elif node.drain:
        style = "yellow"
    else:
        style = usual
    return Styled(node_state_text(node), style)


def _lagging_view(lagging: Sequence[LaggingPartition]) -> Iterator[Block]:
    internal = Counter(partition.topic for partition in lagging if partition.internal)
    folded = {topic: count for topic, count in internal.items() if count > _MAX_INTERNAL_ROWS}
    listed = [partition for partition in lagging if partition.topic not in folded]
    shown = listed if len(listed) <= _MAX_ROWS else worst_first(listed)[:_MAX_ROWS]
    if shown:
        header = ("topic", "partition", "leader", "epoch", "replicas", "in sync")
        yield Table(header, [_partition_row(partition) for partition in shown])
    if rest := len(listed) - len(shown):
        yield f"and {rest:,} more: see `kraft topics list --under-replicated`, or add `--output json`"
    for topic, count in folded.items():
        offline = sum(partition.topic == topic and partition.state == "offline" for partition in lagging)
        yield f"{topic}: {count:,} partitions affected, {offline:,} of them offline"


def broker_table(overview: ClusterOverview) -> Table:
    """A row for each broker."""
    quorum = overview.quorum
    lags = {node.node_id: node.lag for node in (*quorum.voters, *quorum.observers)} if quorum else {}
    rows: list[list[Cell]] = []
    has_machines = any(broker.machine is not None for broker in overview.brokers)
    for broker in overview.brokers:
        machine_id = broker.node_id if broker.machine is None else broker.machine
        machine = [machine_id] if has_machines else []
        counts = (broker.leaders, broker.preferred, broker.replicas, broker.in_sync)
        known = [None if overview.partitions is None else count for count in counts]
        if overview.outdated:
            known[-1] = None
        lag = lags.get(broker.node_id) if broker.state == "up" else None
        rows.append(
            [broker.node_id, node_state_cell(broker), broker.address, *machine, broker.rack, *known, lag]
        )
    places = ("address", *(["machine"] if has_machines else []), "rack")
    header = ("broker", "state", *places, "leads", "preferred", "replicas", "in sync", "behind")
    return _node_table(overview, header, rows)


def _node_table(overview: ClusterOverview, header: Sequence[str], rows: Iterable[Sequence[Cell]]) -> Table:
    """A table whose rows start with a node id. The version is the last column, if any node states one."""
    versions = {str(node.node_id): node.version for node in overview.nodes if node.version}
    optional = ("preferred", "behind", "rack", "version")
    if not versions:
        return Table(header, rows, optional=optional)
    return Table((*header, "version"), [(*row, versions.get(str(row[0]))) for row in rows], optional=optional)


def _label(health: Health) -> Styled:
    return Styled(health.value, f"bold {HEALTH_COLOURS[health]}")


def _controller_rows(quorum: QuorumOverview) -> Iterator[tuple[Cell, ...]]:
    for voter in quorum.voters:
        if voter.state == "active":
            yield voter.node_id, Styled("active", "bold green"), quorum.epoch, voter.log_end_offset, 0
        elif voter.state == "down":
            yield voter.node_id, Styled("down", "bold red"), None, None, None
        else:
            yield voter.node_id, "voter", None, voter.log_end_offset, voter.lag
    for observer in quorum.observers:
        if observer.state == "learner":
            yield observer.node_id, "learner", None, observer.log_end_offset, observer.lag


def _partition_row(partition: LaggingPartition) -> tuple[Cell, ...]:
    leader = Styled("none", "bold red") if partition.leader < 0 else partition.leader
    in_sync = ids(partition.isr, "yellow" if len(partition.isr) < len(partition.replicas) else "")
    return (
        partition.topic,
        partition.partition,
        leader,
        partition.leader_epoch,
        ids(partition.replicas),
        in_sync,
    )
