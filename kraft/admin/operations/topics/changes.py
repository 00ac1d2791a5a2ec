"""Creates topics, adds partitions, and changes a topic's configs."""

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.create_topics import CreateTopicsResponse
from kraft.admin.operations.configs.changes import (
    ConfigChange,
    ConfigPlan,
    apply_config_change,
    is_same_value,
    plan_config_change,
)
from kraft.admin.operations.configs.reading import ConfigScope, topic_values
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid, stale_plan, translated
from kraft.admin.operations.requests import retry_while_unavailable
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.batches import NewTopic, add_partitions, new_topic, request_topics
from kraft.admin.operations.topics.limits import MAX_PARTITIONS
from kraft.admin.operations.topics.lookup import (
    fetch_topics,
    refuse_internal,
    require_planned_topic,
    require_topic,
    topic_id_of,
    wait_for_topic,
)
from kraft.admin.operations.units import parse_config_value
from kraft.sdk.existing_topics import shortfalls


class TopicCreation(msgspec.Struct, frozen=True):
    """A topic after `create_topic`. `created` is False if the topic existed before.

    A count is None if the cluster's default applies, and the principal may not describe the topic.
    """

    name: str
    partitions: int | None
    replication_factor: int | None
    created: bool


class TopicChangePlan(msgspec.Struct, frozen=True):
    """A change that the cluster has validated. With `loses_records`, one of the `warnings` says why."""

    name: str
    topic_id: str
    partitions_before: int
    partitions_after: int
    configs: tuple[ConfigChange, ...]
    warnings: tuple[str, ...]
    loses_records: bool = False


async def create_topic(
    target: Target,
    name: str,
    *,
    partitions: int = -1,
    replication_factor: int = -1,
    configs: Mapping[str, str] | None = None,
    replicas: Sequence[Sequence[int]] = (),
    exist_ok: bool = False,
    validate_only: bool = False,
) -> TopicCreation:
    """Create a topic, and wait until the brokers know the topic. -1 is the cluster's default.

    `replicas` has the brokers of each partition, in place of both counts.
    """
    wanted = new_topic(name, partitions, replication_factor, configs or {})
    wanted.assignments = [NewTopic.CreatableReplicaAssignment(i, list(ids)) for i, ids in enumerate(replicas)]
    result = await _request_topic(target, wanted, exist_ok=exist_ok, validate_only=validate_only)
    created = result.error_code != ErrorCode.TOPIC_ALREADY_EXISTS
    if not (created and validate_only):
        await wait_for_topic(target, name, lambda topic: topic is not None)
    if created and result.num_partitions > 0:  # Kafka names the counts only with DESCRIBE_CONFIGS
        return TopicCreation(name, result.num_partitions, result.replication_factor, created)
    for topic in await fetch_topics(target, [name]):
        return TopicCreation(name, len(topic.partitions), len(topic.partitions[0].replicas), created)
    count, factor = (
        number if created and number > 0 else None for number in (partitions, replication_factor)
    )
    return TopicCreation(name, count, factor, created)


async def default_factor(target: Target, name: str) -> int:
    """The replication factor that the missing topic `name` would get by default; 0 if that is unknown."""
    try:
        return (await create_topic(target, name, validate_only=True)).replication_factor or 0
    except OperationError:  # the creation itself reports what is wrong
        return 0


async def require_as_safe(
    target: Target, name: str, replication_factor: int, configs: Mapping[str, str]
) -> None:
    """Raise OperationError if an existing topic is less safe than the requested topic would be."""
    replicas = replication_factor if replication_factor > 0 else None
    values = {key: parse_config_value(key, text) for key, text in configs.items()}
    with translated():
        found = await shortfalls(target.client.runtime, name, replicas, values)
    if found:
        reason = f"{name} exists, and is less safe than requested: it has {'; '.join(found)}"
        advice = "Change the topic with `kraft topics alter` or `kraft reassign`, or ask for less."
        raise OperationError(FailureKind.CONFLICT, reason, advice)


async def creation_differences(
    target: Target,
    existing: TopicCreation,
    partitions: int,
    replication_factor: int,
    configs: Mapping[str, str],
) -> list[str]:
    """A sentence for each requested count or config that an existing topic does not have."""
    counts = (
        ("partitions", existing.partitions, partitions),
        ("replication factor", existing.replication_factor, replication_factor),
    )
    found: list[tuple[str, object, object]] = [
        (label, has, wanted) for label, has, wanted in counts if has and wanted not in (-1, has)
    ]
    if configs:
        for described in (await topic_values(target, [existing.name], list(configs))).resources:
            found += (
                (key, value, configs[key])
                for key, value in described.values().items()
                if key in configs and not is_same_value(value, parse_config_value(key, configs[key]))
            )
    return [f"{existing.name} keeps {label} {has} instead of {wanted}" for label, has, wanted in found]


