"""Moves the listeners of containers to ports of this machine. All of them listen only on loopback.

A listener gets the port under which its service publishes it. Otherwise it gets the port of `localhost` that
it advertises, as behind a proxy, or else a free port. A listener advertises the place where it listens,
because the name of a container means nothing here.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from cli.dev.compose.nodes import ServiceNode, mistakes_of
from cli.image.settings import controller_listeners, text_of
from kraft.launch.children import StartError, reserve_port
from kraft.launch.local_cluster import HOST
from kraft.process.bind_errors import bind_failure
from kraft.server.config import Address, ConfigError, ListenerAddress, SecurityProtocol
from kraft.server.config.network import DEFAULT_KAFKA_PORT
from kraft.server.config.values import parse_listeners, parse_protocols, protocol_of
from kraft.server.transport.binding import LOOPBACKS, bind_addresses


class HostPorts:
    """Hands out each port of this machine once. Without `are_fixed`, every port is a free port."""

    def __init__(self, *, are_fixed: bool) -> None:
        self._are_fixed = are_fixed
        self._owners: dict[int, str] = {}

    def claim(self, port: int, owner: str) -> int:
        """Take `port`, or a free port for 0. Raises ConfigError or StartError."""
        if not port or not self._are_fixed:
            return self.prefer(0, owner)
        if other := self._owners.get(port):
            raise ConfigError(f"{owner}: publishes port {port}, as {other} does. Change one port.")
        try:
            for probe in bind_addresses(LOOPBACKS, port):
                probe.close()
        except OSError as error:
            reason = bind_failure(f"port {port}", error)
            advice = "Stop what uses the port, such as the file's containers, or add --port 0."
            raise StartError(f"{owner}: {reason}. {advice}") from None
        self._owners[port] = owner
        return port

    def prefer(self, port: int, owner: str) -> int:
        """Take `port` if it is free, and otherwise any free port."""
        if port and self._are_fixed:
            with suppress(ConfigError, StartError):
                return self.claim(port, owner)
        while (free := reserve_port(HOST)) in self._owners:
            continue
        self._owners[free] = owner
        return free


class Listener(NamedTuple):
    """A listener as the file has it. `published` is its port on this machine; 0 is any free port."""

    name: str
    protocol: SecurityProtocol
    advertised: Address
    published: int | None
    is_for_controllers: bool

    @property
    def rank(self) -> tuple[bool, ...]:
        """The listener with the lowest rank is the one that the project's programs most likely use."""
        is_plain = self.protocol is SecurityProtocol.PLAINTEXT
        return self.published is None, not self.advertised.is_loopback, not is_plain


def listeners_of(node: ServiceNode) -> list[Listener]:
    """The listeners of a node. Raises ConfigError."""
    with mistakes_of(node.name, node.files):
        advertised = dict(_parsed(node, "advertised.listeners"))
        bound = dict(_parsed(node, "listeners")) or {"PLAINTEXT": Address("", DEFAULT_KAFKA_PORT)}
        protocols = parse_protocols(text_of(node.given, "listener.security.protocol.map"))
        listeners = []
        for name, address in bound.items():
            public, ports = advertised.get(name, address), node.service.published(address.port)
            published = public.port if public.port in ports else next(iter(ports), None)
            protocol = protocol_of(name, protocols) or SecurityProtocol.PLAINTEXT
            listeners.append(
                Listener(name, protocol, public, published, name in controller_listeners(node.given))
            )
        return listeners


def _parsed(node: ServiceNode, key: str) -> Sequence[ListenerAddress]:
    try:
        return parse_listeners(text_of(node.given, key))
    except ValueError as error:
        raise ConfigError(f"{node.given[key].origin}: {error}.") from None


def host_to_advertise(listener: Listener) -> str:
    """A certificate may be valid only for the container's name, so that name stays if it leads here."""
    host = listener.advertised.host
    if host in {"localhost", HOST}:
        return host
    if listener.protocol.uses_tls and listener.published is not None and not listener.advertised.is_wildcard:
        with suppress(OSError, UnicodeError):
            if socket.gethostbyname(host) == HOST:
                return host
    return "localhost"
