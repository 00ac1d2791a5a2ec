"""One node's view of its quorum: the voters, the nodes that have sent it messages, and their addresses.

A message of a dynamic quorum names its sender's directory id and address. The sender is then a contact. A
contact counts only if the newest set of voters has its node id with that directory id. Every other contact is
a learner.
"""

import math
from collections.abc import Mapping

import msgspec

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.raft import guard
from kraft.server.quorum.voter_set import Voter, VoterSet

Address = tuple[str, int]


class Contact(msgspec.Struct):
    """A sender, as it has described itself `since` that time. `introduction` is the unparsed description."""

    member: Voter
    introduction: object
    since: float
    heard_at: float
    is_doubted: bool = False
    """Whether a hint with another address has arrived since the sender fell silent."""


class Members:
    """The attributes below `voters` follow from the others. Call `update` after each change."""

    def __init__(self, config: QuorumConfig, own: Voter, voters: VoterSet) -> None:
        self._config = config
        self.own = own
        self.contacts: dict[int, Contact] = {}
        self._hints: Mapping[int, Address] = {}
        self.asks_for_directories = False
        """Whether this node introduces itself to its static voters, so that they do the same."""
        self.voters = voters
        self.is_fixed = False
        self.is_voter = False
        self.is_alone = False
        self.other_voters: tuple[int, ...] = ()
        """The node ids of all voters but this node."""
        self.counted: tuple[int, ...] = ()
        """The other voters, without those whose node id is in use by another directory."""
        self.learners: tuple[int, ...] = ()
        self.moved: tuple[Voter, ...] = ()
        """The voters that state another address than the set has."""
        self.addresses: dict[int, Address] = {}
        self.next_expiry = math.inf
        self.update()

    def update(self) -> None:
        """Recompute the derived attributes."""
        voters = self.voters
        own = self.own
        heard = {peer: contact.member for peer, contact in sorted(self.contacts.items())}
        self.is_fixed = bool(voters.voters) and not voters.is_dynamic
        self.is_voter = guard.is_voter(voters, own)
        self.other_voters = tuple(peer for peer in voters.ids if peer != own.node_id)
        self.is_alone = self.is_voter and not self.other_voters
        voting = {peer: member for peer, member in heard.items() if guard.is_voter(voters, member)}
        self.counted = tuple(peer for peer in self.other_voters if peer in voting or peer not in heard)
        self.learners = tuple(peer for peer in heard if peer not in self.counted and voters.is_dynamic)
        self.moved = tuple(
            member
            for member in (*([own] if self.is_voter else ()), *voting.values())
            if voters.is_dynamic and member.port and voters.get(member.node_id) not in (member, None)
        )
        stored = {voter.node_id: voter.address for voter in (*voters.former, *voters.voters) if voter.port}
        stated = {
            peer: member.address
            for peer, member in heard.items()
            if member.port and not self.contacts[peer].is_doubted
        }
        self.addresses = stored | dict(self._hints) | stated
        self.addresses.pop(own.node_id, None)
        silent_since = min((self.contacts[peer].heard_at for peer in self._guests()), default=math.inf)
        self.next_expiry = silent_since + self._config.learner_timeout

    def suggest(self, hints: Mapping[int, Address], now: float) -> None:
        """Replace the addresses from the configuration or a bootstrap server.

        A hint outranks a stored address, and the word of a contact that has fallen silent.
        """
        self._hints = dict(hints)
        for peer, contact in self.contacts.items():
            is_silent = now - contact.heard_at > self._config.election_timeout_max
            contact.is_doubted = is_silent and hints.get(peer) not in (None, contact.member.address)

    def counts(self, peer: int) -> bool:
        """Whether the votes of `peer` count. Ask only after `peer` has sent a message."""
        contact = self.contacts.get(peer)
        return guard.is_voter(self.voters, Voter(peer) if contact is None else contact.member)

    def renew(self, peer: int, introduction: object, now: float) -> bool:
        """Note a message of a peer whose introduction is unchanged. False, without effect, for others."""
        contact = self.contacts.get(peer)
        if contact is None:
            return introduction is None and self.is_fixed and peer in self.other_voters
        if contact.introduction != introduction or contact.is_doubted:
            return False
        contact.heard_at = now
        return True

    def meet(self, member: Voter, introduction: object, now: float, *, is_urgent: bool) -> bool:
        """Make `member` a contact; False if there are too many learners.

        An urgent sender, such as an unknown leader, evicts the learner that has been silent for longest.
        """
        peer = member.node_id
        guests = self._guests()
        if peer not in (*self.contacts, *self.other_voters) and len(guests) >= self._config.max_learners:
            if not is_urgent:
                return False
            del self.contacts[min(guests, key=lambda guest: self.contacts[guest].heard_at)]
        self.contacts[peer] = Contact(member, introduction, now, now)
        return True

    def expire(self, now: float) -> None:
        """Forget the silent learners."""
        for peer in self._guests():
            if self.contacts[peer].heard_at + self._config.learner_timeout <= now:
                del self.contacts[peer]

    def _guests(self) -> list[int]:
        """The contacts whose node id is no voter's."""
        return [peer for peer in self.contacts if peer not in self.other_voters]
