"""Replicas that return to real brokers stale or damaged, as confluent-kafka sees them."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import confluent_kafka as confluent
import pytest

from kafkawire.errors import ErrorCode
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.cluster.conftest import ObservedCluster
from tests.cluster.test_cluster_reassignments import reassign, until_on
from tests.cluster.test_cluster_rot import lead_by_preference
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.long, pytest.mark.asyncio]

SETTINGS = {
    "auto.leader.rebalance.enable": "false",
    "log.cleaner.backoff.ms": "50",
    "log.cleaner.delete.retention.ms": "1",
    "log.cleaner.min.cleanable.ratio": "0",
    "log.roll.ms": "50",
    "transaction.state.log.num.partitions": "1",
}


@pytest.fixture
async def own(tmp_path: Path) -> AsyncIterator[ObservedCluster]:
    """A cluster whose tombstones and markers expire at once."""
    plan = plan_cluster(1, 3, tmp_path)
    async with forked_cluster(plan, SETTINGS) as nodes, ClusterClient(plan.bootstrap) as client:
        await nodes.start()
        cluster = ObservedCluster(nodes, client)
        yield cluster
        assert cluster.tracebacks() == []


async def create(cluster: ObservedCluster, topic: str, replicas: list[int], configs: dict[str, str]) -> None:
    await cluster.admin.create_topic(topic, partitions=1, replication_factor=len(replicas), configs=configs)
    assert await reassign(cluster, topic, replicas) is ErrorCode.NONE
    await until_on(cluster, topic, replicas)
    await lead_by_preference(cluster, topic)


def table(bootstrap: str, topic: str) -> dict[bytes, bytes]:
    """The keys that a `read_committed` consumer ends with."""
    consumer = confluent.Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "-", "enable.partition.eof": True}
        | {"enable.auto.commit": False}
    )
    consumer.assign([confluent.TopicPartition(topic, 0, confluent.OFFSET_BEGINNING)])
    found = {}
    while not (message := consumer.poll(PATIENCE)).error():
        found[message.key()] = message.value()
    consumer.close()
    return {key: value for key, value in found.items() if value is not None}


def write(producer: confluent.Producer, topics: list[str], **values: bytes | None) -> None:
    for topic in topics:
        for key, value in values.items():
            producer.produce(topic, value, key)
    assert producer.flush(PATIENCE) == 0


def commit(producer: confluent.Producer, topics: list[str], **values: bytes | None) -> None:
    producer.begin_transaction()
    write(producer, topics, **values)
    producer.commit_transaction(PATIENCE)


async def test_a_replica_that_was_down_or_drained_shows_no_deleted_or_aborted_record(
    own: ObservedCluster,
) -> None:
    topics = ["down", "drained"]
    away = own.nodes.processes[3]
    for topic in topics:
        await create(own, topic, [1, 2, 3], {"cleanup.policy": "compact", "min.insync.replicas": "2"})
    producer = confluent.Producer({"bootstrap.servers": own.bootstrap, "transactional.id": "t"})
    producer.init_transactions(PATIENCE)
    commit(producer, topics, kept=b"1", deleted=b"1")
    producer.begin_transaction()
    write(producer, topics, aborted=b"1")
    assert await away.terminate() == 0
    assert await reassign(own, "drained", [1, 2]) is ErrorCode.NONE
    producer.abort_transaction(PATIENCE)
    commit(producer, topics, deleted=None)

    async def purged() -> bool:
        commit(producer, topics, last=b"1")
        logs = [own.nodes.plan.directory / f"broker-1/{topic}-0" for topic in topics]
        return all(int(mark.stem) > 6 for log in logs for mark in [*log.glob("*.purged")] or [Path("0")])

    await own.until(purged)
    await away.start()
    for topic in topics:
        assert await reassign(own, topic, [3, 1, 2]) is ErrorCode.NONE
        await until_on(own, topic, [3, 1, 2])
        await lead_by_preference(own, topic)
        assert table(own.bootstrap, topic) == {b"kept": b"1", b"last": b"1"}


@pytest.mark.parametrize("is_clean", [False, True])
async def test_a_damaged_topic_id_loses_no_record(own: ObservedCluster, is_clean: bool) -> None:
    topics = {"flipped": [1, 2, 3], "erased": [1, 2, 3], "emptied": [1], "zeroed": [1]}
    for topic, replicas in topics.items():
        await create(own, topic, replicas, {"flush.messages": "1", "min.insync.replicas": "1"})
    write(confluent.Producer({"bootstrap.servers": own.bootstrap}), list(topics), kept=b"1")
    for broker in (3, 2, 1):
        process = own.nodes.processes[broker]
        await (process.terminate() if is_clean else process.kill())

        async def has_left(broker: int = broker) -> bool:
            return broker == 1 or broker not in (await own.admin.topic("flipped")).partitions[0].isr

        await own.until(has_left)
    files = {topic: own.nodes.plan.directory / f"broker-1/{topic}-0/partition.metadata" for topic in topics}
    stored = bytearray(files["flipped"].read_bytes())
    stored[-10] ^= 1
    for topic, damaged in zip(topics, (stored, b"", b"", bytes(len(stored))), strict=True):
        files[topic].write_bytes(damaged)
    next(files["erased"].parent.glob("*.topic-id")).unlink()
    await asyncio.gather(*(own.nodes.processes[broker].start() for broker in (2, 3)))
    await own.heal()
    assert [table(own.bootstrap, topic) for topic in topics] == [{b"kept": b"1"}] * len(topics)
