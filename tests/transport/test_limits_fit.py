"""The transport carries the largest sizes that the config key tables allow."""

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.fetch import MAX_PARTITIONS as MAX_FETCHED
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.produce import MAX_PARTITIONS as MAX_PRODUCED
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.process.clock import SystemClock
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.broker.replication.fetch_streams import STREAM
from kraft.server.controller.endpoints import FEED_ITEM
from kraft.server.node import MAX_METADATA_BATCH
from kraft.server.quorum.config import MAX_CARRIED_BYTES
from kraft.server.transport import DEFAULT_LIMITS
from logstore.config import LogConfig
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS
from metadata.configs.types import Between, ConfigKey, ConfigType
from metadata.controller.decision import MAX_ITEMS
from metadata.image import PartitionImage
from replication.fetches.fetch_messages import FetchFrom, StreamFetch, decode_reply, encode_fetch
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.applied_metadata import applied_everywhere
from tests.own_nodes import OwnNodes
from tests.waiting import until

INT_MAX = 2**31 - 1
CARRIED = re.compile(r"(?!queued\.)(.*\.)?(message|request|fetch|response)\.(.*\.)?bytes")
"""Config keys that limit the size of data sent between nodes."""
KEY = (bytes(16), 0)
NOW_MS = 1_700_000_000_000
TIMEOUT = 60.0
HEADROOM = 64 * 1024


def largest(key: ConfigKey) -> int:
    """The largest value that the key accepts."""
    assert key.type is ConfigType.INT, key.name
    high = key.limits.high if isinstance(key.limits, Between) else None
    return INT_MAX if high is None else min(INT_MAX, int(high))


CARRIED_KEYS = [key for key in (*BROKER_KEYS.values(), *TOPIC_KEYS.values()) if CARRIED.fullmatch(key.name)]


def test_the_tables_have_the_keys_that_matter() -> None:
    names = {key.name for key in CARRIED_KEYS}
    assert names >= {
        *("max.message.bytes", "replica.fetch.max.bytes", "replica.fetch.response.max.bytes"),
        *("socket.request.max.bytes", "fetch.max.bytes"),
    }


@pytest.mark.parametrize("key", CARRIED_KEYS, ids=lambda key: str(key.name))
def test_a_message_can_carry_what_a_key_allows(key: ConfigKey) -> None:
    assert largest(key) <= DEFAULT_LIMITS.max_payload
    assert largest(key) <= DEFAULT_LIMITS.max_header


def test_what_goes_whole_fits_into_a_frame() -> None:
    assert DEFAULT_LIMITS.max_frame >= MAX_CARRIED_BYTES + HEADROOM
    assert DEFAULT_LIMITS.max_frame >= FEED_ITEM + MAX_METADATA_BATCH + HEADROOM
    assert DEFAULT_LIMITS.whole <= DEFAULT_LIMITS.max_frame
    assert DEFAULT_LIMITS.part + HEADROOM <= DEFAULT_LIMITS.max_frame


