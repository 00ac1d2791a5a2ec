"""The messages of ShareGroupHeartbeat (key 76)."""

from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Message


class ShareGroupHeartbeatRequest(Message):
    """Joins, stays in or leaves a share group."""

    group_id: str = ""
    member_id: str = ""
    member_epoch: Int32 = 0
    rack_id: str | None = None
    subscribed_topic_names: list[str] | None = None


class ShareGroupHeartbeatResponse(Message):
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
