"""The messages of DescribeProducers (key 61)."""

from kafkawire.codec.declarations import Int16, Int32, Int64, Message


class DescribeProducersRequest(Message):
    """Lists the active producers of partitions."""

    class TopicRequest(Message):
        name: str = ""
        partition_indexes: list[Int32] = []

    topics: list[TopicRequest] = []


class DescribeProducersResponse(Message):
    """The producer states of each partition."""

    class TopicResponse(Message):
        class PartitionResponse(Message):
            class ProducerState(Message):
                producer_id: Int64 = 0
                producer_epoch: Int32 = 0
                last_sequence: Int32 = -1
                last_timestamp: Int64 = -1
                coordinator_epoch: Int32 = 0
                current_txn_start_offset: Int64 = -1

            partition_index: Int32 = 0
            error_code: Int16 = 0
            error_message: str | None = None
            active_producers: list[ProducerState] = []

        name: str = ""
        partitions: list[PartitionResponse] = []

    throttle_time_ms: Int32 = 0
    topics: list[TopicResponse] = []
