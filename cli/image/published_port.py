"""Lets a node without listener settings serve both the host, through `-p 9092:9092`, and other containers.

The host often cannot reach the container's address, and for other containers `localhost` is wrong. So the
node advertises `localhost` to the addresses from which an engine forwards the host's connections, and to all
other clients its own address in the network from which they come.
"""

import sys
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from kraft.server.config import Address, NodeConfig, SecurityProtocol
from kraft.server.config.model import PublishedPort
from kraft.server.joining.own_host import routed_addresses

_ROUTES: Final = Path("/proc/net/route")
_EVERYWHERE: Final = IPv4Network("0.0.0.0/0")
_DOCKER_DESKTOP: Final = IPv4Address("192.168.65.1")
"""The host, as Docker Desktop's virtual machine sees it."""


def with_published_port(config: NodeConfig) -> NodeConfig:
    """The configuration with the second advertised address, if the only listener is PLAINTEXT."""
    network = config.network
    if [network.protocols[name] for name, _ in network.listeners] != [SecurityProtocol.PLAINTEXT]:
        return config
    ((listener, bound),) = network.listeners
    published = published_port(listener, bound.port, _ROUTES.read_text() if _ROUTES.exists() else "")
    hosts = tuple(routed_addresses(default_only=False))
    if (first := network.advertised_listeners[0].address.host) in hosts:
        published = replace(published, further_hosts=tuple(host for host in hosts if host != first))
    return replace(config, network=replace(network, published_port=published))


def published_port(listener: str, port: int, routes: str) -> PublishedPort:
    """The second address, for the gateways in Linux's routing table. Any other network may be routed."""
    gateways = {_address(line.split()[2]) for line in routes.splitlines()[1:]}
    forwarders = frozenset(address for address in (*gateways, _DOCKER_DESKTOP) if not address.is_unspecified)
    return PublishedPort(listener, Address("localhost", port), (_EVERYWHERE,), forwarders)


def _address(field: str) -> IPv4Address:
    return IPv4Address(int(field, 16).to_bytes(4, sys.byteorder))
