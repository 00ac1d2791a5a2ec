"""The messages of ListOffsets (key 2)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Int64, Message, Since, Until


class ListOffsetsRequest(Message):
    """Looks up offsets by timestamp or position."""

    class ListOffsetsTopic(Message):
        class ListOffsetsPartition(Message):
            partition_index: Int32 = 0
            current_leader_epoch: Annotated[Int32, Since(4)] = -1
            timestamp: Int64 = 0
            max_num_offsets: Annotated[Int32, Until(0)] = 1

        name: str = ""
        partitions: list[ListOffsetsPartition] = []

    replica_id: Int32 = -1
    isolation_level: Annotated[Int8, Since(2)] = 0
    topics: list[ListOffsetsTopic] = []
    timeout_ms: Annotated[Int32, Since(10)] = 0


class ListOffsetsResponse(Message):
    """The offset found in each partition."""

    class ListOffsetsTopicResponse(Message):
        class ListOffsetsPartitionResponse(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0
            old_style_offsets: Annotated[list[Int64], Until(0)] = []
            timestamp: Int64 = -1
            offset: Int64 = -1
            leader_epoch: Annotated[Int32, Since(4)] = -1

        name: str = ""
        partitions: list[ListOffsetsPartitionResponse] = []

    throttle_time_ms: Annotated[Int32, Since(2)] = 0
    topics: list[ListOffsetsTopicResponse] = []
