"""OffsetDelete (key 47): forget offsets of topics that a group does not use any more. Version 0."""

from __future__ import annotations

from coordinator.group.commands import DeleteOffsets
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from kraft.broker.context import BrokerContext
from kraft.broker.network.dispatch import Request


class OffsetDeleteHandler:
    """Handles OffsetDelete requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: OffsetDeleteRequest) -> OffsetDeleteResponse:
        known = self._context.metadata.image.topics
        asked = [(topic.name, part.partition_index) for topic in message.topics for part in topic.partitions]
        there = tuple(each for each in asked if known.partition(*each) is not None)
        command = DeleteOffsets(message.group_id, there)
        if not command.group_id:
            return OffsetDeleteResponse(error_code=ErrorCode.INVALID_GROUP_ID, topics=[])
        try:
            codes = await self._context.groups.submit(
                command.group_id, lambda shard, *now: shard.delete_offsets(command, *now)
            )
        except KafkaError as error:
            return OffsetDeleteResponse(error_code=error.code, topics=[])
        results = dict(zip(command.partitions, codes, strict=True))
        make = OffsetDeleteResponse.OffsetDeleteResponseTopic
        topics = [
            make(
                name=topic.name,
                partitions=[
                    make.OffsetDeleteResponsePartition(
                        partition_index=part.partition_index,
                        error_code=results.get(
                            (topic.name, part.partition_index), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                        ),
                    )
                    for part in topic.partitions
                ],
            )
            for topic in message.topics
        ]
        return OffsetDeleteResponse(error_code=ErrorCode.NONE, topics=topics)
