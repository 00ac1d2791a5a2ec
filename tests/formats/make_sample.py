"""Saves a sample of this checkout's stored data: `python -m tests.formats.make_sample 4` writes format 4.

`format-4.tar.xz` has the directories of a controller and two brokers, the second of which was killed, and
`expected.json` with the client-visible state. The controller was restored from an older copy, and a third
broker was unregistered. The second broker has lost one log, and has an outdated copy of another.
`secured_sample` adds two single nodes, `managed_sample` a node made by `--init`, and `queue_sample` a node
with a queue. `mirror_sample` adds two clusters, and `registry_sample` a node with schemas. `bucket_sample`
adds a bucket with two clusters, and `iceberg_sample` a cluster with tables. `checkpoint_sample` adds a killed
broker with checkpoints, and `durability_sample` a controller whose topics have defaults of their own.
`expected.json` also names the version that wrote the sample.

`tests/releases.toml` names the commit that wrote each sample.
"""

import asyncio
import contextlib
import json
import shutil
import sys
import tarfile
import tempfile
import time
from pathlib import Path

from msgspec.structs import replace

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import ClusterPlan, LocalCluster, plan_cluster
from kraft.version import __version__
from tests.forked_nodes import FORKS
from tests.formats import (
    bucket_sample,
    checkpoint_sample,
    durability_sample,
    iceberg_sample,
    managed_sample,
    mirror_sample,
    queue_sample,
    registry_sample,
    sample_cluster,
    secured_sample,
    stored_state,
)
from tests.waiting import PatientObserver


async def _wait_for_one_broker(bootstrap: str) -> None:
    """Wait until only broker 1 is in sync, so that the killed broker cannot be elected."""
    async with ClusterClient(bootstrap) as client:
        observer = PatientObserver(client)

        async def alone() -> bool:
            return all(each.isr == (1,) for each in (await observer.topic("codecs")).partitions)

        await observer.until(alone)


async def _restore_older_controller(cluster: LocalCluster) -> None:
    """Leave the controller behind the brokers, which gives a floor of leader epochs and a stray log."""
    plan = cluster.plan
    controller = plan.directory / plan.nodes[0].name
    copy = plan.directory / "copy"
    await cluster.start()
    await cluster.stop()
    shutil.copytree(controller, copy)
    await cluster.start()
    async with ClusterClient(plan.bootstrap) as client:
        await Admin(client).create_topic("stray", partitions=1, replication_factor=3)
    await cluster.stop()
    shutil.rmtree(controller)
    copy.rename(controller)


async def _return_alone(plan: ClusterPlan, secret: str) -> None:
    """Start and kill broker 2 without its leader: that gives a lost copy, an old stray, an unclean ELR."""
    controller, _, broker = plan.nodes
    logs = plan.directory / broker.name
    shutil.rmtree(logs / "lost-0")
    plan = replace(plan, nodes=(controller, broker))
    async with LocalCluster(plan, sample_cluster.NODE_SETTINGS, secret=secret) as cluster:
        await cluster.start()
        async with ClusterClient(plan.bootstrap) as client:
            await sample_cluster.reassign(client, "moved", [1, 2])

            async def is_outdated() -> bool:
                return any(logs.glob("*.old-stray")) and any(logs.glob("moved-0/*.topic-id"))

            await PatientObserver(client).until(is_outdated)
        cluster.processes[2].kill_now()
        await cluster.processes[2].wait()
        await cluster.stop()


def _without_ballast(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """A node makes its ballast anew."""
    return None if member.name.endswith(".ballast") else member


async def _make(archive: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        directory = Path(folder)
        plan = plan_cluster(1, 3, directory)
        async with LocalCluster(plan, sample_cluster.NODE_SETTINGS) as cluster:
            await _restore_older_controller(cluster)
        plan = replace(plan, nodes=plan.nodes[:-1])
        async with LocalCluster(plan, sample_cluster.NODE_SETTINGS, secret=cluster.secret) as cluster:
            await cluster.start()
            async with ClusterClient(plan.bootstrap) as client:
                await sample_cluster.unregister(client, 3)
            await asyncio.to_thread(sample_cluster.fill, plan.bootstrap)
            await sample_cluster.fill_by_requests(plan.bootstrap)
            expected = await asyncio.to_thread(sample_cluster.describe, plan.bootstrap)
            expected["quotas"] = await sample_cluster.describe_quotas(plan.bootstrap)
            expected["taken at"] = time.time_ns() // 1_000_000
            cluster.processes[2].kill_now()
            await cluster.processes[2].wait()
            await _wait_for_one_broker(plan.bootstrap)
            async with ClusterClient(plan.bootstrap) as client:
                await sample_cluster.reassign(client, "moved", [1])

                async def has_moved() -> bool:
                    return (await Admin(client).topic("moved")).partitions[0].replicas == (1,)

                await PatientObserver(client).until(has_moved)
            await cluster.stop()
        await _return_alone(plan, cluster.secret)
        expected["stored"] = stored_state.describe(directory)
        assert all(expected["stored"].values()), expected["stored"]
        expected["since format 3"] = stored_state.describe_format_3(directory)
        assert all(expected["since format 3"].values()), expected["since format 3"]
        expected["since format 7"] = stored_state.describe_format_7(directory)
        assert all(expected["since format 7"].values()), expected["since format 7"]
        expected["since format 4"] = await secured_sample.make(directory)
        expected["since format 5"] = await managed_sample.make(directory)
        assert all(expected["since format 5"].values()), expected["since format 5"]
        await queue_sample.make(directory)
        await mirror_sample.make(directory)
        expected["mirrored at"] = time.time_ns() // 1_000_000
        await registry_sample.make(directory)
        await bucket_sample.make(directory)
        await iceberg_sample.make(directory)
        await checkpoint_sample.make(directory)
        expected["since format 18"] = await durability_sample.make(directory)
        expected["version"] = __version__
        (directory / "expected.json").write_text(json.dumps(expected, indent=1))
        with tarfile.open(archive, "w:xz") as packed:
            folders = (*(node.name for node in plan.nodes), *secured_sample.FOLDERS, managed_sample.FOLDER)
            for name in (
                *folders,
                queue_sample.FOLDER,
                registry_sample.FOLDER,
                *mirror_sample.FOLDERS,
                *bucket_sample.FOLDERS,
                *iceberg_sample.FOLDERS,
                checkpoint_sample.FOLDER,
                durability_sample.FOLDER,
                "expected.json",
            ):
                packed.add(directory / name, name, filter=_without_ballast)


if __name__ == "__main__":
    with contextlib.closing(FORKS):
        asyncio.run(_make(Path(__file__).with_name(f"format-{sys.argv[1]}.tar.xz")))
