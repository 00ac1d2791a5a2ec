"""Fetches of few partitions go in steps when their reads are slow, as they are after a restart."""

import asyncio
import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.handlers.records.client_reads import ClientReads
from tests.broker.handlers.test_requests_in_steps import BATCHES, ask, batch
from tests.own_nodes import OwnNodes, ShiftedClock

READ_TAKES = 0.002


@contextlib.contextmanager
def slow_reads(clock: ShiftedClock) -> Iterator[list[int]]:
    """Advance the clock for each read that finds records. Yields their number in each pass of the loop."""
    counts = [0]

    def note(called: Any, event: str, result: Any) -> None:
        if event == "call" and called.f_code.co_name == "_run_once":
            counts.append(0)
        elif event == "return" and called.f_code is ClientReads.read.__code__ and result.records.size:
            clock.ahead += READ_TAKES
            counts[-1] += 1

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        yield counts
    finally:
        sys.setprofile(before)


@pytest.mark.parametrize("batches", [1, 2], ids=["at once", "after a wait"])
@pytest.mark.parametrize(("consumers", "count"), [(1, 24), (20, 1), (20, 6)])
async def test_slow_reads_are_spread_over_passes_of_the_loop(
    tmp_path: Path, batches: int, consumers: int, count: int
) -> None:
    records = batch(1, 1)
    size = batches * len(records)
    produce = long_request(ApiKey.PRODUCE, BATCHES, count, 12, acks=1, records=records, transactional_id=None)
    limits = {"min_bytes": count * size, "max_bytes": 1 << 20, "partition_max_bytes": 1 << 20}
    fetch = long_request(
        ApiKey.FETCH, "topics.partitions", count, 12, fetch_offset=0, max_wait_ms=60_000, **limits
    )
    async with contextlib.AsyncExitStack() as stack, asyncio.timeout(20):
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"num.partitions": str(count)})
        await nodes.start(nodes.plan.nodes)
        (node,) = nodes.plan.nodes
        await ask(node.kafka_port, long_request(ApiKey.METADATA, "topics", 1, 1))
        await ask(node.kafka_port, produce)
        with slow_reads(nodes.disks[node.node_id].clock) as counts:
            fetches = asyncio.gather(*(ask(node.kafka_port, fetch) for _ in range(consumers)))
            if batches == 2:
                while sum(counts) < consumers:  # noqa: ASYNC110 - polls each pass
                    await asyncio.sleep(0)
                await ask(node.kafka_port, produce)
            responses = await fetches
    for response in responses:
        (topic,) = response.responses
        assert [len(each.records) for each in topic.partitions] == [size] * count
    assert max(counts) * READ_TAKES < 0.02
    assert sum(counts) <= batches * count * consumers
