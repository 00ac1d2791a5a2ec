"""The client's end of a relayed connection. The metadata give each broker's id as its host."""

import asyncio
from collections import Counter
from collections.abc import Callable
from typing import Final

import msgspec

from kraft.client.connections import Connection
from kraft.server.broker.broker import BrokerServer
from kraft.server.http_api import RELAY_CHANNEL
from kraft.server.http_api.relay.pipe import Carrier, PipeEnd, join
from kraft.server.http_api.relay.serving import RelayedCaller, accept
from kraft.server.security.http_callers import HttpCallers
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerUnavailable

MAX_TO_ONE_BROKER: Final = 3072
"""Relayed connections. Replication shares the link, which closes beyond `Limits.calls_per_link`."""


class Relay:
    """Opens the relayed connections of one broker."""

    def __init__(self, broker: BrokerServer, callers: HttpCallers) -> None:
        self._broker = broker
        self._callers = callers
        self._open: Counter[int] = Counter()

    async def dial(self, caller: RelayedCaller, make: Callable[[], Connection], host: str, _: int) -> None:
        """With a bound `caller`, a `Dial`."""
        connection = make()
        connection.on_lost.append(self.connect(caller, connection, int(host)))

    def connect(
        self, caller: RelayedCaller, connection: asyncio.BufferedProtocol, broker_id: int
    ) -> Callable[[], None]:
        """Connect a protocol to a broker. Call the result when the connection is lost. Raises OSError."""
        if self._open[broker_id] >= MAX_TO_ONE_BROKER:
            raise ConnectionRefusedError(f"{MAX_TO_ONE_BROKER} connections to broker {broker_id} are open")
        if broker_id == self._broker.context.node_id:
            join(connection, accept(self._broker, self._callers, caller), (caller.host, 0))
        elif (peer := self._broker.broker_links.peer(broker_id)) is not None and peer.connected:
            _connect(connection, peer, caller)
        else:
            raise ConnectionRefusedError(f"no link to broker {broker_id}")
        self._open[broker_id] += 1
        return lambda: self._open.subtract([broker_id])


def _connect(connection: asyncio.BufferedProtocol, peer: Peer, caller: RelayedCaller) -> None:
    draining: asyncio.Task[None] | None = None

    def is_busy() -> bool:
        nonlocal draining
        if channel.outbox.is_full and (draining is None or draining.done()):
            draining = asyncio.create_task(channel.outbox.drained())
            draining.add_done_callback(lambda _: end.wake())
        return channel.outbox.is_full

    def received(message: memoryview) -> None:
        end.received(message)

    try:
        channel = peer.open_channel(RELAY_CHANNEL, received, lambda _: end.abort())
    except PeerUnavailable as error:
        raise ConnectionRefusedError(str(error)) from None
    end: PipeEnd = PipeEnd(connection, Carrier(channel.send, channel.close, is_busy), peer.address)
    channel.send(msgspec.json.encode(caller))
