"""Begins and undoes the drain of a broker. The autopilot moves the replicas, even while it is off."""

from collections.abc import Sequence

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.autopilot_commands import SetDrain
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.image import MetadataImage
from metadata.machines import machines_of
from metadata.new_replicas import takes_new_replicas
from metadata.records import DrainedBroker, MetadataRecord


def set_drain(image: MetadataImage, command: SetDrain) -> list[MetadataRecord]:
    """The record of the change, if any. Raises KafkaError(INVALID_REQUEST)."""
    state = image.autopilot
    broker_id = command.broker_id
    if not (
        broker_id in image.brokers or broker_id in image.unregistered_brokers or state.drain_of(broker_id)
    ):
        raise _refusal(f"broker {broker_id} does not exist. See `kraft brokers list`.")
    drains = [drained for drained in state.drains if drained.broker_id != broker_id]
    if command.is_drained:
        known = state.drain_of(broker_id)
        drain = DrainedBroker(broker_id, command.moves_placed or (known is not None and known.moves_placed))
        drains.append(drain)
        if drain != known:
            _check_places(image, drain, drains)
    changed = replace(state, drains=tuple(sorted(drains, key=lambda drained: drained.broker_id)))
    return [] if changed == state else [changed]


def _check_places(image: MetadataImage, drain: DrainedBroker, drains: Sequence[DrainedBroker]) -> None:
    """Raise KafkaError unless the other brokers can hold all replicas of each partition that has to move."""
    leaving = {drained.broker_id for drained in drains}
    takers = {
        candidate for candidate, broker in image.brokers.items() if takes_new_replicas(image, broker)
    } - leaving
    if not takers:
        raise _refusal("no other broker can receive replicas. Add a broker first.")
    if len(machines_of(image.brokers, takers)) >= image.topics.most_replicas:
        return
    checked = set[tuple[int, ...]]()
    for topic, number, partition in image.topics.partitions_of(drain.broker_id):
        if partition.replicas in checked or (number in topic.placed and not drain.moves_placed):
            continue
        if not partition.removing:
            checked.add(partition.replicas)
        replicas = assignment_of(partition).target
        left = takers.union(replicas) - leaving
        places = len(machines_of(image.brokers, left))
        if drain.broker_id in replicas and places < len(replicas):
            noun = "broker" if places == len(left) else "machine"
            raise _refusal(
                f"{topic.name}-{number} has {len(replicas)} replicas, and only {places} "
                f"{noun}{'s' if places > 1 else ''} would be left. Add a {noun} first, or lower the "
                "replication factor with `kraft reassign plan`."
            )


def _refusal(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, reason)
