"""AlterShareGroupOffsets (key 91): sets the start offsets of an empty share group. Version 0.

A missing group is created. The offset -1 leaves the start to `share.auto.offset.reset`.
"""

from uuid import UUID

from coordinator.group.topics import KnownTopic
from coordinator.share_state.values import UNSET
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.levels import require_share_groups

_Topic = AlterShareGroupOffsetsResponse.AlterShareGroupOffsetsResponseTopic
_Partition = _Topic.AlterShareGroupOffsetsResponsePartition


class AlterShareGroupOffsetsHandler:
    """Handles AlterShareGroupOffsets requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: AlterShareGroupOffsetsRequest
    ) -> AlterShareGroupOffsetsResponse:
        context = self._context
        offsets: dict[KnownTopic, dict[int, int]] = {}
        try:
            require_share_groups(context.metadata.image)
            if not message.group_id:
                return AlterShareGroupOffsetsResponse(error_code=ErrorCode.INVALID_GROUP_ID)
            topics = await context.turns.finish(self._sort(message, offsets), request.connection)
            await context.shares.groups.reset(message.group_id, offsets)
        except KafkaError as error:
            return AlterShareGroupOffsetsResponse(error_code=error.code, error_message=error.message or None)
        return AlterShareGroupOffsetsResponse(responses=topics)

    def _sort(
        self, message: AlterShareGroupOffsetsRequest, offsets: dict[KnownTopic, dict[int, int]]
    ) -> Steps[list[_Topic]]:
        """Put the valid offsets into `offsets`. Returns the response's topics in case of success."""
        topics = []
        for asked in message.topics:
            topic = self._context.groups.topics.get(asked.topic_name)
            partitions = []
            for partition in asked.partitions:
                index = partition.partition_index
                if topic is None or not 0 <= index < topic.partitions:
                    code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                    text = "The partition does not exist."
                elif partition.start_offset < UNSET:
                    code = ErrorCode.INVALID_REQUEST
                    text = "A start offset must be -1 or more."
                else:
                    code = ErrorCode.NONE
                    text = ""
                    offsets.setdefault(topic, {})[index] = partition.start_offset
                partitions.append(_Partition(index, code, text or None))
                yield
            topics.append(
                _Topic(asked.topic_name, None if topic is None else UUID(bytes=topic.topic_id), partitions)
            )
            yield
        return topics
