"""DeleteShareGroupOffsets (key 92): deletes an empty share group's state in some topics. Version 0."""

from uuid import UUID

from coordinator.group.topics import KnownTopic
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.levels import require_share_groups

_Topic = DeleteShareGroupOffsetsResponse.DeleteShareGroupOffsetsResponseTopic


class DeleteShareGroupOffsetsHandler:
    """Handles DeleteShareGroupOffsets requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: DeleteShareGroupOffsetsRequest
    ) -> DeleteShareGroupOffsetsResponse:
        del request
        context = self._context
        try:
            require_share_groups(context.metadata.image)
            if not message.group_id:
                return DeleteShareGroupOffsetsResponse(error_code=ErrorCode.INVALID_GROUP_ID)
            asked = await context.turns.collect(
                (topic.topic_name, context.groups.topics.get(topic.topic_name)) for topic in message.topics
            )
            topic_ids = {topic.topic_id for _, topic in asked if topic is not None}
            deleted = await context.shares.groups.delete_offsets(message.group_id, topic_ids)
        except KafkaError as error:
            return DeleteShareGroupOffsetsResponse(error_code=error.code, error_message=error.message or None)
        topics = await context.turns.collect(_result(name, topic, deleted) for name, topic in asked)
        return DeleteShareGroupOffsetsResponse(responses=topics)


def _result(name: str, topic: KnownTopic | None, deleted: set[bytes]) -> _Topic:
    if topic is not None and topic.topic_id in deleted:
        return _Topic(name, UUID(bytes=topic.topic_id))
    text = "The topic does not exist." if topic is None else "There is no offset information to delete."
    return _Topic(name, None, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, text)
