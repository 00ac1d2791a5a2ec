"""The messages of Produce (key 0)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since, Tag, Until


class ProduceRequest(Message):
    """Appends record batches to partitions."""

    class TopicProduceData(Message):
        class PartitionProduceData(Message):
            index: Int32 = 0
            records: bytes | None = b""

        name: Annotated[str, Until(12)] = ""
        topic_id: Annotated[UUID | None, Since(13)] = None
        partition_data: list[PartitionProduceData] = []

    transactional_id: str | None = None
    acks: Int16 = 0
    timeout_ms: Int32 = 0
    topic_data: list[TopicProduceData] = []


class ProduceResponse(Message):
    """The base offset or the error of each partition."""

    class TopicProduceResponse(Message):
        class PartitionProduceResponse(Message):
            class BatchIndexAndErrorMessage(Message):
                batch_index: Int32 = 0
                batch_index_error_message: str | None = None

            class LeaderIdAndEpoch(Message):
                leader_id: Int32 = -1
                leader_epoch: Int32 = -1

            index: Int32 = 0
            error_code: Int16 = 0
            base_offset: Int64 = 0
            log_append_time_ms: Int64 = -1
            log_start_offset: Annotated[Int64, Since(5)] = -1
            record_errors: Annotated[list[BatchIndexAndErrorMessage], Since(8)] = []
            error_message: Annotated[str | None, Since(8)] = None
            current_leader: Annotated[LeaderIdAndEpoch | None, Since(10), Tag(0)] = None

        name: Annotated[str, Until(12)] = ""
        topic_id: Annotated[UUID | None, Since(13)] = None
        partition_responses: list[PartitionProduceResponse] = []

    class NodeEndpoint(Message):
        node_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: str | None = None

    responses: list[TopicProduceResponse] = []
    throttle_time_ms: Int32 = 0
    node_endpoints: Annotated[list[NodeEndpoint], Since(10), Tag(0)] = []
