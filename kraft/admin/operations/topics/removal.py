"""Deletes topics, and the oldest records of partitions."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final
from uuid import UUID

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.priorities import side_topics_of
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.errors import OperationError, check, denial, invalid, refusal
from kraft.admin.operations.iceberg.losses import deletion_warning, table_warnings
from kraft.admin.operations.requests import ask_brokers, ask_controller, retry_while_unavailable, timeout_ms
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.listing import is_upper_bound, summarize_topics
from kraft.admin.operations.topics.lookup import (
    fetch_topics,
    refuse_internal,
    require_planned_topic,
    require_topic,
    select_partitions,
    topic_id_of,
    wait_for_topic,
)
from kraft.admin.operations.topics.mirrored import read_only_topics, visible_mirrors
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, by_leader, checked_offsets, list_offsets
from kraft.admin.operations.visibility import lacks_on_topic
from kraft.client.cluster import CachedTopic

_POLICY: Final = "cleanup.policy"


class TopicDeletionPlan(msgspec.Struct, frozen=True):
    """A topic to delete, with the records and bytes that are lost; None if unknown."""

    name: str
    topic_id: str
    partitions: int
    records: int | None
    size: int | None
    records_at_most: bool = False
    size_is_local: bool = False
    bucket_size: int | None = None
    """These bytes stay until their restore points expire."""
    backup_warning: str | None = None
    """After the deletion: the records that the broker could not upload first."""
    table_warning: str | None = None
    """The rows of the topic's Iceberg table, and whether a restore returns them."""


class WholeDeletionPlan(TopicDeletionPlan, frozen=True):
    """A topic to delete with its priority and delay topics, whose tasks a later topic would otherwise get."""

    side_topics: tuple[TopicDeletionPlan, ...] = ()


class PartitionTruncation(msgspec.Struct, frozen=True):
    """The offsets from `start_offset` and before `new_start_offset` are deleted."""

    partition: int
    start_offset: int
    new_start_offset: int
    end_offset: int


class TruncationPlan(msgspec.Struct, frozen=True):
    """The records to delete from a topic. Records that arrive after the preview stay.

    `time_ms` is the time before which records are deleted, if a time was given.
    """

    name: str
    topic_id: str
    records: int
    partitions: tuple[PartitionTruncation, ...]
    records_at_most: bool = False
    time_ms: int | None = None


async def plan_topic_deletion(target: Target, name: str, *, measured: bool = True) -> TopicDeletionPlan:
    """Preview the deletion of a topic. Unless `measured`, records and bytes are not counted."""
    (plan,) = await plan_topic_deletions(target, [await require_topic(target, name)], measured=measured)
    return plan


async def plan_topic_deletions(
    target: Target, topics: Sequence[CachedTopic], *, measured: bool = True
) -> list[TopicDeletionPlan]:
    """Preview the deletion of topics whose metadata are at hand."""
    for topic in topics:
        refuse_internal(topic)
    summaries = (await summarize_topics(target, topics, measured=measured)).topics
    of_tables = await table_warnings(target, [topic.name for topic in topics], deletion_warning)
    return [
        TopicDeletionPlan(
            name=topic.name,
            topic_id=topic_id_of(topic),
            partitions=summary.partitions,
            records=summary.records,
            size=summary.size,
            records_at_most=summary.records_at_most,
            size_is_local=summary.size_is_local,
            bucket_size=summary.bucket_size,
            table_warning=of_tables.get(topic.name),
        )
        for topic, summary in zip(topics, summaries, strict=True)
    ]


async def apply_topic_deletion(target: Target, plan: TopicDeletionPlan) -> TopicDeletionPlan:
    """Delete the previewed topic, and wait until the brokers have forgotten the topic."""
    topic = await require_planned_topic(target, plan.name, plan.topic_id)
    state = DeleteTopicsRequest.DeleteTopicState
    doomed = state(topic_id=UUID(bytes=topic.topic_id)) if any(topic.topic_id) else state(name=plan.name)
    request = DeleteTopicsRequest(topics=[doomed], topic_names=[plan.name], timeout_ms=timeout_ms(target))

    async def attempt() -> str | None:
        response = await ask_controller(
            target,
            ApiKey.DELETE_TOPICS,
            request,
            DeleteTopicsResponse,
            codes=lambda answer: [answer.responses[0].error_code],
        )
        (result,) = response.responses
        if result.error_code != ErrorCode.UNKNOWN_TOPIC_ID:  # an earlier attempt has deleted the topic
            check(result.error_code, result.error_message, needs="DELETE")
        return None if result.error_code else result.error_message

    backup_warning = await retry_while_unavailable(target, attempt)
    await wait_for_topic(target, plan.name, lambda shown: shown is None or shown.topic_id != topic.topic_id)
    return msgspec.structs.replace(plan, backup_warning=backup_warning or None)


async def find_side_topics(target: Target, names: Sequence[str]) -> list[CachedTopic]:
    """The visible priority and delay topics of some topics, except those among the `names`."""
    possible = {side for name in names for side in side_topics_of(name)}.difference(names)
    return [topic for topic in await fetch_topics(target) if topic.name in possible]


async def plan_whole_deletion(target: Target, name: str) -> WholeDeletionPlan:
    """Preview the deletion of a topic with its priority and delay topics."""
    topics = [await require_topic(target, name), *await find_side_topics(target, [name])]
    plan, *side_plans = await plan_topic_deletions(target, topics)
    return WholeDeletionPlan(**msgspec.structs.asdict(plan), side_topics=tuple(side_plans))


