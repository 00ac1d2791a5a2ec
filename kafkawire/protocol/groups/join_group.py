"""The messages of JoinGroup (key 11)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, NullableSince, Since


class JoinGroupRequest(Message):
    """Joins a classic group."""

    class JoinGroupRequestProtocol(Message):
        name: str = ""
        metadata: bytes = b""

    group_id: str = ""
    session_timeout_ms: Int32 = 0
    rebalance_timeout_ms: Annotated[Int32, Since(1)] = -1
    member_id: str = ""
    group_instance_id: Annotated[str | None, Since(5)] = None
    protocol_type: str = ""
    protocols: list[JoinGroupRequestProtocol] = []
    reason: Annotated[str | None, Since(8)] = None

    def after_decoding(self, version: int) -> None:
        """Version 0 uses the session timeout as the rebalance timeout."""
        if version < 1:
            self.rebalance_timeout_ms = self.session_timeout_ms


class JoinGroupResponse(Message):
    """The new generation; the group's leader also gets the members."""

    class JoinGroupResponseMember(Message):
        member_id: str = ""
        group_instance_id: Annotated[str | None, Since(5)] = None
        metadata: bytes = b""

    throttle_time_ms: Annotated[Int32, Since(2)] = 0
    error_code: Int16 = 0
    generation_id: Int32 = -1
    protocol_type: Annotated[str | None, Since(7)] = None
    protocol_name: Annotated[str | None, NullableSince(7)] = ""
    leader: str = ""
    skip_assignment: Annotated[bool, Since(9)] = False
    member_id: str = ""
    members: list[JoinGroupResponseMember] = []
