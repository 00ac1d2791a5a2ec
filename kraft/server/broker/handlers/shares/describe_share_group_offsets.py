"""DescribeShareGroupOffsets (key 90): the start offsets of share groups. Versions 0-1.

Version 1 adds the lag (KIP-1226). A partition without a state has the start offset -1, and no error.
"""

from collections.abc import Sequence
from uuid import UUID

from coordinator.group.topics import KnownTopic
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.shares.groups.service import ShareOffset
from metadata.levels import require_share_groups

_Asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
_Group = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup
_Topic = _Group.DescribeShareGroupOffsetsResponseTopic
_Partition = _Topic.DescribeShareGroupOffsetsResponsePartition
_Wanted = list[tuple[str, KnownTopic | None, Sequence[int]]]


class DescribeShareGroupOffsetsHandler:
    """Handles DescribeShareGroupOffsets requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: DescribeShareGroupOffsetsRequest
    ) -> DescribeShareGroupOffsetsResponse:
        asked = await self._context.turns.finish(_distinct(message.groups), request.connection)
        groups = await process_each(asked, self._describe, request.connection, lambda group: group.group_id)
        return DescribeShareGroupOffsetsResponse(groups=groups)

    async def _describe(self, asked: _Asked) -> _Group:
        context = self._context
        try:
            require_share_groups(context.metadata.image)
            wanted = await self._wanted(asked)
        except KafkaError as error:
            return _Group(asked.group_id, [], error.code, error.message or None)
        keys = await context.turns.finish(_existing(wanted))
        offsets = await context.shares.groups.offsets(asked.group_id, keys)
        topics = await context.turns.finish(_topics(wanted, dict(zip(keys, offsets, strict=True))))
        return _Group(asked.group_id, topics)

    async def _wanted(self, asked: _Asked) -> _Wanted:
        groups = self._context.groups
        if asked.topics is not None:
            return await self._context.turns.collect(
                (asked_topic.topic_name, groups.topics.get(asked_topic.topic_name), asked_topic.partitions)
                for asked_topic in asked.topics
            )
        stored = await groups.observe(asked.group_id, lambda shard, *_: shard.shares.stored(asked.group_id))
        return [
            (name, topic, partitions)
            for topic_id, (name, partitions) in stored.initialized.items()
            if (topic := groups.topics.get(name)) is not None and topic.topic_id == topic_id
        ]


def _distinct(groups: list[_Asked]) -> Steps[list[_Asked]]:
    """Drop repeated requests for all of a group's topics: each answer may take megabytes."""
    kept = []
    whole = set()
    for group in groups:
        if group.topics is not None or group.group_id not in whole:
            kept.append(group)
        if group.topics is None:
            whole.add(group.group_id)
        yield
    return kept


def _existing(wanted: _Wanted) -> Steps[list[TopicIdPartition]]:
    keys: dict[TopicIdPartition, None] = {}
    for _, topic, partitions in wanted:
        for index in partitions:
            if topic is not None and 0 <= index < topic.partitions:
                keys[topic.topic_id, index] = None
            yield
        yield
    return list(keys)


def _topics(wanted: _Wanted, offsets: dict[TopicIdPartition, ShareOffset]) -> Steps[list[_Topic]]:
    topics = []
    missing = ShareOffset()
    for name, topic, indexes in wanted:
        partitions = []
        for index in indexes:
            found = missing if topic is None else offsets.get((topic.topic_id, index), missing)
            partitions.append(_Partition(index, *found))
            yield
        topics.append(_Topic(name, None if topic is None else UUID(bytes=topic.topic_id), partitions))
        yield
    return topics
