"""Routes that show queues, and preview the replay of dead letters and the cancellation of scheduled tasks."""

from functools import partial
from typing import Annotated

import msgspec
from msgspec.structs import replace

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ClientName, ResourceName, RouteArguments, ShortText
from kraft.admin.console.permissions import ResourceAction
from kraft.admin.console.routes.records import MAX_RECORDS, SCAN_SECONDS, may_mark
from kraft.admin.console.routes.sampled import (
    SampleChoice,
    SampleTimes,
    list_gaps,
    sample_times,
    trend,
    visible_gaps,
)
from kraft.admin.console.sampling import DELAY_TOPIC_SECONDS
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.queues.dead_letters import (
    LetterReplay,
    apply_dead_letter_replay,
    dead_letter_topic,
    plan_dead_letter_replay,
)
from kraft.admin.operations.queues.depths import DepthList, read_depths
from kraft.admin.operations.queues.figures import QueueDetails, QueueSummary, queue_of
from kraft.admin.operations.queues.listing import share_group
from kraft.admin.operations.queues.scheduled import (
    ScheduledTasks,
    TaskCancellation,
    TaskChoice,
    apply_cancellation,
    find_delay_topics,
    list_scheduled,
    plan_cancellation,
)
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.watching.traffic import LagPoint
from kraft.client.cluster import CachedTopic


class QueueLine(QueueSummary, frozen=True, kw_only=True):
    """A queue in a list. `trend` has the latest depths, oldest first."""

    trend: tuple[int, ...]


class QueuesPage(msgspec.Struct, frozen=True):
    """The queues as sampled at `measured_ms`."""

    queues: tuple[QueueLine, ...]
    measured_ms: int | None
    gaps: tuple[str, ...]


class QueuePage(msgspec.Struct, frozen=True):
    """A queue's present state, and its sampled depth, oldest first."""

    queue: QueueDetails
    history: tuple[LagPoint, ...]
    times: SampleTimes


class _OneQueue(RouteArguments, frozen=True):
    queue: ClientName


class _LetterReplay(_OneQueue, frozen=True):
    limit: Annotated[int, msgspec.Meta(ge=1, le=MAX_RECORDS, description="Only the oldest dead letters.")] = (
        MAX_RECORDS
    )
    keep: Annotated[bool, msgspec.Meta(description="Leave the dead letters in their topic.")] = False
    again: Annotated[bool, msgspec.Meta(description="Also dead letters that were replayed before.")] = False
    all_groups: Annotated[
        bool, msgspec.Meta(description="Not only for the groups in which a record failed.")
    ] = False


class _SomeTopics(_OneQueue, frozen=True):
    topic: Annotated[
        ShortText, msgspec.Meta(description="Only this topic or pattern, in all priorities.")
    ] = ""


class _ScheduledSearch(_SomeTopics, frozen=True):
    search: Annotated[ShortText, msgspec.Meta(description="A part of a task's id or name.")] = ""
    limit: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 200


class _TaskIds(_SomeTopics, frozen=True):
    ids: Annotated[tuple[ResourceName, ...], msgspec.Meta(max_length=1000)] = ()


async def get_queues(call: ApiCall, given: SampleChoice) -> QueuesPage:
    """List the queues with their depth, oldest task, tasks in flight, redeliveries and dead letters.

    A queue is listed if the user has DESCRIBE on its group, and on each of its topics.
    """
    view = await call.console.sampling.view(fresh=given.fresh)
    watcher = call.console.sampling.watcher
    depths = watcher.traffic.group_lags
    gap_ms = sample_times(view).gap_ms
    lines = tuple(
        QueueLine(
            **{name: getattr(visible_queue, name) for name in QueueSummary.__struct_fields__},
            trend=tuple(point.lag for point in trend(depths.get(visible_queue.name, ()), gap_ms)),
        )
        for visible_queue in (_visible_part(call, queue) for queue in watcher.queues.queues)
        if call.may_describe("GROUP", visible_queue.name)
        and all(call.may_describe("TOPIC", topic) for topic in visible_queue.topics)
    )
    gaps = (*list_gaps(view, watcher.groups.gaps, watcher.topics.gaps), *watcher.queues.gaps)
    return QueuesPage(lines, view.measured_ms, visible_gaps(call, dict.fromkeys(gaps)))


async def get_queue(call: ApiCall, given: _OneQueue) -> QueuePage:
    """Show a queue's partitions, workers, settings, and depth over time.

    Also needs DESCRIBE on each of the queue's topics. Settings and dead letters need DESCRIBE_CONFIGS on the
    group, and DESCRIBE on the dead letter topic.
    """
    view = await call.console.sampling.view()
    watcher = call.console.sampling.watcher
    queue = await watcher.describe_queue(given.queue)
    call.require_on_topics(AclOperation.DESCRIBE, queue.topics, "queue")
    history = tuple(watcher.traffic.group_lags.get(given.queue, ()))
    return QueuePage(_visible_part(call, queue), history, sample_times(view))


