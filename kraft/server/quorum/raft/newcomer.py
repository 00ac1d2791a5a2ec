"""Keeps a static voter with an empty directory from undoing what its earlier disk has promised.

Such a voter, the *newcomer*, may have voted and acknowledged entries before, and a static quorum knows it
only by its node id. But each promise was made to another voter, which remembers the term and has the entries.
So the newcomer copies a leader's log, and takes part step by step:

1. When it has heard the term of every other voter, it acknowledges entries, from the highest term on.
2. When it also knows the best log, it votes in later terms, for candidates whose log is as good.
3. When its own log is as good, it stands for election, and is no newcomer any more.

A majority would not be enough: the one voter that is missing may be a candidate with the forgotten vote.

The voters of a new cluster have promised nothing. They skip these steps once they are a majority, unless
they have heard of a committed log. A majority that has lost its disks cannot be told from them.

All of this uses the messages of earlier releases.
"""

import math
from typing import NamedTuple

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.identity import IdentityKeeper
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft.guarded import GuardedTransport
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.storage.journal import Journal

_QUESTION = {"type": "pre_vote", "round": 0, "last_log_index": 1, "last_log_term": 0}
"""Asks for a voter's term. No round has this number, and no voter with an entry grants the request."""


class LogEnd(NamedTuple):
    """The last entry of a log. The better log compares as greater (§5.4.1)."""

    last_term: int
    last_index: int


class Newcomer:
    """What this process has heard from the other voters, while `IdentityKeeper.is_newcomer` holds."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        journal: Journal,
        transport: GuardedTransport,
        identity: IdentityKeeper,
    ) -> None:
        self._config = config
        self._raft = raft
        self._journal = journal
        self._transport = transport
        self._identity = identity
        self._terms: dict[int, int] = {}
        """The first term that each voter has stated. Later terms have no promise of the earlier disk."""
        self._ends: dict[int, LogEnd] = {}
        self._leaders_end = LogEnd(-1, 0)
        self._has_heard_of_history = False
        self._asked_at = -math.inf
        transport.acknowledges = not self.is_waiting

    @property
    def is_waiting(self) -> bool:
        """Whether this node may not stand for election yet."""
        return self._identity.is_newcomer

    @property
    def awaited(self) -> list[int]:
        """The voters whose silence keeps this node out of a cluster that has a history."""
        if not (self.is_waiting and self._has_heard_of_history) or self._best_log() is not None:
            return []
        return [peer for peer in self._config.peers if peer not in self._ends]

    def may_vote_for(self, request: RaftMessage) -> bool:
        """Whether a request for a vote or a pre-vote may be judged by Raft's own rules."""
        if not self.is_waiting:
            return True
        best = self._best_log()
        return best is not None and _candidates_end(request) >= best

    def hear(self, peer: int, message: RaftMessage, *, has_history: bool) -> None:
        """Note a message before it is handled. `has_history`: whether its sender knows of a commit."""
        if not self.is_waiting or peer not in self._config.peers:
            return
        self._has_heard_of_history |= has_history
        self._note_log(peer, message)
        if peer in self._terms:
            return
        self._terms[peer] = message["term"]
        if not self._has_heard_of_history and 1 + len(self._terms) >= self._config.majority:
            self._identity.end_newness()
            self._transport.acknowledges = True
        elif self._knows_all_terms():
            self._raft.forgo_vote(max(self._terms.values()))
            self._transport.acknowledges = True

    def _note_log(self, peer: int, message: RaftMessage) -> None:
        """Keep the lowest end that a voter has stated, since a power loss may have cut a later one."""
        if message["type"] in ("pre_vote", "request_vote"):
            end = _candidates_end(message)
        elif message.get("entries") == []:  # a leader's heartbeat
            end = LogEnd(message["prevLogTerm"], message["prevLogIdx"])
            if end.last_term == message["term"] > self._leaders_end.last_term:
                self._leaders_end = end
        else:
            return
        self._ends[peer] = min(end, self._ends.get(peer, end))

    def _knows_all_terms(self) -> bool:
        return len(self._terms) == len(self._config.peers)

    def _best_log(self) -> LogEnd | None:
        """The end of a log with each entry that the earlier disk has helped to commit; None if unknown.

        Followers do not state their logs, but the leader of the highest term has all committed entries.
        """
        if len(self._ends) == len(self._config.peers):
            return max(self._ends.values())
        if self._knows_all_terms() and self._leaders_end.last_term >= max(self._terms.values()):
            return self._leaders_end
        return None

    def advance(self, now: float) -> None:
        """End the wait if the local log has caught up. Otherwise ask the voters again, if that is due."""
        if not self.is_waiting:
            self._transport.acknowledges = True  # a dynamic quorum knows this node by its directory id
        elif self._has_caught_up():
            self._identity.end_newness()
        elif now - self._asked_at >= self._config.heartbeat_interval:
            self._asked_at = now
            for peer in self._config.peers:
                self.ask(peer)

    def _has_caught_up(self) -> bool:
        best = self._best_log()
        synced = self._journal.synced_index
        if best is None or synced < self._journal.first_index:
            return False
        return LogEnd(self._journal.term_at(synced), synced) >= best

    def ask(self, peer: int) -> None:
        """Ask a voter for its term. This also tells another newcomer to expect nothing of this node."""
        if self.is_waiting:
            self._transport.send_when_durable(peer, _QUESTION | {"term": self._raft.term})


def _candidates_end(request: RaftMessage) -> LogEnd:
    return LogEnd(request["last_log_term"], request["last_log_index"])
