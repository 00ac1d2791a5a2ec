"""Holds pysyncobj's outgoing messages until the state that they depend on is durable."""

from collections import deque
from collections.abc import Callable
from typing import Any

import msgspec
from pysyncobj.transport import Transport

from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft import guard
from kraft.server.quorum.storage.journal import Journal
from kraft.server.quorum.storage.snapshots import OutgoingSnapshots


class _Held(msgspec.Struct, frozen=True):
    """A message that relies on the journal's first `required` changes, and on `term` being current."""

    required: int
    term: int
    peer: int
    message: RaftMessage


class GuardedTransport(Transport):  # type: ignore[misc]  # pysyncobj has no types
    """Sends independent messages at once, and other messages in order once their state is durable.

    Replies and votes from a past term are dropped, since they may be stale.
    """

    def __init__(
        self, send: Callable[[int, RaftMessage], bool], journal: Journal, snapshots: OutgoingSnapshots
    ) -> None:
        super().__init__(None, None, [])
        self._send = send
        self._journal = journal
        self._snapshots = snapshots
        self._held: deque[_Held] = deque()
        self._reply_next: int | None = None
        self.acknowledges = True
        """Whether a leader may count on this node. Otherwise it gets only rejections (see `newcomer`)."""

    def send(self, node: Any, message: RaftMessage) -> bool:
        """pysyncobj's interface; `node.id` is the peer's id."""
        match message["type"]:
            case "append_entries" | "timeout_now":
                sent = self._send(node.id, message)
                if not sent and message.get("serialized") is not None:
                    self._snapshots.cancel(node)
                return sent
            case "next_node_idx":
                next_index = message["next_node_idx"] if self._reply_next is None else self._reply_next
                self.reply(node.id, next_index, success=message["success"], reset=message["reset"])
                return True
            case "request_vote" | "response_vote":
                if node.id >= 0:  # see `Raft.regroup`
                    self.send_when_durable(node.id, message)
                return True
            case other:
                raise AssertionError(f"pysyncobj forwards: {other}")

    def reply(self, peer: int, next_index: int, *, success: bool, reset: bool) -> None:
        """Answer an append_entries, in the current term."""
        if success and not self.acknowledges:
            return
        fields = {"next_node_idx": next_index, "success": success, "reset": reset}
        self.send_when_durable(
            peer, {"type": "next_node_idx", "term": self._journal.getCurrentTerm(), **fields}
        )

    def reply_alive(self, peer: int) -> None:
        """Confirm contact to the leader, without acknowledging entries or waiting for the disk."""
        if self.acknowledges and self._journal.term_is_durable:
            says = {"next_node_idx": 0, "success": False, "reset": False}
            self._send(peer, {"type": "next_node_idx", "term": self._journal.getCurrentTerm(), **says})

    def send_when_durable(self, peer: int, message: RaftMessage) -> None:
        """Send as soon as everything that is in the journal now is on disk."""
        if not self._held and guard.may_send(self._journal.written, self._journal.synced):
            self._send(peer, message)
        else:
            self._held.append(_Held(self._journal.written, self._journal.getCurrentTerm(), peer, message))

    def override_next_index(self, next_index: int | None) -> None:
        """Override the next index in pysyncobj's replies, until called with None."""
        self._reply_next = next_index

    def release(self) -> None:
        """Send the held messages whose state is now durable."""
        while self._held and guard.may_send(self._held[0].required, self._journal.synced):
            held = self._held.popleft()
            if held.term == self._journal.getCurrentTerm():
                self._send(held.peer, held.message)

    @property
    def holds(self) -> bool:
        """Whether a message waits for the disk."""
        return bool(self._held)
