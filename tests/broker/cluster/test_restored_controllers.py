"""Restored controllers assign a leader epoch again while the only broker that knows the epoch is down."""

import asyncio
import shutil
from contextlib import AsyncExitStack
from pathlib import Path

from kafkawire.records import headers
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.local_cluster import NodePlan, plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import PatientObserver

TIMEOUT = 30.0
CONFIGS = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}


async def test_a_late_broker_drops_its_records_of_a_reused_epoch(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, early, late = plan.nodes
    metadata = tmp_path / controller.name
    backup = tmp_path / "backup"

    async def append(value: bytes) -> None:
        async with ClusterClient(plan.bootstrap) as client, IdempotentProducer(client) as producer:
            await (await producer.send("t", value, partition=0))

    async def stop(*stopped: NodePlan) -> None:
        for node in stopped:
            await nodes.stop(node)

    def log_of(node: NodePlan) -> bytes:
        return (tmp_path / node.name / "t-0" / f"{0:020d}.log").read_bytes()

    def epochs_of(node: NodePlan) -> list[int]:
        return [header.partition_leader_epoch for _, header in headers(log_of(node))]

    async with asyncio.timeout(TIMEOUT), AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, {"controlled.shutdown.enable": "true"})
        await nodes.start(plan.nodes)
        async with ClusterClient(plan.bootstrap) as client:
            await PatientObserver(client).admin.create_topic(
                "t", partitions=1, replication_factor=2, configs=CONFIGS
            )
        await append(b"common")
        await stop(early, late, controller)
        shutil.copytree(metadata, backup)

        await nodes.start([controller, late])
        await append(b"first history")
        await stop(late, controller)
        shutil.rmtree(metadata)
        backup.rename(metadata)

        await nodes.start([controller, early])
        await append(b"other history")
        assert epochs_of(early) == epochs_of(late)
        await nodes.start([late])
        async with ClusterClient(plan.bootstrap) as client:
            await PatientObserver(client).until_in_sync("t")
        assert log_of(late) == log_of(early)
