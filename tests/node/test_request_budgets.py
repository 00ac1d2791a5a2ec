"""The frequent requests stay within a budget of Python's work. Counts repeat where times do not.

A change that needs more must raise a budget, and so shows its cost. `pytest -s` prints the counts.
"""

import asyncio
import contextlib
import math
import sys
import sysconfig
from itertools import count
from pathlib import Path
from typing import NamedTuple

import pytest

from kafkawire.apis import ApiKey
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import decode_fetch_response, encode_fetch_request
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.kernels import IS_COMPILED
from kafkawire.messages import decode_response, encode_request, request_class
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.broker.coordination import host
from kraft.server.broker.disks import stalls
from kraft.server.broker.handlers.records import fetch, produce
from kraft.server.stepping import scheduler
from tests.own_nodes import OwnNodes
from tests.waiting import until

pytestmark = [
    pytest.mark.skipif(not IS_COMPILED, reason="uncompiled kernels run as bytecode"),
    pytest.mark.skipif(sys.version_info[:2] != (3, 14), reason="each Python has other bytecodes"),
]

REPEATS = 30
NOT_COUNTED = (sysconfig.get_path("stdlib"), str(Path(__file__).parents[1]))
"""The tests, and the standard library, whose event loop nodes replace with uvloop."""
REQUEST_FILES = (
    "broker/network/connection.py",
    "broker/coordination/host.py",
    "broker/transactions/markers.py",
    "broker/transactions/marker_delivery.py",
    "broker/handlers/records/fetch.py",
)
"""A callback of the event loop works for a request if it enters one of these. Periodic work does not."""


class Work(NamedTuple):
    calls: float
    bytecodes: float


class WorkMeter:
    """Counts the work of the callbacks that serve requests."""

    def __init__(self) -> None:
        self.calls = 0
        self.bytecodes = 0
        self._root = None

    def enter(self, frame, _event, _argument):
        file = frame.f_code.co_filename
        if file.startswith(NOT_COUNTED):
            return None
        if self._root is None:
            self._root = frame
            self._calls = 0
            self._bytecodes = 0
            self._serves_request = False
        self._calls += 1
        self._serves_request = self._serves_request or file.endswith(REQUEST_FILES)
        frame.f_trace_opcodes = True
        frame.f_trace_lines = False
        return self._step

    def _step(self, frame, event, _argument):
        self._bytecodes += event == "opcode"
        if event == "return" and frame is self._root:
            self._root = None
            if self._serves_request:
                self.calls += self._calls
                self.bytecodes += self._bytecodes
        return self._step


async def let_the_broker_finish():
    """The bytes of a loopback socket arrive at once, so a few passes of the event loop are enough."""
    for _ in range(15):
        await asyncio.sleep(0)


async def work_of(operation):
    """The mean work of one operation."""
    for _ in range(3):
        await operation()
    await let_the_broker_finish()
    meter = WorkMeter()
    before = sys.gettrace()
    sys.settrace(meter.enter)
    try:
        for _ in range(REPEATS):
            await operation()
            await let_the_broker_finish()
    finally:
        sys.settrace(before)
    return Work(meter.calls / REPEATS, meter.bytecodes / REPEATS)


class Client:
    """One connection, with the versions that librdkafka sends."""

    def __init__(self, reader, writer):
        self._reader = reader
        self._writer = writer

    async def _exchange(self, frame):
        self._writer.write(frame)
        size = int.from_bytes(await self._reader.readexactly(4))
        return memoryview(await self._reader.readexactly(size))

    async def call(self, api, version, **fields):
        frame = encode_request(api, version, 1, request_class(api)(**fields), "test")
        return decode_response(api, version, await self._exchange(frame))

    async def produce(self, partition, value, transactional_id=None, **producer):
        batch = build_batch([(-1, None, value)], transactional=transactional_id is not None, **producer)
        request = ProduceRequest(transactional_id, -1, 60_000, [ProducePartition("t", partition, batch)])
        response = decode_produce_response(10, await self._exchange(encode_produce_request(10, 1, request)))
        assert not response.results[0].error_code

    async def fetch(self, offset):
        wanted = [FetchPartition("t", 0, -1, offset, -1, -1, 10**6)]
        request = FetchRequest(-1, 60_000, 1, 10**6, 0, 0, -1, wanted, [], "")
        response = decode_fetch_response(12, await self._exchange(encode_fetch_request(12, 1, request)))
        assert response.results[0].records.size


