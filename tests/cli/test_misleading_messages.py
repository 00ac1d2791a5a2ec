"""Errors name their real cause: a wrong secret, a broker that is not registered, a silent server."""

import asyncio
import socket
from contextlib import AsyncExitStack

import pytest
from typer.testing import CliRunner

from cli.app import app
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import DisconnectedError
from kraft.process.usage import invoke
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import AuthenticationError
from kraft.server.transport.server.server import NodeServer
from tests.waiting import until


@pytest.mark.parametrize("cluster_id", ["configured", "derived from the other secret"])
async def test_a_broker_with_a_wrong_secret_says_why_it_finds_no_controller(cluster_id: str) -> None:
    async with AsyncExitStack() as stack, asyncio.timeout(30):
        controller = NodeServer(101, "configured", b"a" * 32)
        port = await controller.start("127.0.0.1", 0)
        stack.push_async_callback(controller.close)
        peer = Peer(1, cluster_id, b"b" * 32, 101, ("127.0.0.1", port))
        peer.start()
        stack.push_async_callback(peer.close)
        await until(lambda: peer.last_error, lambda error: isinstance(error, AuthenticationError))
        channel = ControllerClient({101: peer}, asyncio.get_running_loop().time)
        with pytest.raises(KafkaError, match=rf"controller 101 at 127.0.0.1:{port} .* same cluster\.secret"):
            await channel.describe_quorum(0)


async def test_each_address_is_named_with_its_own_failure() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        live, dead = (f"127.0.0.1:{each.getsockname()[1]}" for each in (silent, closed))
        async with ClusterClient(f"{live},{dead}", ClusterOptions(connect_timeout=0.5)) as cluster:
            with pytest.raises(DisconnectedError, match=f"at {live}(, {dead})?: timed out"):
                await cluster.metadata(None)


async def test_a_silent_server_is_a_reason() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        async with ClusterClient(address, ClusterOptions(connect_timeout=0.01)) as cluster:
            with pytest.raises(DisconnectedError, match=f"^no broker answers at {address}: timed out$"):
                await cluster.metadata(None)


@pytest.mark.parametrize(
    ("command", "task"),
    [("cluster --timeout 30", "describe the cluster"), ("topics list", "list the topics")],
)
def test_a_refused_connection_may_be_a_broker_that_is_not_registered(command: str, task: str) -> None:
    with socket.socket() as bound:  # as a broker's listener is until the broker has registered
        bound.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{bound.getsockname()[1]}"
        result = CliRunner().invoke(app, command, env={"KRAFT_BOOTSTRAP": address})
    (line,) = result.stderr.splitlines()
    assert line.startswith(
        f"error: cannot {task}: no broker answers at {address}: connection refused. Check "
    )
    assert "until it has registered" in line
    assert result.exit_code == 1


@pytest.mark.parametrize(
    ("arguments", "command"),
    [("topcis", "kraft"), ("topics create", "kraft topics create"), ("dev --port x", "kraft dev")],
)
def test_a_usage_error_has_the_form_of_all_errors(
    capsys: pytest.CaptureFixture[str], arguments: str, command: str
) -> None:
    assert invoke(app, "kraft", arguments.split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("error: invalid command line: ")
    assert line.endswith(f" See `{command} --help`.")
