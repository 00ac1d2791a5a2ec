"""`/ready` of controllers and brokers through a first start, restarts and an outage."""

import asyncio
from pathlib import Path

import aiohttp
import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.deploy.probes import OWN, PATIENT, TIMEOUT, until_ready
from tests.forked_nodes import forked_cluster

pytestmark = pytest.mark.cluster

NO_QUORUM = ["no controller is active, or none is reachable"]


async def test_ready_paces_restarts(tmp_path: Path) -> None:
    plan = plan_cluster(3, 2, tmp_path)
    ports = {node.node_id: node.node_port for node in plan.nodes}
    async with forked_cluster(plan, {"broker.session.timeout.ms": "30000"}) as cluster:
        nodes = cluster.processes
        await nodes[101].start(TIMEOUT)
        await until_ready(ports[101], OWN, expect=NO_QUORUM)
        async with aiohttp.ClientSession() as http, http.get(f"http://127.0.0.1:{ports[101]}{OWN}s") as wrong:
            assert (wrong.status, await wrong.text()) == (400, "Unknown scope. Choose from: cluster, node.\n")

        await asyncio.gather(*(nodes[each].start(TIMEOUT) for each in (102, 1, 2)))
        for each in (101, 102, 1):
            await until_ready(ports[each], OWN)
            await until_ready(ports[each], expect=["voter 103 is not in sync with the active controller"])
        await nodes[103].start(TIMEOUT)
        await until_ready(ports[103])

        async with ClusterClient(f"127.0.0.1:{plan.nodes[3].kafka_port}", PATIENT) as client:
            await Admin(client).create_topic("orders", partitions=3, replication_factor=2)
            await nodes[2].terminate(TIMEOUT)
            for each in (101, 1):
                await until_ready(ports[each], expect=["broker 2 has 3 replicas out of sync"])
                await until_ready(ports[each], OWN)
            await nodes[2].start(TIMEOUT)
            await until_ready(ports[2], OWN)
        async with ClusterClient(f"127.0.0.1:{plan.nodes[4].kafka_port}", PATIENT) as client:
            (topic,) = (await client.metadata(["orders"])).topics
            assert [sorted(each.isr) for each in topic.partitions] == [[1, 2]] * 3

        for node in nodes.values():
            node.kill_now()
            await node.wait()
        await cluster.start(TIMEOUT)
        for port in ports.values():
            await until_ready(port)
        assert not [node.name for node in nodes.values() if "Traceback" in node.log_path.read_text()]
