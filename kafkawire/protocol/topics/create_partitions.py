"""The messages of CreatePartitions (key 37)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class CreatePartitionsRequest(Message):
    """Adds partitions to topics."""

    class CreatePartitionsTopic(Message):
        class CreatePartitionsAssignment(Message):
            broker_ids: list[Int32] = []

        name: str = ""
        count: Int32 = 0
        assignments: list[CreatePartitionsAssignment] | None = None

    topics: list[CreatePartitionsTopic] = []
    timeout_ms: Int32 = 0
    validate_only: bool = False


class CreatePartitionsResponse(Message):
    """The error code of each topic."""

    class CreatePartitionsTopicResult(Message):
        name: str = ""
        error_code: Int16 = 0
        error_message: str | None = None

    throttle_time_ms: Int32 = 0
    results: list[CreatePartitionsTopicResult] = []
