"""The part of a sample that format 18 has added: a controller whose topics have defaults of their own."""

from pathlib import Path
from typing import Any

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.formats import stored_state
from tests.waiting import PATIENCE, until

FOLDER = "durability/controller-101"
SETTINGS = {"autopilot.stabilization.ms": "0", "metadata.log.max.record.bytes.between.snapshots": "1500"}


async def make(directory: Path) -> dict[str, Any]:
    """Write the folder, and return the state that its files hold."""
    (directory / "durability").mkdir()
    plan = plan_cluster(1, 3, directory / "durability")
    async with forked_cluster(plan, SETTINGS) as cluster:
        await cluster.processes[101].start(PATIENCE)
        await cluster.processes[1].start(PATIENCE)
        async with ClusterClient(plan.bootstrap) as client:
            admin = Admin(client)
            await admin.create_topic("grown")
            for broker_id in (2, 3):
                await cluster.processes[broker_id].start(PATIENCE)
            await until(lambda: admin.min_insync_replicas(["grown"]), lambda found: found == {"grown": 2})
            await admin.create_topic("three", replication_factor=3)
            await admin.create_topic("two", replication_factor=2)
        await cluster.stop()
    return stored_state.describe_format_18(directory / FOLDER)
