"""Reads the addresses that a node listens on and advertises.

Kafka lists a controller's port in `listeners` and names it in `controller.listener.names`. That listener is
read as `node.listener`.
"""

import socket
from collections.abc import Callable, Collection, Mapping
from itertools import combinations
from typing import Final

from kraft.server.config.cluster import MEMBERSHIP_KEYS, NodeRoles
from kraft.server.config.machine import MachineDefaults, is_own_host
from kraft.server.config.model import NetworkConfig
from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import Setting, SettingSource
from kraft.server.config.sources import IMAGE_ROOT
from kraft.server.config.start import MEMBERSHIP_FILE
from kraft.server.config.values import (
    Address,
    ListenerAddress,
    Role,
    SecurityProtocol,
    parse_address,
    parse_items,
    parse_listeners,
    parse_protocols,
    protocol_of,
)
from metadata.configs.registry_keys import REGISTRY_LISTENER

DEFAULT_KAFKA_PORT: Final = 9092
DEFAULT_NODE_PORT: Final = 9093
_PROTOCOLS: Final = "listener.security.protocol.map"
_NEW_SECURITY: Final = ("store.location", "keystore.key", "truststore.certificates", "authorizer.class.name")
_INTER_BROKER_KEYS: Final = ("inter.broker.listener.name", "security.inter.broker.protocol")
NODE: Final = "NODE"
"""The name of `node.listener` without `controller.listener.names`."""

_Named = Mapping[str, Address]


def read_network(reader: SettingsReader, membership: NodeRoles, machine: MachineDefaults) -> NetworkConfig:
    """Read and check all listeners. The machine's name is advertised for listeners on all interfaces."""
    listeners = dict(reader.take("listeners", parse_listeners) or ())
    advertised = dict(reader.take("advertised.listeners", parse_listeners) or ())
    controller_names = [name.upper() for name in reader.take("controller.listener.names", parse_items) or ()]
    inter_broker = reader.take("inter.broker.listener.name", str.upper) or ""
    clients: _Named = {}
    if Role.BROKER in membership.roles and reader.valid("listeners", "process.roles"):
        listeners = listeners or {"PLAINTEXT": Address("", DEFAULT_KAFKA_PORT)}
        clients = {name: address for name, address in listeners.items() if name not in controller_names}
        _check_names(reader, clients, advertised.keys() - controller_names, inter_broker)
    node_name = next((name for name in (*listeners, *controller_names) if name in controller_names), NODE)
    protocols = _read_protocols(reader, clients, node_name)
    has_plain_clients = all(protocols[name] is SecurityProtocol.PLAINTEXT for name in clients)
    may_be_old = has_plain_clients and node_name not in listeners
    if may_be_old and _relies_on_secret(reader, membership, node_name, protocols[node_name]):
        protocols[node_name] = SecurityProtocol.PLAINTEXT
    for_clients = {
        name: _advertised(reader, clients[name], advertised.get(name), machine.host_name) for name in clients
    }

    own_name, own = _node_listener(reader, membership, listeners, controller_names)
    registry, http_api = (
        reader.take(key, _optional_address) for key in (REGISTRY_LISTENER, "http.api.listener")
    )
    named = (
        reader.take("advertised.node.listener", parse_address)
        or membership.voter_address
        or next((advertised[name] for name in controller_names if name in advertised), None)
    )
    given_own = reader.given.get("node.listener")
    is_added = own_name not in listeners and given_own is None
    is_added_by_member = given_own is not None and given_own.origin == MEMBERSHIP_FILE
    between_brokers = clients.get(inter_broker_name(reader.given, clients))
    if is_added:
        own = own._replace(host=_added_host(membership, machine, between_brokers))
    narrow_hosts: tuple[str, ...] = ()
    if own.is_wildcard and (is_added or is_added_by_member):
        dialled = machine.node_host if named is None else named.host
        dialled = dialled or _host_of_local_cluster(membership, clients, between_brokers)
        if narrow_hosts := _narrow_hosts(membership, machine, clients, dialled):
            own = own._replace(host=dialled)
    if reader.valid(*MEMBERSHIP_KEYS, "node.listener"):
        _check_ports(reader, {**clients, own_name: own})
    for_nodes = named or own
    if for_nodes.is_wildcard or (is_added and named is None):
        host = machine.node_host or _host_for_nodes(reader, membership, for_clients, protocols[node_name])
        if narrow_hosts and host not in narrow_hosts and not Address(host, 0).is_loopback:
            host = own.host
        for_nodes = for_nodes._replace(host=host or (socket.gethostname() if own.is_wildcard else own.host))
    return NetworkConfig(
        listeners=tuple(map(ListenerAddress._make, clients.items())),
        advertised_listeners=tuple(map(ListenerAddress._make, for_clients.items())),
        node_listener=own,
        advertised_node_listener=for_nodes,
        protocols=protocols,
        node_listener_name=node_name,
        registry_listener=registry if clients else None,
        http_api_listener=http_api if clients else None,
        is_in_container=IMAGE_ROOT in machine.environment,
        further_node_hosts=narrow_hosts[1:],
        has_widened_node_listener=own.is_wildcard and (is_added or is_added_by_member),
    )