async def _request_topic(
    target: Target, topic: NewTopic, *, exist_ok: bool, validate_only: bool
) -> CreateTopicsResponse.CreatableTopicResult:
    attempts = 0

    async def attempt() -> CreateTopicsResponse.CreatableTopicResult:
        nonlocal attempts
        attempts += 1
        (result,) = await request_topics(target, [topic], validate_only=validate_only)
        if result.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
            check(result.error_code, result.error_message, needs="CREATE")
        elif not exist_ok:
            advice = "An attempt without a response may have created the topic. See `kraft topics describe`."
            check(result.error_code, result.error_message, advice if attempts > 1 else "", needs="CREATE")
        return result

    return await retry_while_unavailable(target, attempt)


async def plan_topic_change(
    target: Target,
    name: str,
    *,
    partitions: int | None = None,
    configs: Mapping[str, str] | None = None,
    unset: Iterable[str] = (),
) -> TopicChangePlan:
    """Preview a new number of partitions, `configs` to set, and keys that return to their default."""
    topic = await require_topic(target, name)
    before = len(topic.partitions)
    after = before if partitions is None else partitions
    if not before <= after <= MAX_PARTITIONS:
        raise invalid(
            f"the partitions cannot go from {before} to {after}",
            "For fewer partitions, create a new topic and fill it with `kraft replay`.",
        )
    planned = await _plan_configs(target, name, configs or {}, set(unset))
    warnings = [*planned.warnings, *planned.notes]
    if after > before:
        refuse_internal(topic)
        await _add_partitions(target, name, after, validate_only=True)
        warnings.append("with more partitions, new records of a key may go to another partition")
        warnings += await _compaction_warnings(target, name, configs or {})
    return TopicChangePlan(
        name=name,
        topic_id=topic_id_of(topic),
        partitions_before=before,
        partitions_after=after,
        configs=planned.changes,
        warnings=tuple(warnings),
        loses_records=bool(planned.warnings),
    )


async def _compaction_warnings(target: Target, name: str, configs: Mapping[str, str]) -> list[str]:
    """The effect of more partitions on a compacted topic. Only Debezium's keys span partitions."""
    keys = ["iceberg.enable", "iceberg.debezium.enable", "cleanup.policy"]
    for described in (await topic_values(target, [name], keys)).resources:
        has_table, has_events, policy = (
            str({**described.values(), **configs}.get(key)).lower() for key in keys
        )
        if has_table == "true" and has_events != "true" and "compact" in policy:
            return [
                "the topic's table will keep the old row of such a key, even after an update or a tombstone"
            ]
        if "compact" in policy:
            return ["compaction will keep the old record of such a key, so a deleted key can return"]
    return []


async def apply_topic_change(target: Target, plan: TopicChangePlan) -> TopicChangePlan:
    """Change the configs, then add the partitions, which cannot be undone."""
    topic = await require_planned_topic(target, plan.name, plan.topic_id)
    if plan.partitions_after > plan.partitions_before != len(topic.partitions):
        raise stale_plan(f"the number of partitions of topic {plan.name}")
    await apply_config_change(target, ConfigPlan(ConfigScope.TOPIC, plan.configs))
    if plan.partitions_after > plan.partitions_before:
        try:
            await _add_partitions(target, plan.name, plan.partitions_after, validate_only=False)
        except OperationError as error:
            error.next_step += " The configs were changed." if plan.configs else ""
            raise
        await wait_for_topic(
            target, plan.name, lambda topic: topic is None or len(topic.partitions) >= plan.partitions_after
        )
    return plan


async def _plan_configs(target: Target, name: str, configs: Mapping[str, str], unset: set[str]) -> ConfigPlan:
    if both := unset & configs.keys():
        raise invalid(f"{min(both)} is both set and unset", "Give each setting once.")
    values = {**configs, **dict.fromkeys(sorted(unset))}
    if not values:
        return ConfigPlan(ConfigScope.TOPIC, ())
    return await plan_config_change(target, ConfigScope.TOPIC, [name], values)


async def _add_partitions(target: Target, name: str, count: int, *, validate_only: bool) -> None:
    for error in (await add_partitions(target, {name: count}, validate_only=validate_only)).values():
        raise error
