"""Limits on the requests and the idle time of a client connection."""

import msgspec

from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.network.request_memory import LIMIT as REQUEST_MEMORY
from logstore.disk.memory_share import scaled


class ConnectionLimits(msgspec.Struct, frozen=True):
    """Bounds of one connection. Sizes in bytes, times in seconds."""

    max_frame: int = 104_857_600
    max_request_memory: int = REQUEST_MEMORY
    """The limit of all connections together."""
    max_in_flight: int = 128
    max_idle: float = 600.0


def connection_limits(configuration: BrokerConfiguration) -> ConnectionLimits:
    """Read the limits from the node's configuration."""
    request_memory = configuration.number("queued.max.request.bytes")
    return ConnectionLimits(
        max_frame=configuration.number("socket.request.max.bytes"),
        max_request_memory=request_memory if request_memory > 0 else scaled(REQUEST_MEMORY),
        max_idle=configuration.seconds("connections.max.idle.ms"),
    )