def _optional_address(text: str) -> Address | None:
    return parse_address(text) if text else None


def _check_names(reader: SettingsReader, clients: _Named, advertised: set[str], inter_broker: str) -> None:
    if not clients:
        reader.refuse(
            "listeners", "all are controller listeners. Add one for clients, such as PLAINTEXT://:9092"
        )
        return
    for key, names in (("advertised.listeners", advertised), ("inter.broker.listener.name", {inter_broker})):
        for name in sorted(names - {"", *clients}):
            reader.refuse(key, f"{name} is not in listeners. Add it there, or use {' or '.join(clients)}")


def _read_protocols(reader: SettingsReader, clients: _Named, node_name: str) -> dict[str, SecurityProtocol]:
    given = reader.take(_PROTOCOLS, parse_protocols) or {}
    protocols = dict.fromkeys((*clients, node_name), SecurityProtocol.PLAINTEXT)
    for name in protocols:
        try:
            protocol = protocol_of(name, given)
        except ValueError as error:
            reader.refuse(_PROTOCOLS, str(error))
            continue
        if protocol is not None:
            protocols[name] = protocol
        elif name in clients and reader.valid(_PROTOCOLS):
            reader.warn(
                "listeners",
                f"{name} has no protocol and serves PLAINTEXT. Add {name}:PLAINTEXT to {_PROTOCOLS}",
            )
    return protocols


def _relies_on_secret(
    reader: SettingsReader, membership: NodeRoles, name: str, protocol: SecurityProtocol
) -> bool:
    """Warn of a file with `cluster.secret` that names a secure controller listener, but sets up no security.

    Version 0.2 ran such a node with plain links, and its peers expect them.
    """
    has_security = any(
        setting.text.strip() and key.endswith(_NEW_SECURITY)
        for key, setting in reader.given.items()
        if setting.source is not SettingSource.STRAY_VARIABLE
    )
    if name == NODE or protocol is SecurityProtocol.PLAINTEXT or membership.written_for_kafka or has_security:
        return False
    reader.warn(
        "controller.listener.names",
        f"listener {name} requires {protocol.name}, but links between nodes are not encrypted. "
        "Set ssl.keystore.location, or use PLAINTEXT",
    )
    return True


def _advertised(
    reader: SettingsReader, bound: Address, given: Address | None, host_name: Callable[[], str]
) -> Address:
    if given is not None and given.host and given.is_wildcard:
        reader.refuse(
            "advertised.listeners", f"clients cannot connect to {given}. Use a host that they can reach"
        )
        return given
    address = given or bound
    return address._replace(host=host_name()) if address.is_wildcard else address


def _node_listener(
    reader: SettingsReader, membership: NodeRoles, listeners: _Named, controller_names: list[str]
) -> ListenerAddress:
    name = next((name for name in listeners if name in controller_names), None)
    given = reader.take("node.listener", parse_address)
    if given is None and name is not None:
        own = ListenerAddress(name, listeners[name])
    else:
        own = ListenerAddress(
            "node.listener", given or Address("", _default_node_port(membership, listeners))
        )
    if Role.CONTROLLER in membership.roles and not own.address.port and reader.valid("process.roles"):
        key = "node.listener" if given else "listeners"
        reader.refuse(key, "brokers cannot find a controller on port 0. Choose a fixed port")
    return own


