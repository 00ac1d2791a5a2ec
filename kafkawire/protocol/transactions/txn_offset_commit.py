"""The messages of TxnOffsetCommit (key 28)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since, Until


class TxnOffsetCommitRequest(Message):
    """Commits a group's offsets within a transaction."""

    class TxnOffsetCommitRequestTopic(Message):
        class TxnOffsetCommitRequestPartition(Message):
            partition_index: Int32 = 0
            committed_offset: Int64 = 0
            committed_leader_epoch: Annotated[Int32, Since(2)] = -1
            committed_metadata: str | None = ""

        name: Annotated[str, Until(5)] = ""
        topic_id: Annotated[UUID | None, Since(6)] = None
        partitions: list[TxnOffsetCommitRequestPartition] = []

    transactional_id: str = ""
    group_id: str = ""
    producer_id: Int64 = 0
    producer_epoch: Int16 = 0
    generation_id_or_member_epoch: Annotated[Int32, Since(3)] = -1
    member_id: Annotated[str, Since(3)] = ""
    group_instance_id: Annotated[str | None, Since(3)] = None
    topics: list[TxnOffsetCommitRequestTopic] = []


class TxnOffsetCommitResponse(Message):
    """The error code of each partition."""

    class TxnOffsetCommitResponseTopic(Message):
        class TxnOffsetCommitResponsePartition(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0

        name: Annotated[str, Until(5)] = ""
        topic_id: Annotated[UUID | None, Since(6)] = None
        partitions: list[TxnOffsetCommitResponsePartition] = []

    throttle_time_ms: Int32 = 0
    topics: list[TxnOffsetCommitResponseTopic] = []
