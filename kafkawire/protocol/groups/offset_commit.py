"""The messages of OffsetCommit (key 8)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since, Until


class OffsetCommitRequest(Message):
    """Commits a group's offsets."""

    class OffsetCommitRequestTopic(Message):
        class OffsetCommitRequestPartition(Message):
            partition_index: Int32 = 0
            committed_offset: Int64 = 0
            committed_leader_epoch: Annotated[Int32, Since(6)] = -1
            commit_timestamp: Annotated[Int64, Until(1)] = -1
            committed_metadata: str | None = ""

        name: Annotated[str, Until(9)] = ""
        topic_id: Annotated[UUID | None, Since(10)] = None
        partitions: list[OffsetCommitRequestPartition] = []

    group_id: str = ""
    generation_id_or_member_epoch: Int32 = -1
    member_id: str = ""
    group_instance_id: Annotated[str | None, Since(7)] = None
    retention_time_ms: Annotated[Int64, Until(4)] = -1
    topics: list[OffsetCommitRequestTopic] = []


class OffsetCommitResponse(Message):
    """The error code of each partition."""

    class OffsetCommitResponseTopic(Message):
        class OffsetCommitResponsePartition(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0

        name: Annotated[str, Until(9)] = ""
        topic_id: Annotated[UUID | None, Since(10)] = None
        partitions: list[OffsetCommitResponsePartition] = []

    throttle_time_ms: Annotated[Int32, Since(3)] = 0
    topics: list[OffsetCommitResponseTopic] = []
