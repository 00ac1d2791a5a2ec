"""Reassigning partitions (KIP-455, KIP-860), as Kafka's `ReplicationControlManager` does."""

from uuid import UUID

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.partition_commands import (
    AlterPartitionReassignments,
    AlterPartitionReassignmentsReply,
    Reassignment,
    ReassignmentResult,
)
from metadata.controller.decision import (
    Decision,
    DecisionSteps,
    Progress,
    View,
    shorten_message,
    step_is_full,
)
from metadata.controller.partitions.election import Change, Election, change_partition
from metadata.controller.partitions.former_isr import awaited_copies, brokers_of, with_copies
from metadata.controller.partitions.replica_moves import ReplicaSets, assignment_of, towards, until_synced
from metadata.controller.topics.assignment import check_replica_list
from metadata.controller.topics.origins import placed_by_user
from metadata.image import PartitionEntry, PartitionImage
from metadata.partition_records import gathered
from metadata.records import PartitionChangeRecord
from metadata.replay import changed_partition


def alter_reassignments(
    view: View, command: AlterPartitionReassignments
) -> DecisionSteps[AlterPartitionReassignmentsReply]:
    """Begin, replace and cancel reassignments."""
    records: list[PartitionChangeRecord] = []
    changed: dict[tuple[UUID, int], PartitionImage] = {}
    placed: list[tuple[UUID, int]] = []
    results: list[ReassignmentResult] = []
    for number, wanted in enumerate(command.partitions):
        if step_is_full(number):
            so_far = AlterPartitionReassignmentsReply(tuple(results))
            view = yield Progress([*gathered(records), *placed_by_user(view.image, placed)], so_far)
            records.clear()
            changed.clear()
            placed.clear()
        try:
            entry = _entry(view, wanted)
            key = (entry.topic.topic_id, entry.number)
            entry = entry._replace(partition=changed.get(key, entry.partition))
            record = _alter(view, entry, wanted.replicas, command.allow_replication_factor_change)
        except KafkaError as error:
            results.append(
                ReassignmentResult(wanted.topic, wanted.partition, error.code, shorten_message(error) or None)
            )
            continue
        if record is not None:
            records.append(record)
            changed[key] = changed_partition(entry.partition, record, view.image.leader_epoch_floor)
        if wanted.replicas is not None and not command.is_automatic:
            placed.append(key)
        results.append(ReassignmentResult(wanted.topic, wanted.partition))
    last = [*gathered(records), *placed_by_user(view.image, placed)]
    return Decision(last, AlterPartitionReassignmentsReply(tuple(results), view.image.offset + len(last)))


def _entry(view: View, wanted: Reassignment) -> PartitionEntry:
    topic = view.image.topics.get(wanted.topic)
    if topic is None:
        raise KafkaError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find a topic named {wanted.topic}."
        )
    partition = topic.partition(wanted.partition)
    if partition is None:
        raise KafkaError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"Unable to find partition {wanted.topic}:{wanted.partition}.",
        )
    return PartitionEntry(topic, wanted.partition, partition)


def _alter(
    view: View, entry: PartitionEntry, target: tuple[int, ...] | None, allow_change: bool
) -> PartitionChangeRecord | None:
    present = assignment_of(entry.partition)
    if target is None:
        return _cancel(view, entry, present)
    check_replica_list(view.image, target, present=entry.partition.replicas)
    if not allow_change and len(target) != len(present.target):
        raise KafkaError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"The replication factor is changed from {len(present.target)} to {len(target)}",
        )
    assignment = towards(entry.partition, target, view.image.brokers)
    return _changed(view, entry, Change(entry.partition.isr, assignment=assignment))


def _cancel(view: View, entry: PartitionEntry, present: ReplicaSets) -> PartitionChangeRecord | None:
    """Restore the original replicas."""
    if not present.in_progress:
        raise KafkaError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, "No partition reassignment is in progress.")
    partition = entry.partition
    originals = present.original
    brokers = brokers_of(view)
    copies = with_copies(partition.former_isr, partition.replicas, brokers)
    complete = {*partition.isr, *partition.elr} or set(awaited_copies(partition, brokers) or copies[:1])
    rules = view.rules(entry.topic.name)
    unclean = rules.unclean
    if complete and complete.isdisjoint(originals) and not unclean:
        raise KafkaError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"Unable to revert partition assignment for {entry.topic.name}:{entry.number} because it would "
            "require an unclean leader election.",
        )
    assignment = until_synced(ReplicaSets(originals), partition)
    if rules.awaits_survivor and assignment.survivor in complete:
        return _changed(view, entry, Change(partition.isr, assignment=assignment))
    change = Change(
        tuple(replica for replica in partition.isr if replica in originals),
        Election.UNCLEAN if unclean else Election.ONLINE,
        assignment=ReplicaSets(originals),
    )
    return _changed(view, entry, change)


def _changed(view: View, entry: PartitionEntry, change: Change) -> PartitionChangeRecord | None:
    topic = entry.topic
    rules = view.rules(topic.name)
    return change_partition(topic.topic_id, entry.number, entry.partition, change, rules, brokers_of(view))
