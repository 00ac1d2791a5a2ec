"""Routes that show groups with their lag, and preview a reset or a deletion."""

from typing import Annotated

import msgspec
from msgspec.structs import asdict

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ClientName, RouteArguments, ShortText
from kraft.admin.console.permissions import ResourceAction
from kraft.admin.console.routes.sampled import (
    SampleChoice,
    SampleTimes,
    list_gaps,
    sample_times,
    trend,
    visible_gaps,
)
from kraft.admin.operations.groups.listing import GroupDetails
from kraft.admin.operations.groups.progress import GroupRates
from kraft.admin.operations.groups.removal import GroupDeletionPlan, apply_group_deletion, plan_group_deletion
from kraft.admin.operations.groups.reset import ResetPlan, apply_reset, plan_reset
from kraft.admin.operations.groups.reset_goals import parse_goal
from kraft.admin.operations.target import Target
from kraft.admin.operations.watching.traffic import LagPoint
from kraft.process.clock import SystemClock


class ReadingGroup(msgspec.Struct, frozen=True):
    """A group and its lag. The fields are those of GroupDetails."""

    group_id: str
    state: str
    lag: int | None
    lag_is_partial: bool
    lag_ms: int | None
    lag_ms_is_partial: bool
    stuck: int
    deleted: int
    beyond_end: int
    note: str
    rates: GroupRates | None

    @staticmethod
    def of(group: GroupDetails) -> ReadingGroup:
        return msgspec.convert(group, ReadingGroup, from_attributes=True)


class GroupLine(ReadingGroup, frozen=True):
    """A group in a list. `members` is a count, and `trend` has the latest lags, oldest first."""

    type: str
    coordinator: int
    members: int
    topics: tuple[str, ...]
    trend: tuple[int, ...]


class GroupsPage(msgspec.Struct, frozen=True):
    """The groups as sampled at `measured_ms`."""

    groups: tuple[GroupLine, ...]
    measured_ms: int | None
    gaps: tuple[str, ...]


class GroupPage(msgspec.Struct, frozen=True):
    """A group's present state, and its sampled lag, oldest first."""

    group: GroupDetails
    history: tuple[LagPoint, ...]
    times: SampleTimes


class _OneGroup(RouteArguments, frozen=True):
    group: ClientName


class _Reset(_OneGroup, frozen=True):
    to: Annotated[
        ShortText, msgspec.Meta(description="beginning, end, an offset, a shift like -100, or a time.")
    ]
    topics: Annotated[
        tuple[ShortText, ...], msgspec.Meta(max_length=1000, description="Like orders or orders:0,2.")
    ] = ()


async def get_groups(call: ApiCall, given: SampleChoice) -> GroupsPage:
    """List the groups with their lag.

    A group is listed if the user has DESCRIBE on the group, and on each of its topics.
    """
    view = await call.console.sampling.view(fresh=given.fresh)
    watcher = call.console.sampling.watcher
    lags = watcher.traffic.group_lags
    gap_ms = sample_times(view).gap_ms
    lines = tuple(
        GroupLine(
            **asdict(ReadingGroup.of(group)),
            type=group.type,
            coordinator=group.coordinator,
            members=len(group.members),
            topics=group.topics,
            trend=tuple(point.lag for point in trend(lags.get(group.group_id, ()), gap_ms)),
        )
        for group in watcher.groups.groups
        if _is_visible(call, group)
    )
    gaps = list_gaps(view, watcher.groups.gaps, watcher.topics.gaps)
    return GroupsPage(lines, view.measured_ms, visible_gaps(call, gaps))


async def get_group(call: ApiCall, given: _OneGroup) -> GroupPage:
    """Show a group's members, offsets, and lag over time.

    Also needs DESCRIBE on each of the group's topics.
    """
    view = await call.console.sampling.view()
    watcher = call.console.sampling.watcher
    group = await watcher.describe_group(given.group)
    call.require_on_topics(AclOperation.DESCRIBE, group.topics, "group")
    return GroupPage(group, tuple(watcher.traffic.group_lags.get(given.group, ())), sample_times(view))


async def preview_reset(call: ApiCall, given: _Reset) -> PlanPreview[ResetPlan]:
    """Preview a reset of offsets, by default in all of the group's topics.

    Also needs READ on each topic.
    """
    for choice in given.topics:
        call.require(ResourceAction(AclOperation.READ, "TOPIC", choice.partition(":")[0]))
    plan = await plan_reset(
        call.target, given.group, parse_goal(given.to, SystemClock().wall_ms()), given.topics
    )
    call.require_on_topics(AclOperation.READ, plan.topic_ids, "group")
    return call.preview(plan, apply_reset)


async def preview_group_deletion(call: ApiCall, given: _OneGroup) -> PlanPreview[GroupDeletionPlan]:
    """Preview the deletion of a group without members.

    Also needs DESCRIBE on each of the group's topics.
    """
    plan = await plan_group_deletion(call.target, [given.group])
    call.require_on_topics(AclOperation.DESCRIBE, plan.groups[0].topics, "group")
    return call.preview(plan, _delete)


async def _delete(target: Target, plan: GroupDeletionPlan) -> GroupDeletionPlan:
    await apply_group_deletion(target, plan)
    return plan


def _is_visible(call: ApiCall, group: GroupDetails) -> bool:
    return call.may_describe("GROUP", group.group_id) and all(
        call.may_describe("TOPIC", topic) for topic in group.topics
    )