class Leading:
    """A broker that leads one partition, with its log on a real disk."""

    def __init__(self, directory: Path) -> None:
        storage = LocalStorage()
        config = LogConfig(max_message_bytes=INT_MAX)
        (directory / "leader").mkdir()
        log = Log.open(storage, str(directory / "leader"), config, now_ms=NOW_MS)
        self.partition = LocalReplica("t", KEY, log, 7, ReplicationSettings(), PendingWork(lambda: None))
        self.partition.update(PartitionImage((7, 3), (7, 3), 7, 0, 0), lambda broker_id: 0, 0.0)
        self.server = FetchServer(self, SystemClock(), 1, pytest.fail, lambda _: None)  # type: ignore[arg-type]

    def up_to_date(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partition if key == KEY else None


async def test_the_largest_record_that_a_client_can_send_is_replicated(loopback: Any, tmp_path: Path) -> None:
    size = BROKER_KEYS["socket.request.max.bytes"].default
    assert isinstance(size, int)
    leading = Leading(tmp_path)
    batch = build_batch([(NOW_MS, None, bytes(size - 1000))])
    leading.partition.append(memoryview(bytearray(batch)), 1, 0.0, NOW_MS)
    server = loopback.server()
    leading.server.register(server.handlers)
    peer = await loopback.connect(await server.start("127.0.0.1", 0))

    request = StreamFetch(3, 0, 0, 1, 0, 1 << 20, [FetchFrom(*KEY, 0, 0, -1, 0)], [], (), 1 << 20)
    replies = asyncio.Queue[Any]()
    peer.open_channel(STREAM, replies.put_nowait, replies.put_nowait).send(encode_fetch(request))
    answer = await asyncio.wait_for(replies.get(), loopback.timeout)
    assert not isinstance(answer, Exception)
    reply, records = decode_reply(answer)
    (fetched,) = reply.partitions
    assert fetched.size == len(batch) == len(records)
    (tmp_path / "follower").mkdir()
    config = LogConfig(max_message_bytes=INT_MAX)
    copy = Log.open(LocalStorage(), str(tmp_path / "follower"), config, now_ms=NOW_MS)
    assert copy.append_as_follower(records).last_offset == 0
    assert loopback.bugs == []


def smallest(key: ConfigKey) -> int:
    """The smallest size that the key accepts."""
    return int(key.limits.low or 0) if isinstance(key.limits, Between) else 0


def fetch_of(partitions: int) -> FetchRequest:
    """A fetch of everything in the first partitions of t."""
    wanted = [FetchPartition("t", index, -1, 0, -1, -1, INT_MAX) for index in range(partitions)]
    return FetchRequest(-1, 0, 1, INT_MAX, 0, 0, -1, wanted, [], "")


@asynccontextmanager
async def two_brokers(directory: Path, settings: dict[str, str]) -> AsyncIterator[tuple[ClusterClient, int]]:
    """A client of a cluster with the replicated topic t, and the topic's leader."""
    # All nodes share this event loop with the client, whose large requests hold it.
    settings = settings | {"broker.session.timeout.ms": "60000"}
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 2, directory), stack, directory, settings)
        await nodes.start(nodes.plan.nodes)
        async with ClusterClient(nodes.plan.bootstrap) as client:
            await Admin(client).create_topic("t", partitions=1, replication_factor=2)
            await applied_everywhere(nodes.plan.nodes)
            leader = (await client.leader("t", 0)).node_id
            fetch = partial(client.call, leader, ApiKey.FETCH, fetch_of(1), TIMEOUT)
            await until(fetch, lambda response: not response.results[0].error_code)  # the log is open
            yield client, leader


@pytest.mark.parametrize("fetch_size", [smallest, largest])
async def test_a_record_passes_a_cluster_with_extreme_sizes(
    tmp_path: Path, fetch_size: Callable[[ConfigKey], int]
) -> None:
    settings = {
        key.name: str(fetch_size(key) if "fetch" in key.name else largest(key))
        for key in CARRIED_KEYS
        if key.name in BROKER_KEYS
    }
    batch = build_batch([(SystemClock().wall_ms(), None, bytes(DEFAULT_LIMITS.max_frame + 1))])
    produce = ProduceRequest(None, -1, INT_MAX, [ProducePartition("t", 0, memoryview(batch))])
    fetch = fetch_of(1)._replace(max_wait_ms=INT_MAX)
    async with two_brokers(tmp_path, settings) as (client, leader):
        (produced,) = (await client.call(leader, ApiKey.PRODUCE, produce, TIMEOUT)).results
        assert produced.error_code == 0
        (fetched,) = (await client.call(leader, ApiKey.FETCH, fetch, TIMEOUT)).results
        assert fetched.records.size == len(batch)


@pytest.mark.long
async def test_the_longest_lists_pass_a_cluster(tmp_path: Path) -> None:
    topics = [
        CreateTopicsRequest.CreatableTopic(name=f"{number:0249}", num_partitions=1, replication_factor=1)
        for number in range(MAX_ITEMS)
    ]
    create = CreateTopicsRequest(topics=topics, timeout_ms=60_000, validate_only=True)
    parts = [ProducePartition("t", index, None) for index in range(MAX_PRODUCED)]
    fetch = fetch_of(MAX_FETCHED)
    async with two_brokers(tmp_path, {}) as (client, leader):
        created = await client.call(leader, ApiKey.CREATE_TOPICS, create, TIMEOUT)
        assert [each.error_code for each in created.topics] == [0] * len(topics)
        produced = await client.call(leader, ApiKey.PRODUCE, ProduceRequest(None, -1, 0, parts), TIMEOUT)
        assert len(produced.results) == MAX_PRODUCED
        assert len((await client.call(leader, ApiKey.FETCH, fetch, TIMEOUT)).results) == MAX_FETCHED
