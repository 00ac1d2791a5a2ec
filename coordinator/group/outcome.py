"""Collects the effects of one command."""

from typing import Any

from coordinator.decision import DeferredReply, LogRecord, PendingReply, ShardDecision
from coordinator.group.events import GroupEvent


class Effects:
    """The records, deferred replies and events that a command has produced so far."""

    __slots__ = ("deferred_replies", "events", "records")

    def __init__(self) -> None:
        self.records: list[LogRecord] = []
        self.deferred_replies: list[DeferredReply] = []
        self.events: list[GroupEvent] = []

    def write(self, key: bytes, value: bytes | None) -> None:
        """Write a record; without a value, a tombstone."""
        self.records.append(LogRecord(key, value))

    def reply_to(self, pending_reply: PendingReply, reply: Any) -> None:
        """Reply to a waiting request."""
        self.deferred_replies.append(DeferredReply(pending_reply, reply))

    def note(self, event: GroupEvent) -> None:
        """Tell the broker's log what happened."""
        self.events.append(event)

    def decision[R](self, reply: R | PendingReply) -> ShardDecision[R]:
        """The collected effects, with the command's own reply."""
        return ShardDecision(
            tuple(self.records), reply, tuple(self.deferred_replies), None, tuple(self.events)
        )
