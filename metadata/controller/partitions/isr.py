"""AlterPartition: leaders propose ISRs, the controller accepts or refuses (KIP-497, KIP-841, KIP-903)."""

from uuid import UUID

from kafkawire.errors import ErrorCode
from metadata.controller.commands.all_commands import (
    AlterPartition,
    AlterPartitionItem,
    AlterPartitionReply,
    AlterPartitionResult,
    IsrMember,
)
from metadata.controller.decision import Decision, DecisionSteps, View, step_is_full
from metadata.controller.partitions.election import Change, Election, change_partition
from metadata.controller.partitions.former_isr import brokers_of
from metadata.controller.partitions.stalled_disks import can_spare_stalled
from metadata.image import PartitionImage
from metadata.partition_records import gathered
from metadata.records import LeaderRecoveryState, PartitionChangeRecord
from metadata.replay import changed_partition


def alter_partition(view: View, command: AlterPartition) -> DecisionSteps[AlterPartitionReply]:
    """Validate each proposal independently. The caller has checked the broker epoch."""
    records: list[PartitionChangeRecord] = []
    changed: dict[tuple[UUID, int], PartitionImage] = {}
    results = []
    for number, item in enumerate(command.partitions):
        if step_is_full(number):
            view = yield gathered(records)
            records.clear()
            changed.clear()
        topic = view.image.topics.by_id.get(item.topic_id)
        before = None if topic is None else topic.partition(item.partition)
        if topic is None or before is None:
            unknown = ErrorCode.UNKNOWN_TOPIC_ID if topic is None else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            results.append(AlterPartitionResult(item.topic_id, item.partition, unknown))
            continue
        before = changed.get((item.topic_id, item.partition), before)
        error, record = _decide_proposal(view, command.broker_id, topic.name, before, item)
        after = before
        if record is not None:
            records.append(record)
            after = changed_partition(before, record, view.image.leader_epoch_floor)
            changed[item.topic_id, item.partition] = after
            if after.leader != command.broker_id:
                error = ErrorCode.NEW_LEADER_ELECTED
        results.append(_result(item, error, after))
    return Decision(gathered(records), AlterPartitionReply(tuple(results)))


def _decide_proposal(
    view: View, broker_id: int, topic: str, partition: PartitionImage, item: AlterPartitionItem
) -> tuple[ErrorCode, PartitionChangeRecord | None]:
    """Return the error, or NONE and the change record if anything changes."""
    error = _refusal(view, broker_id, partition, item)
    if error is not ErrorCode.NONE:
        return error, None
    rules = view.rules(topic)
    joining = (member.broker_id for member in item.new_isr if member.broker_id not in partition.isr)
    if view.stalled and any(map(view.is_stalled, joining)) and can_spare_stalled(view, partition, rules):
        return ErrorCode.INELIGIBLE_REPLICA, None
    change = Change(
        isr=tuple(member.broker_id for member in item.new_isr),
        election=Election.UNCLEAN if rules.unclean else Election.ONLINE,
        recovery=item.leader_recovery_state,
        is_proposed=True,
    )
    return error, change_partition(item.topic_id, item.partition, partition, change, rules, brokers_of(view))


def _refusal(view: View, broker_id: int, partition: PartitionImage, item: AlterPartitionItem) -> ErrorCode:
    """The error for an invalid proposal. The checks run in Kafka's order."""
    if item.leader_epoch > partition.leader_epoch or item.partition_epoch > partition.partition_epoch:
        # The leader has newer metadata, so another controller is active.
        return ErrorCode.NOT_CONTROLLER
    if item.leader_epoch < partition.leader_epoch:
        return ErrorCode.FENCED_LEADER_EPOCH
    if broker_id != partition.leader:
        return ErrorCode.INVALID_REQUEST
    if item.partition_epoch < partition.partition_epoch:
        return ErrorCode.INVALID_UPDATE_VERSION
    members = {member.broker_id for member in item.new_isr}
    if len(members) < len(item.new_isr) or not members <= set(partition.replicas):
        return ErrorCode.INVALID_REQUEST
    hands_over = item.hands_over and bool(members) and members <= set(partition.isr)
    if partition.leader not in members and not hands_over:
        return ErrorCode.INVALID_REQUEST
    if item.leader_recovery_state is LeaderRecoveryState.RECOVERING and (
        len(members) > 1 or not partition.recovering
    ):
        return ErrorCode.INVALID_REQUEST
    if not members.isdisjoint(partition.offline) or not all(
        _eligible(view, member) for member in item.new_isr
    ):
        return ErrorCode.INELIGIBLE_REPLICA
    return ErrorCode.NONE


def _eligible(view: View, member: IsrMember) -> bool:
    """Whether a broker may be in an ISR: not fenced, not leaving, not restarted since its fetch."""
    broker = view.image.brokers.get(member.broker_id)
    return (
        broker is not None and view.is_active(member.broker_id) and member.broker_epoch in {-1, broker.epoch}
    )


def _result(item: AlterPartitionItem, error: ErrorCode, state: PartitionImage) -> AlterPartitionResult:
    return AlterPartitionResult(
        topic_id=item.topic_id,
        partition=item.partition,
        error_code=error,
        leader_id=state.leader,
        leader_epoch=state.leader_epoch,
        isr=state.isr,
        leader_recovery_state=state.leader_recovery_state,
        partition_epoch=state.partition_epoch,
    )
