"""Disconnects that take only some of a node's connections, as a wrong firewall rule or route does."""

from collections.abc import Callable, Collection
from enum import Enum
from typing import assert_never

from chaos.cluster.machines.nodes import KAFKA_PORT, NODE_PORT, Machine
from chaos.cluster.machines.streams import Streams


class Disconnect(Enum):
    """The connections that a node loses."""

    CLIENTS = "clients"
    """The connections to the port of the clients."""
    NODE_PORT = "node port"
    """The connections that other nodes open. The connections that the node opens still work."""
    PEERS = "peers"
    TO_PEERS = "to peers"
    FROM_PEERS = "from peers"
    BROKERS = "brokers"
    CONTROLLERS = "controllers"
    EVERYBODY = "everybody"


CONTROLLER_DISCONNECTS = (
    Disconnect.NODE_PORT,
    Disconnect.PEERS,
    Disconnect.TO_PEERS,
    Disconnect.FROM_PEERS,
    Disconnect.BROKERS,
    Disconnect.CONTROLLERS,
)


def disconnect_node(
    streams: Streams, machines: Collection[Machine], node: int, disconnect: Disconnect
) -> Callable[[], None]:
    """Break some connections of a node, and return the function that heals them."""
    others = [machine for machine in machines if machine.node_id != node]
    if disconnect in (Disconnect.BROKERS, Disconnect.CONTROLLERS):
        others = [
            machine for machine in others if machine.is_controller == (disconnect is Disconnect.CONTROLLERS)
        ]
    outgoing = [(node, machine.node_id) for machine in others]
    incoming = [(machine.node_id, node) for machine in others]
    directions: list[tuple[int, int]] = []
    ports: list[int] = []
    match disconnect:
        case Disconnect.CLIENTS:
            ports = [KAFKA_PORT]
        case Disconnect.NODE_PORT:
            ports = [NODE_PORT]
        case Disconnect.TO_PEERS:
            directions = outgoing
        case Disconnect.FROM_PEERS:
            directions = incoming
        case Disconnect.PEERS | Disconnect.BROKERS | Disconnect.CONTROLLERS:
            directions = outgoing + incoming
        case Disconnect.EVERYBODY:
            directions = outgoing + incoming
            ports = [KAFKA_PORT]
        case _:
            assert_never(disconnect)
    for direction in directions:
        streams.disconnect(*direction)
    for port in ports:
        streams.block(node, port)

    def heal() -> None:
        for direction in directions:
            streams.heal(*direction)
        for port in ports:
            streams.unblock(node, port)

    return heal