async def apply_whole_deletion(target: Target, plan: WholeDeletionPlan) -> WholeDeletionPlan:
    """Delete the previewed topic, and then its previewed side topics."""
    warning = (await apply_topic_deletion(target, plan)).backup_warning
    side_plans = [await apply_topic_deletion(target, side_plan) for side_plan in plan.side_topics]
    for side_plan in side_plans:
        if side_plan.backup_warning and not warning:
            warning = f"in {side_plan.name}, {side_plan.backup_warning}"
    return msgspec.structs.replace(plan, backup_warning=warning, side_topics=tuple(side_plans))


async def plan_truncation(
    target: Target,
    name: str,
    *,
    partitions: Iterable[int] | None = None,
    before_offset: int | None = None,
    before_time_ms: int | None = None,
) -> TruncationPlan:
    """Preview the deletion of the records before an offset or a time, or else of all records."""
    if before_offset is not None and before_time_ms is not None:
        raise invalid("both an offset and a time were given", "Give only one of the two.")
    topic = await require_topic(target, name)
    refuse_internal(topic)
    keys = select_partitions(topic, partitions)
    starts = (await list_offsets(target, [topic], EARLIEST, partitions=keys)).complete()
    wanted = (await list_offsets(target, [topic], LATEST, partitions=keys)).complete()
    ends = wanted
    if before_offset is not None:
        for (_, index), end in sorted(ends.items()):
            if before_offset > end:
                raise invalid(
                    f"partition {index} ends at offset {end}, before {before_offset}",
                    "Give a lower offset, or choose only the partitions that reach this offset.",
                )
        wanted = dict.fromkeys(keys, before_offset)
    elif before_time_ms is not None:
        found = await checked_offsets(target, [topic], max(0, before_time_ms), keys)
        wanted = {key: ends[key] if offset < 0 else offset for key, offset in found.items()}
    await _require_truncatable(target, name)
    truncations = tuple(
        PartitionTruncation(key[1], starts[key], max(starts[key], min(wanted[key], ends[key])), ends[key])
        for key in keys
    )
    records = sum(truncation.new_start_offset - truncation.start_offset for truncation in truncations)
    return TruncationPlan(
        name=name,
        topic_id=topic_id_of(topic),
        records=records,
        partitions=truncations,
        records_at_most=is_upper_bound(records),
        time_ms=before_time_ms,
    )


async def _require_truncatable(target: Target, name: str) -> None:
    """Raise the refusals of DeleteRecords, which has no way to only validate."""
    await require_deletion_right(target, name)
    if mirrored := read_only_topics(await visible_mirrors(target)).get(name):
        advice = shell_safe(t"Truncate it at the source, or run `kraft mirrors promote {mirrored.mirror}`.")
        raise refusal(ErrorCode.POLICY_VIOLATION, "the topic is mirrored, and read-only", advice)
    for described in (await topic_values(target, [name], [_POLICY])).resources:
        policy = described.values().get(_POLICY, "")
        if "compact" in policy and "delete" not in policy:
            raise _only_compacted()


async def require_deletion_right(target: Target, name: str) -> None:
    """Raise OperationError if a broker says that the principal lacks DELETE on the topic."""
    if await lacks_on_topic(target, name, AclOperation.DELETE):
        raise denial(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "DELETE")


def _only_compacted() -> OperationError:
    advice = "Set cleanup.policy=compact,delete first."
    return refusal(ErrorCode.POLICY_VIOLATION, "the topic is only compacted", advice)


async def apply_truncation(target: Target, plan: TruncationPlan) -> TruncationPlan:
    """Delete the previewed records. The error of a partial failure names the truncated partitions."""
    topic = await require_planned_topic(target, plan.name, plan.topic_id)
    offsets = {
        truncation.partition: truncation.new_start_offset
        for truncation in plan.partitions
        if truncation.new_start_offset > truncation.start_offset
    }
    failures = await _delete_records(target, topic, offsets)
    for index, error in sorted(failures.items()):
        truncated = ", ".join(str(partition) for partition in offsets if partition not in failures) or "none"
        advice = f"{error.next_step} Truncated partitions: {truncated}."
        raise OperationError(error.kind, f"partition {index}: {error.reason}", advice, error.code)
    return plan


async def _delete_records(
    target: Target, topic: CachedTopic, offsets: Mapping[int, int]
) -> dict[int, OperationError]:
    """Returns the failures by partition."""

    def request(indexes: Iterable[int]) -> DeleteRecordsRequest:
        topic_class = DeleteRecordsRequest.DeleteRecordsTopic
        truncations = [
            topic_class.DeleteRecordsPartition(partition_index=index, offset=offsets[index])
            for index in indexes
        ]
        return DeleteRecordsRequest(
            topics=[topic_class(name=topic.name, partitions=truncations)], timeout_ms=timeout_ms(target)
        )

    led = by_leader([topic], ((topic.name, index) for index in offsets))
    requests = {
        leader: request(led_indexes[topic.name]) for leader, led_indexes in led.items() if leader >= 0
    }
    asked = await ask_brokers(
        target, ApiKey.DELETE_RECORDS, requests, DeleteRecordsResponse, timeout=target.timeout
    )
    silent = {-1: refusal(ErrorCode.LEADER_NOT_AVAILABLE, "there is no leader"), **asked.failures}
    failures = {index: silent[leader] for leader in led.keys() & silent for index in led[leader][topic.name]}
    for partition in (
        partition for response in asked.responses.values() for partition in response.topics[0].partitions
    ):
        if partition.error_code == ErrorCode.POLICY_VIOLATION:
            failures[partition.partition_index] = _only_compacted()
        elif partition.error_code:
            failures[partition.partition_index] = refusal(partition.error_code, needs="DELETE")
    return failures
