"""The part of a sample that format 14 has added: a killed broker with checkpoints and a pending erasure."""

import asyncio
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

import kraft
from coordinator.checkpoints import CHECKPOINT_KEY
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.server.broker.disks.erasure_deadlines import read_deadlines
from logstore.disk.storage import LocalStorage
from logstore.recovery.checkpoint import read_checkpoint
from tests.forked_nodes import forked_cluster
from tests.formats.sample_cluster import done
from tests.waiting import PATIENCE, until

FOLDER = "checkpoints"

_START = 3
_COMMITTED = 9
_END = 2100
_SETTINGS = {
    "coordinator.checkpoint.interval.records": "2",
    "log.cleaner.backoff.ms": "100",
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "100",
    "log.retention.ms": "-1",
    "offsets.retention.minutes": str(2**31 - 1),
    "offsets.topic.num.partitions": "1",
}


def _cluster(directory: Path) -> LocalCluster:
    return forked_cluster(plan_cluster(1, 1, directory / FOLDER), _SETTINGS, secret="0" * 32)


def _fill(bootstrap: str) -> None:
    settings = {"bootstrap.servers": bootstrap, "log_level": 0}
    admin = AdminClient(settings)
    producer = Producer(settings | {"batch.num.messages": 1, "enable.idempotence": True})
    done(admin.create_topics([NewTopic("small", 1, 1)]))
    for number in range(_END):
        producer.produce("small", b"%d" % number)
    assert producer.flush(PATIENCE) == 0
    done(admin.delete_records([TopicPartition("small", 0, _START)]))
    with closing(Consumer(settings | {"group.id": "readers"})) as consumer:
        for offset in range(_COMMITTED + 1):
            consumer.commit(offsets=[TopicPartition("small", 0, offset)], asynchronous=False)


def _readable_parts(directory: Path) -> list[bool]:
    broker = directory / FOLDER / "controller-broker-1"
    return [
        read_checkpoint(LocalStorage(), str(broker / "small-0")) is not None,
        bool(read_deadlines(LocalStorage(), [str(broker)])),
        any(CHECKPOINT_KEY in path.read_bytes() for path in broker.glob("__consumer_offsets-0/*.log")),
    ]


async def make(directory: Path) -> None:
    """Write the folder."""
    async with _cluster(directory) as cluster:
        await cluster.start()
        await asyncio.to_thread(_fill, cluster.plan.bootstrap)
        await until(lambda: _readable_parts(directory), all)
    for process in cluster.processes.values():
        process.log_path.unlink()


async def check(directory: Path) -> None:
    """The records, the log's start and the group's offset are as they were."""
    assert all(_readable_parts(directory))
    async with _cluster(directory) as cluster:
        await cluster.start()
        async with kraft.connect(cluster.plan.bootstrap) as client:
            for group, first in ((None, _START), ("readers", _COMMITTED)):
                records = client.topic("small", value=str).read(group=group, until_end=True)
                assert [int(record.value) async for record in records] == list(range(first, _END))
