"""The messages of DescribeGroups (key 15)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Operations, Since


class DescribeGroupsRequest(Message):
    """Asks for the details of classic groups."""

    groups: list[str] = []
    include_authorized_operations: Annotated[bool, Since(3)] = False


class DescribeGroupsResponse(Message):
    """The state and members of each group."""

    class DescribedGroup(Message):
        class DescribedGroupMember(Message):
            member_id: str = ""
            group_instance_id: Annotated[str | None, Since(4)] = None
            client_id: str = ""
            client_host: str = ""
            member_metadata: bytes = b""
            member_assignment: bytes = b""

        error_code: Int16 = 0
        error_message: Annotated[str | None, Since(6)] = None
        group_id: str = ""
        group_state: str = ""
        protocol_type: str = ""
        protocol_data: str = ""
        members: list[DescribedGroupMember] = []
        authorized_operations: Annotated[Operations, Since(3)] = None

    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    groups: list[DescribedGroup] = []
