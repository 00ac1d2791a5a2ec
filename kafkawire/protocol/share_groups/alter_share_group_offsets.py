"""The messages of AlterShareGroupOffsets (key 91)."""

from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Int64, Message


class AlterShareGroupOffsetsRequest(Message):
    """Sets the start offsets of an empty share group."""

    class AlterShareGroupOffsetsRequestTopic(Message):
        class AlterShareGroupOffsetsRequestPartition(Message):
            partition_index: Int32 = 0
            start_offset: Int64 = 0

        topic_name: str = ""
        partitions: list[AlterShareGroupOffsetsRequestPartition] = []

    group_id: str = ""
    topics: list[AlterShareGroupOffsetsRequestTopic] = []


class AlterShareGroupOffsetsResponse(Message):
    """The error code of each partition."""

    class AlterShareGroupOffsetsResponseTopic(Message):
        class AlterShareGroupOffsetsResponsePartition(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0
            error_message: str | None = None

        topic_name: str = ""
        topic_id: UUID | None = None
        partitions: list[AlterShareGroupOffsetsResponsePartition] = []

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    responses: list[AlterShareGroupOffsetsResponseTopic] = []
