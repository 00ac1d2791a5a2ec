"""Passes incoming messages through the guards to pysyncobj."""

from collections.abc import Callable
from typing import NamedTuple

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.elections import Elections
from kraft.server.quorum.raft.guarded import GuardedTransport
from kraft.server.quorum.raft.newcomer import Newcomer
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.status import Counters
from kraft.server.quorum.storage.compaction import RaftLogCompaction
from kraft.server.quorum.storage.journal import Journal


class Incoming(NamedTuple):
    """A message from `messages.parse`, with its context."""

    peer: int
    message: RaftMessage
    now: float
    disk_stalled: bool


Handler = Callable[[Incoming], bool]


class Reception:
    """One handler per message type. Each returns False for a protocol violation."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        journal: Journal,
        transport: GuardedTransport,
        elections: Elections,
        newcomer: Newcomer,
        compaction: RaftLogCompaction,
        counters: Counters,
    ) -> None:
        self._config = config
        self._raft = raft
        self._journal = journal
        self._transport = transport
        self._elections = elections
        self._newcomer = newcomer
        self._compaction = compaction
        self._counters = counters
        self._acknowledged: dict[int, int] = {}
        self._caught_up: dict[int, float] = {}
        self._targets: dict[int, tuple[int, float]] = {}
        """For each peer that is behind: the commit index at an earlier reply, and that reply's time."""
        self._resent: dict[int, float] = {}
        self._votes: tuple[int, set[int]] = (-1, set())
        self._handlers: dict[str, Handler] = {
            "append_entries": self._append_entries,
            "next_node_idx": self._reply,
            "request_vote": self._vote_request,
            "response_vote": self._vote,
            "timeout_now": self._hand_over,
            "pre_vote": self._pre_vote,
            "pre_vote_reply": self._pre_vote_reply,
            "stale_term": self._stale_term,
            "hello": lambda _: True,
        }

    def handle(self, incoming: Incoming) -> bool:
        """Handle a message; False if the sender violated the protocol."""
        return self._handlers[incoming.message["type"]](incoming)

    # As a follower.

    def _append_entries(self, incoming: Incoming) -> bool:
        peer, message, now, _ = incoming
        raft = self._raft
        if message["term"] < raft.term:
            self._transport.send_when_durable(peer, {"type": "stale_term", "term": raft.term})
            return True
        if raft.is_leader and message["term"] == raft.term:
            return False
        if "serialized" in message or self._compaction.installs:
            self._snapshot_piece(peer, message, now)
            return True
        admission = guard.admit_append(self._journal, raft.commit_index, message)
        if isinstance(admission, guard.ForeignMessage):
            return False
        self._elections.note_leader_contact(now)
        if not message["entries"] and self._journal.written > self._journal.synced:
            self._transport.reply_alive(peer)
        self._transport.override_next_index(admission.reply_next)
        raft.receive(self._transport, peer, admission.message)
        self._transport.override_next_index(None)
        return True

    def _snapshot_piece(self, peer: int, message: RaftMessage, now: float) -> None:
        raft = self._raft
        piece = message.get("serialized")
        self._elections.note_leader_contact(now)
        raft.receive(self._transport, peer, guard.as_bare_heartbeat(message, raft.commit_index))
        if piece is None or self._compaction.installs:
            self._transport.reply_alive(peer)
            return
        if guard.admit_snapshot(self._journal, raft.commit_index, piece.last_index, piece.last_term):
            self._compaction.receive(peer, piece, raft.term)
            self._transport.reply_alive(peer)
        elif piece.last:
            self._compaction.forget_pieces()
            self._transport.reply(peer, raft.commit_index + 1, success=True, reset=True)

    # As a leader.

    def _reply(self, incoming: Incoming) -> bool:
        peer, message, now, _ = incoming
        raft = self._raft
        if not guard.is_current_reply(message["term"], raft.term):
            self._counters.stale_replies += 1
            raft.adopt_term(message["term"])
            return True
        if not (raft.is_leader and raft.has_peer(peer)):
            return True
        lowest = 2 if self._compaction.outgoing.newest is None else 1
        next_index = max(lowest, min(message["next_node_idx"], self._journal.last_index + 1))
        if message["success"]:
            self._acknowledge(peer, message, next_index, now)
            return True
        if message["reset"] and next_index <= self._acknowledged.get(peer, 0):
            raft.forget_progress(peer)  # the peer may have gone back to an earlier image
            self.forget(peer)
        # A rejection only leads back. The peer also rejects the messages that follow the first one, and names
        # later entries then. If those replies counted, the search for the last common entry might never end.
        before = raft.next_index(peer)
        raft.receive(self._transport, peer, message | {"next_node_idx": min(next_index, before)})
        if (
            raft.next_index(peer) != before
            and now - self._resent.get(peer, 0.0) >= self._config.resend_interval
        ):
            self._resent[peer] = now
            raft.send_entries()
        return True

    def _acknowledge(self, peer: int, message: RaftMessage, next_index: int, now: float) -> None:
        acknowledged = next_index - 1
        self._acknowledged[peer] = max(self._acknowledged.get(peer, 0), acknowledged)
        self._note_progress(peer, acknowledged, now)
        counted = guard.counted_up_to(acknowledged, self._journal.synced_index)
        counting = message | {"next_node_idx": counted + 1}
        self._raft.receive_acknowledgement(self._transport, peer, counting, next_index)

    def _note_progress(self, peer: int, acknowledged: int, now: float) -> None:
        """Under load a peer never has the newest commit, so an earlier commit counts, with its time."""
        committed = self._raft.commit_index
        index, since = self._targets.setdefault(peer, (committed, now))
        if acknowledged >= committed:
            self.note_caught_up(peer, now)
            del self._targets[peer]
        elif acknowledged >= index:
            self.note_caught_up(peer, since)
            self._targets[peer] = (committed, now)

    def count_acknowledgements(self) -> None:
        """Recount earlier follower acknowledgements after the local durable index advanced."""
        if self._raft.is_leader:
            for peer, acknowledged in self._acknowledged.items():
                counted = guard.counted_up_to(acknowledged, self._journal.synced_index)
                self._raft.raise_match(peer, counted)

    def forget_acknowledgements(self) -> None:
        """Clear the acknowledgements when leadership begins or ends."""
        self._acknowledged.clear()
        self._caught_up.clear()
        self._targets.clear()

    def forget(self, peer: int) -> None:
        """Forget a peer that has left, or that has returned with another directory."""
        for by_peer in (self._acknowledged, self._caught_up, self._targets, self._resent):
            by_peer.pop(peer, None)

    def note_caught_up(self, peer: int, now: float) -> None:
        """Record that `peer` has all committed entries."""
        self._caught_up[peer] = now

    def caught_up_at(self, peer: int) -> float | None:
        """The last time that `peer` was known to have all committed entries."""
        return self._caught_up.get(peer)

    # Elections.

    def _vote_request(self, incoming: Incoming) -> bool:
        if self._newcomer.may_vote_for(incoming.message):
            self._pass_on(incoming)
        return True

    def _vote(self, incoming: Incoming) -> bool:
        peer = incoming.peer
        message = incoming.message
        raft = self._raft
        if self._votes[0] != raft.term:
            self._votes = (raft.term, set())
        is_awaited = raft.is_candidate and message["term"] == raft.term and raft.counts(peer)
        if is_awaited and guard.counts_vote(peer, self._votes[1]):
            self._votes[1].add(peer)
            raft.receive(self._transport, peer, message)
        return True

    def _hand_over(self, incoming: Incoming) -> bool:
        """Only the leader of the current term hands over. pysyncobj would also obey a later term."""
        if incoming.message["term"] == self._raft.term:
            self._pass_on(incoming)
        return True

    def _pass_on(self, incoming: Incoming) -> bool:
        self._raft.receive(self._transport, incoming.peer, incoming.message)
        return True

    def _pre_vote(self, incoming: Incoming) -> bool:
        self._elections.on_pre_vote(incoming.peer, incoming.message, incoming.now, incoming.disk_stalled)
        return True

    def _pre_vote_reply(self, incoming: Incoming) -> bool:
        self._elections.on_pre_vote_reply(incoming.peer, incoming.message)
        return True

    def _stale_term(self, incoming: Incoming) -> bool:
        self._raft.adopt_term(incoming.message["term"])
        return True
