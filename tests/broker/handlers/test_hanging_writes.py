"""A thread's write of a large batch may outlast its request. The thread must keep the batch's bytes."""

import asyncio
import contextlib
import threading
from pathlib import Path

import pytest

from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import decode_fetch_response, encode_fetch_request
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch, check_crc, headers, records
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.broker.handlers.records.sampling import FIRST_BATCHES
from logstore.disk.storage import StorageError
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until

VERSION = 9
LARGE = 300_000


class Producer:
    """One connection that writes to the topic t."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def produce(self, index: int, value: bytes) -> int:
        """Send one record, and return the error code."""
        self.send(index, value)
        return decode_produce_response(VERSION, await self.receive()).results[0].error_code

    def send(self, index: int, value: bytes, acks: int = 1) -> None:
        part = ProducePartition("t", index, memoryview(build_batch([(1, None, value)])))
        self.writer.write(
            encode_produce_request(VERSION, 1, ProduceRequest(None, acks, 60_000, [part]), "test")
        )

    async def receive(self) -> memoryview:
        async with asyncio.timeout(PATIENCE):
            return memoryview(await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4))))


async def connect(stack: contextlib.AsyncExitStack, port: int) -> Producer:
    reader, writer = await asyncio.open_connection(HOST, port)
    stack.callback(writer.close)
    return Producer(reader, writer)


def partitions_in(directory: Path) -> list[int]:
    return sorted(int(log.name.removeprefix("t-")) for log in directory.glob("t-*"))


async def test_a_write_that_outlasts_its_failed_disk_stores_no_batch_of_another_partition(
    tmp_path: Path,
) -> None:
    good = tmp_path / "good"
    bad = tmp_path / "bad"
    is_hanging = threading.Event()
    may_go_on = threading.Event()
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"log.dirs": f"{good},{bad}"})
        await nodes.start(nodes.plan.nodes)
        stack.callback(may_go_on.set)
        async with ClusterClient(nodes.plan.bootstrap) as client:
            await Admin(client).create_topic("t", partitions=4)
        producer, other = [await connect(stack, nodes.plan.nodes[0].kafka_port) for _ in range(2)]
        for index in range(4):
            await until(lambda index=index: other.produce(index, b"first"), lambda code: code == 0)
        (healthy, _) = partitions_in(good)
        (hanging, failing) = partitions_in(bad)

        def before_write(path: str) -> None:
            if f"/t-{failing}/" in path:
                raise StorageError(path, "Input/output error")
            if f"/t-{hanging}/" in path:
                is_hanging.set()
                may_go_on.wait()

        nodes.disks[1].before_write = before_write
        waiting = asyncio.create_task(producer.produce(hanging, b"a" * LARGE))
        await until(is_hanging.is_set)
        assert await other.produce(failing, b"small") == ErrorCode.KAFKA_STORAGE_ERROR
        assert await waiting != ErrorCode.NONE
        assert await producer.produce(healthy, b"b" * LARGE) == ErrorCode.NONE
        may_go_on.set()
        (segment,) = (bad / f"t-{hanging}").glob("*.log")
        await until(lambda: segment.stat().st_size > LARGE)
        stored = segment.read_bytes()
    assert (b"a" * LARGE in stored, b"b" * 100 in stored) == (True, False)


@pytest.mark.parametrize("acks", [0, 1])
async def test_later_batches_queue_behind_a_write_and_other_requests_wait(tmp_path: Path, acks: int) -> None:
    data = tmp_path / "data"
    may_go_on = threading.Event()
    values = [bytes([number]) * (10 if number == 7 else LARGE + number) for number in range(30)]
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"log.dirs": str(data)})
        await nodes.start(nodes.plan.nodes)
        stack.callback(may_go_on.set)
        async with ClusterClient(nodes.plan.bootstrap) as client:
            await Admin(client).create_topic("t", partitions=2)
        producer = await connect(stack, nodes.plan.nodes[0].kafka_port)
        for index in range(2):
            await until(lambda index=index: producer.produce(index, b"first"), lambda code: code == 0)
        for _ in range(FIRST_BATCHES):  # a sampled batch would be decoded in steps, and hold the connection
            await producer.produce(1, b"first")
        (hanging,), (healthy,) = ((data / f"t-{index}").glob("*.log") for index in range(2))
        nodes.disks[1].before_write = lambda path: "/t-0/" in path and may_go_on.wait()

        for number, value in enumerate(values):
            producer.send(0, value, acks)
            if number == 2:
                producer.send(1, b"behind three batches", acks)
        fetch = FetchRequest(-1, 0, 0, 1, 0, 0, -1, [FetchPartition("t", 0, -1, 0, -1, -1, 1)], [], "")
        producer.writer.write(encode_fetch_request(12, 1, fetch))
        await until(lambda: b"behind three batches" in healthy.read_bytes())
        may_go_on.set()
        if acks:
            for offset in (1, 2, 3, 1 + FIRST_BATCHES, *range(4, len(values) + 1)):
                assert (
                    decode_produce_response(VERSION, await producer.receive()).results[0].base_offset
                    == offset
                )
        (fetched,) = decode_fetch_response(12, await producer.receive()).results
        assert fetched.high_watermark == 1 + len(values)
        stored = hanging.read_bytes()
    assert all(check_crc(stored, *each) for each in headers(stored))
    assert [next(records(stored, position)).value for position, _ in headers(stored)] == [b"first", *values]


async def test_a_larger_request_that_arrives_with_a_batch_leaves_that_batch_intact(tmp_path: Path) -> None:
    data = tmp_path / "data"
    may_go_on = threading.Event()
    values = [b"a" * LARGE, b"b" * 3 * LARGE]
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"log.dirs": str(data)})
        await nodes.start(nodes.plan.nodes)
        stack.callback(may_go_on.set)
        async with ClusterClient(nodes.plan.bootstrap) as client:
            await Admin(client).create_topic("t", partitions=2)
        producer = await connect(stack, nodes.plan.nodes[0].kafka_port)
        for index in range(2):
            await until(lambda index=index: producer.produce(index, b"first"), lambda code: code == 0)
        for _ in range(FIRST_BATCHES + 10):  # enlarges the buffers, so that one read gets more than a batch
            await producer.produce(0, bytes(LARGE + LARGE // 2))
        (hanging,), (healthy,) = ((data / f"t-{index}").glob("*.log") for index in range(2))
        size_before = healthy.stat().st_size
        nodes.disks[1].before_write = lambda path: "/t-0/" in path and may_go_on.wait()

        for index, value in enumerate(values):
            producer.send(index, value)
        await until(lambda: healthy.stat().st_size > size_before)
        may_go_on.set()
        for _ in values:
            assert not decode_produce_response(VERSION, await producer.receive()).results[0].error_code
        is_intact = values[0] in hanging.read_bytes()
    assert is_intact
