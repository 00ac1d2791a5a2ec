"""Checks the topics of requests that create, enlarge, describe and delete topics."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from operator import attrgetter

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.authorized_operations import bits
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kafkawire.protocol.topics.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.access.screening import UNKNOWN_ID, Denial, Screening
from kraft.server.stepping.steps import collect, in_chunks
from metadata.controller.topics.topic_names import METADATA_LOG_NAME

_Created = CreateTopicsResponse.CreatableTopicResult
_Deleted = DeleteTopicsRequest.DeleteTopicState
_Described = DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic


async def _split_distinct[T](
    call: Screening, topics: Sequence[T], key: Callable[[T], Hashable], check: Callable[[T], Denial | None]
) -> tuple[list[T], list[tuple[T, Denial]]]:
    """Like `Screening.split`, but refuse a repeated topic once, before its check, as Kafka does."""
    counts: Counter[Hashable] = Counter()
    await call.finish(in_chunks(counts.update, map(key, topics)))
    distinct: dict[Hashable, T] = {}
    await call.finish(in_chunks(distinct.update, zip(map(key, topics), topics, strict=True)))

    def check_once(topic: T) -> Denial | None:
        if counts[key(topic)] == 1:
            return check(topic)
        by_id = getattr(topic, "name", None) is None
        return Denial(ErrorCode.INVALID_REQUEST, f"Duplicate topic {'id' if by_id else 'name'}.")

    return await call.split(distinct.values(), check_once)


async def create_topics(call: Screening, message: CreateTopicsRequest) -> CreateTopicsResponse:
    """Need CREATE on the cluster or on each topic. The new topic's settings need DESCRIBE_CONFIGS."""

    def check(topic: CreateTopicsRequest.CreatableTopic) -> Denial | None:
        if topic.name == METADATA_LOG_NAME:
            return Denial(
                ErrorCode.INVALID_REQUEST, f"Creation of internal topic {topic.name} is prohibited."
            )
        change = None if message.validate_only else f"create topic {topic.name}"
        return call.check_cluster_or_topic(AclOperation.CREATE, topic.name, change)

    def shown(result: _Created) -> _Created:
        if result.error_code or call.would_allow(
            AclOperation.DESCRIBE_CONFIGS, ResourceType.TOPIC, result.name
        ):
            return result
        return _Created(result.name, result.topic_id, 0, None, ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    allowed, refused = await _split_distinct(call, message.topics, attrgetter("name"), check)
    response: CreateTopicsResponse = await call.handle(replace(message, topics=allowed))
    response.topics = await call.finish(collect(map(shown, response.topics)))
    response.topics += await call.finish(
        collect(_Created(refused_topic.name, None, *denial) for refused_topic, denial in refused)
    )
    return response


async def create_partitions(call: Screening, message: CreatePartitionsRequest) -> CreatePartitionsResponse:
    """Need ALTER on each topic."""

    def check(topic: CreatePartitionsRequest.CreatePartitionsTopic) -> Denial | None:
        change = None if message.validate_only else f"enlarge to {topic.count} partitions"
        return call.check_topic(AclOperation.ALTER, topic.name, change)

    allowed, refused = await _split_distinct(call, message.topics, attrgetter("name"), check)
    response = await call.handle(replace(message, topics=allowed)) if allowed else CreatePartitionsResponse()
    make = CreatePartitionsResponse.CreatePartitionsTopicResult
    response.results += await call.finish(
        collect(make(refused_topic.name, *denial) for refused_topic, denial in refused)
    )
    return response


async def delete_topics(call: Screening, message: DeleteTopicsRequest) -> DeleteTopicsResponse:
    """Need DELETE on the cluster or on each topic. Names and missing topics need DESCRIBE."""
    make = DeleteTopicsResponse.DeletableTopicResult

    def result(topic: _Deleted, denial: Denial) -> DeleteTopicsResponse.DeletableTopicResult:
        name = topic.name
        if name is None and denial.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            known = call.name_of(topic.topic_id)
            name = known if known is not None and call.sees(ResourceType.TOPIC, known) else None
        return make(name, topic.topic_id, *denial)

    allowed, refused = await _split_distinct(
        call, message.topics, attrgetter("name", "topic_id"), lambda topic: _check_deletion(call, topic)
    )
    response = await call.handle(replace(message, topics=allowed)) if allowed else DeleteTopicsResponse()
    response.responses += await call.finish(collect(result(*refusal) for refusal in refused))
    return response


def _check_deletion(call: Screening, topic: _Deleted) -> Denial | None:
    if topic.name is None and topic.topic_id is None:
        return Denial(ErrorCode.INVALID_REQUEST, "Neither topic name nor id were specified.")
    if topic.name is not None and topic.topic_id is not None:
        return Denial(ErrorCode.INVALID_REQUEST, "You may not specify both topic name and topic id.")
    name = call.name_of(topic.topic_id) if topic.name is None else topic.name
    on_cluster = (AclOperation.DELETE, ResourceType.CLUSTER, CLUSTER_NAME)
    if call.would_allow(*on_cluster):
        return call.check(*on_cluster, f"delete topic {topic.topic_id if name is None else name}")
    if name is None:
        return UNKNOWN_ID
    if topic.name is not None and not call.sees(ResourceType.TOPIC, name):
        deletes = call.would_allow(AclOperation.DELETE, ResourceType.TOPIC, name)
        lacking = AclOperation.DESCRIBE if deletes else AclOperation.DELETE
        return call.check_topic(lacking, name, f"delete topic {name}")
    denial = call.check_topic(AclOperation.DELETE, name, f"delete topic {name}")
    if denial and name not in call.broker.replicas.topics:
        return Denial(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return denial


async def describe_topic_partitions(
    call: Screening, message: DescribeTopicPartitionsRequest
) -> DescribeTopicPartitionsResponse:
    """Need DESCRIBE on each topic. The handler gets the visible names, so no cursor names a hidden topic."""
    cursor = message.cursor
    first = "" if cursor is None else cursor.topic_name
    names: dict[str, None] = {}
    await call.finish(in_chunks(names.update, ((topic.name, None) for topic in message.topics)))
    if cursor is not None and (cursor.partition_index < 0 or (names and first not in names)):
        invalid = collect(_Described(ErrorCode.INVALID_REQUEST, topic.name) for topic in message.topics)
        return DescribeTopicPartitionsResponse(topics=await call.finish(invalid), next_cursor=None)
    refused: list[tuple[str, Denial]] = []
    if names:
        allowed, refused = await call.split(
            await call.keep(names, first.__le__), lambda name: call.check_topic(AclOperation.DESCRIBE, name)
        )
    else:
        allowed = await call.keep(
            call.context.metadata.image.topics.by_name,
            lambda name: name >= first and call.sees(ResourceType.TOPIC, name),
        )
    response = DescribeTopicPartitionsResponse(next_cursor=None)
    if allowed:  # no name would mean all topics
        topics = await call.finish(collect(map(DescribeTopicPartitionsRequest.TopicRequest, allowed)))
        response = await call.handle(
            replace(message, topics=topics, cursor=cursor if first in allowed else None)
        )
    if not names:  # a topic may have been deleted meanwhile
        response.topics = await call.keep(response.topics, lambda topic: not topic.error_code)
    await call.finish(_put_operations(call, response.topics))
    response.topics += await call.finish(collect(_Described(denial.code, name) for name, denial in refused))
    return response


def _put_operations(call: Screening, topics: Iterable[_Described]) -> Steps[None]:
    for topic in topics:
        topic.topic_authorized_operations = bits(call.operations(ResourceType.TOPIC, topic.name or ""))
        yield
