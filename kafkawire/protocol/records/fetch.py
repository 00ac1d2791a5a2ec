"""The messages of Fetch (key 1)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int8, Int16, Int32, Int64, Message, Since, Tag, Until


class FetchRequest(Message):
    """Reads record batches from partitions."""

    class ReplicaState(Message):
        replica_id: Int32 = -1
        replica_epoch: Int64 = -1

    class FetchTopic(Message):
        class FetchPartition(Message):
            partition: Int32 = 0
            current_leader_epoch: Annotated[Int32, Since(9)] = -1
            fetch_offset: Int64 = 0
            last_fetched_epoch: Annotated[Int32, Since(12)] = -1
            log_start_offset: Annotated[Int64, Since(5)] = -1
            partition_max_bytes: Int32 = 0
            replica_directory_id: Annotated[UUID | None, Since(17), Tag(0)] = None
            high_watermark: Annotated[Int64, Since(18), Tag(1)] = 2**63 - 1

        topic: Annotated[str, Until(12)] = ""
        topic_id: Annotated[UUID | None, Since(13)] = None
        partitions: list[FetchPartition] = []

    class ForgottenTopic(Message):
        topic: Annotated[str, Until(12)] = ""
        topic_id: Annotated[UUID | None, Since(13)] = None
        partitions: list[Int32] = []

    cluster_id: Annotated[str | None, Since(12), Tag(0)] = None
    replica_id: Annotated[Int32, Until(14)] = -1
    replica_state: Annotated[ReplicaState | None, Since(15), Tag(1)] = None
    max_wait_ms: Int32 = 0
    min_bytes: Int32 = 0
    max_bytes: Int32 = 2**31 - 1
    isolation_level: Int8 = 0
    session_id: Annotated[Int32, Since(7)] = 0
    session_epoch: Annotated[Int32, Since(7)] = -1
    topics: list[FetchTopic] = []
    forgotten_topics_data: Annotated[list[ForgottenTopic], Since(7)] = []
    rack_id: Annotated[str, Since(11)] = ""


class FetchResponse(Message):
    """The batches and watermarks of each partition."""

    class FetchableTopicResponse(Message):
        class PartitionData(Message):
            class EpochEndOffset(Message):
                epoch: Int32 = -1
                end_offset: Int64 = -1

            class LeaderIdAndEpoch(Message):
                leader_id: Int32 = -1
                leader_epoch: Int32 = -1

            class SnapshotId(Message):
                end_offset: Int64 = -1
                epoch: Int32 = -1

            class AbortedTransaction(Message):
                producer_id: Int64 = 0
                first_offset: Int64 = 0

            partition_index: Int32 = 0
            error_code: Int16 = 0
            high_watermark: Int64 = 0
            last_stable_offset: Int64 = -1
            log_start_offset: Annotated[Int64, Since(5)] = -1
            diverging_epoch: Annotated[EpochEndOffset | None, Since(12), Tag(0)] = None
            current_leader: Annotated[LeaderIdAndEpoch | None, Since(12), Tag(1)] = None
            snapshot_id: Annotated[SnapshotId | None, Since(12), Tag(2)] = None
            aborted_transactions: list[AbortedTransaction] | None = []
            preferred_read_replica: Annotated[Int32, Since(11)] = -1
            records: bytes | None = b""

        topic: Annotated[str, Until(12)] = ""
        topic_id: Annotated[UUID | None, Since(13)] = None
        partitions: list[PartitionData] = []

    class NodeEndpoint(Message):
        node_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: str | None = None

    throttle_time_ms: Int32 = 0
    error_code: Annotated[Int16, Since(7)] = 0
    session_id: Annotated[Int32, Since(7)] = 0
    responses: list[FetchableTopicResponse] = []
    node_endpoints: Annotated[list[NodeEndpoint], Since(16), Tag(0)] = []
