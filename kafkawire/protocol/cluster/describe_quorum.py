"""The messages of DescribeQuorum (key 55)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since, UInt16


class DescribeQuorumRequest(Message):
    """Asks for the state of the controller quorum."""

    class TopicData(Message):
        class PartitionData(Message):
            partition_index: Int32 = 0

        topic_name: str = ""
        partitions: list[PartitionData] = []

    topics: list[TopicData] = []


class DescribeQuorumResponse(Message):
    """The leader, and the progress of voters and observers."""

    class TopicData(Message):
        class PartitionData(Message):
            class ReplicaState(Message):
                replica_id: Int32 = 0
                replica_directory_id: Annotated[UUID | None, Since(2)] = None
                log_end_offset: Int64 = 0
                last_fetch_timestamp: Annotated[Int64, Since(1)] = -1
                last_caught_up_timestamp: Annotated[Int64, Since(1)] = -1

            partition_index: Int32 = 0
            error_code: Int16 = 0
            error_message: Annotated[str | None, Since(2)] = ""
            leader_id: Int32 = 0
            leader_epoch: Int32 = 0
            high_watermark: Int64 = 0
            current_voters: list[ReplicaState] = []
            observers: list[ReplicaState] = []

        topic_name: str = ""
        partitions: list[PartitionData] = []

    class Node(Message):
        class Listener(Message):
            name: str = ""
            host: str = ""
            port: UInt16 = 0

        node_id: Int32 = 0
        listeners: list[Listener] = []

    error_code: Int16 = 0
    error_message: Annotated[str | None, Since(2)] = ""
    topics: list[TopicData] = []
    nodes: Annotated[list[Node], Since(2)] = []
