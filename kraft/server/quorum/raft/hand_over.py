"""Transfers the leadership to another voter (§3.10 of Ongaro's thesis).

A successor wins only with the leader's whole log. So the leader first stops appending. It then asks a voter
that has caught up to start an election, and keeps its own vote available until that voter leads. If nobody
leads after one election timeout, the hand-over ends, and a node that still leads appends again.
"""

import math
from collections.abc import Callable

import msgspec

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.links import QuorumLinks
from kraft.server.quorum.members import Members
from kraft.server.quorum.raft.peers import RaftPeers
from kraft.server.quorum.raft.raft import Raft

Ended = Callable[[], None]


class _Transfer(msgspec.Struct):
    """A hand-over in progress. Any of the `candidates` may succeed the leader of `term`."""

    term: int
    began: float
    candidates: list[int]
    waiting: list[Ended]
    asked: int | None = None


class HandOver:
    """One node's hand-overs, one at a time. `later` runs a callback once the driver has left pysyncobj."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        members: Members,
        peers: RaftPeers,
        links: QuorumLinks,
        later: Callable[[Ended], None],
    ) -> None:
        self._timeout = config.election_timeout_max
        self._raft = raft
        self._members = members
        self._peers = peers
        self._links = links
        self._later = later
        self._transfer: _Transfer | None = None

    @property
    def is_running(self) -> bool:
        """Whether a hand-over is in progress. Nothing may be appended meanwhile."""
        return self._transfer is not None

    @property
    def deadline(self) -> float:
        """The time at which the hand-over is given up."""
        return math.inf if self._transfer is None else self._transfer.began + self._timeout

    def begin(self, now: float, successor: int | None = None, ended: Ended | None = None) -> bool:
        """Begin a hand-over, or join the one in progress. False if no live voter can succeed this node."""
        if self._transfer is None:
            counted = self._members.counted if self._raft.is_leader else ()
            live = [
                voter for voter in counted if successor in (None, voter) and self._peers.is_live(voter, now)
            ]
            if not live:
                return False
            self._transfer = _Transfer(self._raft.term, now, live, [])
        if ended is not None:
            self._transfer.waiting.append(ended)
        return True

    def advance(self, now: float) -> None:
        """Ask a successor or end the hand-over, if either is due. Call this after each event."""
        raft = self._raft
        transfer = self._transfer
        if transfer is None:
            return
        linked = self._links.connected()
        candidates = [voter for voter in transfer.candidates if voter in linked and raft.counts(voter)]
        still_leads = raft.is_leader and raft.term == transfer.term
        has_successor = raft.term > transfer.term and raft.leader_id is not None
        has_majority = 1 + len(linked.intersection(self._members.counted)) >= self._members.voters.majority
        is_hopeless = not has_majority or (still_leads and not candidates)
        if has_successor or is_hopeless or now >= self.deadline:
            self.end()
        elif still_leads and transfer.asked not in candidates:
            # A voter that hangs may have the whole log too, so only a new reply counts.
            awake = (voter for voter in candidates if raft.last_response(voter) > transfer.began)
            transfer.asked = next((voter for voter in awake if raft.ask_to_succeed(voter)), None)

    def end(self) -> None:
        """End the hand-over in progress, if any."""
        transfer = self._transfer
        self._transfer = None
        if transfer is not None:
            for ended in transfer.waiting:
                self._later(ended)
