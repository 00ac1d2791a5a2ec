"""The messages of ElectLeaders (key 43)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since


class ElectLeadersRequest(Message):
    """Triggers preferred or unclean leader elections."""

    class TopicPartitions(Message):
        topic: str = ""
        partitions: list[Int32] = []

    election_type: Annotated[Int8, Since(1)] = 0
    topic_partitions: list[TopicPartitions] | None = []
    timeout_ms: Int32 = 60000


class ElectLeadersResponse(Message):
    """The error code of each partition."""

    class ReplicaElectionResult(Message):
        class PartitionResult(Message):
            partition_id: Int32 = 0
            error_code: Int16 = 0
            error_message: str | None = ""

        topic: str = ""
        partition_result: list[PartitionResult] = []

    throttle_time_ms: Int32 = 0
    error_code: Annotated[Int16, Since(1)] = 0
    replica_election_results: list[ReplicaElectionResult] = []
