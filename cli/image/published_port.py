"""Lets a node without listener settings serve both the host, through `-p 9092:9092`, and other containers.

The host often cannot reach the container's address, and for other containers `localhost` is wrong. So the
node advertises its own address to the containers of its networks, and `localhost` to all other clients.
"""

from __future__ import annotations

import sys
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from kraft.server.config import Address, NodeConfig, SecurityProtocol
from kraft.server.config.model import PublishedPort

_ROUTES: Final = Path("/proc/net/route")


def with_published_port(config: NodeConfig) -> NodeConfig:
    """The configuration with the second advertised address, if the only listener is PLAINTEXT."""
    network = config.network
    if [network.protocols[name] for name, _ in network.listeners] != [SecurityProtocol.PLAINTEXT]:
        return config
    networks, gateways = parse_routes(_ROUTES.read_text() if _ROUTES.exists() else "")
    ((listener, bound),) = network.listeners
    published = PublishedPort(listener, Address("localhost", bound.port), networks, gateways)
    return replace(config, network=replace(network, published_port=published))


def parse_routes(table: str) -> tuple[tuple[IPv4Network, ...], frozenset[IPv4Address]]:
    """The attached networks and the gateways in Linux's routing table."""
    networks, gateways = [], set()
    for fields in (line.split() for line in table.splitlines()[1:]):
        destination, gateway, mask = (_address(fields[at]) for at in (1, 2, 7))
        if not gateway.is_unspecified:
            gateways.add(gateway)
        elif not mask.is_unspecified:
            networks.append(IPv4Network(f"{destination}/{mask}", strict=False))
    return tuple(networks), frozenset(gateways)


def _address(field: str) -> IPv4Address:
    return IPv4Address(int(field, 16).to_bytes(4, sys.byteorder))
