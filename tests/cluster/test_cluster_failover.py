"""Failover scenarios, one fault at a time, while idempotent producers keep sending."""

import asyncio
import struct
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from kafkawire import messages
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.frequent.fetch_client import FetchResponse, decode_fetch_response, encode_fetch_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient, describe_topics
from kraft.launch.local_cluster import plan_cluster
from tests.cluster.conftest import Load, ObservedCluster
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE

pytestmark = [
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]

SESSION_TIMEOUT = 3.0


def produce_request(topic: str, batch: bytes, timeout_ms: int = 5000) -> ProduceRequest:
    """A Produce request with one batch for partition 0 and acks=all."""
    return ProduceRequest(None, -1, timeout_ms, [ProducePartition(topic, 0, memoryview(batch))])


async def produce(cluster: Any, topic: str, batch: bytes) -> Any:
    """Produce one batch successfully to the current leader of partition 0."""

    async def done() -> Any:
        leader = await cluster.leader(topic)
        response = await cluster.client.call(leader, ApiKey.PRODUCE, produce_request(topic, batch), 6.0)
        (result,) = response.results
        return result if result.error_code == ErrorCode.NONE else None

    return await cluster.until(done)


async def test_sigterm_moves_leaderships_first(cluster: Any, start_load: Callable[..., Any]) -> None:
    topic = await cluster.create_topic(3)
    load = start_load(topic, 3)
    await load.more(100)
    leader = await cluster.leader(topic)
    logs = [cluster.nodes.processes[each].log_path for each in cluster.controllers]
    handover = f'broker={leader} state="shutting down"'
    before = sum(each.read_text().count(handover) for each in logs)
    assert await cluster.nodes.processes[leader].terminate(PATIENCE) == 0
    assert sum(each.read_text().count(handover) for each in logs) > before
    for view in await cluster.metadata_of(set(cluster.brokers) - {leader}, (topic,)):
        assert describe_topics(view)[0].partitions[0].leader not in (leader, -1), "moved before the exit"
    assert "left_uncontrolled" not in cluster.nodes.processes[leader].log_path.read_text()
    await load.more(100)
    await cluster.faults.restart(leader)
    await cluster.until_in_sync(topic)
    await load.stop()
    verdict = await load.verdict()
    assert verdict.held, verdict
    assert verdict.totals.read == verdict.totals.sent == verdict.totals.acknowledged


async def test_the_controller_knows_how_far_brokers_are_with_the_metadata(cluster: Any) -> None:
    async def all_up_to_date() -> Any:
        quorum = (await cluster.admin.state()).quorum
        if quorum is None:
            return None
        ends = {each.node_id: each.log_end_offset for each in quorum.observers}
        return ends if set(ends.values()) == {quorum.high_watermark} else None

    assert set(await cluster.until(all_up_to_date)) == set(cluster.brokers)


async def test_a_paused_leader_is_replaced_and_fenced(cluster: Any, start_load: Callable[..., Any]) -> None:
    topic = await cluster.create_topic(3)
    load = start_load(topic, 3)
    await load.more(100)
    leader = await cluster.leader(topic)
    connection = await cluster.client.connection(leader)
    cluster.faults.pause(leader)
    # The paused leader reads this request before it learns that it was replaced.
    to_zombie = connection.send(
        ApiKey.PRODUCE, produce_request(topic, build_batch([(0, b"zombie", b"-1\tzombie")]))
    )
    await cluster.until_led_by_another(topic, leader)
    await load.more(100)
    cluster.faults.resume(leader)
    try:
        async with asyncio.timeout(PATIENCE):
            response = await to_zombie
        assert response.results[0].error_code in (
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.REQUEST_TIMED_OUT,
            ErrorCode.NOT_ENOUGH_REPLICAS,
            ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        )
    except ConnectionError:
        pass  # also acceptable
    await cluster.until_in_sync(topic)
    await load.stop()
    verdict = await load.verdict()
    assert verdict.held, verdict
    assert verdict.totals.read == verdict.totals.sent


async def test_idempotence_survives_the_death_of_all(cluster: Any, read_back: Callable[..., Any]) -> None:
    """All processes are killed at once.

    A resent batch gets its original response, also from the next leader.
    """
    topic = await cluster.create_topic(1)
    now_ms = time.time_ns() // 1_000_000  # old producers expire, as in Kafka
    batches = [
        build_batch(
            [(now_ms, b"k", b"%d" % index)], producer_id=9_000_000, producer_epoch=0, base_sequence=index
        )
        for index in range(8)
    ]
    assert [(await produce(cluster, topic, batch)).base_offset for batch in batches] == list(range(8))
    everybody = cluster.nodes.processes
    await asyncio.gather(*(process.kill() for process in everybody.values()))
    await cluster.nodes.start(PATIENCE)
    await cluster.until_in_sync(topic)
    assert (await produce(cluster, topic, batches[-1])).base_offset == 7
    leader = await cluster.leader(topic)
    await cluster.faults.kill(leader)
    await cluster.until_led_by_another(topic, leader)
    assert (await produce(cluster, topic, batches[-2])).base_offset == 6
    following = build_batch([(now_ms, b"k", b"8")], producer_id=9_000_000, producer_epoch=0, base_sequence=8)
    assert (await produce(cluster, topic, following)).base_offset == 8
    records = await read_back(cluster.bootstrap, topic, 1)
    assert [record.value for _, record in records] == [b"%d" % index for index in range(9)]


