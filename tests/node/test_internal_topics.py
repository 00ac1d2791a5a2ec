"""Internal topics get the cluster's settings, whichever client triggers their creation."""

import asyncio
import struct
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import decode_response, encode_request, request_class
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import PatientObserver


async def ask(port: int, key: ApiKey, version: int, request: Any) -> Any:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(encode_request(key, version, 1, request))
    async with asyncio.timeout(15):
        (size,) = struct.unpack(">i", await reader.readexactly(4))
        response = decode_response(key, version, await reader.readexactly(size))
    writer.close()
    return response


async def topic_of(port: int, name: str, *, create: bool) -> Any:
    make = request_class(ApiKey.METADATA)
    asked = make.MetadataRequestTopic(name=name, topic_id=None)
    request = make(topics=[asked], allow_auto_topic_creation=create)
    (topic,) = (await ask(port, ApiKey.METADATA, 12, request)).topics
    return topic


async def created(port: int, name: str) -> Any:
    """Let a Metadata request create the topic, and describe the topic."""
    creating = await topic_of(port, name, create=True)
    assert (creating.error_code, creating.is_internal) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, True)
    return await topic_of(port, name, create=False)


@pytest.mark.parametrize("name", ["__consumer_offsets", "__transaction_state"])
async def test_a_reader_comes_first(start_nodes: Callable[[int, int], Awaitable[Any]], name: str) -> None:
    """For example, a lag monitor in a cluster that has no groups yet."""
    nodes = await start_nodes(1, 1)
    (port,) = [node.kafka_port for node in nodes.plan.nodes if node.kafka_port is not None]
    missing = await topic_of(port, name, create=False)
    assert missing.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    made = await created(port, name)
    assert (made.error_code, made.is_internal, len(made.partitions)) == (ErrorCode.NONE, True, 50)
    async with ClusterClient(nodes.plan.bootstrap) as cluster:
        assert (await Admin(cluster).topic_configs(name))["cleanup.policy"] == "compact"


async def test_internal_topics_get_missing_replicas_when_brokers_join(
    start_nodes: Callable[..., Awaitable[Any]],
) -> None:
    """The topics also honour their min.insync.replicas."""
    names = ("__consumer_offsets", "__transaction_state")
    nodes = await start_nodes(1, 3, later=2)
    first = nodes.plan.nodes[1]
    async with ClusterClient(nodes.plan.bootstrap) as cluster:
        observer = PatientObserver(cluster)

        async def min_isr() -> str | None:
            return (await observer.admin.topic_configs(names[1])).get("min.insync.replicas")

        for name in names:
            made = await created(first.kafka_port, name)
            assert {tuple(each.replica_nodes) for each in made.partitions} == {(first.node_id,)}
        assert await min_isr() == "1"
        for replicas, node in enumerate(nodes.plan.nodes[2:], 2):
            await nodes.start([node])

            async def grown(replicas: int = replicas) -> bool:
                topics = [await observer.admin.topic(name) for name in names]
                return {len(each.isr) for topic in topics for each in topic.partitions} == {replicas}

            await observer.until(grown)

        async def demands_two() -> bool:
            return await min_isr() == "2"

        await observer.until(demands_two)


async def test_coordinators_follow_a_client_that_deletes_and_creates_their_topics(
    start_nodes: Callable[..., Awaitable[Any]],
) -> None:
    """Groups start over, and transactions work, with whatever number of partitions."""
    names = ("__consumer_offsets", "__transaction_state")
    nodes = await start_nodes(1, 1)

    async def process() -> list[int]:
        seen = []
        async with asyncio.timeout(30), kraft.connect(nodes.plan.bootstrap) as client:
            async for tx in client.topic("in", value=int).process(group="g", until_end=True):
                await tx.send(client.topic("out", value=int), tx.record.value)
                seen.append(tx.record.value)
        return seen

    async with ClusterClient(nodes.plan.bootstrap) as cluster, kraft.connect(nodes.plan.bootstrap) as client:
        admin = Admin(cluster)
        for name, partitions in (("in", 1), ("out", 1), (names[0], 3), (names[1], 2)):
            await admin.create_topic(name, partitions=partitions, replication_factor=1)
        await client.topic("in", value=int).send_many([1, 2])
        assert (await process(), await process()) == ([1, 2], [])
        async with asyncio.timeout(30), client.transaction() as tx:
            await tx.send(client.topic("out", value=int), 3)
            await admin.delete_topic(names[0])
        await admin.delete_topic(names[1])
        assert (await process(), await process()) == ([1, 2], [])
        assert [len((await admin.topic(name)).partitions) for name in names] == [50, 50]
        async with asyncio.timeout(30), client.topic("out", value=int).read(group="check") as records:
            out = [(await anext(records)).value for _ in range(5)]
        assert out == [1, 2, 3, 1, 2]


@pytest.mark.parametrize(("own", "partitions"), [({}, 5), ({"num.partitions": "1"}, 1)])
async def test_an_automatic_topic_has_the_controllers_defaults_unless_the_broker_has_its_own(
    tmp_path: Path, own: dict[str, str], partitions: int
) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, *brokers = plan.nodes
    defaults = {"num.partitions": "5", "default.replication.factor": "2"}
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, defaults).start([controller])
        await OwnNodes(plan, stack, tmp_path, own).start(brokers)
        async with ClusterClient(plan.bootstrap) as cluster:
            observer = PatientObserver(cluster)

            async def exists() -> bool:
                return bool((await topic_of(brokers[0].kafka_port, "auto", create=True)).partitions)

            await observer.until(exists)
        made = await topic_of(brokers[0].kafka_port, "auto", create=False)
        assert [len(each.replica_nodes) for each in made.partitions] == [2] * partitions
