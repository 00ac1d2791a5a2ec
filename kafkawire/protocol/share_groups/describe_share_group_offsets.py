"""The messages of DescribeShareGroupOffsets (key 90)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since


class DescribeShareGroupOffsetsRequest(Message):
    """Asks for the start offsets of share groups; `topics` is None for all topics."""

    class DescribeShareGroupOffsetsRequestGroup(Message):
        class DescribeShareGroupOffsetsRequestTopic(Message):
            topic_name: str = ""
            partitions: list[Int32] = []

        group_id: str = ""
        topics: list[DescribeShareGroupOffsetsRequestTopic] | None = []

    groups: list[DescribeShareGroupOffsetsRequestGroup] = []


class DescribeShareGroupOffsetsResponse(Message):
    """The start offset and the lag of each partition."""

    class DescribeShareGroupOffsetsResponseGroup(Message):
        class DescribeShareGroupOffsetsResponseTopic(Message):
            class DescribeShareGroupOffsetsResponsePartition(Message):
                partition_index: Int32 = 0
                start_offset: Int64 = 0
                leader_epoch: Int32 = 0
                lag: Annotated[Int64, Since(1)] = -1
                error_code: Int16 = 0
                error_message: str | None = None

            topic_name: str = ""
            topic_id: UUID | None = None
            partitions: list[DescribeShareGroupOffsetsResponsePartition] = []

        group_id: str = ""
        topics: list[DescribeShareGroupOffsetsResponseTopic] = []
        error_code: Int16 = 0
        error_message: str | None = None

    throttle_time_ms: Int32 = 0
    groups: list[DescribeShareGroupOffsetsResponseGroup] = []
