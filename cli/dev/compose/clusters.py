"""Finds the nodes that form a cluster, and gives them ids and voters.

Nodes belong together if they name the same ZooKeeper or the same controller. No ZooKeeper runs: the broker
with the lowest id is the controller of such a cluster.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import count
from typing import Final

import msgspec

from cli.dev.compose.file.service import Service
from cli.dev.compose.nodes import ServiceNode
from cli.image.settings import text_of
from kraft.server.config import Address, Role

_FIRST_GENERATED_ID: Final = 1001
"""With ZooKeeper, Kafka numbers the brokers that have no id from here on."""
_ADDRESS: Final = re.compile(r"([\w.-]+):(\d+)")
_CONTROLLER_KEYS: Final = ("controller.quorum.voters", "controller.quorum.bootstrap.servers")
_ENSEMBLE_VARIABLES: Final = ("ZOOKEEPER_SERVERS", "ZOO_SERVERS")


class ServiceCluster(msgspec.Struct):
    """The nodes of a cluster by their ids, in the file's order, and the ids of its controllers.

    A cluster with `problems` must not start.
    """

    nodes: dict[int, ServiceNode]
    voters: list[int]
    problems: list[str] = []

    @property
    def brokers(self) -> list[int]:
        """The ids of the nodes that serve clients."""
        return [node_id for node_id, node in self.nodes.items() if Role.BROKER in node.roles]

    def is_at(self, addresses: str) -> bool:
        """Whether a list of brokers, or a ZooKeeper's address, leads to this cluster."""
        hosts = _hosts_in(addresses)
        return any(
            hosts & (node.service.host_names | _hosts_in(node.zookeeper)) for node in self.nodes.values()
        )


def form_clusters(nodes: Sequence[ServiceNode], zookeepers: Sequence[Service]) -> list[ServiceCluster]:
    """The clusters, in the order of their first services."""
    services = [*(node.service for node in nodes), *zookeepers]
    groups: list[tuple[set[str], set[str]]] = []
    for node in nodes:
        places = set(_meeting_places(node, services))
        names = {node.name}
        for group in [group for group in groups if group[0] & places]:
            groups.remove(group)
            places = places | group[0]
            names = names | group[1]
        groups.append((places, names))
    members = [[node for node in nodes if node.name in names] for _, names in groups]
    return [
        _cluster(cluster_nodes)
        for cluster_nodes in sorted(members, key=lambda cluster_nodes: nodes.index(cluster_nodes[0]))
    ]


def cluster_at(addresses: str, clusters: Sequence[ServiceCluster]) -> ServiceCluster:
    """The cluster that another service calls. An address such as `localhost` stands for the first."""
    return next((cluster for cluster in clusters if cluster.is_at(addresses)), clusters[0])


def _meeting_places(node: ServiceNode, services: Sequence[Service]) -> Iterator[str]:
    yield node.name
    if node.zookeeper:
        servers, _, chroot = node.zookeeper.partition("/")
        for host in _hosts_in(servers):
            yield from (
                f"{server}/{chroot}" for server in _ensemble(_place(host, 2181, node, services), services)
            )
        return
    for key in _CONTROLLER_KEYS:
        for host, port in _ADDRESS.findall(text_of(node.given, key)):
            yield _place(host.lower(), int(port), node, services)


def _place(host: str, port: int, node: ServiceNode, services: Sequence[Service]) -> str:
    """The name of the service that a node reaches at an address, or else the address."""
    if Address(host, port).is_loopback or Address(host, port).is_wildcard:
        return f"localhost:{port}" if node.service.has_host_network else node.name
    return next((service.name for service in services if host in service.host_names), f"{host}:{port}")


def _ensemble(name: str, services: Sequence[Service]) -> Iterator[str]:
    """A ZooKeeper service and its peers. Each broker may name another member."""
    yield name
    for service in (service for service in services if service.name == name):
        servers = " ".join(service.environment.get(variable, "") for variable in _ENSEMBLE_VARIABLES)
        peers = {host.lower() for host, _ in _ADDRESS.findall(servers)}
        yield from (other.name for other in services if other.host_names & peers)


def _hosts_in(addresses: str) -> set[str]:
    items = (address.rpartition("://")[2] for address in addresses.lower().split(","))
    return {re.split("[:/]", address.strip())[0] for address in items} - {""}


def _cluster(members: Sequence[ServiceNode]) -> ServiceCluster:
    has_zookeeper = bool(members[0].zookeeper)
    taken = {member.node_id for member in members}
    free_ids = (
        free_id for free_id in count(_FIRST_GENERATED_ID if has_zookeeper else 1) if free_id not in taken
    )
    nodes: dict[int, ServiceNode] = {}
    problems = []
    for node in members:
        node_id = next(free_ids) if node.node_id is None else node.node_id
        if (other := nodes.setdefault(node_id, node)) is not node:
            problems.append(f"{node.name} has the id {node_id}, as {other.name} has. Change one id.")
            nodes[next(free_ids)] = node
    voters = [node_id for node_id, node in nodes.items() if Role.CONTROLLER in node.roles]
    cluster = ServiceCluster(nodes, [min(nodes)] if has_zookeeper else _named_voters(nodes, voters), problems)
    for role, ids in ((Role.CONTROLLER, cluster.voters), (Role.BROKER, cluster.brokers)):
        if not ids:
            problems.append(
                f"the cluster has no {role.value} among the services. "
                "Check KAFKA_PROCESS_ROLES and the hosts of the voters, or add a --profile or a --service."
            )
    return cluster


def _named_voters(nodes: dict[int, ServiceNode], candidates: list[int]) -> list[int]:
    """A node without `process.roles` is a controller only if the voters list it, or if none are listed."""
    listed: set[int] = set()
    for node in nodes.values():
        with suppress(ValueError):
            listed |= set(map(int, re.findall(r"(\d+)@", text_of(node.given, _CONTROLLER_KEYS[0]))))
    return [
        candidate
        for candidate in candidates
        if not listed or candidate in listed or "process.roles" in nodes[candidate].given
    ]