@pytest.fixture
async def connect(tmp_path, monkeypatch):
    """Opens a connection to a node with the topic `t`. Tracing is slow, which must not change the paths."""
    for module, name in ((scheduler, "TURN"), (scheduler, "PASS_BUDGET"), (produce, "PASS_BUDGET")):
        monkeypatch.setattr(module, name, 3600)
    monkeypatch.setattr(host, "UNAWAITED_DELAY", 3600)
    monkeypatch.setattr(stalls, "SLOW_FOR", -math.inf)
    monkeypatch.setattr(fetch, "MAX_RESULT_AGE", math.inf)
    monkeypatch.setattr("kraft.server.system.loop_load.LoopLoad.is_busy", lambda _: False)
    settings = {
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
        "broker.session.timeout.ms": "120000",
    }
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, settings)
        await nodes.start(nodes.plan.nodes)
        async with ClusterClient(nodes.plan.bootstrap) as cluster:
            await Admin(cluster).create_topic("t", partitions=10, replication_factor=1)
            await cluster.leader("t", 9)

        async def connect():
            reader, writer = await asyncio.open_connection(HOST, nodes.plan.nodes[0].kafka_port)
            stack.callback(writer.close)
            return Client(reader, writer)

        yield connect


def records_of(size):
    async def prepare(connect):
        client = await connect()
        sequences = count()
        producer = (await client.call(ApiKey.INIT_PRODUCER_ID, 4, transactional_id=None)).producer_id
        return lambda: client.produce(
            0, bytes(size), producer_id=producer, producer_epoch=0, base_sequence=next(sequences)
        )

    return prepare


def readers(number):
    async def prepare(connect):
        send = await records_of(100)(connect)
        offsets = count()
        clients = [await connect() for _ in range(number)]

        async def send_and_read():
            offset = next(offsets)
            fetches = asyncio.gather(*(each.fetch(offset) for each in clients))
            await let_the_broker_finish()
            await send()
            await fetches

        return send_and_read

    return prepare


async def commits(connect):
    client = await connect()
    offsets = count()
    make = request_class(ApiKey.OFFSET_COMMIT).OffsetCommitRequestTopic
    await client.call(ApiKey.FIND_COORDINATOR, 2, key="g")

    async def commit():
        offset = next(offsets)
        partitions = [make.OffsetCommitRequestPartition(index, offset) for index in range(10)]
        topics = [make(name="t", partitions=partitions)]
        response = await client.call(ApiKey.OFFSET_COMMIT, 9, group_id="g", topics=topics)
        return response.topics[0].partitions[0].error_code

    async def commit_successfully():
        assert not await commit()

    await until(commit, lambda code: not code)
    return commit_successfully


async def transactions(connect):
    client = await connect()
    sequences = count()
    topic = request_class(ApiKey.ADD_PARTITIONS_TO_TXN).AddPartitionsToTxnTopic("t", [0, 1])
    await client.call(ApiKey.FIND_COORDINATOR, 2, key="x", key_type=1)
    begun = await until(
        lambda: client.call(ApiKey.INIT_PRODUCER_ID, 4, transactional_id="x", transaction_timeout_ms=600_000),
        lambda response: not response.error_code,
    )
    producer = {"producer_id": begun.producer_id, "producer_epoch": begun.producer_epoch}

    async def transact():
        added = {"transactional_id": "x", "topics": [topic], **producer}
        await client.call(
            ApiKey.ADD_PARTITIONS_TO_TXN, 0, **{f"v3_and_below_{name}": it for name, it in added.items()}
        )
        sequence = next(sequences)
        for partition in (0, 1):
            await client.produce(partition, bytes(100), "x", base_sequence=sequence, **producer)
        ended = await client.call(ApiKey.END_TXN, 1, transactional_id="x", committed=True, **producer)
        assert not ended.error_code

    return transact


BUDGETS = {
    "a small record": (records_of(100), Work(106, 3100)),
    "a record with one reader": (readers(1), Work(270, 7750)),
    "a record with ten readers": (readers(10), Work(750, 21_300)),
    "a commit of ten offsets": (commits, Work(178, 4820)),
    "a transaction of two records": (transactions, Work(1080, 25_900)),
}
"""About a twentieth above the counts."""


@pytest.mark.parametrize("name", BUDGETS)
async def test_an_operation_keeps_its_budget(connect, name):
    prepare, budget = BUDGETS[name]
    work = await work_of(await prepare(connect))
    print(f"{name}: {work.calls:.0f} calls, {work.bytecodes:.0f} bytecodes")
    assert work.calls <= budget.calls
    assert work.bytecodes <= budget.bytecodes
    assert work.bytecodes >= 0.8 * budget.bytecodes, "lower the budget, so that it keeps the gain"
