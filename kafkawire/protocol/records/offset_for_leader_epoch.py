"""The messages of OffsetForLeaderEpoch (key 23)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since


class OffsetForLeaderEpochRequest(Message):
    """Asks for the end offsets of leader epochs."""

    class OffsetForLeaderTopic(Message):
        class OffsetForLeaderPartition(Message):
            partition: Int32 = 0
            current_leader_epoch: Int32 = -1
            leader_epoch: Int32 = 0

        topic: str = ""
        partitions: list[OffsetForLeaderPartition] = []

    replica_id: Annotated[Int32, Since(3)] = -2
    topics: list[OffsetForLeaderTopic] = []


class OffsetForLeaderEpochResponse(Message):
    """The epoch and end offset of each partition."""

    class OffsetForLeaderTopicResult(Message):
        class EpochEndOffset(Message):
            error_code: Int16 = 0
            partition: Int32 = 0
            leader_epoch: Int32 = -1
            end_offset: Int64 = -1

        topic: str = ""
        partitions: list[EpochEndOffset] = []

    throttle_time_ms: Int32 = 0
    topics: list[OffsetForLeaderTopicResult] = []
