"""Commands of which one request fails, as the largest response does on a bad network."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress

import pytest

from kafkawire.apis import ApiKey
from kafkawire.private.disks import DESCRIBE_SPACE
from kraft.launch.local_cluster import HOST
from kraft.server.binding import close_server

pytestmark = pytest.mark.long


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    size = await reader.readexactly(4)
    return size + await reader.readexactly(int.from_bytes(size))


def asks_for_log_dirs(frame: bytes) -> bool:
    return int.from_bytes(frame[4:6]) == ApiKey.DESCRIBE_LOG_DIRS


def asks_for_all_topics(frame: bytes) -> bool:
    body = 15 + int.from_bytes(frame[12:14])  # after the client id and the header's tags
    return int.from_bytes(frame[4:6]) == ApiKey.METADATA and frame[body] == 0


@asynccontextmanager
async def lossy_proxy(port: int, is_lost=asks_for_all_topics) -> AsyncIterator[str]:
    """Yield the address of a proxy that ends a connection at each request that `is_lost`."""

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, EOFError):
            responses, requests = await asyncio.open_connection(HOST, port)
            with closing(requests):
                while not is_lost(frame := await read_frame(reader)):
                    requests.write(frame)
                    writer.write(await read_frame(responses))

    async with asyncio.TaskGroup() as relays:
        server = await asyncio.start_server(lambda *ends: relays.create_task(relay(*ends)), HOST, 0)
        try:
            yield f"{HOST}:{server.sockets[0].getsockname()[1]}"
        finally:
            await close_server(server)


async def test_unknown_partitions_are_neither_healthy_nor_absent(own, offline_cli):
    async with lossy_proxy(own.plan.nodes[0].kafka_port) as address:
        await own.start({1: {"advertised.listeners": f"PLAINTEXT://{address}"}})
        examined = await offline_cli.run("doctor --max-disk 100 -b", address, status=None)
        await own.start({2: {}})
        await offline_cli.run("topics create orders -p 1 --replication-factor 2")
        await own.stop(2)
        removed = await offline_cli.run("brokers unregister 2 --execute -b", address, status=None)
    assert (examined.status, removed.status) == (3, 1), (examined, removed)
    assert "could not be listed" in examined.stdout
    assert "replicas are unknown" in removed.stderr


@pytest.mark.parametrize(
    ("is_lost", "command", "verdict"),
    [
        (asks_for_log_dirs, "doctor --max-disk 100", "Not fully checked: disks, "),
        (lambda frame: DESCRIBE_SPACE.name.encode() in frame, "doctor", "damaged logs"),
        (lambda frame: DESCRIBE_SPACE.name.encode() in frame, "cluster", "healthy, but not fully checked"),
    ],
)
async def test_a_check_without_an_answer_is_no_success(own, offline_cli, is_lost, command, verdict):
    async with lossy_proxy(own.plan.nodes[0].kafka_port, is_lost) as address:
        await own.start({1: {"advertised.listeners": f"PLAINTEXT://{address}"}})
        examined = await offline_cli.run(f"{command} -b", address, status=3)
    assert verdict in examined.rows[-1]
