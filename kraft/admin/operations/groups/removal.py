"""Deletes groups and their offsets, and removes members."""

from collections.abc import Sequence
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest, LeaveGroupResponse
from kraft.admin.operations.coordinators import CoordinatorQuery, Coordinators
from kraft.admin.operations.errors import FailureKind, OperationError, not_found, refusal, suggestion
from kraft.admin.operations.groups.listing import (
    GroupDetails,
    PartitionLag,
    describe_group,
    list_groups,
    require_inactive,
)
from kraft.admin.operations.groups.members import CLASSIC, CONSUMER, SHARE, GroupMember
from kraft.admin.operations.groups.offsets import delete_offsets, delete_share_offsets
from kraft.admin.operations.groups.progress import without_assumed_lag
from kraft.admin.operations.groups.reruns import deletion_warnings
from kraft.admin.operations.name_patterns import matching
from kraft.admin.operations.target import Target
from kraft.client.coordinators import CoordinatorType

_SEE_GROUP: Final = "See `kraft groups describe`."
_DELETE: Final = CoordinatorQuery(
    ApiKey.DELETE_GROUPS,
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    lambda response: [(result.group_id, result.error_code, None) for result in response.results],
)


class GroupDeletionPlan(msgspec.Struct, frozen=True):
    """Groups without members, with the offsets that their deletion loses. `warnings` are sentences."""

    groups: tuple[GroupDetails, ...]
    warnings: tuple[str, ...] = ()


class OffsetDeletionPlan(msgspec.Struct, frozen=True):
    """The offsets that a group has in some topics. `warnings` are sentences."""

    group_id: str
    type: str
    offsets: tuple[PartitionLag, ...]
    warnings: tuple[str, ...] = ()


class MemberRemovalPlan(msgspec.Struct, frozen=True):
    """Members to remove, with the partitions that other members take over."""

    group_id: str
    members: tuple[GroupMember, ...]


async def plan_group_deletion(target: Target, group_ids: Sequence[str]) -> GroupDeletionPlan:
    """Preview the deletion. Raises OperationError if any of the groups is unknown or has members."""
    wanted = dict.fromkeys(group_ids)
    listed = await list_groups(target, where=lambda group: group.group_id in wanted)
    known = {group.group_id: group for group in listed.groups}
    groups = [known.get(name) or await describe_group(target, name) for name in wanted]
    for group in groups:
        require_inactive(group)
    return GroupDeletionPlan(
        tuple(groups), tuple(warning for group in groups for warning in deletion_warnings(group))
    )


async def apply_group_deletion(target: Target, plan: GroupDeletionPlan) -> None:
    """Delete the groups, unless one has committed since the preview.

    The error for a refused group counts the groups that were deleted.
    """
    shown = {group.group_id: group.offsets for group in plan.groups}
    for group in (await list_groups(target, where=lambda group: group.group_id in shown)).groups:
        _refuse_new_commits(group.group_id, shown[group.group_id], group.offsets)
    ids = list(shown)
    results = await Coordinators(target, CoordinatorType.GROUP).ask(ids, _DELETE)
    for name, error in results.failures.items():
        reason = f"group {name!r}: {error.reason}; {len(results.values)} of {len(ids)} groups were deleted"
        raise OperationError(error.kind, reason, error.next_step, error.code)


def _refuse_new_commits(
    group_id: str, shown: Sequence[PartitionLag], present: Sequence[PartitionLag]
) -> None:
    if not _commits(present) <= _commits(shown):
        reason = f"group {group_id!r} has committed offsets since the preview"
        raise OperationError(FailureKind.CONFLICT, reason, "Nothing was deleted. Make a new preview.")


def _commits(offsets: Sequence[PartitionLag]) -> set[tuple[str, int, int]]:
    return {
        (partition.topic, partition.partition, at)
        for partition in offsets
        if (at := partition.committed) is not None
    }


async def plan_offset_deletion(target: Target, group_id: str, topics: Sequence[str]) -> OffsetDeletionPlan:
    """Preview the deletion. Raises OperationError if the group has no offsets in one of the topics."""
    group = await describe_group(target, group_id)
    for topic in topics:
        if topic not in group.topics:
            reason = f"group {group_id!r} has no offsets in topic {topic!r}"
            raise OperationError(FailureKind.NOT_FOUND, reason, suggestion(topic, group.topics) or _SEE_GROUP)
    offsets = tuple(
        partition for partition in without_assumed_lag(group).offsets if partition.topic in topics
    )
    if any(partition.member_ids for partition in offsets):
        require_inactive(group)
    return OffsetDeletionPlan(group_id, group.type, offsets, deletion_warnings(group, topics))


async def apply_offset_deletion(target: Target, plan: OffsetDeletionPlan) -> None:
    """Delete the offsets, unless the group has committed in their topics since the preview."""
    topics = {partition.topic for partition in plan.offsets}
    group = await describe_group(target, plan.group_id)
    _refuse_new_commits(
        plan.group_id, plan.offsets, [partition for partition in group.offsets if partition.topic in topics]
    )
    if plan.type == SHARE:
        await delete_share_offsets(target, plan.group_id, sorted(topics))
    else:
        await delete_offsets(
            target, plan.group_id, [(partition.topic, partition.partition) for partition in plan.offsets]
        )


async def plan_member_removal(
    target: Target, group_id: str, members: Sequence[str] | None
) -> MemberRemovalPlan:
    """Choose members by member id, instance id or pattern. None chooses all members."""
    group = await describe_group(target, group_id)
    if group.type not in (CLASSIC, CONSUMER):
        reason = f"Kafka has no administrative request that removes members of a {group.type} group"
        raise OperationError(
            FailureKind.UNSUPPORTED, reason, "Stop the consumer, and let its session expire."
        )
    if not group.members:
        raise OperationError(FailureKind.NOT_FOUND, f"group {group_id!r} has no members", _SEE_GROUP)
    known = {
        name: member for member in group.members for name in (member.member_id, member.instance_id) if name
    }
    chosen = {}
    for name in known if members is None else matching("member", members, known):
        if name not in known:
            raise not_found("member", name, known, _SEE_GROUP)
        chosen[known[name].member_id] = known[name]
    return MemberRemovalPlan(group_id, tuple(chosen.values()))


async def apply_member_removal(target: Target, plan: MemberRemovalPlan) -> None:
    """Remove the members, unless they have left. A consumer that still runs joins again."""
    leaving = [
        LeaveGroupRequest.MemberIdentity(member.member_id, member.instance_id, "removed by an administrator")
        for member in plan.members
    ]
    response = await Coordinators(target, CoordinatorType.GROUP).ask_one(
        plan.group_id,
        ApiKey.LEAVE_GROUP,
        LeaveGroupRequest(plan.group_id, members=leaving),
        LeaveGroupResponse,
        lambda got: got.error_code,
    )
    staying = [
        member for member in response.members if member.error_code not in (0, ErrorCode.UNKNOWN_MEMBER_ID)
    ]
    if staying:
        done = f"{len(leaving) - len(staying)} of {len(leaving)} members were removed"
        raise refusal(staying[0].error_code, f"member {staying[0].member_id!r} stays; {done}", _SEE_GROUP)
