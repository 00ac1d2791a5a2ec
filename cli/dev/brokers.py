"""Gives single brokers of a plan the ids, listeners and other settings of `--set`."""

from collections.abc import Callable, Mapping
from itertools import count
from typing import Final

from msgspec.structs import replace

from cli.dev.assignments import Assignments
from cli.dev.options import DevOptions
from kraft.launch.local_cluster import FIRST_CONTROLLER_ID, ClusterPlan, NodePlan
from kraft.server.config import Address, ConfigError, ListenerAddress, SecurityProtocol
from kraft.server.config.values import parse_listeners, parse_node_id, parse_protocols, protocol_of

BROKER_KEYS: Final = frozenset({"node.id", "broker.id", "listeners"})
"""Keys that end up in a node's plan, and not among the settings of the cluster."""


def with_own_settings(plan: ClusterPlan, assignments: Assignments, options: DevOptions) -> ClusterPlan:
    """Apply `--set` to the brokers, which are still numbered 1, 2, … Raises ConfigError.

    An id without a broker's number is the first id. The controllers make room for the brokers' ids.
    """
    if "listeners" in assignments.shared and len(plan.brokers) > 1:
        raise ConfigError("--set listeners: brokers cannot share ports. Name one, as in --set 1:listeners=…")
    first_id = _id_in(assignments.shared)
    brokers: list[NodePlan] = []
    for node in (node for node in plan.nodes if node.serves):
        own = assignments.own.get(str(node.node_id), {})
        node_id = _id_in(own)
        if node_id is None:
            node_id = node.node_id if first_id is None else first_id + node.node_id - 1
        if any(planned.node_id == node_id for planned in brokers):
            raise ConfigError(f"--set node.id: two brokers would have the id {node_id}. Change one id.")
        broker = replace(node, node_id=node_id, settings={key: own[key] for key in own.keys() - BROKER_KEYS})
        if "listeners" in (given := assignments.of(str(node.node_id))):
            broker, protocol = _with_listeners(broker, given, options)
            plan = plan if brokers else replace(plan, client_protocol=protocol.name)
        brokers.append(broker)
    free_ids = (
        free_id
        for free_id in count(FIRST_CONTROLLER_ID)
        if all(free_id != planned.node_id for planned in brokers)
    )
    controllers = [replace(node, node_id=next(free_ids)) for node in plan.nodes if not node.serves]
    return replace(plan, nodes=(*controllers, *brokers))


def _id_in(given: Mapping[str, str]) -> int | None:
    return next(
        (_parsed(given, key, parse_node_id) for key in ("node.id", "broker.id") if key in given), None
    )


def _with_listeners(
    broker: NodePlan, given: Mapping[str, str], options: DevOptions
) -> tuple[NodePlan, SecurityProtocol]:
    """The broker, and the protocol of its bootstrap address. An empty host means loopback, as all of dev."""
    if options.secure or options.container_host is not None:
        flag = "--secure" if options.secure else "--container-host"
        raise ConfigError(f"--set listeners: {flag} already sets this for each broker. Remove one of them.")
    listeners = [
        ListenerAddress(name, Address(host or "localhost", port))
        for name, (host, port) in _parsed(given, "listeners", parse_listeners)
    ]
    if not listeners or not all(listener.address.port for listener in listeners):
        raise ConfigError("--set listeners: dev needs fixed ports. Write it like PLAINTEXT://:9092.")
    named = _parsed(given, "listener.security.protocol.map", parse_protocols)
    protocols = {name: protocol_of(name, named) or SecurityProtocol.PLAINTEXT for name, _ in listeners}
    name, address = min(
        listeners, key=lambda listener: protocols[listener.name] is not SecurityProtocol.PLAINTEXT
    )
    if options.files and protocols[name] is not SecurityProtocol.PLAINTEXT:
        raise ConfigError("--apply: needs a PLAINTEXT listener. Add one to --set listeners.")
    settings = {**broker.settings, "listeners": ",".join(f"{name}://{at}" for name, at in listeners)}
    host = "localhost" if address.is_wildcard else str(address).rpartition(":")[0]
    return replace(broker, kafka_port=address.port, client_host=host, settings=settings), protocols[name]


def _parsed[T](given: Mapping[str, str], key: str, parse: Callable[[str], T]) -> T:
    try:
        return parse(given.get(key, ""))
    except ValueError as error:
        raise ConfigError(f"--set {key}: {error}.") from None
