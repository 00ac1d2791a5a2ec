"""Checks the topics of requests about a group's committed offsets."""

from collections import defaultdict, deque
from collections.abc import Iterable
from itertools import repeat
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.codec.declarations import Message
from kafkawire.protocol.groups.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kafkawire.protocol.groups.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kafkawire.protocol.transactions.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitResponse
from kafkawire.steps import Steps
from kafkawire.versions.groups import has_group_error, names_topics_by_id
from kafkawire.versions.transactions import offset_commit_has_topic_ids
from kraft.server.broker.access.screening import Denial, Screening, partition_indexes, refuse_partitions

type _Commit = OffsetCommitRequest | TxnOffsetCommitRequest
_AskedGroup = OffsetFetchRequest.OffsetFetchRequestGroup
_AskedTopic = _AskedGroup.OffsetFetchRequestTopics
_Group = OffsetFetchResponse.OffsetFetchResponseGroup
_Topic = _Group.OffsetFetchResponseTopics


def refuse_commit(_: Screening, message: _Commit, denial: Denial) -> Steps[Message]:
    """Refuse each partition of OffsetCommit or TxnOffsetCommit."""
    topics = yield from _refused_commits(message, zip(message.topics, repeat(denial)))
    make = OffsetCommitResponse if isinstance(message, OffsetCommitRequest) else TxnOffsetCommitResponse
    return make(topics=topics)


async def offset_commit(call: Screening, message: _Commit) -> Message:
    """Need READ on each topic of OffsetCommit or TxnOffsetCommit."""
    has_ids = names_topics_by_id if isinstance(message, OffsetCommitRequest) else offset_commit_has_topic_ids
    by_id = has_ids(call.request.version)

    def check(topic: Any) -> Denial | None:
        return call.check_topic(AclOperation.READ, call.name_of(topic.topic_id) if by_id else topic.name)

    allowed, refused = await call.split(message.topics, check)
    response: OffsetCommitResponse | TxnOffsetCommitResponse = await call.handle(
        replace(message, topics=allowed)
    )
    response.topics += await call.finish(_refused_commits(message, refused))
    return response


def _refused_commits(message: _Commit, refused: Iterable[tuple[Any, Denial]]) -> Steps[list[Any]]:
    make_topic: Any
    make_partition: Any
    if isinstance(message, OffsetCommitRequest):
        make_topic = OffsetCommitResponse.OffsetCommitResponseTopic
        make_partition = make_topic.OffsetCommitResponsePartition
    else:
        make_topic = TxnOffsetCommitResponse.TxnOffsetCommitResponseTopic
        make_partition = make_topic.TxnOffsetCommitResponsePartition
    return refuse_partitions(
        refused,
        partition_indexes,
        lambda index, denial: make_partition(index, denial.code),
        lambda topic, partitions: make_topic(topic.name, topic.topic_id, partitions),
    )


async def offset_delete(call: Screening, message: OffsetDeleteRequest) -> OffsetDeleteResponse:
    """Need READ on each topic."""

    def check(topic: OffsetDeleteRequest.OffsetDeleteRequestTopic) -> Denial | None:
        change = f"delete the offsets of topic {topic.name}"
        return call.check_topic(AclOperation.READ, topic.name) or call.check(
            AclOperation.DELETE, ResourceType.GROUP, message.group_id, change
        )

    allowed, refused = await call.split(message.topics, check)
    response: OffsetDeleteResponse = await call.handle(replace(message, topics=allowed))
    make = OffsetDeleteResponse.OffsetDeleteResponseTopic
    if not response.error_code:
        response.topics += await call.finish(
            refuse_partitions(
                refused,
                partition_indexes,
                lambda index, denial: make.OffsetDeleteResponsePartition(index, denial.code),
                lambda topic, partitions: make(topic.name, partitions),
            )
        )
    return response


async def offset_fetch(call: Screening, message: OffsetFetchRequest) -> OffsetFetchResponse:
    """Need DESCRIBE on each group, and on each topic. A request for all topics gets the visible topics."""
    groups, refused_groups = await call.split(
        message.groups, lambda group: call.check(AclOperation.DESCRIBE, ResourceType.GROUP, group.group_id)
    )
    asked, refused = await call.finish(_split_topics(call, groups))
    response: OffsetFetchResponse = await call.handle(replace(message, groups=asked))
    await call.finish(_complete(call, response, refused, refused_groups))
    return response


type _RefusedTopics = dict[str, deque[list[tuple[_AskedTopic, Denial]]]]
"""The refused topics by group id. A repeated group has one list for each time."""


def _split_topics(
    call: Screening, groups: list[_AskedGroup]
) -> Steps[tuple[list[_AskedGroup], _RefusedTopics]]:
    by_id = names_topics_by_id(call.request.version)
    asked = []
    refused: _RefusedTopics = defaultdict(deque)
    for group in groups:
        allowed = []
        others = []
        for topic in group.topics or ():
            name = call.name_of(topic.topic_id) if by_id else topic.name
            if denial := call.check_topic(AclOperation.DESCRIBE, name):
                others.append((topic, denial))
            else:
                allowed.append(topic)
            yield
        asked.append(group if group.topics is None else replace(group, topics=allowed))
        if others:
            refused[group.group_id].append(others)
        yield
    return asked, refused


def _complete(
    call: Screening,
    response: OffsetFetchResponse,
    refused: _RefusedTopics,
    refused_groups: list[tuple[_AskedGroup, Denial]],
) -> Steps[None]:
    for group in response.groups:
        visible = []
        for topic in group.topics:
            if call.sees(ResourceType.TOPIC, topic.name):
                visible.append(topic)
            yield
        group.topics = visible
        if refused.get(group.group_id) and not (group.error_code and has_group_error(call.request.version)):
            group.topics += yield from _refused_offsets(refused[group.group_id].popleft())
        yield
    for asked, denial in refused_groups:
        named = () if has_group_error(call.request.version) else asked.topics or ()
        topics = yield from _refused_offsets(zip(named, repeat(denial)))
        response.groups.append(_Group(asked.group_id, topics, denial.code))
        yield


def _refused_offsets(refused: Iterable[tuple[_AskedTopic, Denial]]) -> Steps[list[_Topic]]:
    return refuse_partitions(
        refused,
        attrgetter("partition_indexes"),
        lambda index, denial: _Topic.OffsetFetchResponsePartitions(index, -1, -1, "", denial.code),
        lambda topic, partitions: _Topic(topic.name, topic.topic_id, partitions),
    )
