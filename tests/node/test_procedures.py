"""Moving a controller and removing a broker, as in docs/replacing.md and docs/operations.md."""

import asyncio
import re
import shutil
from contextlib import AsyncExitStack
from pathlib import Path

from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kafkawire.records import headers
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.formats.sample_cluster import unregister
from tests.own_nodes import OwnNodes
from tests.waiting import PatientObserver

TIMEOUT = 30.0


async def append(client: ClusterClient) -> int:
    """The offset of a new record."""
    async with asyncio.timeout(TIMEOUT), IdempotentProducer(client) as producer:
        return await (await producer.send("t", b"value", partition=0))


async def test_a_controller_moves_to_another_address(tmp_path: Path) -> None:
    plan = plan_cluster(3, 1, tmp_path)
    first, second, third, broker = plan.nodes
    async with AsyncExitStack() as stack, ClusterClient(plan.bootstrap) as client:
        nodes = OwnNodes(plan, stack, tmp_path)
        observer = PatientObserver(client)
        await nodes.start(plan.nodes)
        await observer.admin.create_topic("t", partitions=1)
        assert await append(client) == 0

        await nodes.stop(third)
        moved = replace(third, node_port=reserve_port(HOST))
        nodes.plan = replace(plan, nodes=(first, second, moved, broker))
        for node in (broker, moved, first, second):
            await nodes.stop(node)
            await nodes.start([node])
            await observer.active_controller()

        await nodes.stop(first)  # from here on, a majority needs the moved controller
        await observer.active_controller()
        assert await append(client) == 1, "the producer's id comes from the quorum"


async def test_a_removed_broker_stays_out_until_it_is_asked_in(tmp_path: Path, caplog) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, staying, leaving = plan.nodes
    async with AsyncExitStack() as stack, ClusterClient(plan.bootstrap) as client:
        nodes = OwnNodes(plan, stack, tmp_path)
        observer = PatientObserver(client)
        await nodes.start([controller, leaving])
        await observer.admin.create_topic("t", partitions=1)
        assert await append(client) == 0
        await nodes.start([staying])

        make = AlterPartitionReassignmentsRequest
        target = make.ReassignableTopic.ReassignablePartition(partition_index=0, replicas=[staying.node_id])
        request = make(timeout_ms=30_000, topics=[make.ReassignableTopic(name="t", partitions=[target])])
        await client.call_any(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, TIMEOUT)
        await observer.until_led_by_another("t", leaving.node_id)
        await nodes.stop(leaving)
        await unregister(client, leaving.node_id)
        assert await append(client) == 1

        async def advice() -> list[str]:
            return re.findall(
                r"was unregistered.*?broker.rejoin.epoch=(\d+)", str([vars(each) for each in caplog.records])
            )

        starting = asyncio.create_task(nodes.start([leaving]))
        epoch, *_ = await observer.until(advice)
        assert starting.cancel(), "it does not serve"
        await nodes.stop(leaving)
        await OwnNodes(plan, stack, tmp_path, {"broker.rejoin.epoch": epoch}).start([leaving])


async def test_leader_epochs_rise_in_the_log_of_a_broker_that_starts_late(tmp_path: Path, caplog) -> None:
    """Controllers restored from an older copy have written so much that their offset looks current."""
    plan = plan_cluster(1, 2, tmp_path)
    controller, late, early = plan.nodes
    metadata = tmp_path / controller.name
    copy = tmp_path / "copy"
    for offset in range(3):
        async with AsyncExitStack() as stack, ClusterClient(plan.bootstrap) as client:
            await OwnNodes(plan, stack, tmp_path).start([controller, late])
            if offset == 0:
                await Admin(client).create_topic("t", partitions=1)
            assert await append(client) == offset
        if offset == 0:
            shutil.copytree(metadata, copy)
    shutil.rmtree(metadata)
    copy.rename(metadata)
    assert "metadata.restored" not in caplog.text

    async with AsyncExitStack() as stack, ClusterClient(plan.bootstrap) as client:
        nodes = OwnNodes(plan, stack, tmp_path)
        await nodes.start([controller])
        for _ in range(6):  # each start adds records to the metadata log
            await nodes.start([early])
            await nodes.stop(early)
        await nodes.start([late])
        assert await append(client) == 3

    (segment,) = (tmp_path / late.name / "t-0").glob("*.log")
    epochs = [header.partition_leader_epoch for _, header in headers(segment.read_bytes())]
    assert epochs == sorted(set(epochs))
    assert "metadata.restored" in caplog.text
