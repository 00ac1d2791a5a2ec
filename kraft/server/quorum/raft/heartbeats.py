"""Handles the heartbeats of a quorum at rest, which are most of a controller's work.

Between two voters that have applied the same entries, a heartbeat and its reply only renew a deadline. Both
messages are known in advance, so a comparison replaces their validation, the guards and pysyncobj's tick.
"""

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft.elections import Elections
from kraft.server.quorum.raft.guarded import GuardedTransport
from kraft.server.quorum.raft.messages import PREVIOUS_DIGEST
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.raft.reception import Reception
from kraft.server.quorum.storage.journal import Journal


class QuorumHeartbeats:
    """Renews the deadlines by which voters notice each other's failure. Never changes a term or an index."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        journal: Journal,
        transport: GuardedTransport,
        elections: Elections,
        reception: Reception,
        now: float,
    ) -> None:
        self._interval = config.heartbeat_interval
        self._raft = raft
        self._journal = journal
        self._transport = transport
        self._elections = elections
        self._reception = reception
        self._last_event = now

    def allow_for_own_pause(self, now: float) -> None:
        """After a pause of the leader, give the followers' replies time to arrive before counting them."""
        absence = now - self._last_event
        self._last_event = now
        if absence > 2 * self._interval and self._raft.is_leader:
            self._raft.extend_follower_deadlines(absence - self._interval)

    def handle(self, peer: int, message: RaftMessage, now: float) -> bool:
        """Handle a message that only renews a deadline. Returns False, without effect, for other messages."""
        raft = self._raft
        journal = self._journal
        last = journal.last_index
        term = raft.term
        if raft.last_applied != last or journal.written != journal.synced:
            return False
        reply = {
            "type": "next_node_idx",
            "term": term,
            "next_node_idx": last + 1,
            "success": True,
            "reset": False,
        }
        if raft.is_leader:
            if message != reply or not raft.renew_follower(peer, last, now):
                return False
            self._reception.note_caught_up(peer, now)
        else:
            heartbeat: RaftMessage = {
                "type": "append_entries",
                "term": term,
                "commit_index": last,
                "prevLogIdx": last,
                "prevLogTerm": journal.last_term,
                "entries": [],
            }
            if PREVIOUS_DIGEST in message:
                own = journal.digest_at(last)
                theirs = message[PREVIOUS_DIGEST]
                heartbeat[PREVIOUS_DIGEST] = theirs if None in (own, theirs) else own
            if message != heartbeat or not self._elections.renew_leader(peer, now):
                return False
            self._transport.send_when_durable(peer, reply)
        self._last_event = now
        return True
