"""Brokers in two racks, with the rack-aware selector (KIP-392). Broker 1 leads, and broker 2 follows."""

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from typing import Any

import pytest
import pytest_asyncio
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.frequent.fetch_client import decode_fetch_response, encode_fetch_request
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.versions.offset_positions import EARLIEST, LATEST
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import LocalCluster, NodePlan, kraft_program, plan_cluster
from tests.cluster.conftest import ObservedCluster
from tests.node.test_internal_topics import ask
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.xdist_group("racks"), pytest.mark.asyncio(loop_scope="module")]

LEADER = 1
FOLLOWER = 2
SETTINGS = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}


def in_own_rack(node: NodePlan) -> Sequence[str]:
    return ("env", f"KRAFT_BROKER_RACK=rack-{node.node_id}", *kraft_program(node))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def racks(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ObservedCluster]:
    plan = plan_cluster(1, 2, tmp_path_factory.mktemp("racks"))
    async with LocalCluster(plan, SETTINGS, in_own_rack) as nodes, ClusterClient(plan.bootstrap) as client:
        await nodes.start()
        cluster = ObservedCluster(nodes, client)
        await cluster.applied_everywhere()
        yield cluster
        assert cluster.tracebacks() == []


@pytest_asyncio.fixture(loop_scope="module")
async def topic(racks: ObservedCluster, request: pytest.FixtureRequest) -> str:
    """A topic with the record b"0", which the follower serves."""
    name: str = request.node.name
    make = CreateTopicsRequest.CreatableTopic
    replicas = [make.CreatableReplicaAssignment(0, [LEADER, FOLLOWER])]
    wanted = make(name=name, num_partitions=-1, replication_factor=-1, assignments=replicas)
    creation = CreateTopicsRequest([wanted], timeout_ms=30_000)
    await racks.client.call_any(ApiKey.CREATE_TOPICS, creation, PATIENCE)
    await racks.until_in_sync(name)
    await produce(racks, name, b"0")

    async def is_served() -> bool:
        return bool((await fetch(racks, FOLLOWER, name, 0)).records.size)

    await racks.until(is_served)
    return name


async def produce(cluster: ObservedCluster, topic: str, value: bytes) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    producer.produce(topic, value)
    assert await asyncio.to_thread(producer.flush, PATIENCE) == 0


async def fetch(
    cluster: ObservedCluster,
    broker: int,
    topic: str,
    offset: int,
    *,
    rack: str = "",
    version: int = 12,
    last_epoch: int = -1,
) -> FetchResult:
    """One fetch, which may wait for longer than the test does."""
    partition = FetchPartition(topic, 0, -1, offset, last_epoch, -1, 1000)
    request = FetchRequest(-1, 600_000, 1, 1000, 0, 0, -1, [partition], [], rack)
    address = cluster.client.brokers[broker]
    reader, writer = await asyncio.open_connection(address.host, address.port)
    try:
        async with asyncio.timeout(PATIENCE):
            writer.write(encode_fetch_request(version, 1, request))
            payload = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
    finally:
        writer.close()
    (result,) = decode_fetch_response(version, memoryview(payload)).results
    return result


async def test_the_leader_sends_a_consumer_to_its_rack(racks: ObservedCluster, topic: str) -> None:
    for offset in (0, 1):
        sent = await fetch(racks, LEADER, topic, offset, rack="rack-2")
        assert (sent.error_code, sent.preferred_read_replica, sent.records.size) == (0, FOLLOWER, 0)
    for broker, rack in ((LEADER, ""), (LEADER, "rack-1"), (LEADER, "rack-9"), (FOLLOWER, "rack-1")):
        served = await fetch(racks, broker, topic, 0, rack=rack)
        assert (served.preferred_read_replica, bool(served.records.size)) == (-1, True)


async def test_a_fetch_waits_at_the_follower_for_the_next_record(racks: ObservedCluster, topic: str) -> None:
    result, _ = await asyncio.gather(fetch(racks, FOLLOWER, topic, 1), produce(racks, topic, b"1"))
    assert (result.error_code, result.high_watermark, bool(result.records.size)) == (0, 2, True)


