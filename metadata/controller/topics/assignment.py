"""Validates manual replica assignments, like Kafka's `ReplicationControlManager`."""

from collections.abc import Sequence

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.all_commands import ReplicaAssignment
from metadata.image import MetadataImage
from metadata.machines import on_one_machine
from metadata.new_replicas import why_no_new_replicas


def numbered(assignments: Sequence[ReplicaAssignment]) -> list[tuple[int, ...]]:
    """The replicas by partition number, which must run from 0 without a gap or a repeat.

    Raises KafkaError(INVALID_REPLICA_ASSIGNMENT).
    """
    by_number: dict[int, tuple[int, ...]] = {}
    for assignment in assignments:
        if assignment.partition in by_number:
            raise _invalid(
                f"Found multiple manual partition assignments for partition {assignment.partition}"
            )
        by_number[assignment.partition] = assignment.broker_ids
    if sorted(by_number) != list(range(len(by_number))):
        raise _invalid("partitions should be a consecutive 0-based integer sequence")
    return [by_number[number] for number in range(len(by_number))]


def check_replicas(
    image: MetadataImage, partitions: Sequence[tuple[int, ...]], factor: int | None, first: int = 0
) -> None:
    """Check the replica lists of the partitions from `first` on.

    Each list must have `factor` replicas, or match the first list if `factor` is None. Raises
    KafkaError(INVALID_REPLICA_ASSIGNMENT).
    """
    for replicas in dict.fromkeys(partitions):
        check_replica_list(image, replicas, factor)
        factor = len(replicas)
        if not any(image.is_active(broker_id) for broker_id in replicas):
            number = first + partitions.index(replicas)
            raise _invalid(
                f"All brokers specified in the manual partition assignment for partition {number} are fenced "
                "or in controlled shutdown."
            )


def check_replica_list(
    image: MetadataImage, replicas: tuple[int, ...], factor: int | None = None, present: Sequence[int] = ()
) -> None:
    """Check one partition's replicas, and their count if `factor` is given.

    Fenced brokers count. A broker that takes no new replicas must be among the `present` replicas. Raises
    KafkaError(INVALID_REPLICA_ASSIGNMENT).
    """
    if not replicas:
        raise _invalid("The manual partition assignment includes an empty replica list.")
    for broker_id in sorted(replicas):
        if replicas.count(broker_id) > 1:
            raise _invalid(f"The manual partition assignment includes the broker {broker_id} more than once.")
        if broker_id not in image.brokers:
            raise _invalid(
                f"The manual partition assignment includes broker {broker_id}, but no such broker is "
                f"registered."
            )
        if broker_id not in present and (reason := why_no_new_replicas(image, image.brokers[broker_id])):
            raise _invalid(f"The manual partition assignment includes broker {broker_id}, which {reason}.")
    if pair := on_one_machine(image.brokers, replicas):
        raise _invalid(
            f"The manual partition assignment includes the brokers {pair[0]} and {pair[1]}, which share a "
            "machine. Choose one broker of each machine."
        )
    if factor is not None and len(replicas) != factor:
        raise _invalid(
            f"The manual partition assignment includes a partition with {len(replicas)} replica(s), but "
            f"this is "
            f"not consistent with previous partitions, which have {factor} replica(s)."
        )


def _invalid(problem: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, problem)
