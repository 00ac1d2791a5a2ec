"""A log that cannot grow: the client gets an error, the node exits with one line, and no record is lost.

The process has a file size limit, which no deletion lifts. `tests/cluster/test_full_disks.py` has full disks.
"""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import Consumer, TopicPartition
from kraft.launch.children import limit_files
from kraft.launch.local_cluster import LocalCluster, plan_cluster

TOPIC = "filling"


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[LocalCluster]:
    async with LocalCluster(plan_cluster(1, 1, tmp_path)) as cluster:
        await cluster.start()
        yield cluster


async def produce(client: ClusterClient, number: int) -> ErrorCode | None:
    """Produce one batch of 1,000 bytes; None if the connection was lost."""
    batch = build_batch([(0, b"%d" % number, bytes(1000))])
    request = ProduceRequest(None, -1, 5000, [ProducePartition(TOPIC, 0, memoryview(batch))])
    try:
        (result,) = (await client.call(1, ApiKey.PRODUCE, request, 5.0)).results
    except CONNECTION_FAILURES:
        return None
    return ErrorCode(result.error_code)


@pytest.mark.linux
async def test_nothing_acknowledged_is_lost_when_the_disk_is_full(nodes: LocalCluster) -> None:
    process = nodes.processes[1]
    async with ClusterClient(nodes.plan.bootstrap) as client:
        await Admin(client).create_topic(TOPIC, partitions=1, replication_factor=1)
        await client.refresh([TOPIC])
        acknowledged = 0
        outcome: ErrorCode | None = ErrorCode.NONE
        while outcome is ErrorCode.NONE and acknowledged < 300:
            if acknowledged == 50:
                limit_files(process.pid, 100_000)
            outcome = await produce(client, acknowledged)
            acknowledged += outcome is ErrorCode.NONE
    assert 50 < acknowledged < 100
    assert outcome is ErrorCode.KAFKA_STORAGE_ERROR
    assert await process.wait() == 1
    said = process.log_path.read_text()
    assert "Traceback" not in said
    (line,) = [line for line in said.splitlines() if line.startswith("error: ")]
    assert f"{TOPIC}-0" in line
    assert "File too large" in line

    await process.start()
    async with ClusterClient(nodes.plan.bootstrap) as client, Consumer(client) as consumer:
        partition = TopicPartition(TOPIC, 0)
        consumer.assign({partition: 0})
        await client.refresh([TOPIC])
        keys: list[bytes | None] = []
        while len(keys) < acknowledged:
            for fetched in await consumer.poll():
                keys += [record.key for record in fetched.records]
        assert keys == [b"%d" % number for number in range(acknowledged)]
        assert await produce(client, acknowledged) is ErrorCode.NONE
