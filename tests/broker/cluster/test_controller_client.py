"""Requests that a broker forwards for clients do not cost it the link to the controller."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.transport import DEFAULT_LIMITS, CallResult, NodeServer, Peer
from metadata.calls import COMMAND_PREFIX, KNOWN_QUORUM
from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    CreateTopics,
    CreateTopicsReply,
)
from metadata.serde import to_wire


@contextlib.asynccontextmanager
async def channel_to(server: NodeServer, node_id: int = 2) -> AsyncIterator[ControllerClient]:
    """A channel whose link must stay up during the block."""
    up = asyncio.Event()
    down = asyncio.Event()
    address = ("127.0.0.1", await server.start("127.0.0.1", 0))
    peer = Peer(1, "cluster", b"secret", node_id, address, on_up=up.set, on_down=down.set)
    peer.start()
    try:
        async with asyncio.timeout(60):
            await up.wait()
            yield ControllerClient({node_id: peer}, asyncio.get_running_loop().time)
        assert not down.is_set()
    finally:
        await peer.close()
        await server.close()


async def test_heartbeats_pass_while_thousands_of_clients_wait_for_the_controller() -> None:
    decided = asyncio.Event()

    async def create(_link: object, _value: object) -> CallResult:
        await decided.wait()
        return CallResult(to_wire(CreateTopicsReply(())))

    alive = BrokerHeartbeatReply(is_caught_up=True, is_fenced=False, should_shutdown=False)
    server = NodeServer(2, "cluster", b"secret")
    server.handlers.handle(COMMAND_PREFIX + "CreateTopics", create)
    server.handlers.handle(COMMAND_PREFIX + "BrokerHeartbeat", lambda *_: CallResult(to_wire(alive)))
    async with channel_to(server) as channel, asyncio.TaskGroup() as clients:
        for _ in range(DEFAULT_LIMITS.calls_per_link + 1):
            clients.create_task(channel.call(CreateTopics(()), 60))
        await asyncio.sleep(0)
        assert await channel.call(BrokerHeartbeat(1, 0, 0), 10) == alive
        decided.set()


@pytest.mark.parametrize("elected", [2, 3])
async def test_only_the_elected_controller_ends_a_registration(elected: int) -> None:
    def refuse(_link: object, _value: object) -> CallResult:
        raise KafkaError(ErrorCode.STALE_BROKER_EPOCH, "unknown")

    alive = BrokerHeartbeatReply(is_caught_up=True, is_fenced=False, should_shutdown=False)
    refuser = NodeServer(2, "cluster", b"secret")
    other = NodeServer(3, "cluster", b"secret")
    refuser.handlers.handle(COMMAND_PREFIX + "BrokerHeartbeat", refuse)
    other.handlers.handle(COMMAND_PREFIX + "BrokerHeartbeat", lambda *_: CallResult(to_wire(alive)))
    other.handlers.handle(KNOWN_QUORUM, lambda *_: CallResult({"leader_id": elected}))
    async with channel_to(refuser) as channel, channel_to(other, 3) as second:
        channel.peers = {**channel.peers, **second.peers}
        if elected == 3:
            assert await channel.call(BrokerHeartbeat(1, 0, 0), 60) == alive
        else:
            with pytest.raises(KafkaError, match="unknown"):
                await channel.call(BrokerHeartbeat(1, 0, 0), 60)
