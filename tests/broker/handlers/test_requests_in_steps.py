"""Long requests to a running node go in steps, take bounded memory, and outlive a reset with acks=0."""

import asyncio
import contextlib
import cProfile
import socket
import struct
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.messages import decode_response
from kafkawire.records import build_batch
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.broker.handlers.configs import describe_configs
from kraft.server.broker.handlers.records import fetch, produce
from kraft.server.stepping import scheduler
from metadata.configs.keys import resolve_topic
from metadata.records import ConfigResourceType
from tests.own_nodes import OwnNodes
from tests.waiting import until

MEMORY = 400_000
SETTINGS = {
    "queued.max.request.bytes": str(MEMORY),
    "group.initial.rebalance.delay.ms": "600000",
    "offsets.topic.num.partitions": "1",
}
BATCHES = "topic_data.partition_data"
ITEMS = 4000


@pytest.fixture
async def port(tmp_path: Path) -> AsyncIterator[int]:
    """The port of a node with the topic t0."""
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, SETTINGS)
        await nodes.start(nodes.plan.nodes)
        port = nodes.plan.nodes[0].kafka_port
        await ask(port, long_request(ApiKey.METADATA, "topics", 1, 1))
        yield port


async def exchange(port: int, frame: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(HOST, port)
    with contextlib.closing(writer):
        writer.write(frame)
        async with asyncio.timeout(20):
            return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


async def ask(port: int, frame: bytes) -> Any:
    return decode_response(*struct.unpack_from(">hh", frame, 4), await exchange(port, frame))


def batch(count: int, size: int, **options: Any) -> bytes:
    return build_batch([(int(time.time() * 1000), None, bytes(size))] * count, **options)


async def most_calls_in_a_pass(port: int, frame: bytes) -> int:
    """Count the calls of Python and built-in functions between two polls of the event loop."""
    counts = [0]

    def note(called: Any, event: str, _: object) -> None:
        if event == "call" and called.f_code.co_name == "_run_once":
            counts.append(0)
        counts[-1] += event in ("call", "c_call")

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        await exchange(port, frame)
    finally:
        sys.setprofile(before)
    return max(counts)


@pytest.mark.long
@pytest.mark.parametrize(
    ("key", "path", "version"),
    [
        (ApiKey.PRODUCE, BATCHES, 12),
        (ApiKey.FETCH, "topics.partitions", 12),
        (ApiKey.LIST_OFFSETS, "topics", None),
        (ApiKey.LIST_OFFSETS, "topics.partitions", None),
        (ApiKey.METADATA, "topics", None),
        (ApiKey.FIND_COORDINATOR, "coordinator_keys", None),
        (ApiKey.DESCRIBE_CONFIGS, "resources", None),
        (ApiKey.DELETE_RECORDS, "topics.partitions", None),
        (ApiKey.DESCRIBE_QUORUM, "topics.partitions", None),
        (ApiKey.ALTER_REPLICA_LOG_DIRS, "dirs.topics.partitions", None),
        (ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, "users", None),
    ],
)
async def test_no_pass_visits_every_item(
    port: int, monkeypatch: pytest.MonkeyPatch, key: ApiKey, path: str, version: int | None
) -> None:
    for module, name in ((scheduler, "TURN"), (scheduler, "PASS_BUDGET"), (produce, "PASS_BUDGET")):
        monkeypatch.setattr(module, name, 0.00005)
    frame = long_request(
        key,
        path,
        ITEMS,
        version,
        acks=1,
        transactional_id=None,
        session_epoch=0,
        topic_id=None,
        allow_auto_topic_creation=False,
    )
    await exchange(port, frame)  # compiles the codecs
    assert await most_calls_in_a_pass(port, frame) < ITEMS


@pytest.mark.parametrize(
    ("key", "path"),
    [(ApiKey.ELECT_LEADERS, "topic_partitions.partitions"), (ApiKey.CREATE_PARTITIONS, "topics.assignments")],
)
@pytest.mark.long
async def test_forwarded_commands_are_coded_in_steps(
    port: int, monkeypatch: pytest.MonkeyPatch, key: ApiKey, path: str
) -> None:
    for name in ("TURN", "PASS_BUDGET"):
        monkeypatch.setattr(scheduler, name, 0.00005)
    await exchange(port, frame := long_request(key, path, 2 * ITEMS))  # compiles the codecs
    assert await most_calls_in_a_pass(port, frame) < 4 * ITEMS


async def test_topics_without_overrides_share_the_work_of_describing_their_configs(port: int) -> None:
    await ask(port, long_request(ApiKey.METADATA, "topics", 20, 1))
    options = {"resource_type": ConfigResourceType.TOPIC, "configuration_keys": ["retention.ms"]}
    frame = long_request(ApiKey.DESCRIBE_CONFIGS, "resources", 20, **options)
    with cProfile.Profile() as profile:
        results = (await ask(port, frame)).results
    assert [len(each.configs) for each in results] == [1] * 20
    assert [each.callcount for each in profile.getstats() if each.code is resolve_topic.__code__] == [1]


async def test_each_entry_of_a_long_produce_and_fetch_has_its_result(port: int) -> None:
    for acks, offsets in ((-1, [*range(ITEMS)]), (7, [-1] * ITEMS)):
        frame = long_request(
            ApiKey.PRODUCE, BATCHES, ITEMS, 12, acks=acks, index=0, records=batch(1, 1), transactional_id=None
        )
        (topic,) = (await ask(port, frame)).responses
        assert [each.base_offset for each in topic.partition_responses] == offsets
    (topic,) = (await ask(port, long_request(ApiKey.FETCH, "topics.partitions", ITEMS, 12))).responses
    assert [each.high_watermark for each in topic.partitions] == [ITEMS] + [-1] * (ITEMS - 1)
    unknown = long_request(ApiKey.FETCH, "topics.partitions", ITEMS, 12, session_id=1, session_epoch=1)
    assert (await ask(port, unknown)).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


@pytest.mark.parametrize(("key", "path"), [(ApiKey.PRODUCE, BATCHES), (ApiKey.FETCH, "topics.partitions")])
async def test_a_long_request_that_is_incomplete_closes_its_connection(
    port: int, key: ApiKey, path: str
) -> None:
    payload = long_request(key, path, 5 * ITEMS, 12)[4:-9]
    with pytest.raises(asyncio.IncompleteReadError):
        await exchange(port, len(payload).to_bytes(4) + payload)


@pytest.mark.parametrize("order", ["MPMPPPP", "PMPMPPP"])
async def test_received_batches_with_acks_0_are_appended_after_a_reset(port: int, order: str) -> None:
    """The client is gone before the first Metadata response, while its first batches are still checked."""
    records = batch(100, 300, compression=Compression.GZIP)
    frames = {
        "P": long_request(ApiKey.PRODUCE, BATCHES, 1, 7, acks=0, records=records, transactional_id=None),
        "M": long_request(ApiKey.METADATA, "topics", 1, 1),
    }
    with socket.create_connection((HOST, port)) as client:
        client.sendall(b"".join(frames[kind] for kind in order))
    for offset in range(0, 500, 100):
        wait = long_request(
            ApiKey.FETCH, "topics.partitions", 1, 12, fetch_offset=offset, min_bytes=1, max_wait_ms=10_000
        )
        assert (await ask(port, wait)).responses[0].partitions[0].records, offset


async def test_a_large_waiting_join_leaves_the_request_memory_to_producers(port: int) -> None:
    async def group() -> Any:
        await ask(port, long_request(ApiKey.FIND_COORDINATOR, "coordinator_keys", 1))
        return (await ask(port, long_request(ApiKey.DESCRIBE_GROUPS, "groups", 1, 4))).groups[0]

    timeouts = {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 600_000}
    join = long_request(
        ApiKey.JOIN_GROUP, "protocols", 1, 3, member_id="", metadata=bytes(MEMORY), **timeouts
    )
    _, member = await asyncio.open_connection(HOST, port)
    with contextlib.closing(member):
        await until(group, lambda described: not described.error_code)
        member.write(join)
        await until(group, lambda described: described.members)
        large = long_request(ApiKey.PRODUCE, BATCHES, 1, 12, acks=1, records=batch(1, MEMORY))
        assert (await ask(port, large)).responses[0].partition_responses[0].base_offset == 0


async def test_described_configs_are_bounded(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(describe_configs, "MAX_RESPONSE_BYTES", 5000)
    frame = long_request(ApiKey.DESCRIBE_CONFIGS, "resources", 200, resource_type=ConfigResourceType.GROUP)
    results = (await ask(port, frame)).results
    assert len(results) == 200
    assert (results[0].error_code, results[-1].error_code) == (ErrorCode.NONE, ErrorCode.POLICY_VIOLATION)
    assert sum(len(config.name) for each in results for config in each.configs) < 5000


async def test_the_partitions_of_waiting_fetches_are_bounded(
    port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fetch, "MANY_PARTITIONS", 0)
    monkeypatch.setattr(fetch, "MAX_WAITING_PARTITIONS", 1)
    record = long_request(ApiKey.PRODUCE, BATCHES, 1, 12, acks=1, records=batch(1, 1))
    for offset in range(2):
        wait = long_request(
            ApiKey.FETCH, "topics.partitions", 1, 12, fetch_offset=offset, min_bytes=1, max_wait_ms=60_000
        )
        first, second = asyncio.as_completed([ask(port, wait), ask(port, wait)])
        assert not (await first).responses[0].partitions[0].records
        await ask(port, record)
        assert (await second).responses[0].partitions[0].records
