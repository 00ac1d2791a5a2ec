"""Gives joining nodes their ids, and rotates the join token.

A node without an id is known by its address. So a repeated request gets the same id, and so does a node that
returns with an empty disk. An IP address may have been recycled, so the id of a node with the only copy of a
partition goes only to a node that asks for it. The id of an unregistered broker is never given out again, and
an id never passes between a broker and a node that is only a controller.
"""

import ipaddress
from collections.abc import Mapping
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
    if command.is_only_controller:
        require(image, Level.SAFE_DEFAULTS, "Joining as a controller without a broker")
    node_id = command.wanted_id
    if node_id is not None:
        _check_wanted(image, command, node_id)
    elif (node_id := _node_at(image, command)) is not None:
        _check_no_only_copy(image, node_id, command.node_endpoint)
    else:
        node_id = _free_id(image, command)
    reserved = _reservations(image, command)
    if node_id in image.brokers or reserved.get(node_id) == command.node_endpoint:
        # A deposed controller may not know of a rotation, and cannot commit this record.
        return Decision([NoOpRecord()], AdmitNodeReply(node_id))
    if len(reserved) >= MAX_ADMITTED:
        raise _refusal(f"{MAX_ADMITTED} admitted nodes have never started. Join from one of their addresses.")
    record = AdmitNodeRecord(node_id, command.node_endpoint, command.is_only_controller)
    return Decision([record], AdmitNodeReply(node_id))


def _reservations(image: MetadataImage, command: AdmitNode) -> Mapping[int, PeerEndpoint]:
    """The reserved ids of the applicant's kind of node."""
    return image.controller_nodes if command.is_only_controller else image.admitted_nodes


def _free_id(image: MetadataImage, command: AdmitNode) -> int:
    taken = {
        *image.brokers,
        *image.unregistered_brokers,
        *image.admitted_nodes,
        *image.controller_nodes,
        *command.voter_ids,
    }
    return next(candidate for candidate in count(1) if candidate not in taken)


def _node_at(image: MetadataImage, command: AdmitNode) -> int | None:
    """The node of the applicant's kind that had its address last."""
    endpoint = command.node_endpoint
    for node_id, admitted_at in _reservations(image, command).items():
        if admitted_at == endpoint:
            return node_id
    if command.is_only_controller:
        return None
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
    if broker is not None and command.is_only_controller:
        raise _refusal(f"the id {node_id} belongs to a broker. {advice}")
    if node_id in image.controller_nodes and not command.is_only_controller:
        raise _refusal(f"the id {node_id} belongs to a controller. {advice}")
    reserved = image.controller_nodes.get(node_id) or image.admitted_nodes.get(node_id)
    holder = reserved if broker is None else broker.node_endpoint
    has_moved = command.has_data and not image.is_active(node_id)
    if holder == command.node_endpoint or has_moved:
        return
    if holder is not None:
        raise _refusal(f"the id {node_id} belongs to the node at {holder.host}:{holder.port}. {advice}")
    if node_id in command.voter_ids:
        raise _refusal(f"the id {node_id} belongs to a controller. {advice}")


def _refusal(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, reason)
