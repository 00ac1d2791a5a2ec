"""The broker's end of a relayed connection. The first message of a channel names the caller."""

from typing import NamedTuple

import msgspec

from kafkawire.access.acls import ANONYMOUS
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.http_api.relay.pipe import Carrier, PipeEnd
from kraft.server.security.http_callers import HttpCallers
from kraft.server.transport.server.channel import ServedChannel


class RelayedCaller(NamedTuple):
    """All that ACLs and quotas know about a caller."""

    principal: str
    host: str


def accept(broker: BrokerServer, callers: HttpCallers, caller: RelayedCaller) -> ClientConnection:
    """Make the broker's protocol for a caller. Raises ConnectionRefusedError."""
    if caller.principal == ANONYMOUS and callers.needs_login("http"):
        raise ConnectionRefusedError(f"broker {broker.context.node_id} needs a login")
    return broker.listeners.relayed(*caller)


class RelayReceiver:
    """Serves the channel of another broker; see `ChannelReceiver`."""

    def __init__(self, broker: BrokerServer, callers: HttpCallers, channel: ServedChannel) -> None:
        broker.broker_links.check_registered(channel.link)
        self._broker = broker
        self._callers = callers
        self._channel = channel
        self._end: PipeEnd | None = None

    def received(self, data: memoryview) -> None:
        """See `ChannelReceiver`."""
        if self._end is not None:
            self._end.received(data)
            return
        channel = self._channel
        caller = msgspec.json.decode(data, type=RelayedCaller)
        try:
            connection = accept(self._broker, self._callers, caller)
        except ConnectionRefusedError as error:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, str(error)) from None
        carrier = Carrier(
            lambda message: channel.send(message, ()),
            lambda: channel.fail(KafkaError(ErrorCode.NETWORK_EXCEPTION)),
            lambda: channel.is_busy,
        )
        self._end = PipeEnd(connection, carrier, (caller.host, 0))

    def resume(self) -> None:
        """See `ChannelReceiver`."""
        if self._end is not None:
            self._end.wake()

    def closed(self) -> None:
        """See `ChannelReceiver`."""
        if self._end is not None:
            self._end.abort()