async def test_leaders_go_on_without_controllers(cluster: Any, start_load: Callable[..., Any]) -> None:
    topic = await cluster.create_topic(3)
    load = start_load(topic, 3)
    await load.more(100)
    await asyncio.gather(*(cluster.faults.kill(node_id) for node_id in cluster.controllers))
    await load.more(1000)
    request = messages.request_class(ApiKey.CREATE_TOPICS)
    wanted = request.CreatableTopic(name="in-vain", num_partitions=1, replication_factor=1)
    refused = await cluster.client.call_any(
        ApiKey.CREATE_TOPICS, request(topics=[wanted], timeout_ms=500), timeout=10
    )
    assert refused.topics[0].error_code == ErrorCode.REQUEST_TIMED_OUT
    await asyncio.gather(*(cluster.faults.restart(node_id) for node_id in cluster.controllers))
    await load.more(100)
    await cluster.create_topic(1)
    await load.stop()
    verdict = await load.verdict()
    assert verdict.held, verdict
    assert verdict.totals.read == verdict.totals.sent


@pytest.mark.quick
async def test_a_killed_leader_is_replaced_before_its_session_ends(tmp_path: Path) -> None:
    """The session outlasts the test, so only the broken link can tell the controller."""
    plan = plan_cluster(1, 3, tmp_path)
    async with (
        forked_cluster(plan, {"broker.session.timeout.ms": "3600000"}) as nodes,
        ClusterClient(plan.bootstrap) as client,
    ):
        await nodes.start()
        cluster = ObservedCluster(nodes, client)
        topic = await cluster.create_topic(3)
        load = Load(cluster, topic, 3)
        await load.more(100)
        leader = await cluster.leader(topic)
        await cluster.faults.kill(leader)
        await cluster.until_led_by_another(topic, leader)
        await load.more(100)
        await load.stop()
        verdict = await load.verdict()
        assert verdict.held, verdict
        assert cluster.tracebacks() == []


async def test_a_silent_controller_gets_no_broker_fenced(
    cluster: Any, start_load: Callable[..., Any]
) -> None:
    """The controller's links stay open, so brokers switch to its successor only after a timeout of seconds.

    Their links show that the brokers are alive, so the successor must not fence them.
    """
    topic = await cluster.create_topic(3)
    load = start_load(topic, 3)
    await load.more(50)
    before = (await cluster.topic(topic)).partitions
    silent = await cluster.active_controller()
    cluster.faults.pause(silent)
    try:
        await cluster.until(cluster.active_controller, lambda active: active != silent)
        fenced_by = time.monotonic() + SESSION_TIMEOUT + 0.5
        while time.monotonic() < fenced_by:
            await load.more(5)
    finally:
        cluster.faults.resume(silent)
    await cluster.applied_everywhere()
    after = (await cluster.topic(topic)).partitions
    assert [(each.leader, each.leader_epoch) for each in after] == [
        (each.leader, each.leader_epoch) for each in before
    ]
    await load.stop()


async def test_the_wrong_broker_names_the_right_one(cluster: Any) -> None:
    """The response names the leader (KIP-951), so that the client need not ask for metadata first."""
    topic = await cluster.create_topic(1)
    leader = await cluster.leader(topic)
    partition = (await cluster.topic(topic)).partitions[0]
    batch = build_batch([(0, b"k", b"v")])
    for other in {1, 2, 3} - {leader}:
        refused = await cluster.client.call(other, ApiKey.PRODUCE, produce_request(topic, batch), 5.0)
        (result,) = refused.results
        assert result.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert result.leader == (leader, partition.leader_epoch)
        (endpoint,) = refused.endpoints
        assert (endpoint.node_id, endpoint.port) == (leader, cluster.client.brokers[leader].port)
        (described,) = (await cluster.client.metadata([topic])).topics
        by_id = FetchPartition(described.topic_id, 0, -1, 1, -1, -1, 1000)  # beyond the follower's log
        redirect = await fetch_by_id(cluster.client.brokers[other], by_id)
        (unread,) = redirect.results
        assert (unread.error_code, unread.leader) == (
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            (leader, partition.leader_epoch),
        )
        assert [(each.node_id, each.port) for each in redirect.endpoints] == [(leader, endpoint.port)]


async def fetch_by_id(broker: Any, partition: FetchPartition) -> FetchResponse:
    """One fetch in the newest version."""
    request = FetchRequest(-1, 0, 1, 1000, 0, 0, -1, [partition], [], "", topic_ids=True)
    reader, writer = await asyncio.open_connection(broker.host, broker.port)
    writer.write(encode_fetch_request(18, 1, request))
    (size,) = struct.unpack(">i", await reader.readexactly(4))
    response = decode_fetch_response(18, memoryview(await reader.readexactly(size)))
    writer.close()
    return response


async def test_a_consumer_of_an_older_epoch_is_fenced(cluster: Any) -> None:
    topic = await cluster.create_topic(1)
    await produce(cluster, topic, build_batch([(0, b"k", b"v")]))
    old = (await cluster.topic(topic)).partitions[0]
    await cluster.faults.kill(old.leader)
    await cluster.until_led_by_another(topic, old.leader)
    new = (await cluster.topic(topic)).partitions[0]
    assert new.leader_epoch > old.leader_epoch

    async def fetch(epoch: int) -> FetchResult:
        wanted = [FetchPartition(topic, 0, epoch, 0, -1, -1, 1000)]
        asked = FetchRequest(-1, 0, 1, 1000, 0, 0, -1, wanted, [], "")
        (result,) = (await cluster.client.call(new.leader, ApiKey.FETCH, asked, 5.0)).results
        return result

    fenced = await fetch(old.leader_epoch)
    assert fenced.error_code == ErrorCode.FENCED_LEADER_EPOCH
    assert fenced.leader == (new.leader, new.leader_epoch)
    assert (await fetch(new.leader_epoch + 1)).error_code == ErrorCode.UNKNOWN_LEADER_EPOCH
    assert (await fetch(new.leader_epoch)).error_code == ErrorCode.NONE
