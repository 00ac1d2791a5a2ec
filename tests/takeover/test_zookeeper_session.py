"""The session with ZooKeeper gives all znodes, or one line, and leaves no thread behind."""

import asyncio
import contextlib
import threading

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from kraft.launch.children import reserve_port
from kraft.server.takeover.model import TakeoverError
from kraft.server.takeover.zookeeper import read_zookeeper
from tests.waiting import PATIENCE


@pytest.mark.parametrize("connect", ["", "127.0.0.1:port", "127.0.0.1:2181,", "a..b:2181", "127.0.0.1:1/.."])
def test_a_malformed_address_is_refused(connect):
    with pytest.raises(TakeoverError, match="is malformed"):
        read_zookeeper(connect)


def test_a_closed_port_is_named_and_nothing_is_logged(caplog):
    address = f"127.0.0.1:{reserve_port()}"
    threads = set(threading.enumerate())

    with pytest.raises(TakeoverError, match=f"the ZooKeeper at {address} does not respond"):
        read_zookeeper(address, timeout=0.2)

    assert not caplog.records
    assert set(threading.enumerate()) <= threads


@pytest.mark.parametrize("response", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\0\0\0\2ok"])
async def test_another_kind_of_server_is_no_zookeeper(response):
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            await reader.read(1024)
            writer.write(response)

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(TakeoverError, match="does not respond"):
            await asyncio.to_thread(read_zookeeper, address, timeout=0.2)


async def test_a_silent_connection_is_given_up_for_another():
    writers: list[asyncio.StreamWriter] = []

    async with await asyncio.start_server(lambda _, each: writers.append(each), "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(TakeoverError, match="does not respond"):
            await asyncio.to_thread(read_zookeeper, address, timeout=2)
        for writer in writers:
            writer.close()

    assert len(writers) > 1


@pytest.mark.apache
async def test_a_real_zookeeper_gives_a_wide_tree_or_the_reason_for_a_refusal(tmp_path):
    from tests.sdk.servers.apache import jars_of, zookeeper

    def use(address: str) -> None:
        with contextlib.closing(KazooClient(address)) as client, contextlib.ExitStack() as stack:
            client.start(PATIENCE)
            stack.callback(client.stop)
            client.create("/kafka/cluster/id", b'{"version": "1", "id": "c"}', makepath=True)
            client.ensure_path("/kafka/brokers/topics")
            for number in range(600):
                client.create(f"/kafka/brokers/topics/t{number}", b'{"partitions": {"0": [1]}}')
            one_is_down = f"127.0.0.1:{reserve_port()}, {address}/kafka"
            assert len(read_zookeeper(one_is_down, timeout=PATIENCE).topics) == 600
            for elsewhere in (address, f"{address}/other"):
                with pytest.raises(TakeoverError, match="has no Kafka cluster"):
                    read_zookeeper(elsewhere, timeout=PATIENCE)
            client.ensure_path("/kafka/config")
            client.create("/kafka/config/users", acl=[make_digest_acl("kafka", "secret", all=True)])
            with pytest.raises(TakeoverError, match="demands a login"):
                read_zookeeper(f"{address}/kafka", timeout=PATIENCE)

    async with zookeeper(await jars_of(2), tmp_path) as address:
        await asyncio.to_thread(use, address)
