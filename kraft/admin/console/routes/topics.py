"""Routes that show and create topics, and preview their change, truncation or deletion."""

from typing import Annotated

import msgspec
from msgspec import Meta
from msgspec.structs import asdict, replace

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import Index, ResourceName, RouteArguments, ShortText
from kraft.admin.console.permissions import ResourceAction
from kraft.admin.console.routes.groups import ReadingGroup
from kraft.admin.console.routes.sampled import (
    SampleChoice,
    SampleTimes,
    list_gaps,
    sample_times,
    trend,
    visible_gaps,
)
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.groups.progress import within_topic
from kraft.admin.operations.records.query import parse_position
from kraft.admin.operations.topics.changes import (
    TopicChangePlan,
    TopicCreation,
    apply_topic_change,
    create_topic,
    plan_topic_change,
)
from kraft.admin.operations.topics.limits import MAX_PARTITIONS, MAX_REPLICATION_FACTOR
from kraft.admin.operations.topics.listing import TopicDetail, TopicSummary, describe_topic
from kraft.admin.operations.topics.removal import (
    TruncationPlan,
    WholeDeletionPlan,
    apply_truncation,
    apply_whole_deletion,
    plan_truncation,
    plan_whole_deletion,
)
from kraft.admin.operations.visibility import HIDDEN_GROUPS
from kraft.admin.operations.watching.traffic import RatePoint

_Configs = Annotated[dict[ResourceName, ShortText], Meta(max_length=100)]
_Partitions = Annotated[int, Meta(ge=1, le=MAX_PARTITIONS)]


class TopicsPage(msgspec.Struct, frozen=True):
    """The topics as sampled at `measured_ms`. `trends` has the latest records a second of busy topics.

    `mirrored` has the mirror of each read-only topic.
    """

    topics: tuple[TopicSummary, ...]
    trends: dict[str, list[float]]
    measured_ms: int | None
    gaps: tuple[str, ...]
    mirrored: dict[str, str]


class TopicPage(TopicDetail, frozen=True, kw_only=True):
    """A topic's present state, its sampled rates, and its groups with their lag in the topic.

    ACLs may hide some groups. `down` names the brokers that do not run.
    """

    rates: tuple[RatePoint, ...]
    groups: tuple[ReadingGroup, ...]
    hides_groups: bool
    down: tuple[int, ...]
    times: SampleTimes


class _OneTopic(RouteArguments, frozen=True):
    topic: ResourceName


class _NewTopic(RouteArguments, frozen=True):
    name: ResourceName
    partitions: _Partitions | None = None
    replication_factor: Annotated[int, Meta(ge=1, le=MAX_REPLICATION_FACTOR)] | None = None
    configs: _Configs = msgspec.field(default_factory=dict)


class _TopicChange(_OneTopic, frozen=True):
    partitions: _Partitions | None = None
    set: _Configs = msgspec.field(default_factory=dict)
    unset: Annotated[tuple[ResourceName, ...], Meta(max_length=100)] = ()


class _Truncation(_OneTopic, frozen=True):
    before: Annotated[ShortText, Meta(description="end, an offset, or a time like `2h ago`.")]
    partition: Annotated[tuple[Index, ...], Meta(max_length=10_000)] = ()


async def get_topics(call: ApiCall, given: SampleChoice) -> TopicsPage:
    """List the topics with sizes, rates and health.

    A topic is listed if the user has DESCRIBE on the topic. Internal topics are included.
    """
    view = await call.console.sampling.view(fresh=given.fresh)
    watcher = call.console.sampling.watcher
    topics = tuple(topic for topic in watcher.topics.topics if call.may_describe("TOPIC", topic.name))
    rates = watcher.traffic.topic_rates
    gap_ms = sample_times(view).gap_ms
    trends = {
        topic.name: [point.records_per_second for point in trend(rates.get(topic.name, ()), gap_ms)]
        for topic in topics
        if topic.written
    }
    busy = {name: points for name, points in trends.items() if any(points)}
    gaps = list_gaps(view, watcher.topics.gaps, watcher.groups.gaps)
    may_see_mirrors = call.may(ResourceAction(AclOperation.DESCRIBE, "CLUSTER"))
    known = watcher.mirrored if may_see_mirrors else {}
    mirrored = {topic.name: known[topic.name] for topic in topics if topic.name in known}
    return TopicsPage(topics, busy, view.measured_ms, visible_gaps(call, gaps), mirrored)


