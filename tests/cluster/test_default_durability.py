"""With nothing set, topics get what the cluster can give them, whichever way they were created."""

import pytest

import kraft
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import CommandRunner, isolate
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

SETTINGS = {
    "autopilot.stabilization.ms": "0",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}


async def until_shaped(admin, names, expected):
    """Wait until each topic has so many replicas in sync, and this minimum."""

    async def shapes():
        minimums = await admin.min_insync_replicas(names)
        return {name: (len((await admin.topic(name)).partitions[0].isr), minimums[name]) for name in names}

    await until(shapes, lambda found: found == dict.fromkeys(names, expected))


async def with_side_topics(client, name, **counts):
    """Create a topic, and its topics for dead letters, a priority and delays. Returns all names."""
    topic = client.topic(name, value=str)
    await topic.create(**counts)
    await topic.send("fails")
    async with topic.queue(f"{name}-queue") as queue:
        await queue.handle(lambda task: task.reject(), until_end=True)
    await topic.send("urgent", priority=1)
    await topic.send("next week", after=7 * 86400)
    return [name, f"dlq.{name}-queue", f"{name}.priority-plus-1", f"kraft-delayed.{name}"]


async def test_topics_and_their_side_topics_grow_and_apply_keeps_their_minimum(tmp_path, monkeypatch):
    isolate(monkeypatch, tmp_path)
    plan = plan_cluster(1, 3, tmp_path)
    async with forked_cluster(plan, SETTINGS) as cluster:
        for node_id in (101, 1):
            await cluster.processes[node_id].start(PATIENCE)
        first = plan.bootstrap.split(",")[0]
        async with ClusterClient(first) as connection, kraft.connect(first) as client:
            admin = Admin(connection)

            async def run(line):
                return await CommandRunner().run(line, "--timeout", "60", "-b", first)

            growing = await with_side_topics(client, "jobs")
            await run("copy jobs --as copied --execute")
            growing += ["copied", "__kraft_copy"]
            await until_shaped(admin, growing, (1, 1))
            exported = tmp_path / "exported.yaml"
            exported.write_text((await run("export jobs")).stdout)
            for node_id in (2, 3):
                await cluster.processes[node_id].start(PATIENCE)
            await until_shaped(admin, [*growing, "__consumer_offsets"], (3, 2))
            assert "replication_factor" not in (await run(f"apply {exported}")).stdout
            await until_shaped(admin, await with_side_topics(client, "cheap", replicas=1), (1, 1))

            file = tmp_path / "cluster.yaml"
            file.write_text("topics: {applied: {partitions: 2}}\n")
            for _ in range(2):
                assert "min.insync.replicas" not in (await run(f"apply {file} --execute")).stdout
            await run("topics create command")
            await client.topic("automatic", value=str).send("first")
            await client.topic("three").create(replicas=3)
            await until_shaped(admin, ["applied", "command", "automatic", "three"], (3, 2))
            assert "min.insync.replicas" not in (await run("export")).stdout
