"""Bit rot on a real broker's disk while the broker is down."""

import asyncio
import os
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from kafkawire.errors import ErrorCode
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer

pytestmark = [
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]

SEGMENT_BYTES = 1 << 20
"""The minimum segment size of a topic."""
PREFERRED = 0
RECORDS = 4000
AT_ONCE = 100


def segments(cluster: Any, broker: int, topic: str) -> list[Path]:
    """The files of partition 0, the oldest first."""
    (name,) = [node.name for node in cluster.nodes.plan.nodes if node.node_id == broker]
    return sorted((cluster.nodes.plan.directory / name).rglob(f"{topic}-0/*.log"))


def rot(path: Path, rng: random.Random) -> None:
    """Flip one bit somewhere in the middle of a file."""
    position = rng.randrange(1000, path.stat().st_size - 1000)
    with path.open("r+b") as file:
        (byte,) = os.pread(file.fileno(), 1, position)
        os.pwrite(file.fileno(), bytes([byte ^ 1 << rng.randrange(8)]), position)


async def lead_by_preference(cluster: Any, topic: str) -> None:
    """Let the first replica lead."""

    async def elected() -> bool:
        return await cluster.elect(topic, PREFERRED) in (ErrorCode.NONE, ErrorCode.ELECTION_NOT_NEEDED)

    await cluster.until(elected)


async def fill(cluster: Any, topic: str) -> list[bytes]:
    """Write some segments; returns the values in order."""
    values = [b"%09d" % number + bytes(1000) for number in range(RECORDS)]
    async with ClusterClient(cluster.bootstrap) as client, IdempotentProducer(client) as producer:
        for start in range(0, RECORDS, AT_ONCE):
            chunk = values[start : start + AT_ONCE]
            await asyncio.gather(*[await producer.send(topic, value, partition=0) for value in chunk])
    return values


async def test_a_leader_gets_what_its_disk_has_damaged_from_its_followers(
    cluster: Any, read_back: Callable[..., Any]
) -> None:
    topic = await cluster.create_topic(1, **{"segment.bytes": str(SEGMENT_BYTES)})
    values = await fill(cluster, topic)
    broker = (await cluster.topic(topic)).partitions[0].replicas[0]
    process = cluster.nodes.processes[broker]
    assert await process.terminate() == 0
    rotten = [path for path in segments(cluster, broker, topic) if path.stat().st_size > SEGMENT_BYTES // 2]
    assert len(rotten) > 2
    rng = random.Random(5)
    for path in rotten:
        rot(path, rng)
    seen = process.log_path.stat().st_size
    await process.start()
    await cluster.until_in_sync(topic)
    await lead_by_preference(cluster, topic)
    assert [record.value for _, record in await read_back(cluster.bootstrap, topic, 1)] == values

    async def repaired() -> bool:
        output = process.log_path.read_text()[seen:]
        return output.count(f"log.repaired topic={topic} partition=0") == len(rotten)

    await cluster.until(repaired)

    async def leads_through_a_read() -> bool:
        """A handover that began before the last repair may still end. A damaged log would begin another."""
        await lead_by_preference(cluster, topic)
        has_led = await cluster.leader(topic) == broker
        assert [record.value for _, record in await read_back(cluster.bootstrap, topic, 1)] == values
        return has_led and await cluster.leader(topic) == broker

    await cluster.until(leads_through_a_read)