async def get_depth(call: ApiCall, given: _SomeTopics) -> DepthList:
    """Count the waiting, running and scheduled tasks in each topic of a queue, as for an autoscaler.

    Also needs DESCRIBE on each of the queue's topics. Delay topics and priority topics count if the user has
    DESCRIBE on them.
    """
    queue = queue_of(await share_group(call.target, given.queue))
    call.require_on_topics(AclOperation.DESCRIBE, queue.topics, "queue")
    topics = [topic for topic in await fetch_topics(call.target) if call.may_describe("TOPIC", topic.name)]
    reader = call.console.sampling.delay_topics
    only = [given.topic] if given.topic else []
    found = await read_depths(call.target, reader, [queue], topics, DELAY_TOPIC_SECONDS, only=only)
    if only and not found.topics:
        reason = f"queue {given.queue!r} has no topic {given.topic!r}"
        raise OperationError(FailureKind.NOT_FOUND, reason, "Start a worker for the topic once.")
    return replace(found, gaps=visible_gaps(call, (*queue.gaps, *found.gaps)))


async def get_scheduled(call: ApiCall, given: _ScheduledSearch) -> ScheduledTasks:
    """List a queue's scheduled tasks, the earliest first.

    Also needs DESCRIBE on the queue's topics, and READ on their delay topics.
    """
    topics = await _readable_delay_topics(call, given)
    reader = call.console.sampling.delay_topics
    choice = TaskChoice(text=given.search)
    return await list_scheduled(reader, topics, choice, given.limit, DELAY_TOPIC_SECONDS)


async def preview_task_cancellation(call: ApiCall, given: _TaskIds) -> PlanPreview[TaskCancellation]:
    """Preview the cancellation of scheduled tasks.

    Needs the permissions of the list, and WRITE on the topics and delay topics of these tasks.
    """
    topics = await _readable_delay_topics(call, given)
    reader = call.console.sampling.delay_topics
    plan = TaskCancellation((), ())
    if given.ids:
        plan = await plan_cancellation(reader, topics, TaskChoice(frozenset(given.ids)), SCAN_SECONDS)
    call.require_on_topics(AclOperation.WRITE, {task.delay_topic for task in plan.tasks}, "queue")
    return call.preview(plan, partial(apply_cancellation, reader))


async def preview_letter_replay(call: ApiCall, given: _LetterReplay) -> PlanPreview[LetterReplay]:
    """Preview moving a queue's dead letters back into its topics.

    Also needs DESCRIBE_CONFIGS on the group, READ and WRITE on the queue's topics, and READ on the dead
    letter topic. Without `keep`, that topic needs DELETE too.
    """
    call.require(ResourceAction(AclOperation.DESCRIBE_CONFIGS, "GROUP", given.queue))
    topics = (await share_group(call.target, given.queue)).topics
    topic = await dead_letter_topic(call.target, given.queue)
    call.require_on_topics(AclOperation.READ, (*topics, topic), "queue")
    call.require_on_topics(AclOperation.WRITE, topics, "queue")
    call.require_on_topics(AclOperation.DELETE, () if given.keep else [topic], "queue")
    with call.console.searches:
        plan = await plan_dead_letter_replay(
            call.target,
            given.queue,
            limit=given.limit,
            keeps_letters=given.keep,
            again=given.again,
            all_groups=given.all_groups,
            max_seconds=SCAN_SECONDS,
        )
    call.require_on_topics(AclOperation.WRITE, plan.destinations, "queue")
    apply = partial(apply_dead_letter_replay, may_mark=may_mark(call, topic))
    return call.preview(plan, apply, activity=f"a replay of {topic}")


async def _readable_delay_topics(call: ApiCall, given: _SomeTopics) -> list[CachedTopic]:
    group = await share_group(call.target, given.queue)
    call.require_on_topics(AclOperation.DESCRIBE, group.topics, "queue")
    topics = await find_delay_topics(call.target, group, [given.topic] if given.topic else [])
    call.require_on_topics(AclOperation.READ, (topic.name for topic in topics), "queue")
    return topics


def _visible_part(call: ApiCall, queue: QueueDetails) -> QueueDetails:
    """The queue without settings and dead letters, unless the user may see both."""
    topic = queue.dead_letters
    if call.may(ResourceAction(AclOperation.DESCRIBE_CONFIGS, "GROUP", queue.name)) and (
        topic is None or call.may_describe("TOPIC", topic.name)
    ):
        return queue
    partitions = tuple(replace(partition, dead_letter_problem="") for partition in queue.partitions)
    return replace(queue, settings={}, dead_letters=None, are_settings_known=False, partitions=partitions)