async def test_a_follower_sends_old_clients_and_doubtful_offsets_to_the_leader(
    racks: ObservedCluster, topic: str
) -> None:
    old = await fetch(racks, FOLLOWER, topic, 0, version=10)
    beyond = await fetch(racks, FOLLOWER, topic, 5)
    assert old.error_code == beyond.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert beyond.leader == (LEADER, 0)


async def test_a_diverging_epoch_ends_the_wait(racks: ObservedCluster, topic: str) -> None:
    result = await fetch(racks, LEADER, topic, 5, last_epoch=0)
    assert (result.error_code, result.diverging_epoch, result.records.size) == (0, (0, 1), 0)


async def test_a_follower_lists_offsets_only_for_tools(racks: ObservedCluster, topic: str) -> None:
    async def listed(replica_id: int, timestamp: int) -> tuple[int, int]:
        make = ListOffsetsRequest.ListOffsetsTopic
        asked = make(topic, [make.ListOffsetsPartition(timestamp=timestamp)])
        request = ListOffsetsRequest(replica_id=replica_id, topics=[asked])
        response = await racks.client.call(FOLLOWER, ApiKey.LIST_OFFSETS, request, PATIENCE)
        (found,) = response.topics[0].partitions
        return found.error_code, found.offset

    assert [await listed(-2, timestamp) for timestamp in (EARLIEST, LATEST, 0)] == [(0, 0), (0, 1), (0, 0)]
    assert await listed(-1, LATEST) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)


async def test_metadata_0_leaves_out_a_stopped_replica(racks: ObservedCluster, topic: str) -> None:
    async def described(version: int) -> tuple[int, list[int]]:
        request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=topic)])
        response = await ask(racks.client.brokers[LEADER].port, ApiKey.METADATA, version, request)
        (partition,) = response.topics[0].partitions
        return partition.error_code, partition.replica_nodes

    async def is_flagged() -> bool:
        return await described(0) == (ErrorCode.REPLICA_NOT_AVAILABLE, [LEADER])

    assert await described(0) == (ErrorCode.NONE, [LEADER, FOLLOWER])
    try:
        await racks.nodes.processes[FOLLOWER].terminate()
        await racks.until(is_flagged)
        assert await described(1) == (ErrorCode.NONE, [LEADER, FOLLOWER])
    finally:
        await racks.heal()


async def test_the_sdk_reads_beside_the_selector(racks: ObservedCluster, topic: str) -> None:
    async with kraft.connect(racks.bootstrap) as k, k.topic(topic, value=str).read() as records:
        assert (await anext(records)).value == "0"


async def test_librdkafka_reads_in_its_rack_and_outlives_the_follower(
    racks: ObservedCluster, topic: str
) -> None:
    sources: list[int] = []

    def note_source(statistics: str) -> None:
        sources.extend(
            each["partitions"]["0"]["broker"] for each in json.loads(statistics)["topics"].values()
        )

    def next_value(source: int) -> Any:
        """The next record's value, once the statistics show the consumer at `source`."""
        messages = []
        sources.clear()

        def poll() -> list[int]:
            if (message := consumer.poll(0.05)) is not None and not message.error():
                messages.append(message)
            return sources

        eventually(poll, lambda seen: messages and source in seen)
        return messages[-1].value()

    settings: dict[str, Any] = {
        "client.rack": "rack-2",
        "statistics.interval.ms": 50,
        "stats_cb": note_source,
    }
    consumer = Consumer({"bootstrap.servers": racks.bootstrap, "group.id": topic, **settings})
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        assert await asyncio.to_thread(next_value, FOLLOWER) == b"0"
        await produce(racks, topic, b"1")
        assert await asyncio.to_thread(next_value, FOLLOWER) == b"1"
        await racks.nodes.processes[FOLLOWER].terminate()
        await produce(racks, topic, b"2")
        assert await asyncio.to_thread(next_value, LEADER) == b"2"
    finally:
        await asyncio.to_thread(consumer.close)
        await racks.heal()
