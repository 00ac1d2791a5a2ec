"""The messages of ShareGroupDescribe (key 77)."""

from uuid import UUID

from msgspec import field

from kafkawire.codec.declarations import Int16, Int32, Message


class ShareGroupDescribeRequest(Message):
    """Asks for the details of share groups."""

    group_ids: list[str] = []
    include_authorized_operations: bool = False


class ShareGroupDescribeResponse(Message):
    """The state, members and assignments of each group."""

    class DescribedGroup(Message):
        class Member(Message):
            class Assignment(Message):
                class TopicPartitions(Message):
                    topic_id: UUID | None = None
                    topic_name: str = ""
                    partitions: list[Int32] = []

                topic_partitions: list[TopicPartitions] = []

            member_id: str = ""
            rack_id: str | None = None
            member_epoch: Int32 = 0
            client_id: str = ""
            client_host: str = ""
            subscribed_topic_names: list[str] = []
            assignment: Assignment = field(default_factory=Assignment)

        error_code: Int16 = 0
        error_message: str | None = None
        group_id: str = ""
        group_state: str = ""
        group_epoch: Int32 = 0
        assignment_epoch: Int32 = 0
        assignor_name: str = ""
        members: list[Member] = []
        authorized_operations: Int32 = -(2**31)

    throttle_time_ms: Int32 = 0
    groups: list[DescribedGroup] = []
