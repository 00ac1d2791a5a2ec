"""A node whose disk is slow for one partition, over real sockets."""

import asyncio
import contextlib
import threading
from pathlib import Path

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.handlers.records import fetch_loads
from logstore.disk.page_cache import CachedFile, PageCache
from logstore.recovery.integrity import Integrity
from tests.broker.handlers.test_requests_in_steps import BATCHES, ask, batch
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until


class SlowCache(PageCache):
    """Lacks partition 0 for good, as a file system without a page cache does. Loads wait for `is_free`."""

    def __init__(self) -> None:
        self.is_free = threading.Event()

    def has(self, file: CachedFile, position: int, size: int) -> bool:
        return "-0/" not in file.path

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes:
        self.is_free.wait(PATIENCE)
        return file.read_at(position, size)


async def test_only_the_reader_of_cold_records_waits_for_the_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    aged: list[int] = []

    def age_the_first_partition(integrity: Integrity) -> None:
        if integrity._content.directory.endswith("-0"):
            integrity.end_freshness()
            aged.append(integrity.fresh_from)

    def fetch(count: int, min_bytes: int = 1) -> bytes:
        limits = {"max_bytes": 1 << 22, "partition_max_bytes": 400_000, "max_wait_ms": 0}
        limits["min_bytes"] = min_bytes
        return long_request(ApiKey.FETCH, "topics.partitions", count, 12, fetch_offset=0, **limits)

    monkeypatch.setattr(Integrity, "age", age_the_first_partition)
    for name in ("WAIT_WITH_RECORDS", "WAIT_WITHOUT_RECORDS"):
        monkeypatch.setattr(fetch_loads, name, 2 * PATIENCE)
    records = batch(1, 300_000)
    cache = SlowCache()
    produce = long_request(ApiKey.PRODUCE, BATCHES, 2, 12, acks=1, records=records, transactional_id=None)
    async with contextlib.AsyncExitStack() as stack, asyncio.timeout(PATIENCE):
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"num.partitions": "2"})
        await nodes.start(nodes.plan.nodes)
        stack.callback(cache.is_free.set)
        (node,) = nodes.plan.nodes
        await ask(node.kafka_port, long_request(ApiKey.METADATA, "topics", 1, 1))
        await ask(node.kafka_port, produce)
        await until(lambda: aged, any)
        nodes.disks[node.node_id].cache = cache
        cold = asyncio.create_task(ask(node.kafka_port, fetch(1)))
        single_look = asyncio.create_task(ask(node.kafka_port, fetch(3, min_bytes=0)))
        mixed = (await ask(node.kafka_port, fetch(2))).responses[0].partitions
        assert [(each.error_code, len(each.records)) for each in mixed] == [(0, 0), (0, len(records))]
        assert not cold.done()
        cache.is_free.set()
        assert (await cold).responses[0].partitions[0].records == mixed[1].records
        looked_at = (await single_look).responses[0].partitions
        assert [len(each.records or b"") for each in looked_at] == [len(records), len(records), 0]
