"""A registering broker survives a controller error."""

import asyncio
from typing import Any
from uuid import UUID

from kraft.process.clock import SystemClock
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.lifecycle import BrokerLifecycle, HeartbeatSettings, HeartbeatSources
from kraft.server.transport import CallResult, NodeServer, Peer
from metadata.calls import COMMAND_PREFIX
from metadata.controller.commands.all_commands import RegisterBroker, RegisterBrokerReply
from metadata.records import Endpoint, PeerEndpoint
from metadata.serde import to_wire
from replication.leaderless import LeaderlessReplicas


async def test_a_registration_is_retried_after_a_controller_error() -> None:
    mistakes: list[BaseException] = []

    def register(link: object, value: Any) -> CallResult:
        if not mistakes:
            raise ZeroDivisionError
        return CallResult(to_wire(RegisterBrokerReply(5)))

    server = NodeServer(2, "cluster", b"secret", on_bug=mistakes.append)
    server.handlers.handle(COMMAND_PREFIX + "RegisterBroker", register)
    up = asyncio.Event()
    address = ("127.0.0.1", await server.start("127.0.0.1", 0))
    peer = Peer(1, "cluster", b"secret", 2, address, on_up=up.set)
    peer.start()
    async with asyncio.timeout(60):
        await up.wait()
        channel = ControllerClient({2: peer}, asyncio.get_running_loop().time)
        lifecycle = BrokerLifecycle(
            1,
            channel,
            HeartbeatSettings(1.0, 10.0),
            HeartbeatSources(lambda: 0, lambda: False, tuple),
            LeaderlessReplicas(),
            SystemClock(),
            lambda _sent_at, _offset: None,
        )
        endpoints = (Endpoint("PLAINTEXT", "127.0.0.1", 1),)
        registration = RegisterBroker(1, UUID(int=1), "cluster", endpoints, PeerEndpoint("127.0.0.1", 2))
        assert await lifecycle.register(registration) == 5
        await peer.close()
        await server.close()
    assert [type(error) for error in mistakes] == [ZeroDivisionError]
