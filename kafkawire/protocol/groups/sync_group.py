"""The messages of SyncGroup (key 14)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Since


class SyncGroupRequest(Message):
    """Asks for a member's assignment; the group's leader sends all assignments."""

    class SyncGroupRequestAssignment(Message):
        member_id: str = ""
        assignment: bytes = b""

    group_id: str = ""
    generation_id: Int32 = 0
    member_id: str = ""
    group_instance_id: Annotated[str | None, Since(3)] = None
    protocol_type: Annotated[str | None, Since(5)] = None
    protocol_name: Annotated[str | None, Since(5)] = None
    assignments: list[SyncGroupRequestAssignment] = []


class SyncGroupResponse(Message):
    """The member's assignment."""

    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    error_code: Int16 = 0
    protocol_type: Annotated[str | None, Since(5)] = None
    protocol_name: Annotated[str | None, Since(5)] = None
    assignment: bytes = b""
