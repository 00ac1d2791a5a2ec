"""The messages of ListPartitionReassignments (key 46)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class ListPartitionReassignmentsRequest(Message):
    """Lists ongoing partition reassignments."""

    class ListPartitionReassignmentsTopics(Message):
        name: str = ""
        partition_indexes: list[Int32] = []

    timeout_ms: Int32 = 60000
    topics: list[ListPartitionReassignmentsTopics] | None = None


class ListPartitionReassignmentsResponse(Message):
    """The replicas being added to and removed from each partition."""

    class OngoingTopicReassignment(Message):
        class OngoingPartitionReassignment(Message):
            partition_index: Int32 = 0
            replicas: list[Int32] = []
            adding_replicas: list[Int32] = []
            removing_replicas: list[Int32] = []

        name: str = ""
        partitions: list[OngoingPartitionReassignment] = []

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = ""
    topics: list[OngoingTopicReassignment] = []
