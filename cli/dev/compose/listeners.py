"""Moves the listeners of containers to ports of this machine. They listen only on loopback.

A listener gets the port under which its service publishes it. Otherwise it gets the port of `localhost` that
it advertises, as behind a proxy, or else a free port. A listener advertises the place where it listens,
because the name of a container means nothing here.
"""

import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from cli.dev.compose.nodes import ServiceNode
from cli.image.settings import controller_listeners, text_of
from kraft.launch.children import StartError, reserve_port
from kraft.launch.local_cluster import HOST
from kraft.process.bind_errors import bind_failure
from kraft.server.binding import LOOPBACKS, bind_addresses
from kraft.server.config import Address, ConfigError, ListenerAddress, Role, SecurityProtocol
from kraft.server.config.network import DEFAULT_KAFKA_PORT
from kraft.server.config.values import parse_listeners, parse_protocols, protocol_of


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
            raise ConfigError(f"{owner}: publishes port {port}, as {other} does. Choose one with --service.")
        try:
            for probe in bind_addresses(LOOPBACKS, port):
                probe.close()
        except OSError as error:
            reason = bind_failure(f"port {port}", error)
            advice = "Stop what uses the port, such as the file's containers, or add --port 0."
            raise StartError(f"{owner}: {reason}. {advice}") from None
        self._owners[port] = owner
        return port

    def prefer(self, port: int, owner: str, second: int = 0) -> int:
        """Take `port` if it is free, else `second`, and otherwise any free port."""
        if port and self._are_fixed:
            for wanted in (port, second):
                with suppress(ConfigError, StartError, OverflowError):
                    return self.claim(wanted, owner)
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
    is_for_controllers: bool = False
    has_protocol: bool = True
    is_bound_to_loopback: bool = False
    """Whether the file hides the listener even from other containers."""
    is_for_containers: bool = False
    """Whether `--container-host` has added the listener, which binds all interfaces."""

    @property
    def is_secured_controller(self) -> bool:
        """Whether this is a controller's listener with TLS or logins, which a node here does not have."""
        return self.is_for_controllers and self.protocol is not SecurityProtocol.PLAINTEXT

    @property
    def rank(self) -> tuple[bool, ...]:
        """The listener with the lowest rank is the one that the project's programs most likely use."""
        is_plain = self.protocol is SecurityProtocol.PLAINTEXT
        return self.published is None, not self.advertised.is_loopback, not is_plain


def listeners_of(node: ServiceNode) -> list[Listener]:
    """The listeners of a node. Raises ConfigError or ValueError."""
    advertised = dict(_parsed(node, "advertised.listeners"))
    bound = dict(_parsed(node, "listeners"))
    if not bound and Role.BROKER in node.roles:
        if others := advertised.keys() - {"PLAINTEXT"}:
            raise ConfigError(f"{min(others)} is advertised, but is not in listeners. Add it there.")
        bound = {"PLAINTEXT": Address("", DEFAULT_KAFKA_PORT)}
    protocols = parse_protocols(text_of(node.given, "listener.security.protocol.map"))
    listeners = []
    for name, address in bound.items():
        public = advertised.get(name, address)
        ports = node.service.published(address.port)
        protocol = protocol_of(name, protocols)
        listener = Listener(
            name,
            protocol or SecurityProtocol.PLAINTEXT,
            public,
            public.port if public.port in ports else next(iter(ports), None),
            is_for_controllers=name in controller_listeners(node.given),
            has_protocol=protocol is not None,
            is_bound_to_loopback=address.is_loopback,
        )
        if listener.is_for_controllers or Role.BROKER in node.roles:
            listeners.append(listener)
    if Role.BROKER in node.roles and all(parsed.is_for_controllers for parsed in listeners):
        raise ConfigError("it has only controller listeners. Add a listener for clients.")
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
    may_keep = listener.protocol.uses_tls and listener.published is not None
    return host if may_keep and not listener.advertised.is_wildcard and leads_here(host) else "localhost"


def leads_here(host: str) -> bool:
    """Whether the user has mapped a container's name to this machine, as in a hosts file."""
    with suppress(OSError, UnicodeError):
        return socket.gethostbyname(host) == HOST
    return False
