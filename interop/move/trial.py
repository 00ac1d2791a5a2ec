"""The steps of docs/mirrors/moving.md, with the commands that an operator types."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from interop import apache_kafka
from interop.jvm import SHORT_LIVED
from interop.move import database
from interop.move.commands import PATIENCE, kraft, kraft_in_background
from interop.move.counts import Count
from interop.move.programs import FAUST_CHANGELOG, FAUST_LEADER, GROUPS, INPUT, REPARTITION
from interop.move.workload import Cluster, Workload, wait_until
from interop.targets import SETTINGS, Target
from kraft.admin.operations.groups.listing import describe_group
from kraft.admin.operations.mirrors.comparison import offset_ranges
from kraft.admin.operations.target import Target as Client
from kraft.admin.operations.topics.changes import create_topic
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.version import __version__

_PURGE_SECONDS = 2.0
"""Longer than the Streams application's `repartition.purge.interval.ms`."""


async def move_and_return(jars: Path, directory: Path, counts: list[Count]) -> None:
    """Run the three phases, and add to `counts`. Raises MoveError, StartError or OperationError."""
    async with (
        database.running(directory / "database") as shop,
        _apache_kafka(directory / "kafka") as old,
        _kraft_node(directory / "cluster") as new,
    ):
        workload = Workload(jars, directory, shop, counts)
        await _create_topics(workload, old)

        async with workload.phase("Apache Kafka", old):
            await _start_mirror(workload, old, new)
            await _pause_mirror(workload, old, new)
        # The stopped programs have a backlog, so they must continue in the middle of their input.
        await workload.feed(old)
        for words in ("promote old", "promote old --execute", "verify old"):
            await kraft(new.target.bootstrap, f"mirrors {words}")

        way_back = f"copy --all --follow --to {old.target.bootstrap} --execute"
        async with kraft_in_background(new.target.bootstrap, way_back):
            async with workload.phase("kraft-node", new):
                await workload.work(new)
            await workload.feed(new)
            await _wait_for_empty_groups(old)

        async with workload.phase("Apache Kafka again", old):
            await workload.work(old)
        await kraft(new.target.bootstrap, "mirrors delete old")


async def _create_topics(workload: Workload, cluster: Cluster) -> None:
    for topic in (INPUT, *(program.output for program in workload.programs)):
        await create_topic(cluster.client, topic, partitions=3)
    # Faust can create its own topics. On a busy machine it then looks for them too early, and never recovers.
    await create_topic(cluster.client, FAUST_CHANGELOG, partitions=3, configs={"cleanup.policy": "compact"})
    await create_topic(cluster.client, FAUST_LEADER, partitions=1)


async def _start_mirror(workload: Workload, old: Cluster, new: Cluster) -> None:
    create = f"mirrors create old --source {old.target.bootstrap} --all"
    await kraft(new.target.bootstrap, create)
    await kraft(new.target.bootstrap, f"{create} --execute")
    await workload.work(old)
    await kraft(new.target.bootstrap, "mirrors verify old")


async def _pause_mirror(workload: Workload, old: Cluster, new: Cluster) -> None:
    """Pause the mirror until Streams has deleted records of its repartition topic that were never copied."""

    async def deletion_has_passed_copy() -> bool:
        source = (await offset_ranges(old.client, [REPARTITION]))[REPARTITION]
        copy = (await offset_ranges(new.client, [REPARTITION]))[REPARTITION]
        return any(source[partition].start > copy[partition].stop for partition in source)

    await kraft(new.target.bootstrap, "mirrors pause old")
    # Streams deletes only after a commit. So each wave of work deletes the records of the wave before.
    for _ in range(3):
        await workload.work(old)
        await asyncio.sleep(_PURGE_SECONDS)
    await wait_until(deletion_has_passed_copy, "Streams has deleted no uncopied record")
    await kraft(new.target.bootstrap, "mirrors resume old")
    await workload.work(old)
    await kraft(new.target.bootstrap, "mirrors describe old")


async def _wait_for_empty_groups(cluster: Cluster) -> None:
    """`kraft copy` moves no group with members, and a stopped Streams application stays a member for 45 s."""

    async def are_empty() -> bool:
        groups = [await describe_group(cluster.client, group) for group in GROUPS]
        return not any(group.members for group in groups)

    await wait_until(are_empty, f"a group at {cluster.target.title} still has members")


@contextlib.asynccontextmanager
async def _apache_kafka(directory: Path) -> AsyncIterator[Cluster]:
    async with (
        apache_kafka.running(apache_kafka.CACHE, directory, ("-Xmx512m", *SHORT_LIVED)) as target,
        Client(target.bootstrap, timeout=PATIENCE) as client,
    ):
        yield Cluster(target, client)


@contextlib.asynccontextmanager
async def _kraft_node(directory: Path) -> AsyncIterator[Cluster]:
    plan = plan_cluster(1, 3, directory)
    settings = {**SETTINGS, "default.replication.factor": "3", "min.insync.replicas": "2"}
    async with LocalCluster(plan, settings) as nodes:
        await nodes.start(PATIENCE)
        async with Client(plan.bootstrap, timeout=PATIENCE) as client:
            yield Cluster(Target(f"kraft-node {__version__}", plan.bootstrap, 3), client)
