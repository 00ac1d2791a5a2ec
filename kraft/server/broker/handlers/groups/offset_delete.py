"""OffsetDelete (key 47): deletes the offsets of topics that a group does not use any more. Version 0."""

from collections.abc import Iterator
from functools import partial

from coordinator.group.commands import DeleteOffsets
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import OFFSETS_AT_ONCE, process_in_parts
from kraft.server.broker.network.dispatch import Request


class OffsetDeleteHandler:
    """Handles OffsetDelete requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: OffsetDeleteRequest) -> OffsetDeleteResponse:
        if not message.group_id:
            return OffsetDeleteResponse(error_code=ErrorCode.INVALID_GROUP_ID, topics=[])
        asked = [(topic.name, part.partition_index) for topic in message.topics for part in topic.partitions]
        try:
            codes = await process_in_parts(asked, OFFSETS_AT_ONCE, partial(self._delete, message.group_id))
        except KafkaError as error:
            return OffsetDeleteResponse(error_code=error.code, topics=[])
        return await self._context.turns.finish(_response(message, iter(codes)), request.connection)

    async def _delete(self, group_id: str, asked: tuple[PartitionName, ...]) -> list[ErrorCode]:
        known = self._context.metadata.image.topics
        command = DeleteOffsets(
            group_id, tuple(partition for partition in asked if known.partition(*partition) is not None)
        )
        codes = await self._context.groups.submit(
            group_id, lambda shard, *now: shard.delete_offsets(command, *now)
        )
        results = dict(zip(command.partitions, codes, strict=True))
        return [results.get(partition, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION) for partition in asked]


def _response(message: OffsetDeleteRequest, codes: Iterator[ErrorCode]) -> Steps[OffsetDeleteResponse]:
    make = OffsetDeleteResponse.OffsetDeleteResponseTopic
    topics = []
    for topic in message.topics:
        partitions = []
        for part in topic.partitions:
            partitions.append(make.OffsetDeleteResponsePartition(part.partition_index, next(codes)))
            yield
        topics.append(make(name=topic.name, partitions=partitions))
        yield
    return OffsetDeleteResponse(topics=topics)
