"""The messages of ShareFetch (key 78). `share_acknowledge` explains the tags that Kafka lacks."""

from typing import Annotated
from uuid import UUID

from msgspec import field

from kafkawire.codec.declarations import Int8, Int16, Int32, Int64, Message, Since, Tag


class ShareFetchRequest(Message):
    """Acknowledges records of a share group, and acquires further records."""

    class FetchTopic(Message):
        class FetchPartition(Message):
            class AcknowledgementBatch(Message):
                first_offset: Int64 = 0
                last_offset: Int64 = 0
                acknowledge_types: list[Int8] = []
                delivery_count: Annotated[Int16, Tag(10_000)] = 0
                batch_epoch: Annotated[Int32, Tag(10_001)] = 0
                is_given_back: Annotated[bool, Tag(10_002)] = False
                lock_epoch: Annotated[Int32, Tag(10_003)] = -1
                error: Annotated[str, Tag(10_004)] = ""

            partition_index: Int32 = 0
            acknowledgement_batches: list[AcknowledgementBatch] = []
            reporter: Annotated[str, Tag(10_000)] = ""
            reported_locks: Annotated[Int32, Tag(10_001)] = 0

        topic_id: UUID | None = None
        partitions: list[FetchPartition] = []

    class ForgottenTopic(Message):
        topic_id: UUID | None = None
        partitions: list[Int32] = []

    group_id: str | None = None
    member_id: str | None = ""
    share_session_epoch: Int32 = 0
    max_wait_ms: Int32 = 0
    min_bytes: Int32 = 0
    max_bytes: Int32 = 2**31 - 1
    max_records: Int32 = 0
    batch_size: Int32 = 0
    share_acquire_mode: Annotated[Int8, Since(2)] = 0
    is_renew_ack: Annotated[bool, Since(2)] = False
    topics: list[FetchTopic] = []
    forgotten_topics_data: list[ForgottenTopic] = []


class ShareFetchResponse(Message):
    """The batches, the acquired offsets and the result of the acknowledgements of each partition."""

    class ShareFetchableTopicResponse(Message):
        class PartitionData(Message):
            class LeaderIdAndEpoch(Message):
                leader_id: Int32 = 0
                leader_epoch: Int32 = 0

            class AcquiredRecords(Message):
                first_offset: Int64 = 0
                last_offset: Int64 = 0
                delivery_count: Int16 = 0

            partition_index: Int32 = 0
            error_code: Int16 = 0
            error_message: str | None = None
            acknowledge_error_code: Int16 = 0
            acknowledge_error_message: str | None = None
            current_leader: LeaderIdAndEpoch = field(default_factory=LeaderIdAndEpoch)
            records: bytes = b""
            acquired_records: list[AcquiredRecords] = []

        topic_id: UUID | None = None
        partitions: list[PartitionData] = []

    class NodeEndpoint(Message):
        node_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: str | None = None

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    acquisition_lock_timeout_ms: Int32 = 0
    responses: list[ShareFetchableTopicResponse] = []
    node_endpoints: list[NodeEndpoint] = []
    claim_grace_ms: Annotated[Int32, Tag(10_000)] = 0
