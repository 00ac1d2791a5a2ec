"""Programs of 20c9c22 that connect to a cluster and administer topics."""

import asyncio

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import HeartbeatRequest
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.admin import ANSWER_GRACE, METADATA_TOPIC, Admin, ClusterState, Quorum, Voter
from kraft.client.bell import Bell
from kraft.client.cluster import (
    FIRST_BACKOFF,
    LAST_BACKOFF,
    Backoff,
    Broker,
    CachedTopic,
    ClusterClient,
    Leader,
    Partition,
    describe_topics,
    parse_bootstrap,
)
from kraft.client.connections import (
    CONNECTION_FAILURES,
    MAX_RESPONSE_BYTES,
    MAX_UNANSWERED,
    Connection,
    Dial,
    DisconnectedError,
    dial_tcp,
    in_time,
    open_connection,
    watched,
)
from kraft.client.coordinators import MOVED, Check, Coordinator, CoordinatorType, top_error
from kraft.launch.local_cluster import HOST
from tests.released.running_node import NODE_ID, PATIENCE, RunningNode

pytestmark = pytest.mark.cluster


async def test_metadata(node: RunningNode, cluster: ClusterClient, topic: str) -> None:
    before = cluster.refreshed_at
    await cluster.refresh([topic])
    assert cluster.refreshed_at >= before
    assert (cluster.cluster_id, cluster.controller_id) == (node.settings["cluster.id"], NODE_ID)
    assert cluster.brokers == {NODE_ID: Broker(node_id=NODE_ID, host=HOST, port=node.port, rack="north")}
    assert await cluster.partition_count(topic, timeout=PATIENCE) == 2
    leader = await cluster.leader(topic, 0, not_before=Leader(node_id=1, epoch=0))
    assert cluster.known_leader(topic, 0) == leader == (NODE_ID, leader.epoch)

    (described,) = describe_topics(await cluster.metadata([topic]))
    own = (NODE_ID,)
    partitions = tuple(
        Partition(index=index, leader=NODE_ID, leader_epoch=leader.epoch, replicas=own, isr=own, offline=())
        for index in (0, 1)
    )
    expected = CachedTopic(name=topic, internal=False, partitions=partitions, topic_id=described.topic_id)
    assert cluster.topics[topic] == described == expected


async def test_calls_and_connections_by_purpose(cluster: ClusterClient, topic: str) -> None:
    request = MetadataRequest((topic,))
    response = await cluster.call(NODE_ID, ApiKey.METADATA, request, cluster.options.request_timeout)
    assert response.topics == (await cluster.call_any(ApiKey.METADATA, request)).topics
    purpose = cluster.new_purpose("audit")
    own = await cluster.connection(NODE_ID, purpose)
    shared = await cluster.connection(NODE_ID)
    assert cluster.connected(NODE_ID, purpose) is own
    cluster.close_purpose(purpose)
    assert (own.is_open, shared.is_open) == (False, True)
    await cluster.close()
    assert not shared.is_open


async def test_administration(cluster: ClusterClient, topic: str) -> None:
    admin = Admin(cluster=cluster, timeout=PATIENCE)
    name = f"{topic}-own"
    await admin.create_topic(name, partitions=1, replication_factor=1, configs={"retention.ms": "1000"})
    assert await admin.cluster.partition_count(name, admin.timeout + ANSWER_GRACE) == 1
    assert await admin.topic_configs(name) == {"retention.ms": "1000"}
    assert await admin.topic(name) in await admin.topics()

    state = await admin.state()
    assert state == ClusterState(
        cluster_id=cluster.cluster_id,
        brokers=(cluster.brokers[NODE_ID],),
        topics=state.topics,
        quorum=state.quorum,
    )
    assert {each.name for each in state.topics} & {name, METADATA_TOPIC} == {name}
    quorum = await admin.quorum()
    (voter,) = quorum.voters
    assert voter.log_end_offset > 0
    assert voter.last_caught_up_ms > Voter(NODE_ID, -1, -1).last_caught_up_ms
    assert quorum == Quorum(voter.node_id, quorum.epoch, quorum.high_watermark, (voter,), quorum.observers)
    assert quorum.leader_id == state.quorum.leader_id

    await admin.delete_topic(name)
    with pytest.raises(KafkaError, match="UNKNOWN_TOPIC_OR_PARTITION"):
        await admin.delete_topic(name)


async def test_a_single_connection(node: RunningNode) -> None:
    dial: Dial = dial_tcp
    ((host, port),) = parse_bootstrap(node.bootstrap)
    connection: Connection = await open_connection(dial, host, port, "released", PATIENCE)
    assert connection.features["transaction.version"] == 2
    response = await connection.call(ApiKey.METADATA, MetadataRequest(()), PATIENCE, newest=9)
    assert [each.port for each in response.brokers] == [port]
    connection.close()
    with pytest.raises(CONNECTION_FAILURES):
        connection.send(ApiKey.METADATA, MetadataRequest(()))


async def test_a_connection_over_the_programs_own_stream(node: RunningNode) -> None:
    def receive(data: bytes) -> None:
        connection.get_buffer(len(data))[: len(data)] = data
        connection.buffer_updated(len(data))

    reader, writer = await asyncio.open_connection(HOST, node.port)
    connection = Connection("released")
    connection.connection_made(writer.transport)
    negotiating = asyncio.create_task(connection.negotiate())
    size = await reader.readexactly(4)
    receive(size + await reader.readexactly(int.from_bytes(size)))
    await negotiating

    replies = [connection.send(ApiKey.METADATA, MetadataRequest(())) for _ in range(MAX_UNANSWERED)]
    receive((MAX_RESPONSE_BYTES + 1).to_bytes(4))
    assert not connection.is_open
    connection.connection_lost(None)
    assert all(isinstance(each.exception(), DisconnectedError) for each in replies)
    await writer.wait_closed()


async def test_a_coordinator(cluster: ClusterClient, topic: str) -> None:
    coordinator = Coordinator(cluster, CoordinatorType.GROUP, topic)
    request = HeartbeatRequest(topic, 1, "stranger", None)
    check: Check = top_error
    with pytest.raises(KafkaError, match="UNKNOWN_MEMBER_ID"):
        await coordinator.ask(ApiKey.HEARTBEAT, request, check, PATIENCE, newest=4, reply_timeout=PATIENCE)
    coordinator.forget()
    assert coordinator.connected() is None
    connection = await coordinator.connection()
    code = check(await coordinator.answer(connection, ApiKey.HEARTBEAT, request, PATIENCE))
    assert code is ErrorCode.UNKNOWN_MEMBER_ID
    assert MOVED & {code, ErrorCode.NOT_COORDINATOR} == {ErrorCode.NOT_COORDINATOR}
    coordinator.close()
    assert not connection.is_open


async def test_ways_to_wait() -> None:
    async def give_up() -> BaseException:
        await Backoff().pause()
        return DisconnectedError("silent")

    loop = asyncio.get_running_loop()
    bell = Bell()
    with pytest.raises(DisconnectedError, match="silent"):
        await watched(loop.create_future(), FIRST_BACKOFF, give_up)
    with pytest.raises(TimeoutError):
        await in_time(loop.create_future(), LAST_BACKOFF)
    bell.ring()
    assert [await bell.wait(loop.time()), await bell.wait(loop.time())] == [True, False]
