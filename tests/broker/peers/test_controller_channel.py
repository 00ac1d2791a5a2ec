"""Requests that a broker forwards for clients do not cost it the link to the controller."""

from __future__ import annotations

import asyncio

from kraft.broker.peers.controller_channel import ControllerChannel
from kraft.transport import DEFAULT_LIMITS, CallResult, NodeServer, Peer
from metadata.calls import COMMAND_PREFIX
from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    CreateTopics,
    CreateTopicsReply,
)
from metadata.serde import to_wire


async def test_heartbeats_pass_while_thousands_of_clients_wait_for_the_controller() -> None:
    up, down, decided = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def create(_link: object, _value: object) -> CallResult:
        await decided.wait()
        return CallResult(to_wire(CreateTopicsReply(())))

    alive = BrokerHeartbeatReply(is_caught_up=True, is_fenced=False, should_shutdown=False)
    server = NodeServer(2, "cluster", b"secret")
    server.handlers.handle(COMMAND_PREFIX + "CreateTopics", create)
    server.handlers.handle(COMMAND_PREFIX + "BrokerHeartbeat", lambda *_: CallResult(to_wire(alive)))
    address = ("127.0.0.1", await server.start("127.0.0.1", 0))
    peer = Peer(1, "cluster", b"secret", 2, address, on_up=up.set, on_down=down.set)
    peer.start()
    channel = ControllerChannel({2: peer}, asyncio.get_running_loop().time)
    try:
        async with asyncio.timeout(60), asyncio.TaskGroup() as clients:
            await up.wait()
            for _ in range(DEFAULT_LIMITS.calls_per_link + 1):
                clients.create_task(channel.call(CreateTopics(()), 60))
            await asyncio.sleep(0)
            assert await channel.call(BrokerHeartbeat(1, 0, 0), 10) == alive
            assert not down.is_set()
            decided.set()
    finally:
        await peer.close()
        await server.close()
