"""Decides when this node starts an election, and answers pre-vote requests."""

import math

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.links import QuorumLinks, RaftMessage
from kraft.server.quorum.members import Members
from kraft.server.quorum.raft.ambient import ElectionRandomness
from kraft.server.quorum.raft.guarded import GuardedTransport
from kraft.server.quorum.raft.newcomer import Newcomer
from kraft.server.quorum.raft.prevote import PreVote, PreVoteState, would_vote
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.storage.journal import Journal
from kraft.server.system.stall_grace import StallGrace

PASSED = -math.inf
"""An election deadline that has passed."""


class Elections:
    """Intercepts the election deadline, at which pysyncobj would raise the term immediately."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        journal: Journal,
        transport: GuardedTransport,
        links: QuorumLinks,
        rng: ElectionRandomness,
        members: Members,
        newcomer: Newcomer,
    ) -> None:
        self._config = config
        self._raft = raft
        self._journal = journal
        self._transport = transport
        self._links = links
        self._rng = rng
        self._members = members
        self._newcomer = newcomer
        self._pre_vote = PreVote(members.voters.majority)
        self._leader_contact_at = -math.inf
        self._requested_at = -math.inf
        self._stall_grace = StallGrace(longest=config.heartbeat_interval)

    def between(self, low: float, high: float) -> float:
        """A uniformly random duration."""
        return low + (high - low) * self._rng.random()

    def _timeout(self) -> float:
        return self.between(self._config.election_timeout_min, self._config.election_timeout_max)

    def _grace(self) -> float:
        return self.between(self._config.link_grace_min, self._config.link_grace_max)

    def note_leader_contact(self, now: float) -> None:
        """Record an append_entries of the current or a later term."""
        self._leader_contact_at = now
        self._pre_vote.abandon()

    def renew_leader(self, peer: int, now: float) -> bool:
        """Restart the election timeout.

        Returns False, without effect, if `peer` is not the leader or is transferring leadership to this node.
        """
        if peer != self._raft.leader_id or self._raft.is_transfer_target:
            return False
        self.note_leader_contact(now)
        self._raft.election_deadline = now + self._timeout()
        return True

    def link_opened(self, now: float) -> None:
        """A peer became reachable: shorten the wait if no leader is known."""
        if not self._raft.is_leader and self._raft.leader_id is None:
            self._raft.election_deadline = min(self._raft.election_deadline, now + self._grace())

    def link_closed(self, peer: int, now: float) -> None:
        """Shorten the election timeout if the link to the leader closed, or to a possible candidate."""
        if self._raft.leader_id in (peer, None):
            self._raft.election_deadline = min(self._raft.election_deadline, now + self._grace())

    def voters_changed(self) -> None:
        """Discard the votes that were counted among the earlier voters."""
        self._pre_vote.require(self._members.voters.majority)
        if self._raft.is_candidate:
            self._raft.step_down(self._raft.election_deadline)

    def greet(self, peer: int) -> None:
        """Introduce this node to `peer`. A leader then sends its entries."""
        self._transport.send_when_durable(peer, {"type": "hello", "term": self._raft.term})

    def before_tick(self, now: float, disk_stalled: bool) -> None:
        """Show pysyncobj an expired deadline only if this node would win the election."""
        raft = self._raft
        if raft.is_leader:
            return
        if raft.is_transfer_target and self._could_win(disk_stalled):
            return
        if self._pre_vote.won():
            raft.election_deadline = PASSED
        elif raft.election_deadline < now and self._may_have_unread_heartbeats(now):
            raft.election_deadline = self._stall_grace.ends
        elif raft.election_deadline < now:
            raft.postpone_election(now + self._timeout())
            if not self._members.is_fixed:
                self._look_for_leader()
            if self._could_win(disk_stalled):
                self._request_pre_votes(now)

    def _may_have_unread_heartbeats(self, now: float) -> bool:
        """Whether the leader's silence may be due to a stall of this node."""
        raft = self._raft
        is_linked = raft.leader_id in self._links.connected()
        return is_linked and self._stall_grace.postpones(raft.election_deadline, now)

    def _could_win(self, disk_stalled: bool) -> bool:
        members = self._members
        reachable = 1 + len(self._links.connected().intersection(members.other_voters))
        may_stand = members.is_voter and not self._newcomer.is_waiting
        return may_stand and not disk_stalled and reachable >= members.voters.majority

    def _look_for_leader(self) -> None:
        """Greet all peers. The local set of voters may be outdated, and may lack the leader."""
        if not self._members.is_voter:
            self._raft.step_down(self._raft.election_deadline)  # forgets the silent leader
        for peer in sorted(self._links.connected()):
            self.greet(peer)

    def _request_pre_votes(self, now: float) -> None:
        raft = self._raft
        self._requested_at = now
        request = {
            "type": "pre_vote",
            "term": raft.term,
            "round": self._pre_vote.begin(self._config.node_id),
            "last_log_index": self._journal.last_index,
            "last_log_term": self._journal.last_term,
        }
        for peer in self._members.other_voters:
            self._transport.send_when_durable(peer, request)
        if self._pre_vote.won():
            raft.election_deadline = PASSED

    def on_pre_vote(self, peer: int, message: RaftMessage, now: float, disk_stalled: bool) -> None:
        """Handle a pre-vote request from `peer`.

        Voters notice a leader's death at different times, and one that has not noticed it refuses. Its own
        request shows that it has noticed since. This node then gives way, or asks again if its log is better.
        """
        raft = self._raft
        was_refused = self._pre_vote.was_refused_by(peer)
        has_just_asked = self._pre_vote.is_open and now - self._requested_at < self._config.link_grace_max
        own = PreVoteState(
            node_id=self._config.node_id,
            term=raft.term,
            last_log_term=self._journal.last_term,
            last_log_index=self._journal.last_index,
            leads=raft.is_leader,
            follows=self._follows(now),
            is_prospective=has_just_asked and not was_refused,
            disk_stalled=disk_stalled,
        )
        granted = would_vote(own, peer, message["term"], message["last_log_term"], message["last_log_index"])
        granted &= self._newcomer.may_vote_for(message)
        if granted:
            self._pre_vote.abandon()
            raft.election_deadline = max(raft.election_deadline, now + self._grace())
        elif was_refused:
            raft.election_deadline = min(raft.election_deadline, now + self._grace())
        reply = {"type": "pre_vote_reply", "term": raft.term, "round": message["round"], "granted": granted}
        self._transport.send_when_durable(peer, reply)

    def on_pre_vote_reply(self, peer: int, message: RaftMessage) -> None:
        """Handle a pre-vote reply from `peer`."""
        if message["term"] > self._raft.term:
            self._pre_vote.abandon()
            self._raft.adopt_term(message["term"])
            self._raft.election_deadline = PASSED
        elif not message["granted"]:
            self._pre_vote.refused(peer, message["round"])
        elif not self._raft.is_leader and self._members.counts(peer):
            self._pre_vote.granted(peer, message["round"])

    def _follows(self, now: float) -> int | None:
        leader = self._raft.leader_id
        if leader is None or leader not in self._links.connected():
            return None
        was_heard = now - self._leader_contact_at < self._config.election_timeout_min
        return leader if was_heard or self._may_have_unread_heartbeats(now) else None
