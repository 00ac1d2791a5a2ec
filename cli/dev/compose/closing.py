"""Tries each listener of a cluster alone, and closes those that `dev` cannot serve as the file says.

A listener that one broker cannot serve is closed on all brokers, since its clients would see only a part of
the cluster. A node that cannot start, or that has no listener left, closes its cluster.
"""

import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from cli.dev.compose.clusters import ServiceCluster
from cli.dev.compose.listeners import Listener, host_to_advertise, leads_here, listeners_of
from cli.dev.compose.node_settings import KEYS_URL, config_of, listener_settings, oauth_key, settings_for
from cli.dev.compose.nodes import ServiceNode
from kraft.server.config import Address, ConfigError, NodeConfig, SecurityProtocol
from kraft.server.config.sasl_model import GSSAPI
from kraft.server.config.values import parse_items
from kraft.server.security.kerberos.start import prepare_kerberos
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError

_OF_LISTENERS: Final = ("ssl.", "sasl.", "java.security.", "listener.name.")
_ANY_PORT: Final = 2
_PLAIN: Final = Listener("KRAFT_DEV", SecurityProtocol.PLAINTEXT, Address("localhost", _ANY_PORT), None)
"""With this listener, only the mistakes show that concern the whole node."""


class Verdict(NamedTuple):
    """The listeners that work, by node id, or None if the cluster stays closed. `closed` has the reasons."""

    listeners: Mapping[int, list[Listener]] | None
    closed: list[str]
    warnings: list[str]
    ports: list[int]
    """The published ports that are served, or named in `closed`."""


def try_cluster(cluster: ServiceCluster, hosts: Collection[str]) -> Verdict:
    """`hosts` has the names of the file's services. Binds no port."""
    trial = _Trial(hosts)
    listeners = {node_id: trial.add_node(node) for node_id, node in cluster.nodes.items()}
    if not trial.of_nodes:
        for problem in cluster.problems:
            trial.of_nodes[problem] = list(cluster.nodes.values())
    lines = [_line("", nodes, _all_ports(nodes), reason) for reason, nodes in trial.of_nodes.items()]
    for (name, reason), nodes in trial.of_listeners.items():
        ports = [
            listener.published
            for node_listeners in listeners.values()
            for listener in node_listeners
            if listener.name == name
        ]
        lines.append(_line(f"listener {name} of ", nodes, ports, reason))
    closed = {name for name, _ in trial.of_listeners}
    served = {
        node_id: [listener for listener in node_listeners if listener.name not in closed]
        for node_id, node_listeners in listeners.items()
    }
    mute = [
        cluster.nodes[broker]
        for broker in cluster.brokers
        if all(listener.is_for_controllers for listener in served[broker])
    ]
    failed = [node for nodes in trial.of_nodes.values() for node in nodes] or mute
    if not failed:
        used = (
            listener
            for node_listeners in listeners.values()
            for listener in node_listeners
            if not listener.is_secured_controller
        )
        warnings = [
            f"{_names(nodes)}: {line}" for (name, line), nodes in trial.warnings.items() if name not in closed
        ]
        return Verdict(
            served, lines, warnings, [listener.published for listener in used if listener.published]
        )
    if others := [
        node for node in cluster.nodes.values() if not any(node is failed_node for failed_node in failed)
    ]:
        lines.append(_line("", others, _all_ports(others), f"the cluster needs {failed[0].name}."))
    return Verdict(None, lines, [], _all_ports(list(cluster.nodes.values())))


