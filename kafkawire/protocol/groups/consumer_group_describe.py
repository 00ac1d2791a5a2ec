"""The messages of ConsumerGroupDescribe (key 69)."""

from typing import Annotated
from uuid import UUID

from msgspec import field

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since


class ConsumerGroupDescribeRequest(Message):
    """Asks for the details of KIP-848 groups."""

    group_ids: list[str] = []
    include_authorized_operations: bool = False


class ConsumerGroupDescribeResponse(Message):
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
            instance_id: str | None = None
            rack_id: str | None = None
            member_epoch: Int32 = 0
            client_id: str = ""
            client_host: str = ""
            subscribed_topic_names: list[str] = []
            subscribed_topic_regex: str | None = None
            assignment: Assignment = field(default_factory=Assignment)
            target_assignment: Assignment = field(default_factory=Assignment)
            member_type: Annotated[Int8, Since(1)] = -1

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
