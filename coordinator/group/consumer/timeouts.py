"""The deadlines of KIP-848 members."""

from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from coordinator.group.consumer.members import CurrentAssignment, MemberState
from logstore.timers import Timers


class Wait(StrEnum):
    """The action that a deadline applies to. Each has the name of its `Expiry`."""

    HEARTBEAT = "send a heartbeat"
    REVOKE = "give up partitions"
    JOIN = "join again"
    SYNC = "ask for its assignment"


class Due(NamedTuple):
    """A member's expired deadline."""

    group_id: str
    member_id: str
    wait: Wait


class Timeouts:
    """The deadlines of all groups of a shard. They are not stored, and restart with a new coordinator."""

    def __init__(self) -> None:
        self.timers: Timers[Due] = Timers()

    def expect(self, group_id: str, member_id: str, wait: Wait, deadline: float) -> None:
        """Set a member's `deadline`, in monotonic seconds."""
        self.timers.put(Due(group_id, member_id, wait), deadline)

    def expect_once(self, group_id: str, member_id: str, wait: Wait, deadline: float) -> None:
        """Set a member's deadline, unless it is already set."""
        if Due(group_id, member_id, wait) not in self.timers:
            self.expect(group_id, member_id, wait, deadline)

    def expect_revocation(
        self, group_id: str, member_id: str, progress: CurrentAssignment, deadline: float
    ) -> None:
        """Update the revocation deadline after a member was reconciled."""
        if progress.state is MemberState.UNREVOKED_PARTITIONS:
            self.expect(group_id, member_id, Wait.REVOKE, deadline)
        else:
            self.cancel(group_id, member_id, Wait.REVOKE)

    def cancel(self, group_id: str, member_id: str, wait: Wait) -> None:
        """Cancel a deadline that the member has met."""
        self.timers.drop(Due(group_id, member_id, wait))

    def forget(self, group_id: str, member_id: str) -> None:
        """Cancel all deadlines of a removed member."""
        for wait in Wait:
            self.cancel(group_id, member_id, wait)

    def due(self, now: float) -> Iterator[Due]:
        """Take the expired deadlines."""
        yield from self.timers.due(now)