def inter_broker_name(given: Mapping[str, Setting], listeners: Collection[str]) -> str:
    """The listener over which Kafka's brokers would replicate, after Kafka's default.

    Kafka refuses a file that lacks that listener. Here the first of the `listeners` then counts.
    """
    names = (given[key].text.strip().upper() for key in _INTER_BROKER_KEYS if key in given)
    return next((name for name in (*names, "PLAINTEXT", *listeners) if name in listeners), "")


def _added_host(membership: NodeRoles, machine: MachineDefaults, inter_broker: Address | None) -> str:
    """The host to bind for a `node.listener` that the settings do not name.

    Kafka has no such port. With a file for Kafka, it is therefore no wider than the inter-broker listener,
    whose work it does. A voter must also be found at its address in the list of voters.
    """
    if inter_broker is None or inter_broker.is_wildcard:
        return ""
    if Role.CONTROLLER not in membership.roles:
        return inter_broker.host if membership.written_for_kafka or machine.stands_in_for_kafka else ""
    if not machine.stands_in_for_kafka:
        return ""
    return (membership.voter_address or inter_broker).host


def _host_of_local_cluster(membership: NodeRoles, clients: _Named, inter_broker: Address | None) -> str:
    """The host for a node that names none for other nodes, if these can only be on its own machine."""
    if inter_broker is None:
        return ""
    all_are_loopback = all(address.is_loopback for address in (*clients.values(), *membership.controllers))
    has_no_peer = not membership.controllers and membership.written_for_kafka
    return inter_broker.host if all_are_loopback or has_no_peer else ""


def _narrow_hosts(
    membership: NodeRoles, machine: MachineDefaults, clients: _Named, dialled: str
) -> tuple[str, ...]:
    """The hosts of an added `node.listener`, from `dialled` on. Empty if it needs all interfaces.

    Other nodes connect to the host `dialled`. If that is neither loopback nor a host of a client listener,
    nothing says which interface it leads to: a name may resolve differently here, or be forwarded. Probes
    reach a container at an address that its settings cannot name.
    """
    if not dialled or machine.meets_in_zookeeper or any(address.is_wildcard for address in clients.values()):
        return ()
    client_hosts = [address.host for address in clients.values()]
    all_are_loopback = all(address.is_loopback for address in (Address(dialled, 0), *membership.controllers))
    is_local = all_are_loopback and IMAGE_ROOT not in machine.environment
    if not is_local and dialled not in client_hosts:
        return ()
    return tuple(dict.fromkeys((dialled, *client_hosts, "127.0.0.1", "::1")))


def _default_node_port(membership: NodeRoles, listeners: _Named) -> int:
    if Role.CONTROLLER in membership.roles:
        return membership.voter_address.port if membership.voter_address else DEFAULT_NODE_PORT
    # Kafka's brokers have no such port, so their configs reserve none. A broker registers its port.
    if membership.written_for_kafka and membership.has_local_quorum:
        return 0
    taken = (*listeners.values(), *(address for address in membership.controllers if address.is_loopback))
    return 0 if any(address.port == DEFAULT_NODE_PORT for address in taken) else DEFAULT_NODE_PORT


def _host_for_nodes(
    reader: SettingsReader, membership: NodeRoles, advertised: _Named, protocol: SecurityProtocol
) -> str:
    """The host of Kafka's inter-broker listener, or an empty text if the other nodes may not reach it there.

    Certificates that were made for Kafka name that host. A listener that only Kafka's default has chosen is
    often the one for outside clients, at a host that forwards no further port. So its host must be our own.
    """
    inter_broker = advertised.get(inter_broker_name(reader.given, advertised))
    if inter_broker is None or (inter_broker.is_loopback and not membership.has_local_quorum):
        return ""
    keys = _INTER_BROKER_KEYS if protocol.uses_tls else _INTER_BROKER_KEYS[:1]
    if any(reader.given[key].text.strip().upper() in advertised for key in keys if key in reader.given):
        return inter_broker.host if membership.written_for_kafka or protocol.uses_tls else ""
    is_given = membership.written_for_kafka and "advertised.listeners" in reader.given
    return inter_broker.host if is_given and not protocol.uses_tls and is_own_host(inter_broker.host) else ""


def _check_ports(reader: SettingsReader, listeners: _Named) -> None:
    for (first, one), (second, other) in combinations(listeners.items(), 2):
        if one.overlaps(other):
            reader.refuse(
                "listeners", f"{first} and {second} both use port {one.port}. Give each its own port"
            )
