"""A node with nothing in the page cache: hanging reads and long waits."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker import broker
from kraft.server.broker.disks.watched_loads import WatchedLoads
from kraft.server.broker.handlers.records import fetch, fetch_loads
from kraft.server.stepping import loading
from logstore.disk.page_cache import CachedFile, PageCache
from logstore.log import Log, LogSlice
from tests.broker.handlers.test_requests_in_steps import BATCHES, ask, batch
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until

RECORDS = batch(1, 1000)


class ColdNode(PageCache):
    """A node's port, and its cache, which keeps nothing. Threads read only while `is_free` is set."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.is_free = threading.Event()
        self.is_free.set()
        self.is_asked = False

    def has(self, file: CachedFile, position: int, size: int) -> bool:
        if threading.current_thread().name.startswith("read "):
            self.is_asked = True
            self.is_free.wait(PATIENCE)
        return False


@pytest.fixture(autouse=True)
def nothing_is_fresh(monkeypatch: pytest.MonkeyPatch) -> None:
    read = Log.read_at_hand

    def aged(log: Log, *arguments: int) -> LogSlice:
        log.integrity.end_freshness()
        return read(log, *arguments)

    monkeypatch.setattr(Log, "read_at_hand", aged)
    for name in ("WAIT_WITH_RECORDS", "WAIT_WITHOUT_RECORDS"):
        monkeypatch.setattr(fetch_loads, name, 2 * PATIENCE)


@contextlib.asynccontextmanager
async def cold_node(directory: Path) -> AsyncIterator[ColdNode]:
    """The node has one partition with one batch."""
    produce = long_request(ApiKey.PRODUCE, BATCHES, 1, 12, acks=1, records=RECORDS, transactional_id=None)
    async with contextlib.AsyncExitStack() as stack, asyncio.timeout(PATIENCE):
        nodes = OwnNodes(plan_cluster(1, 1, directory), stack, directory)
        await nodes.start(nodes.plan.nodes)
        node = ColdNode(nodes.plan.nodes[0].kafka_port)
        nodes.disks[1].cache = node
        stack.callback(node.is_free.set)
        metadata = long_request(ApiKey.METADATA, "topics", 1, 1)
        await until(lambda: ask(node.port, metadata), lambda got: got.topics[0].partitions)
        await ask(node.port, produce)
        yield node


def fetch_of(**fields: int) -> bytes:
    limits = {"max_bytes": 1 << 22, "partition_max_bytes": 1 << 20}
    return long_request(ApiKey.FETCH, "topics.partitions", 1, 12, fetch_offset=0, **limits, **fields)


@pytest.mark.parametrize(
    "frame",
    [fetch_of(), long_request(ApiKey.LIST_OFFSETS, "topics.partitions", 1, 5, timestamp=1, replica_id=-1)],
    ids=["fetch", "search"],
)
async def test_the_stall_detector_watches_any_load(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, frame: bytes
) -> None:
    detectors = []
    monkeypatch.setattr(
        broker, "WatchedLoads", lambda stalls: detectors.append(stalls) or WatchedLoads(stalls)
    )
    async with cold_node(tmp_path) as node:
        node.is_free.clear()
        asking = asyncio.create_task(ask(node.port, frame))
        await until(lambda: node.is_asked)
        assert detectors[0]._in_flight
        node.is_free.set()
        await asking
        await until(lambda: not detectors[0]._in_flight)


async def test_a_long_fetch_waits_anew_for_the_loads_of_its_second_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    respond = fetch._DelayedFetch._respond
    aged = []

    def after_a_long_wait(delayed: fetch._DelayedFetch) -> None:
        if not aged:
            aged.append(delayed)
            delayed._began -= 2 * fetch.MAX_RESULT_AGE
            delayed._loads._waited = fetch_loads.WAIT_WITHOUT_RECORDS
            for load in list(loading._kept):
                loading._discard(load)
        respond(delayed)

    monkeypatch.setattr(fetch._DelayedFetch, "_respond", after_a_long_wait)
    async with cold_node(tmp_path) as node:
        response = await ask(node.port, fetch_of(min_bytes=1 << 20, max_wait_ms=1))
    assert len(response.responses[0].partitions[0].records) == len(RECORDS)
