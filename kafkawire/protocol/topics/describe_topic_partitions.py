"""The messages of DescribeTopicPartitions (key 75)."""

from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Message


class DescribeTopicPartitionsRequest(Message):
    """Asks for one page of topics and partitions."""

    class TopicRequest(Message):
        name: str = ""

    class Cursor(Message):
        topic_name: str = ""
        partition_index: Int32 = 0

    topics: list[TopicRequest] = []
    response_partition_limit: Int32 = 2000
    cursor: Cursor | None = None


class DescribeTopicPartitionsResponse(Message):
    """The page, and the cursor of the next page."""

    class DescribeTopicPartitionsResponseTopic(Message):
        class DescribeTopicPartitionsResponsePartition(Message):
            error_code: Int16 = 0
            partition_index: Int32 = 0
            leader_id: Int32 = 0
            leader_epoch: Int32 = -1
            replica_nodes: list[Int32] = []
            isr_nodes: list[Int32] = []
            eligible_leader_replicas: list[Int32] | None = None
            last_known_elr: list[Int32] | None = None
            offline_replicas: list[Int32] = []

        error_code: Int16 = 0
        name: str | None = ""
        topic_id: UUID | None = None
        is_internal: bool = False
        partitions: list[DescribeTopicPartitionsResponsePartition] = []
        topic_authorized_operations: Int32 = -(2**31)

    class Cursor(Message):
        topic_name: str = ""
        partition_index: Int32 = 0

    throttle_time_ms: Int32 = 0
    topics: list[DescribeTopicPartitionsResponseTopic] = []
    next_cursor: Cursor | None = None
