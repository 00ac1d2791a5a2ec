"""The messages of ConsumerGroupHeartbeat (key 68)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Message, Since


class ConsumerGroupHeartbeatRequest(Message):
    """Joins, stays in or leaves a KIP-848 group."""

    class TopicPartitions(Message):
        topic_id: UUID | None = None
        partitions: list[Int32] = []

    group_id: str = ""
    member_id: str = ""
    member_epoch: Int32 = 0
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: Int32 = -1
    subscribed_topic_names: list[str] | None = None
    subscribed_topic_regex: Annotated[str | None, Since(1)] = None
    server_assignor: str | None = None
    topic_partitions: list[TopicPartitions] | None = None


class ConsumerGroupHeartbeatResponse(Message):
    """The member's epoch, and its assignment if changed."""

    class Assignment(Message):
        class TopicPartitions(Message):
            topic_id: UUID | None = None
            partitions: list[Int32] = []

        topic_partitions: list[TopicPartitions] = []

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    member_id: str | None = None
    member_epoch: Int32 = 0
    heartbeat_interval_ms: Int32 = 0
    assignment: Assignment | None = None
