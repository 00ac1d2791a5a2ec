"""A running broker adds and removes listeners."""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kraft.admin.operations.cluster.diagnosis import diagnose
from kraft.admin.operations.cluster.survey import take_survey
from kraft.admin.operations.target import Target
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port
from metadata.controller.commands.all_commands import AlterConfigOp
from tests.own_nodes import OwnNodes
from tests.waiting import until

pytestmark = pytest.mark.cluster

SET, DELETE, APPEND, SUBTRACT = AlterConfigOp
API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000007 0000")
Start = Callable[[int, int], Awaitable[OwnNodes]]


async def alter(
    nodes: OwnNodes, op: int, listeners: str, protocols: str = "B:PLAINTEXT", broker: str = "1"
) -> str:
    """The error message, or "" if the change was accepted."""
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [
        resource.AlterableConfig("listeners", op, listeners),
        resource.AlterableConfig("listener.security.protocol.map", SET, protocols),
    ]
    async with ClusterClient(nodes.plan.bootstrap) as client:
        request = IncrementalAlterConfigsRequest([resource(4, broker, configs)])
        (result,) = (await client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, 20.0)).responses
    assert result.error_code in {ErrorCode.NONE, ErrorCode.INVALID_REQUEST}
    return result.error_message or ""


async def connect(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await until(lambda: asyncio.open_connection("127.0.0.1", port), despite=(ConnectionRefusedError,))


async def test_a_listener_is_added_and_removed_also_across_a_restart(start_nodes: Start) -> None:
    nodes = await start_nodes(1, 1)
    port = reserve_port()
    for removal in (SUBTRACT, DELETE):
        assert not await alter(nodes, APPEND, f"B://127.0.0.1:{port}")
        if removal is DELETE:
            await nodes.stop(nodes.plan.nodes[0])
            await nodes.start(nodes.plan.nodes)
        reader, writer = await connect(port)
        with contextlib.closing(writer):
            writer.write(API_VERSIONS)
            assert (await reader.readexactly(8))[-1] == 7
            assert not await alter(nodes, removal, f"B://127.0.0.1:{port}")
            await asyncio.wait_for(reader.read(), 20)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", port)


async def test_wrong_listeners_and_ports_in_use_do_not_end_the_broker(start_nodes: Start) -> None:
    nodes = await start_nodes(1, 1)
    port = reserve_port()
    added = f"B://127.0.0.1:{port}"
    assert "is advertised" in await alter(nodes, SET, added)
    assert "not a listener" in await alter(nodes, APPEND, "B")
    assert "already in use" in await alter(nodes, APPEND, f"B://{nodes.plan.bootstrap}")
    assert "per broker" in await alter(nodes, APPEND, added, broker="")
    for protocols, reason in (
        ("", "has no protocol"),
        ("B:SSL", "needs a certificate"),
        ("B:SASL_PLAINTEXT", "with SASL to the configuration file"),
        ("B:PLAINTEXT,PLAINTEXT:SSL", "Keep its protocol"),
    ):
        assert reason in await alter(nodes, APPEND, added, protocols)
    assert not await alter(nodes, APPEND, added)
    await nodes.stop(nodes.plan.nodes[0])
    with socket.create_server(("127.0.0.1", port)):
        await nodes.start(nodes.plan.nodes)
        assert not await alter(nodes, DELETE, "")


async def test_kraft_cluster_lists_the_brokers_through_an_added_listener(start_nodes: Start) -> None:
    nodes = await start_nodes(1, 1)
    port = reserve_port()
    assert not await alter(nodes, APPEND, f"B://127.0.0.1:{port}")
    _, writer = await connect(port)
    writer.close()
    survey = await take_survey(Target(f"127.0.0.1:{port}"), 20)
    assert [f"{each.host}:{each.port}" for each in survey.brokers] == [nodes.plan.bootstrap]
    assert not diagnose(survey)
