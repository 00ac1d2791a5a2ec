"""The messages of LeaveGroup (key 13)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Since, Until


class LeaveGroupRequest(Message):
    """Removes members from a group."""

    class MemberIdentity(Message):
        member_id: str = ""
        group_instance_id: str | None = None
        reason: Annotated[str | None, Since(5)] = None

    group_id: str = ""
    member_id: Annotated[str, Until(2)] = ""
    members: Annotated[list[MemberIdentity], Since(3)] = []

    def after_decoding(self, version: int) -> None:
        """Versions before 3 name a single member."""
        if version < 3:
            self.members = [self.MemberIdentity(member_id=self.member_id)]


class LeaveGroupResponse(Message):
    """The error code of each member."""

    class MemberResponse(Message):
        member_id: str = ""
        group_instance_id: str | None = ""
        error_code: Int16 = 0

    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    error_code: Int16 = 0
    members: Annotated[list[MemberResponse], Since(3)] = []

    def before_encoding(self, version: int) -> None:
        """Versions before 3 report the single member's error at the top level."""
        if version < 3 and not self.error_code and self.members:
            self.error_code = self.members[0].error_code
