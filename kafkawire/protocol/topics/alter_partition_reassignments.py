"""The messages of AlterPartitionReassignments (key 45)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Since


class AlterPartitionReassignmentsRequest(Message):
    """Starts or cancels partition reassignments."""

    class ReassignableTopic(Message):
        class ReassignablePartition(Message):
            partition_index: Int32 = 0
            replicas: list[Int32] | None = None

        name: str = ""
        partitions: list[ReassignablePartition] = []

    timeout_ms: Int32 = 60000
    allow_replication_factor_change: Annotated[bool, Since(1)] = True
    topics: list[ReassignableTopic] = []


class AlterPartitionReassignmentsResponse(Message):
    """The error code of each partition."""

    class ReassignableTopicResponse(Message):
        class ReassignablePartitionResponse(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0
            error_message: str | None = ""

        name: str = ""
        partitions: list[ReassignablePartitionResponse] = []

    throttle_time_ms: Int32 = 0
    allow_replication_factor_change: Annotated[bool, Since(1)] = True
    error_code: Int16 = 0
    error_message: str | None = ""
    responses: list[ReassignableTopicResponse] = []
