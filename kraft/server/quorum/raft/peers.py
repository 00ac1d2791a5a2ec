"""Admits senders as members, and keeps Raft's peers in step with the log's voters and with the contacts."""

from typing import NamedTuple

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.identity import IdentityKeeper, SupersededError
from kraft.server.quorum.links import QuorumLinks
from kraft.server.quorum.members import Members
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.elections import Elections
from kraft.server.quorum.raft.messages import parse_introduction
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.raft.reception import Reception
from kraft.server.quorum.status import VoterStatus
from kraft.server.quorum.voter_set import Voter


class SenderClaims(NamedTuple):
    """The facts that a message states about its sender (see `identity`)."""

    introduction: object = None
    has_fixed_voters: bool = True
    has_committed_origin: bool = False


PLAIN = SenderClaims()
"""The envelope of a static voter that has not been asked for its directory id."""


class RaftPeers:
    """Decides which peers get entries, and which peers count."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        members: Members,
        identity: IdentityKeeper,
        elections: Elections,
        reception: Reception,
        links: QuorumLinks,
    ) -> None:
        self._config = config
        self._raft = raft
        self._members = members
        self._identity = identity
        self._elections = elections
        self._reception = reception
        self._links = links
        self._linked_since: dict[int, float] = {}
        self.regroup()

    def regroup(self) -> None:
        """Apply a change of the log's voters, of the contacts or of the addresses."""
        members = self._members
        raft = self._raft
        voters = members.voters
        members.voters = self._identity.voters
        if voters != members.voters:
            self._elections.voters_changed()
        members.update()
        if members.voters.is_dynamic:
            self._identity.remember_seat(is_only_voter=members.is_alone)
        absent = len(members.other_voters) - len(members.counted)
        for peer in raft.regroup(members.counted, absent, members.learners):
            self._reception.forget(peer)

    def admit(self, peer: int, envelope: SenderClaims, kind: str, now: float, *, is_blank: bool) -> bool:
        """Whether a message of type `kind` is handled. `is_blank` says that the local log is empty.

        Raises MalformedMessageError and SupersededError.
        """
        identity = self._identity
        introduction = envelope.introduction
        if introduction is None and self._members.is_fixed and not self._members.contacts:
            return True  # a static quorum at work
        generation, member = (0, None) if introduction is None else parse_introduction(peer, introduction)
        if generation is not None and guard.is_superseded(generation, identity.generation):
            if member is not None and peer not in self._members.other_voters:
                self._meet(member, introduction, kind, now)  # for a link to the sender
            self._elections.greet(peer)
            return False
        is_later = generation is not None and guard.is_superseded(identity.generation, generation)
        if is_blank and (is_later or (kind == "append_entries" and not envelope.has_fixed_voters)):
            identity.join(max(generation or 0, identity.generation))
            self.regroup()
        elif generation is not None and is_later:
            if envelope.has_committed_origin:
                raise SupersededError(peer, generation)
            return False
        if envelope.has_fixed_voters and not guard.admits_fixed_voter(identity.fixed_voters, kind):
            return False
        if member is None:
            return self._admit_unnamed(peer, kind)
        return self._members.renew(peer, introduction, now) or self._meet(member, introduction, kind, now)

    def _admit_unnamed(self, peer: int, kind: str) -> bool:
        members = self._members
        if not members.is_fixed:
            return kind not in guard.REPLIES  # a reply counts only with a directory id
        if members.contacts.pop(peer, None) is not None:
            self.regroup()
        return True

    def _meet(self, member: Voter, introduction: object, kind: str, now: float) -> bool:
        peer = member.node_id
        members = self._members
        known = members.contacts.get(peer)
        if not members.meet(member, introduction, now, is_urgent=kind != "hello"):
            return False
        if known is None or not guard.is_same_disk(known.member, member):
            self._raft.forget_progress(peer)
            self._reception.forget(peer)
        self.regroup()
        return True

    def link_opened(self, peer: int, now: float) -> None:
        """Record the start of a link."""
        self._linked_since[peer] = now

    def link_closed(self, peer: int) -> None:
        """Record the end of a link."""
        self._linked_since.pop(peer, None)

    # The leader's view.

    def live(self, now: float) -> dict[int, Voter]:
        """This node, and the contacts that are linked and caught up, by node id."""
        members = self._members
        live = {peer: contact.member for peer, contact in members.contacts.items() if self.is_live(peer, now)}
        return live | {members.own.node_id: members.own}

    def is_live(self, peer: int, now: float) -> bool:
        """Whether a peer has recently confirmed, since its link opened, that it has all committed entries.

        An earlier reply may be from a process that has since lost its disk. A new set of voters that needed
        this peer for its majority could never elect a leader.
        """
        if peer not in self._linked_since or peer not in self._links.connected():
            return False
        return self._has_caught_up(peer, max(self._linked_since[peer], now - self._config.live_within))

    def is_reached(self, node_id: int) -> bool:
        """Whether a member has replied to messages that were sent to its present address.

        The followers reply to the leader's present address, so the leader's commit is its proof.
        """
        contact = self._members.contacts.get(node_id)
        settled = self._config.election_timeout_min
        return contact is None or self._has_caught_up(node_id, contact.since + settled)

    def _has_caught_up(self, peer: int, since: float) -> bool:
        caught_up = self._reception.caught_up_at(peer)
        return caught_up is not None and caught_up >= since

    def voter_statuses(self, now: float) -> list[VoterStatus]:
        """The status of the other voters."""
        members = self._members
        return [
            self._status(voter, now) if voter.node_id in members.counted else VoterStatus.of(voter)
            for voter in members.voters.voters
            if voter.node_id in members.other_voters
        ]

    def learner_statuses(self, now: float) -> list[VoterStatus]:
        """The status of the learners."""
        return [self._status(self._members.contacts[peer].member, now) for peer in self._members.learners]

    def _status(self, member: Voter, now: float) -> VoterStatus:
        peer = member.node_id
        raft = self._raft
        contact = self._members.contacts.get(peer)
        is_linked = peer in self._links.connected()
        is_live = self.is_live(peer, now)
        response = raft.last_response(peer) or (None if contact is None else contact.heard_at)
        caught_up = self._reception.caught_up_at(peer)
        return VoterStatus.of(
            member, raft.match_index(peer) + 1, response, caught_up, is_live=is_live, is_linked=is_linked
        )
