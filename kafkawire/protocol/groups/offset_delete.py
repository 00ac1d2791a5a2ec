"""The messages of OffsetDelete (key 47)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class OffsetDeleteRequest(Message):
    """Deletes committed offsets of a group."""

    class OffsetDeleteRequestTopic(Message):
        class OffsetDeleteRequestPartition(Message):
            partition_index: Int32 = 0

        name: str = ""
        partitions: list[OffsetDeleteRequestPartition] = []

    group_id: str = ""
    topics: list[OffsetDeleteRequestTopic] = []


class OffsetDeleteResponse(Message):
    """The error code of each partition."""

    class OffsetDeleteResponseTopic(Message):
        class OffsetDeleteResponsePartition(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0

        name: str = ""
        partitions: list[OffsetDeleteResponsePartition] = []

    error_code: Int16 = 0
    throttle_time_ms: Int32 = 0
    topics: list[OffsetDeleteResponseTopic] = []