async def get_topic(call: ApiCall, given: _OneTopic) -> TopicPage:
    """Show a topic's partitions, configs, rates and groups.

    Configs are left out without DESCRIBE_CONFIGS on the topic, and a group without DESCRIBE on the group.
    """
    detail = await describe_topic(call.target, given.topic)
    if not call.may(ResourceAction(AclOperation.DESCRIBE_CONFIGS, "TOPIC", given.topic)):
        detail = replace(detail, configs={}, gaps=(*detail.gaps, "the configs need DESCRIBE_CONFIGS"))
    if detail.mirror and not call.may(ResourceAction(AclOperation.DESCRIBE, "CLUSTER")):
        detail = replace(detail, mirror=None)
    view = await call.console.sampling.view()
    watcher = call.console.sampling.watcher
    groups = tuple(
        ReadingGroup.of(within_topic(group, given.topic))
        for group in watcher.groups.groups
        if group.consumes(given.topic)
        if call.may_describe("GROUP", group.group_id)
    )
    return TopicPage(
        **asdict(detail),
        rates=tuple(watcher.traffic.topic_rates.get(given.topic, ())),
        groups=groups,
        hides_groups=HIDDEN_GROUPS in watcher.groups.gaps,
        down=tuple(broker.node_id for broker in view.overview.brokers if broker.state != "up"),
        times=sample_times(view),
    )


async def post_topic(call: ApiCall, given: _NewTopic) -> TopicCreation:
    """Create a topic. A missing count is the cluster's default."""
    return await create_topic(
        call.target,
        given.name,
        partitions=given.partitions or -1,
        replication_factor=given.replication_factor or -1,
        configs=given.configs,
    )


async def preview_topic_change(call: ApiCall, given: _TopicChange) -> PlanPreview[TopicChangePlan]:
    """Preview more partitions, or other configs.

    Partitions also need ALTER on the topic, and configs need ALTER_CONFIGS.
    """
    if not (given.partitions or given.set or given.unset):
        raise invalid("no change was given", "Give partitions, or configs to set or unset.")
    if given.partitions:
        call.require(ResourceAction(AclOperation.ALTER, "TOPIC", given.topic))
    if given.set or given.unset:
        call.require(ResourceAction(AclOperation.ALTER_CONFIGS, "TOPIC", given.topic))
    plan = await plan_topic_change(
        call.target, given.topic, partitions=given.partitions, configs=given.set, unset=given.unset
    )
    return call.preview(plan, apply_topic_change)


async def preview_topic_deletion(call: ApiCall, given: _OneTopic) -> PlanPreview[WholeDeletionPlan]:
    """Preview the deletion of a topic with its priority and delay topics."""
    plan = await plan_whole_deletion(call.target, given.topic)
    call.require_on_topics(AclOperation.DELETE, (side.name for side in plan.side_topics), "topic's tasks")
    return call.preview(plan, apply_whole_deletion)


async def preview_truncation(call: ApiCall, given: _Truncation) -> PlanPreview[TruncationPlan]:
    """Preview the deletion of the records before a position, by default in all partitions."""
    position = parse_position(given.before)
    if position.kind not in ("end", "offset", "time"):
        raise invalid(f"cannot delete the records before {given.before!r}", "Give end, an offset, or a time.")
    plan = await plan_truncation(
        call.target,
        given.topic,
        partitions=given.partition,
        before_offset=position.value if position.kind == "offset" else None,
        before_time_ms=position.value if position.kind == "time" else None,
    )
    return call.preview(plan, apply_truncation)
