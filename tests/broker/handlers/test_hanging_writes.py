"""A thread's write of a large batch may outlast its request. The thread must keep the batch's bytes."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from pathlib import Path

from kafkawire.errors import ErrorCode
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, plan_cluster
from logstore.disk.storage import StorageError
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until

VERSION = 9
LARGE = 300_000


class Producer:
    """One connection that writes to the topic t."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def produce(self, index: int, value: bytes) -> int:
        """Send one record, and return the error code."""
        part = ProducePartition("t", index, memoryview(build_batch([(1, None, value)])))
        self.writer.write(encode_produce_request(VERSION, 1, ProduceRequest(None, 1, 60_000, [part]), "test"))
        async with asyncio.timeout(PATIENCE):
            frame = await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4)))
        return decode_produce_response(VERSION, memoryview(frame)).results[0].error_code


async def connect(stack: contextlib.AsyncExitStack, port: int) -> Producer:
    reader, writer = await asyncio.open_connection(HOST, port)
    stack.callback(writer.close)
    return Producer(reader, writer)


def partitions_in(directory: Path) -> list[int]:
    return sorted(int(log.name.removeprefix("t-")) for log in directory.glob("t-*"))


async def test_a_write_that_outlasts_its_failed_disk_stores_no_batch_of_another_partition(
    tmp_path: Path,
) -> None:
    good, bad = tmp_path / "good", tmp_path / "bad"
    is_hanging, may_go_on = threading.Event(), threading.Event()
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"log.dirs": f"{good},{bad}"})
        await nodes.start(nodes.plan.nodes)
        stack.callback(may_go_on.set)
        async with ClusterClient(nodes.plan.bootstrap) as client:
            await Admin(client).create_topic("t", partitions=4)
        producer, other = [await connect(stack, nodes.plan.nodes[0].kafka_port) for _ in range(2)]
        for index in range(4):
            await until(lambda index=index: other.produce(index, b"first"), lambda code: code == 0)
        (healthy, _), (hanging, failing) = partitions_in(good), partitions_in(bad)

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
