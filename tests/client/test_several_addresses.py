"""A host name is reachable while any of its addresses is."""

import asyncio
import socket
from contextlib import contextmanager

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kraft.client.cluster import ClusterClient
from kraft.client.connections import dial_tcp, failure_reason, open_connection
from kraft.launch.children import reserve_port
from kraft.server.transport.client.connector import AbortableConnector
from kraft.server.transport.client.names import SharedLookupResolver
from tests.waiting import PATIENCE

pytestmark = pytest.mark.linux


def resolve_to(monkeypatch, *hosts):
    real = socket.getaddrinfo
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda _, *rest: [it for host in hosts for it in real(host, *rest)]
    )


@contextmanager
def machine_that_is_off(port):
    """A listener with a full queue drops new connections without an answer."""
    with socket.create_server(("127.0.0.2", port), backlog=0), socket.create_connection(("127.0.0.2", port)):
        yield "127.0.0.2"


@pytest.mark.parametrize("silent_addresses", [1, 20])
async def test_a_client_passes_silent_addresses(fake, monkeypatch, silent_addresses):
    port = int(fake.bootstrap.rpartition(":")[2])
    with machine_that_is_off(port) as off:
        resolve_to(monkeypatch, *[off] * silent_addresses, "127.0.0.1")
        async with ClusterClient(f"kafka.test:{port}") as cluster:
            await cluster.refresh()
            assert cluster.brokers


async def test_a_node_passes_a_silent_address(monkeypatch):
    async def answer(_):
        return web.Response()

    connector = AbortableConnector(resolver=SharedLookupResolver())
    async with RawTestServer(answer) as server, aiohttp.ClientSession(connector=connector) as http:
        with machine_that_is_off(server.port) as off:
            resolve_to(monkeypatch, off, "127.0.0.1")
            async with asyncio.timeout(PATIENCE), http.get(f"http://node.test:{server.port}") as response:
                assert response.ok


async def test_a_refusal_by_all_addresses_is_named(monkeypatch):
    resolve_to(monkeypatch, "127.0.0.2", "127.0.0.1")
    with pytest.raises(OSError, match="Errno") as raised:
        await open_connection(dial_tcp, "kafka.test", reserve_port(), "test", PATIENCE)
    assert failure_reason(raised.value) == "connection refused"