class _Trial:
    """Collects the nodes that have each problem, so that brokers with one mistake share a line."""

    def __init__(self, hosts: Collection[str]) -> None:
        self.of_nodes: dict[str, list[ServiceNode]] = {}
        self.of_listeners: dict[tuple[str, str], list[ServiceNode]] = {}
        self.warnings: dict[tuple[str, str], list[ServiceNode]] = {}
        self._hosts = hosts

    def add_node(self, node: ServiceNode) -> list[Listener]:
        """Try the node and its listeners for clients; returns all listeners."""
        problems = list(node.problems)
        listeners = []
        try:
            if not problems:
                listeners = listeners_of(node)
                self._try(node, _PLAIN)
        except (ConfigError, ValueError) as error:
            problems += node.files.explained(error)
        for problem in problems:
            self.of_nodes.setdefault(problem, []).append(node)
        for listener in (listener for listener in listeners if not listener.is_for_controllers):
            try:
                self._try(node, listener)
            except (ConfigError, TlsError) as error:
                for reason in (problem for problem in node.files.explained(error) if problem not in problems):
                    own = reason.removeprefix(f"listener {listener.name}: ")
                    self.of_listeners.setdefault((listener.name, own), []).append(node)
        return listeners

    def _try(self, node: ServiceNode, listener: Listener) -> None:
        """Do what a starting node does with its settings, stores and keytabs."""
        if not listener.has_protocol:
            remedy = "Name it in listener.security.protocol.map."
            raise ConfigError(f"the listener has no protocol, and Kafka would not start. {remedy}")
        advertised = Address(host_to_advertise(listener), _ANY_PORT)
        alone = [listener._replace(published=_ANY_PORT, advertised=advertised)]
        settings = settings_for(node, alone)
        if listener is not _PLAIN:  # a mistake in another key would hide those of the listener
            settings = {key: text for key, text in settings.items() if key.startswith(_OF_LISTENERS)}
        if listener.protocol.uses_sasl:  # has no effect there, and is a default of Bitnami's image
            settings.pop("ssl.client.auth", None)
        settings |= listener_settings(alone)
        config = config_of(node, settings)
        warnings = list[str]()
        NodeTls(config, warnings.append)
        if listener.protocol.uses_sasl:
            self._check_provider(node, listener.name)
            _check_kerberos(config)
            asked = parse_items(
                settings.get(oauth_key(settings, listener.name, "sasl.enabled.mechanisms"), "")
            )
            if GSSAPI in asked and config.sasl.listeners[listener.name].kerberos is None:
                warnings += [warning for warning in config.warnings if "Kerberos" in warning]
        if listener.published is not None or listener.advertised.is_loopback:
            for warning in map(node.files.inside, warnings):
                is_renamed = "advertised host" in warning and listener.advertised.host not in {
                    "",
                    advertised.host,
                }
                other_remedy = f" Or map {listener.advertised.host} to 127.0.0.1 in your hosts file."
                self.warnings.setdefault((listener.name, warning + other_remedy * is_renamed), []).append(
                    node
                )

    def _check_provider(self, node: ServiceNode, listener: str) -> None:
        """The name of a container means nothing here, so no token could be verified."""
        url = node.given.get(key := oauth_key(node.given, listener, KEYS_URL))
        if url is None or url.origin == "--set":
            return
        if (host := urlsplit(url.text).hostname) in self._hosts and host and not leads_here(host):
            raise ConfigError(
                f"{url.origin}: only containers reach the provider's keys at {host}. "
                f"Start that service, and give its published address with --set {key}=URL."
            )


def _check_kerberos(config: NodeConfig) -> None:
    if any(listener.kerberos for listener in config.sasl.listeners.values()):
        with _kept_environment():
            prepare_kerberos(config)


@contextmanager
def _kept_environment() -> Iterator[None]:
    """The user's command must not inherit the variables that Kerberos needs here."""
    before = dict(os.environ)
    try:
        yield
    finally:
        for name in os.environ.keys() - before.keys():
            del os.environ[name]
        os.environ.update(before)


def _all_ports(nodes: Sequence[ServiceNode]) -> list[int]:
    return [port for node in nodes for port in node.service.published_ports]


def _line(prefix: str, nodes: Sequence[ServiceNode], ports: Iterable[int | None], reason: str) -> str:
    numbers = [str(port) for port in dict.fromkeys(ports) if port]
    where = f" (port{'s' * (len(numbers) > 1)} {', '.join(numbers)})" if numbers else ""
    verb = "stays" if prefix or len(nodes) == 1 else "stay"
    return f"{prefix}{_names(nodes)} {verb} closed{where}: {reason}"


def _names(nodes: Iterable[ServiceNode]) -> str:
    return ", ".join(node.name for node in nodes)
