"""The messages of DeleteShareGroupOffsets (key 92)."""

from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Message


class DeleteShareGroupOffsetsRequest(Message):
    """Deletes the offsets that an empty share group has in some topics."""

    class DeleteShareGroupOffsetsRequestTopic(Message):
        topic_name: str = ""

    group_id: str = ""
    topics: list[DeleteShareGroupOffsetsRequestTopic] = []


class DeleteShareGroupOffsetsResponse(Message):
    """The error code of each topic."""

    class DeleteShareGroupOffsetsResponseTopic(Message):
        topic_name: str = ""
        topic_id: UUID | None = None
        error_code: Int16 = 0
        error_message: str | None = None

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    responses: list[DeleteShareGroupOffsetsResponseTopic] = []
