"""Real clients read a topic that is larger than the cache, and only in the bucket."""

import json
import socket
from pathlib import Path
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import encode_fetch_request
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.admin.support import CommandRunner
from tests.bucket.reads.test_remote_fetches import TIERED
from tests.forked_nodes import forked_cluster
from tests.mirrors import sides
from tests.waiting import PATIENCE, equal_to, until

pytestmark = pytest.mark.cluster

PARTITIONS = range(6)
SETTINGS = sides.SETTINGS | {
    "backup.interval.ms": "200",
    "log.retention.check.interval.ms": "100",
    "remote.log.cache.bytes": str(16 << 20),
    "http.api.enable": "true",
}
TIMES = range(1, 100)
COMMITTED = [(index, time) for index in PARTITIONS for time in TIMES if time not in range(40, 50)]


def value(index: int, time: int) -> bytes:
    return b"%03d %05d," % (index, time) * 4000


async def write_and_offload(login: dict, directory: Path) -> None:
    admin = AdminClient(login)
    admin.create_topics([NewTopic("old", len(PARTITIONS), config=TIERED)])["old"].result(PATIENCE)
    producer = Producer(login | {"transactional.id": "writer"})
    producer.init_transactions(PATIENCE)
    producer.list_topics("old", PATIENCE)
    for times in (range(1, 40), range(40, 50), range(50, 100)):
        producer.begin_transaction()
        for index in PARTITIONS:
            for time in times:
                producer.produce("old", value(index, time), partition=index, timestamp=time)
        producer.flush(PATIENCE)
        (producer.abort_transaction if 40 in times else producer.commit_transaction)(PATIENCE)
    await until(lambda: {int(path.stem) for path in directory.glob("*/old-*/*.log")}, equal_to({102}))
    (found,) = admin.list_offsets({TopicPartition("old", 0): OffsetSpec.for_timestamp(30)}).values()
    assert found.result(PATIENCE).offset == 29


async def take_all(poll) -> list[tuple[int, int]]:
    found = []

    def has_all() -> bool:
        while len(found) < len(COMMITTED) and (messages := list(poll())):
            for message in messages:
                assert message.error() is None
                found.append((message.partition(), message.timestamp()[1]))
                assert message.value() == value(*found[-1])
        return len(found) >= len(COMMITTED)

    await until(has_all)
    return sorted(found, key=lambda pair: pair[0])


async def consume(login: dict) -> None:
    with Consumer(
        login | {"group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "error"}
    ) as reader:
        reader.assign([TopicPartition("old", index, 0) for index in PARTITIONS])
        assert await take_all(lambda: reader.consume(100, 0.05)) == COMMITTED


def cluster_in(directory: Path, **options):
    settings = SETTINGS | {"object.storage.url": (directory / "bucket").as_uri()}
    return forked_cluster(plan_cluster(1, 1, directory), settings, **options)


async def test_a_consumer_under_tls(tmp_path: Path) -> None:
    async with cluster_in(tmp_path, secure=True) as cluster:
        await cluster.start()
        login = cluster.security.login("admin").librdkafka() | {"log_level": 0}
        await write_and_offload(login, tmp_path)
        await consume(login)


async def test_a_consumer_beside_a_stalled_client_a_queue_and_http(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("KRAFT_TIMEOUT", str(PATIENCE))
    async with cluster_in(tmp_path) as cluster:
        await cluster.start()
        (node,) = cluster.plan.nodes
        bootstrap = cluster.plan.bootstrap
        login = {"bootstrap.servers": bootstrap, "log_level": 0}
        await write_and_offload(login, tmp_path)
        parts = [FetchPartition("old", index, -1, 0, -1, -1, 1 << 30) for index in PARTITIONS]
        request = FetchRequest(-1, 0, 0, 1 << 30, 0, 0, -1, parts, [], "")
        with (
            socket.create_connection((HOST, node.kafka_port), PATIENCE) as stalled,
            stalled.makefile("rb") as unread,
        ):
            stalled.sendall(encode_fetch_request(12, 1, request))
            size = int.from_bytes(unread.read(4))
            await consume(login)
            assert len(unread.read(size)) == size
        await CommandRunner().run("queues create tasks --topic old --from beginning -b", bootstrap)
        queue = await until(
            lambda: CommandRunner().run_json("queues describe tasks -b", bootstrap),
            lambda found: all(partition["oldest_ms"] for partition in found["partitions"]),
        )
        assert [partition["depth"] for partition in queue["partitions"]] == [102] * len(PARTITIONS)
        with ShareConsumer(login | {"group.id": "tasks"}) as worker:
            worker.subscribe(["old"])
            assert await take_all(lambda: worker.poll(0.1)) == COMMITTED
        path = "topics/old/partitions/0/records?offset=7&timeout_ms=20000"
        with urlopen(f"http://{HOST}:{node.node_port}/{path}", timeout=PATIENCE) as response:
            assert json.load(response)["records"][0]["offset"] == 7
