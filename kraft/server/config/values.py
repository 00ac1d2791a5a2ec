"""Types and syntax of a node's roles, addresses, listeners, voters and secret.

Every `parse_…` takes a value's text, and raises ValueError with the reason if the text is invalid.
"""

import ipaddress
import re
import secrets
from collections.abc import Mapping
from enum import Enum
from typing import Final, NamedTuple

MIN_SECRET_LENGTH = 16


class Role(Enum):
    """A node's role in its cluster. A node may have both roles."""

    BROKER = "broker"
    CONTROLLER = "controller"


class SecurityProtocol(Enum):
    """The security of a listener, by Kafka's names and numbers."""

    PLAINTEXT = 0
    SSL = 1
    SASL_PLAINTEXT = 2
    SASL_SSL = 3

    @property
    def uses_tls(self) -> bool:
        return self.name.endswith("SSL")

    @property
    def uses_sasl(self) -> bool:
        return self.name.startswith("SASL")


class Secret:
    """A password, a key, or the secret by which nodes authenticate each other. It prints as stars."""

    __slots__ = ("_value",)

    def __init__(self, value: str) -> None:
        self._value = value

    def reveal(self) -> bytes:
        """The secret itself: for the handshake, never for a log."""
        return self._value.encode()

    def __repr__(self) -> str:
        return "Secret(***)"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Secret) and secrets.compare_digest(self.reveal(), other.reveal())

    __hash__ = None  # type: ignore[assignment]


PUBLIC_SECRET: Final = Secret("nodes are not authenticated")
"""The secret of nodes that `KAFKA_…` variables configure without a secret."""


class Address(NamedTuple):
    """A host ("" is every interface) and a TCP port (0 is any free one)."""

    host: str
    port: int

    @property
    def is_wildcard(self) -> bool:
        return self.host in {"", "0.0.0.0", "::"}

    @property
    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower() == "localhost"

    def overlaps(self, other: Address) -> bool:
        """Whether both addresses certainly need the same port. Host names are not resolved."""
        if not self.port or self.port != other.port:
            return False
        hosts = {self.host.lower(), other.host.lower()}
        same_family = (":" in self.host) == (":" in other.host)
        return len(hosts) == 1 or "" in hosts or (same_family and (self.is_wildcard or other.is_wildcard))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class ListenerAddress(NamedTuple):
    """The name and address of a listener for Kafka clients."""

    name: str
    address: Address


class VoterAddress(NamedTuple):
    """A controller of the quorum and the address of its node-to-node port."""

    node_id: int
    address: Address


def parse_text(value: str) -> str:
    """Any non-empty text."""
    if not value:
        raise ValueError("the value is empty. Set a value, or remove the setting")
    return value


def parse_node_id(value: str) -> int:
    """Parse a node id in Kafka's range, 0 to 2^31-1."""
    if not value.isascii() or not value.isdigit() or int(value) >= 1 << 31:
        raise ValueError("not a node id. Use a number from 0 to 2147483647")
    return int(value)


def parse_items(value: str) -> list[str]:
    """The items of a comma-separated list, stripped of blanks. Empty and repeated items are dropped."""
    return list(dict.fromkeys(item.strip() for item in value.split(",") if item.strip()))


def parse_roles(value: str) -> frozenset[Role]:
    """`broker`, `controller` or both."""
    names = {role.value: role for role in Role}
    for item in parse_items(value):
        if item not in names:
            raise ValueError(f"{item} is not a role. Use broker, controller or both")
    if not parse_items(value):
        raise ValueError("no role is named. Use broker, controller or both")
    return frozenset(names[item] for item in parse_items(value))


def parse_address(value: str) -> Address:
    """`host:port`, `:port` or `[v6]:port`; ValueError says what is wrong."""
    host, colon, port = value.rpartition(":")
    if not colon or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{value} has no valid port. Write host:port, with a port up to 65535")
    if host.startswith("[") and host.endswith("]"):
        host = "::" if re.fullmatch(r"\[0*(:0*){2,7}]", host) else host[1:-1]  # the wildcard in any spelling
    elif ":" in host or "/" in host or (host and not _is_name(host)):
        raise ValueError(f"{value} has no valid host. Write host:port, with an IPv6 address in brackets")
    return Address(host, int(port))


def _is_name(host: str) -> bool:
    """Whether the resolver accepts the host name: each DNS label has 1 to 63 characters."""
    return all(0 < len(part) < 64 for part in host.removesuffix(".").split("."))


def parse_listeners(value: str) -> tuple[ListenerAddress, ...]:
    """`NAME://host:port,…`, each name once."""
    listeners: list[ListenerAddress] = []
    for item in parse_items(value):
        name, separator, rest = item.partition("://")
        if not separator or not re.fullmatch(r"[\w.-]{1,200}", name):
            raise ValueError(f"{item} is not a listener. Write NAME://host:port")
        listeners.append(ListenerAddress(name.upper(), parse_address(rest)))
    names = [listener.name for listener in listeners]
    if len(set(names)) != len(names):
        raise ValueError("a listener name is used twice. Give each listener its own name")
    return tuple(listeners)


def parse_protocols(value: str) -> dict[str, str]:
    """`NAME:PROTOCOL,…`: the security protocol of each listener."""
    pairs = [item.partition(":") for item in parse_items(value)]
    if not all(colon and name and protocol for name, colon, protocol in pairs):
        raise ValueError("an entry is incomplete. Write NAME:PROTOCOL for each listener")
    return {name.strip().upper(): protocol.strip().upper() for name, _, protocol in pairs}


def protocol_of(listener: str, protocols: Mapping[str, str]) -> SecurityProtocol | None:
    """The listener's entry in `protocols`, else the protocol of its name, else None. Raises ValueError."""
    name = protocols.get(listener, listener)
    if listener in protocols and name not in SecurityProtocol.__members__:
        raise ValueError(f"{name} is not a protocol. Use one of {', '.join(SecurityProtocol.__members__)}")
    return SecurityProtocol.__members__.get(name)


def parse_voters(value: str) -> tuple[VoterAddress, ...]:
    """`id@host:port,…`, each id once: the controllers and their node-to-node ports."""
    voters: list[VoterAddress] = []
    for item in parse_items(value):
        node_id, at, address = item.partition("@")
        if not at:
            raise ValueError(f"{item} has no node id. Write id@host:port")
        voters.append(VoterAddress(parse_node_id(node_id), _parse_server(address)))
    ids = [voter.node_id for voter in voters]
    if len(set(ids)) != len(ids):
        raise ValueError("a node id is listed twice. List each controller once")
    return tuple(voters)


def parse_servers(value: str) -> tuple[Address, ...]:
    """`host:port,…`. As in Kafka, a listener name may precede each address."""
    return tuple(_parse_server(item.rpartition("://")[2]) for item in parse_items(value))


def _parse_server(value: str) -> Address:
    address = parse_address(value)
    if not address.host or not address.port or "@" in address.host:
        raise ValueError(f"nodes cannot connect to {value}. Write the controller's host:port")
    return address


def parse_secret(value: str) -> Secret:
    """The cluster's secret, long enough not to be guessed."""
    if len(value) < MIN_SECRET_LENGTH:
        raise ValueError(f"the secret is too short. Use at least {MIN_SECRET_LENGTH} characters")
    return Secret(value)
