"""Gives joining nodes their ids, and rotates the join token.

A node without an id is known by its address. So a repeated request gets the same id, and so does a node that
returns with an empty disk. An IP address may have been recycled, so the id of a node with the only copy of a
partition goes only to a node that asks for it. The id of an unregistered broker is never given out again.
"""

import ipaddress
from itertools import count
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.join_commands import (
    AdmitNode,
    AdmitNodeReply,
    RotateJoinToken,
    RotateJoinTokenReply,
)
from metadata.controller.decision import Decision
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.machines import machines_of
from metadata.records import AdmitNodeRecord, JoinTokenRecord, NoOpRecord, PeerEndpoint

MAX_ADMITTED: Final = 1000
"""Limit of the nodes that were admitted and have never registered."""

ROTATED: Final = "the join token was rotated. Copy the file join-token from a running node again."

JoinCommand = AdmitNode | RotateJoinToken


def decide_joining(
    image: MetadataImage, command: JoinCommand
) -> Decision[AdmitNodeReply | RotateJoinTokenReply]:
    """Decide a command. Raises KafkaError."""
    require(image, Level.SELF_MANAGEMENT, "Joining")
    if isinstance(command, AdmitNode):
        return _admit(image, command)
    generation = image.join_token.generation + 1
    return Decision(
        [JoinTokenRecord(generation, command.salt)], RotateJoinTokenReply(generation, image.next_offset)
    )


def _admit(image: MetadataImage, command: AdmitNode) -> Decision[AdmitNodeReply]:
    if command.token_generation != image.join_token.generation:
        raise _refusal(ROTATED)
    node_id = command.wanted_id
    if node_id is not None:
        _check_wanted(image, command, node_id)
    elif (node_id := _node_at(image, command.node_endpoint)) is not None:
        _check_no_only_copy(image, node_id, command.node_endpoint)
    else:
        taken = {*image.brokers, *image.unregistered_brokers, *image.admitted_nodes, *command.voter_ids}
        node_id = next(candidate for candidate in count(1) if candidate not in taken)
    if node_id in image.brokers or image.admitted_nodes.get(node_id) == command.node_endpoint:
        # A deposed controller may not know of a rotation, and cannot commit this record.
        return Decision([NoOpRecord()], AdmitNodeReply(node_id))
    if len(image.admitted_nodes) >= MAX_ADMITTED:
        raise _refusal(f"{MAX_ADMITTED} admitted nodes have never started. Join from one of their addresses.")
    return Decision([AdmitNodeRecord(node_id, command.node_endpoint)], AdmitNodeReply(node_id))


def _node_at(image: MetadataImage, endpoint: PeerEndpoint) -> int | None:
    """The node that had this address last."""
    for node_id, admitted_at in image.admitted_nodes.items():
        if admitted_at == endpoint:
            return node_id
    nodes = (broker for broker in image.brokers.values() if broker.process_of is None)
    registered = [broker for broker in nodes if broker.node_endpoint == endpoint]
    return max(registered, key=lambda broker: broker.epoch).broker_id if registered else None


def _check_no_only_copy(image: MetadataImage, node_id: int, endpoint: PeerEndpoint) -> None:
    """Raise an error on which the applicant waits. The address is free once the node returns elsewhere."""
    try:
        ipaddress.ip_address(endpoint.host)
    except ValueError:
        return  # a name stands for one node, as in a StatefulSet
    processes = [broker_id for broker_id, broker in image.brokers.items() if broker.process_of == node_id]
    for broker_id in (node_id, *processes):
        for topic, index, partition in image.topics.partitions_of(broker_id):
            complete = (
                (*partition.isr, *partition.elr, *partition.unclean_elr)
                or partition.last_known_elr
                or partition.replicas
            )
            if machines_of(image.brokers, complete) == {node_id}:
                raise KafkaError(
                    ErrorCode.DUPLICATE_BROKER_REGISTRATION,
                    f"node {node_id} had this address, and has the only complete copy of "
                    f"{topic.name}-{index}. Mount that node's disk, start that node at any address, or "
                    f"give this node another address. If that node's disk is lost, start this node with "
                    f"--node-id {node_id}.",
                )


def _check_wanted(image: MetadataImage, command: AdmitNode, node_id: int) -> None:
    advice = "Join with empty directories, and without --node-id."
    if node_id in image.unregistered_brokers:
        raise _refusal(f"node {node_id} was removed from the cluster. {advice}")
    broker = image.brokers.get(node_id)
    holder = image.admitted_nodes.get(node_id) if broker is None else broker.node_endpoint
    has_moved = command.has_data and not image.is_active(node_id)
    if holder == command.node_endpoint or has_moved:
        return
    if holder is not None:
        raise _refusal(f"the id {node_id} belongs to the node at {holder.host}:{holder.port}. {advice}")
    if node_id in command.voter_ids:
        raise _refusal(f"the id {node_id} belongs to a controller. {advice}")


def _refusal(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, reason)
