"""Creates queues, changes their settings, and discards their tasks."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.priorities import priority_topics_of
from kraft.admin.operations.configs.changes import (
    ConfigChange,
    ConfigPlan,
    alter_configs,
    apply_config_change,
    plan_config_change,
)
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs, resource_values
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.groups.listing import GroupDetails, find_group
from kraft.admin.operations.groups.offsets import alter_share_offsets
from kraft.admin.operations.groups.reset import ResetPlan, plan_reset, skipped_priorities
from kraft.admin.operations.groups.reset_goals import OffsetChange, ResetGoal, ToTime
from kraft.admin.operations.queues.depths import count_records, unopened_priorities
from kraft.admin.operations.queues.listing import share_group
from kraft.admin.operations.queues.settings import (
    COPIES_RECORDS,
    DEAD_LETTER_TOPIC,
    TAKES_DEAD_LETTERS,
    dead_letter_rules,
)
from kraft.admin.operations.requests import api_version
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import LATEST, list_offsets
from kraft.client.admin import Admin
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.sdk.queues.group_settings import (
    keep_unfinished_tasks,
    may_start_keeping_tasks,
    safe_defaults,
    usual_dead_letter_topic,
)

_OPEN: Final = {TAKES_DEAD_LETTERS: "true"}
_LASTING: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_MAX_BYTES: Final = "max.message.bytes"
_HEADER_BYTES: Final = 64 * 1024
"""Room for the headers that a dead letter adds to its task."""


class QueuePlan(msgspec.Struct, frozen=True):
    """A validated change of a queue. Only a new queue has `starts`.

    The dead letter topic `new_topic` is created. `opened_topic` exists, and begins to take dead letters.
    `new_topic_replicas` is set if a topic of the queue has more replicas than the cluster's default. The
    `keeping_topics` begin to keep their unfinished tasks. `priority_tasks` are the offsets of the priority
    topics without `starts`, which workers read from their beginning.
    """

    name: str
    settings: tuple[ConfigChange, ...]
    new_topic: str | None = None
    new_topic_configs: dict[str, str] = {}
    opened_topic: str | None = None
    starts: tuple[OffsetChange, ...] = ()
    new_topic_replicas: int | None = None
    keeping_topics: tuple[str, ...] = ()
    priority_tasks: int = 0


class PurgePlan(msgspec.Struct, frozen=True):
    """The reset that discards the unfinished tasks of a queue. `tasks` is their upper bound."""

    name: str
    tasks: int | None
    reset: ResetPlan


async def plan_queue(
    target: Target, name: str, topics: Sequence[str], start: ResetGoal, settings: Mapping[str, str | None]
) -> QueuePlan:
    """Preview a new queue, whose tasks are the records of `topics` from `start` on.

    A setting that neither the caller nor the group has gets the value of the SDK's workers. An empty name
    of the dead letter topic drops the failed tasks.
    """
    if not name:
        raise invalid("the queue's name is empty", "Name the queue.")
    if await api_version(target, ApiKey.ALTER_SHARE_GROUP_OFFSETS) < 0:
        advice = "Use kraft-node 0.5.0 or Apache Kafka 4.2, and see `kraft features list`."
        raise OperationError(FailureKind.UNSUPPORTED, "the cluster has no share groups", advice)
    await _require_unused(target, name)
    skipped = await skipped_priorities(target, start, topics)
    starts = (await plan_reset(target, name, start, [*topics, *sorted(skipped)])).changes
    settings = {**await _missing_defaults(target, name), **settings}
    served = dict.fromkeys(change.topic for change in starts)
    priorities = await fetch_topics(target, (side for topic in served for side in priority_topics_of(topic)))
    with translated():
        keeping = [
            topic
            for topic in dict.fromkeys([*served, *(priority.name for priority in priorities)])
            if await may_start_keeping_tasks(target.cluster, topic)
        ]
    plan = await _plan_settings(target, name, topics, settings)
    unread, _ = await count_records(target, [topic for topic in priorities if topic.name not in served])
    priority_tasks = sum(filter(None, unread.values()))
    return replace(plan, starts=starts, keeping_topics=tuple(keeping), priority_tasks=priority_tasks)


async def _missing_defaults(target: Target, name: str) -> dict[str, str]:
    """The safe settings that the cluster supports, and that nobody has chosen for the group."""
    (group,) = (await describe_configs(target, ConfigScope.GROUP, [name])).resources
    defaults = safe_defaults()
    with translated(), closing(Coordinator(target.cluster, CoordinatorType.GROUP, name)) as coordinator:
        async with asyncio.timeout(target.timeout):
            has_dead_letters = (await coordinator.connection()).features.get("share.version", 0) >= 2
    if has_dead_letters:
        defaults[DEAD_LETTER_TOPIC] = usual_dead_letter_topic(name, (await dead_letter_rules(target)).prefix)
    unset = group.values().keys() - group.values("group").keys()
    return {key: value for key, value in defaults.items() if key in unset}


async def plan_queue_change(target: Target, name: str, settings: Mapping[str, str | None]) -> QueuePlan:
    """Preview new settings, by Kafka's keys. None removes a key."""
    if not settings:
        raise invalid("no setting was given", "See `kraft queues alter --help`.")
    return await _plan_settings(target, name, (await share_group(target, name)).topics, settings)


