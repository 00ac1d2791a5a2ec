"""Reassignments under load, requested elections and DeleteRecords on real brokers."""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import Consumer, ConsumerOptions, TopicPartition
from kraft.client.transactions import TransactionalProducer

pytestmark = [
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]


async def reassign(cluster: Any, topic: str, replicas: list[int] | None) -> ErrorCode:
    """Reassign partition 0; None cancels the reassignment."""
    make = request_class(ApiKey.ALTER_PARTITION_REASSIGNMENTS)
    topic_class = make.ReassignableTopic
    partition = topic_class.ReassignablePartition(partition_index=0, replicas=replicas)
    request = make(timeout_ms=30_000, topics=[topic_class(name=topic, partitions=[partition])])

    async def answered() -> Any:
        response = await cluster.client.call_any(
            ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, cluster.timeout
        )
        return response if response.error_code == ErrorCode.NONE else None

    response = await cluster.until(answered)
    return ErrorCode(response.responses[0].partitions[0].error_code)


async def moving(cluster: Any) -> list[tuple[str, list[int], list[int]]]:
    """(topic, adding, removing) for each ongoing reassignment."""
    request = request_class(ApiKey.LIST_PARTITION_REASSIGNMENTS)(timeout_ms=30_000, topics=None)
    response = await cluster.client.call_any(ApiKey.LIST_PARTITION_REASSIGNMENTS, request)
    return [
        (topic.name, each.adding_replicas, each.removing_replicas)
        for topic in response.topics
        for each in topic.partitions
    ]


async def until_on(cluster: Any, topic: str, replicas: list[int]) -> Any:
    """Wait until the partition has these replicas alone, all in sync."""

    async def settled() -> Any:
        partition = (await cluster.admin.topic(topic)).partitions[0]
        done = list(partition.replicas) == replicas and set(partition.isr) == set(replicas)
        return partition if done and partition.leader >= 0 else None

    return await cluster.until(settled)


def directories(cluster: Any, topic: str) -> set[int]:
    """The brokers that have a directory for partition 0."""
    plan = cluster.nodes.plan
    holders = {path.relative_to(plan.directory).parts[0] for path in plan.directory.rglob(f"{topic}-0")}
    return {node.node_id for node in plan.nodes if node.name in holders}


async def test_a_partition_moves_under_load_and_a_broker_dies_meanwhile(
    cluster: Any, start_load: Callable[[str, int], Any]
) -> None:
    topic = await cluster.create_topic(1)
    load = start_load(topic, 1)
    await load.more(500)
    # Move the partition off its leader, then back while the current leader is killed.
    first = (await cluster.topic(topic)).partitions[0]
    stays = [broker for broker in first.replicas if broker != first.leader]
    assert await reassign(cluster, topic, stays) is ErrorCode.NONE
    await until_on(cluster, topic, stays)
    await load.more(200)
    wanted = [first.leader, *stays]
    assert await reassign(cluster, topic, wanted) is ErrorCode.NONE
    leader = await cluster.leader(topic)
    await cluster.nodes.processes[leader].kill()
    await cluster.until_led_by_another(topic, leader)
    await load.more(200)
    await cluster.nodes.processes[leader].start()
    await until_on(cluster, topic, wanted)
    await load.more(200)
    await load.stop()
    verdict = await load.verdict()
    assert verdict.held, verdict
    assert verdict.totals.read == verdict.totals.sent == verdict.totals.acknowledged
    assert await moving(cluster) == []


async def test_a_broker_drops_what_it_no_longer_holds_and_a_move_is_given_up(cluster: Any) -> None:
    topic = await cluster.create_topic(1)
    one, two, three = (await cluster.topic(topic)).partitions[0].replicas
    assert await reassign(cluster, topic, [one]) is ErrorCode.NONE
    await until_on(cluster, topic, [one])

    async def dropped() -> bool:
        return directories(cluster, topic) == {one}

    await cluster.until(dropped)
    # The target broker is down, so the reassignment waits and is then cancelled.
    await cluster.nodes.processes[two].kill()
    assert await reassign(cluster, topic, [two, one]) is ErrorCode.NONE
    assert (topic, [two], []) in await moving(cluster)
    assert await reassign(cluster, topic, None) is ErrorCode.NONE
    await until_on(cluster, topic, [one])
    assert await moving(cluster) == []
    assert await reassign(cluster, topic, None) is ErrorCode.NO_REASSIGNMENT_IN_PROGRESS
    await cluster.nodes.processes[two].start()
    assert await reassign(cluster, topic, [three, two, one]) is ErrorCode.NONE
    await until_on(cluster, topic, [three, two, one])


