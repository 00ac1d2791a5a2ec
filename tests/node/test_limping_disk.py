"""A broker with a stalled disk blocks its clients while its heartbeats continue.

The broker itself must give up leadership wherever another broker can take over.
"""

from collections.abc import Awaitable, Callable

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.server.broker.broker import STALL_COOLDOWN, STALL_THRESHOLD
from tests.applied_metadata import applied_everywhere
from tests.own_nodes import OwnNodes
from tests.waiting import PatientObserver, until

TOPIC = "limping"
STALL = STALL_THRESHOLD + 2.0
"""Seconds. The broker subtracts its thread's CPU time, which includes this process's garbage collections."""

Start = Callable[..., Awaitable[OwnNodes]]

pytestmark = pytest.mark.parametrize(
    "settings", [{}, {"log.append.thread": "always"}], ids=["on the event loop", "in a thread"]
)


async def produce(client: ClusterClient, broker: int) -> ErrorCode:
    batch = build_batch([(0, None, b"value")])
    request = ProduceRequest(None, -1, 5000, [ProducePartition(TOPIC, 0, memoryview(batch))])
    (result,) = (await client.call(broker, ApiKey.PRODUCE, request, 10.0)).results
    return ErrorCode(result.error_code)


async def test_a_leader_on_a_stalled_disk_gives_way_and_returns(
    start_nodes: Start, settings: dict[str, str]
) -> None:
    nodes = await start_nodes(1, 2, settings=settings)
    async with ClusterClient(nodes.plan.bootstrap) as client:
        admin = Admin(client)
        await admin.create_topic(TOPIC, partitions=1, replication_factor=2)
        observer = PatientObserver(client)
        await applied_everywhere(nodes.plan.nodes)
        await client.refresh([TOPIC])
        first = (await client.leader(TOPIC, 0)).node_id
        assert await produce(client, first) is ErrorCode.NONE

        nodes.disks[first].stall = STALL
        # The stalled write races with the leader change; either outcome is valid.
        assert await produce(client, first) in (ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        nodes.disks[first].stall = 0.0
        second = await observer.until_led_by_another(TOPIC, first)
        await applied_everywhere(nodes.plan.nodes)
        assert await produce(client, second) is ErrorCode.NONE

        nodes.disks[first].clock.ahead += STALL_COOLDOWN
        nodes.disks[second].stall = STALL
        await until(lambda: client.metadata([TOPIC]), lambda _: first in client.brokers)
        await produce(client, second)
        nodes.disks[second].stall = 0.0
        assert await observer.until_led_by_another(TOPIC, second) == first
        await applied_everywhere(nodes.plan.nodes)
        assert await produce(client, first) is ErrorCode.NONE


async def test_a_broker_that_is_alone_goes_on(start_nodes: Start, settings: dict[str, str]) -> None:
    nodes = await start_nodes(1, 1, settings=settings)
    async with ClusterClient(nodes.plan.bootstrap) as client:
        admin = Admin(client)
        await admin.create_topic(TOPIC, partitions=1, replication_factor=1)
        await client.refresh([TOPIC])
        nodes.disks[1].stall = STALL
        assert await produce(client, 1) is ErrorCode.NONE
        nodes.disks[1].stall = 0.0
        # The controller handles a broker's requests in order, so the heartbeat precedes this request.
        await admin.create_topic("later", partitions=1, replication_factor=1)
        (partition,) = (await admin.topic(TOPIC)).partitions
        assert partition.leader == 1
        assert await produce(client, 1) is ErrorCode.NONE
