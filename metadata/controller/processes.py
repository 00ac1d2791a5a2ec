"""Checks the machine in a registration. A broker keeps its machine, so its replicas stay on separate ones."""

from __future__ import annotations

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.all_commands import RegisterBroker
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.machines import machines_of


def returns_with_its_node(image: MetadataImage, command: RegisterBroker) -> bool:
    """Whether the broker is a further process of a node that was not removed, and so may register again."""
    return command.process_of is not None and command.process_of not in image.unregistered_brokers


def check_machine(image: MetadataImage, command: RegisterBroker) -> None:
    """Raise KafkaError if the broker's id belongs to another machine, or the level allows no machines."""
    broker_id, machine = command.broker_id, command.process_of
    existing = image.brokers.get(broker_id)
    if existing is not None and existing.process_of != machine:
        owner = "another node" if existing.process_of is None else f"a process of node {existing.process_of}"
        raise _refusal(
            f"the id {broker_id} belongs to {owner}. Choose another node.id, or unregister broker {broker_id}"
        )
    if machine is None:
        return
    require(image, Level.QUEUES, "--processes")
    if existing is None and broker_id in image.unregistered_brokers:
        for topic, number, partition in image.topics.partitions():
            if broker_id in partition.replicas and machine in machines_of(image.brokers, partition.replicas):
                raise _refusal(
                    f"{topic.name}-{number} would have two replicas on machine {machine}. "
                    f"Move its replica off the unregistered broker {broker_id} first"
                )


def _refusal(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REGISTRATION, f"{reason}.")