async def test_preferred_leaders_are_elected_on_demand(cluster: Any) -> None:
    preferred = 0
    unclean = 1
    topic = await cluster.create_topic(1)
    wanted = (await cluster.topic(topic)).partitions[0].replicas[0]
    await cluster.nodes.processes[wanted].kill()
    await cluster.until_led_by_another(topic, wanted)
    assert await cluster.elect(topic, preferred) is ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    assert await cluster.elect(topic, unclean) is ErrorCode.ELECTION_NOT_NEEDED
    await cluster.nodes.processes[wanted].start()
    await cluster.until_in_sync(topic)

    async def elected() -> bool:
        return await cluster.elect(topic, preferred) in (ErrorCode.NONE, ErrorCode.ELECTION_NOT_NEEDED)

    await cluster.until(elected)
    assert await cluster.leader(topic) == wanted


async def open_transaction(cluster: Any, topic: str, broker: int | None = None) -> Any:
    """The producer with an open transaction in partition 0, according to the leader or another broker."""
    if broker is None:
        broker = await cluster.leader(topic)
    make = request_class(ApiKey.DESCRIBE_PRODUCERS)
    request = make(topics=[make.TopicRequest(name=topic, partition_indexes=[0])])
    response = await cluster.client.call(broker, ApiKey.DESCRIBE_PRODUCERS, request)
    ((partition,),) = [each.partitions for each in response.topics]
    assert partition.error_code == ErrorCode.NONE
    (producer,) = partition.active_producers
    return producer


async def abort_marker(cluster: Any, broker: int, topic: str, producer: Any) -> ErrorCode:
    """Ask a broker to abort a producer's open transaction in partition 0."""
    make = request_class(ApiKey.WRITE_TXN_MARKERS)
    marker = make.WritableTxnMarker(
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        transaction_result=False,
        topics=[make.WritableTxnMarker.WritableTxnMarkerTopic(name=topic, partition_indexes=[0])],
        coordinator_epoch=0,
        transaction_version=0,
    )
    response = await cluster.client.call(broker, ApiKey.WRITE_TXN_MARKERS, make(markers=[marker]))
    ((partition,),) = [each.partitions for each in response.markers[0].topics]
    return ErrorCode(partition.error_code)


async def test_markers_follow_a_partition_that_moved(cluster: Any) -> None:
    topic = await cluster.create_topic(1)
    one, two, three = (await cluster.topic(topic)).partitions[0].replicas
    options = ConsumerOptions(max_wait=0.05, committed_only=True)
    async with (
        ClusterClient(cluster.bootstrap) as client,
        TransactionalProducer(client, topic) as producer,
        Consumer(client, options) as consumer,
    ):
        await producer.init()
        producer.begin()
        assert await (await producer.send(topic, b"begun here, committed there", partition=0)) == 0
        assert await cluster.leader(topic) == one
        known = {(await open_transaction(cluster, topic, each)).producer_id for each in (one, two, three)}
        assert len(known) == 1, "every replica describes it (KIP-664)"
        assert await reassign(cluster, topic, [two, one, three]) is ErrorCode.NONE

        async def moved() -> bool:
            await cluster.elect(topic, 0)
            return bool(await cluster.leader(topic) == two)

        await cluster.until(moved)
        await cluster.applied_everywhere()
        begun = await open_transaction(cluster, topic)
        for broker in (one, three):
            code = await abort_marker(cluster, broker, topic, begun)
            assert code is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert (await open_transaction(cluster, topic)).current_txn_start_offset == 0
        await producer.commit()
        consumer.assign({TopicPartition(topic, 0): 0})

        async def read() -> list[bytes | None]:
            return [record.value for each in await consumer.poll() for record in each.records]

        assert await cluster.until(read) == [b"begun here, committed there"]

    async def over() -> bool:
        return bool((await open_transaction(cluster, topic)).current_txn_start_offset == -1)

    await cluster.until(over)


async def test_records_are_deleted_on_every_replica(
    cluster: Any, start_load: Callable[[str, int], Any]
) -> None:
    topic = await cluster.create_topic(1)
    load = start_load(topic, 1)
    await load.more(100)
    await load.stop()
    make = request_class(ApiKey.DELETE_RECORDS)
    partition = make.DeleteRecordsTopic.DeleteRecordsPartition(partition_index=0, offset=50)
    request = make(topics=[make.DeleteRecordsTopic(name=topic, partitions=[partition])], timeout_ms=30_000)
    response = await cluster.client.call(await cluster.leader(topic), ApiKey.DELETE_RECORDS, request)
    (result,) = response.topics[0].partitions
    assert (result.error_code, result.low_watermark) == (ErrorCode.NONE, 50)
