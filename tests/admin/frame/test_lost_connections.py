"""`topics create` and `topics delete` retry when their broker fails in the middle of the request."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing, suppress
from pathlib import Path

import pytest

from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.admin.support import CommandRunner
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    size = await reader.readexactly(4)
    return size + await reader.readexactly(int.from_bytes(size))


class LosingProxy:
    """Closes the connection once for each of `losses`: an API with "request" or "response"."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.losses: set[tuple[int, str]] = set()

    async def relay(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with closing(client), suppress(EOFError, OSError):
            responses, broker = await asyncio.open_connection(HOST, self.port)
            with closing(broker):
                while True:
                    request = await read_frame(requests)
                    self._lose(request, "request")
                    broker.write(request)
                    response = await read_frame(responses)
                    self._lose(request, "response")
                    client.write(response)

    def _lose(self, request: bytes, part: str) -> None:
        if (loss := (int.from_bytes(request[4:6]), part)) in self.losses:
            self.losses.remove(loss)
            raise ConnectionResetError


@pytest.fixture
async def proxy(
    offline_cli: CommandRunner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[LosingProxy]:
    plan = plan_cluster(1, 1, tmp_path)
    losing = LosingProxy(plan.nodes[0].kafka_port)
    relays = []
    server = await asyncio.start_server(
        lambda *streams: relays.append(asyncio.create_task(losing.relay(*streams))), HOST, 0
    )
    address = f"{HOST}:{server.sockets[0].getsockname()[1]}"
    monkeypatch.setenv("KRAFT_BOOTSTRAP", address)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    async with server, AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, {"advertised.listeners": f"PLAINTEXT://{address}"})
        await nodes.start(plan.nodes)
        yield losing
        await asyncio.gather(*relays)


async def test_a_lost_request_is_sent_again(offline_cli: CommandRunner, proxy: LosingProxy) -> None:
    proxy.losses = {(ApiKey.CREATE_TOPICS, "request"), (ApiKey.DELETE_TOPICS, "request")}
    for verb, names in (("create", ["t"]), ("delete", [])):
        await offline_cli.run(f"topics {verb} t")
        assert (await offline_cli.run("topics list")).rows == names
    assert not proxy.losses


async def test_a_lost_response_is_not_taken_for_a_refusal(
    offline_cli: CommandRunner, proxy: LosingProxy
) -> None:
    proxy.losses = {(ApiKey.CREATE_TOPICS, "response"), (ApiKey.DELETE_TOPICS, "response")}
    assert "may have created the topic" in (await offline_cli.run("topics create t", status=1)).stderr
    await offline_cli.run("topics create t --if-not-exists")
    assert (await offline_cli.run("topics delete t")).rows == ["deleted t"]
    assert not proxy.losses
