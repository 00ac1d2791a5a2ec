"""Broker keys for client connections."""

import ipaddress
from typing import Final

import msgspec

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import INT_MAX, LONG_MAX, Between, ConfigType, ConfigValue, UpdateMode

_INT = ConfigType.INT
_LONG = ConfigType.LONG
_NATURAL: Final = Between(0, LONG_MAX)
_POSITIVE: Final = Between(1, LONG_MAX)


def parse_address_limits(text: str) -> dict[str, int]:
    """Parse `address:count,…`. Raises ValueError."""
    pairs = (item.rpartition(":") for item in text.split(",") if item.strip())
    return {str(ipaddress.ip_address(address.strip(" []"))): int(count) for address, _, count in pairs}


class AddressesWithLimits(msgspec.Struct, frozen=True):
    """A list of IP addresses, each with a number of connections."""

    def problem(self, value: ConfigValue) -> str | None:
        try:
            parse_address_limits(str(value))
        except ValueError:
            return "Value must be a list of address:count, with IP addresses instead of host names"
        return None

    def __str__(self) -> str:
        return "address:count,..."


NETWORK: Final = (
    broker_setting(
        "socket.request.max.bytes",
        _INT,
        104_857_600,
        "Maximum size of a request. A larger request closes the connection.",
        _POSITIVE,
    ),
    broker_setting(
        "queued.max.requests",
        _INT,
        500,
        "Maximum number of queued requests. Accepted, without effect.",
        _POSITIVE,
    ),
    broker_setting(
        "queued.max.request.bytes",
        _LONG,
        -1,
        "Memory budget for all requests and responses in progress; -1 is 512 MiB, or less in a small "
        "container.",
    ),
    broker_setting(
        "connections.max.idle.ms", _LONG, 600_000, "Time after which an idle connection is closed."
    ),
    broker_setting(
        "max.connections",
        _INT,
        INT_MAX,
        "Maximum number of client connections. Further connections wait.",
        _NATURAL,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "max.connections.per.ip",
        _INT,
        INT_MAX,
        "Maximum number of connections from one IP address. Further connections are closed.",
        _NATURAL,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "max.connections.per.ip.overrides",
        ConfigType.STRING,
        "",
        "Limits for single IP addresses, instead of `max.connections.per.ip`.",
        AddressesWithLimits(),
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "max.connection.creation.rate",
        _INT,
        INT_MAX,
        "Maximum new client connections per second. Further connections wait.",
        _NATURAL,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "max.incremental.fetch.session.cache.slots", _INT, 1000, "Maximum number of fetch sessions.", _NATURAL
    ),
    broker_setting(
        "fetch.max.bytes",
        _INT,
        57_671_680,
        "Maximum size of a fetch response.",
        Between(1024, INT_MAX),
    ),
    broker_setting(
        "create.topics.propagation.wait.ms",
        _INT,
        0,
        "Ours. Longest wait of a request that creates partitions, until the other brokers serve them too. "
        "Only in a cluster of up to six brokers. For tests.",
        Between(0, 10_000),
    ),
    broker_setting(
        "fetch.max.idle.ms",
        _INT,
        INT_MAX,
        "Ours. Longest wait of a fetch that any record would end: ShareFetch, and Fetch from version 11. "
        "Clients that await their last fetch then close sooner, and idle clients send more requests. "
        "For tests.",
        Between(10, INT_MAX),
    ),
    broker_setting(
        "request.timeout.ms",
        _INT,
        30_000,
        "Timeout of requests to other nodes. Accepted, without effect.",
        _POSITIVE,
    ),
)