async def apply_queue_plan(target: Target, plan: QueuePlan) -> None:
    """Prepare the dead letter topic, then write the settings. A new queue comes last, and so is complete."""
    if plan.starts:
        await _require_unused(target, plan.name)
    if plan.new_topic is not None:
        factor = plan.new_topic_replicas or -1
        await create_topic(target, plan.new_topic, replication_factor=factor, configs=plan.new_topic_configs)
    if plan.opened_topic is not None:
        await alter_configs(target, ConfigScope.TOPIC, {plan.opened_topic: _OPEN})
    for topic in plan.keeping_topics:
        with translated():
            await keep_unfinished_tasks(target.cluster, topic)
    await apply_config_change(target, ConfigPlan(ConfigScope.GROUP, plan.settings))
    if plan.starts:
        offsets = {(change.topic, change.partition): change.new for change in plan.starts}
        await alter_share_offsets(target, plan.name, offsets)


async def plan_purge(target: Target, name: str) -> PurgePlan:
    """Preview a reset to the end of each partition. Apply `reset` with `apply_reset`."""
    group = await share_group(target, name)
    require_no_workers(group)
    unopened = [topic.name for topic in unopened_priorities(group.topics, await fetch_topics(target))]
    reset = await plan_reset(target, name, ToTime(LATEST), [*group.topics, *unopened] if unopened else ())
    unread = sum(change.end - change.start for change in reset.changes if change.topic in unopened)
    held_back = await _held_back(target, [change for change in reset.changes if change.topic not in unopened])
    return PurgePlan(name, None if group.lag is None else group.lag + unread + held_back, reset)


async def _held_back(target: Target, changes: Sequence[OffsetChange]) -> int:
    """The skipped offsets from each partition's oldest open transaction on, which a queue's lag may omit."""
    topics = await fetch_topics(target, {change.topic for change in changes})
    stable = await list_offsets(target, topics, LATEST, committed_only=True)
    stable.complete()
    return sum(
        max(0, change.end - max(stable.offsets[change.topic, change.partition], change.current or 0))
        for change in changes
    )


def require_no_workers(group: GroupDetails) -> None:
    """Raise OperationError if the share group has members."""
    if group.is_active:
        advice = "Stop the workers first; `kraft queues describe` shows their hosts."
        raise OperationError(FailureKind.CONFLICT, f"queue {group.group_id!r} has workers", advice)


async def _require_unused(target: Target, name: str) -> None:
    if (group := await find_group(target, name)) is not None:
        advice = "Choose another name, or see `kraft queues alter`."
        raise OperationError(FailureKind.CONFLICT, f"a {group.type} group {name!r} exists", advice)


async def _plan_settings(
    target: Target, name: str, topics: Sequence[str], settings: Mapping[str, str | None]
) -> QueuePlan:
    if not settings:
        return QueuePlan(name, ())
    dead_letter_topic = settings.get(DEAD_LETTER_TOPIC)
    if dead_letter_topic:
        await _check_dead_letter_name(target, name, dead_letter_topic, topics)
        settings = {**settings, COPIES_RECORDS: "true"}
    plan = QueuePlan(name, (await plan_config_change(target, ConfigScope.GROUP, [name], settings)).changes)
    if not dead_letter_topic:
        return plan
    names = [dead_letter_topic, *(topic.partition(":")[0] for topic in topics)]
    values, _ = await resource_values(target, ConfigScope.TOPIC, names, [TAKES_DEAD_LETTERS, _MAX_BYTES])
    if not await fetch_topics(target, [dead_letter_topic]):
        sizes = [
            int(topic_configs[_MAX_BYTES]) for topic_configs in values.values() if _MAX_BYTES in topic_configs
        ]
        room = {_MAX_BYTES: str(min(max(sizes) + _HEADER_BYTES, 2**31 - 1))} if sizes else {}
        configs = _OPEN | _LASTING | room
        trial = await create_topic(target, dead_letter_topic, configs=configs, validate_only=True)
        served = await fetch_topics(target, names[1:])
        with translated():
            most = max([await Admin(target.cluster).target_factor(topic) for topic in served], default=0)
        replicas = most if most > (trial.replication_factor or most) else None
        return replace(
            plan, new_topic=dead_letter_topic, new_topic_configs=configs, new_topic_replicas=replicas
        )
    if values.get(dead_letter_topic, {}).get(TAKES_DEAD_LETTERS) == "true":
        return plan
    await alter_configs(target, ConfigScope.TOPIC, {dead_letter_topic: _OPEN}, validate_only=True)
    return replace(plan, opened_topic=dead_letter_topic)


async def _check_dead_letter_name(target: Target, queue: str, name: str, topics: Sequence[str]) -> None:
    prefix = (await dead_letter_rules(target)).prefix
    example = f"Name it like {prefix or 'dlq.'}{queue}."
    if not name.startswith(prefix):
        raise invalid(f"a dead letter topic's name must begin with {prefix!r}", example)
    if name in (topic.partition(":")[0] for topic in topics):
        raise invalid(
            f"the queue reads {name}, and would get its own dead letters as tasks", "Name another topic."
        )
