"""Keeps a voter within its own quorum: the same voters, and the same metadata log.

Raft is safe only among nodes that count the same majority, and whose logs have a common beginning. Logs that
began separately reuse the same indexes and terms, so Raft's own checks take them for equal.

A voter therefore stores the ids of the static voters, and the origin of its log, which the first record
names. Every message carries both as its stamp: `[voters, origin, whether the origin is committed]`.

In a dynamic quorum the log has the voters, and the stamp has None in their place. Each message then also
introduces its sender: `[generation, directory id, host, port]`, and has a `CommittedEntry`. A static voter
introduces itself only to peers that have done so, which keeps the messages of a static quorum as earlier
releases know them.
"""

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from msgspec.structs import replace

from kraft.server.quorum.commands import NO_OP, decode_batch
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.links import QuorumLinks, RaftMessage
from kraft.server.quorum.members import Members
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.messages import CommittedEntry, introduction_of
from kraft.server.quorum.storage.journal import Journal, QuorumIdentity, Seat
from kraft.server.quorum.storage.stored import QuorumStore
from kraft.server.quorum.voter_set import VoterSet
from metadata.log import MetadataLogListener

STAMP = "quorum"
SENDER = "sender"
COMMITMENT = "committed"
MAX_REFUSED_PEERS = 64
_UNKNOWN = QuorumIdentity((), None)
"""Only a newcomer stores this identity. Earlier releases stored none instead."""


class VotersChangedError(Exception):
    """The configured voters are not those of the stored log. The message is one line for the operator."""


class SupersededError(VotersChangedError):
    """This node's log is from before a recovery of the quorum."""

    def __init__(self, peer: int, generation: int) -> None:
        super().__init__(
            f"The quorum was recovered without this controller, as controller {peer} reports. "
            "Start this node again: it then sets its metadata log aside, and returns as a learner."
        )
        self.generation = generation


class RevertedError(VotersChangedError):
    """This node has led with a log from an earlier image of its machine. Its files must not be used again."""

    def __init__(self, peer: int, index: int) -> None:
        super().__init__(
            f"this node has run from an earlier image or a backup: controller {peer} has the committed entry "
            f"{index} of the metadata log, which this node lacks. If no other voter is left, run "
            f"`kraft-node recover` on controller {peer}"
        )


class QuorumListener(MetadataLogListener, Protocol):
    """A state machine that can tell logs of different origins apart."""

    @property
    def origin(self) -> str | None:
        """The origin of the delivered records and snapshots; None before the first."""

    def origin_of(self, first_record: bytes) -> str:
        """The origin of a log that begins with this record."""


def check_voters(config: QuorumConfig, store: QuorumStore) -> None:
    """Raise VotersChangedError if the stored state was written among other voters."""
    voted_for = store.vote.voted_for
    stored = store.identity
    if stored is not None and stored.voters:
        if guard.are_same_voters(stored.voters, config.voters):
            return
        evidence = f"belongs to the voters {listed(stored.voters)}"
    elif voted_for is not None and voted_for not in config.voters:
        evidence = f"has voted for controller {voted_for}"
    elif not config.peers and _has_followed(store):
        evidence = "has followed another controller"
    else:
        return
    raise VotersChangedError(
        f"{store.directory}: this controller {evidence}, but controller.quorum.voters has "
        f"{listed(config.voters)}. This setting cannot add, remove or renumber controllers. "
        "List the earlier ids again; their addresses may change."
    )


def _has_followed(store: QuorumStore) -> bool:
    """Whether the log has records from a term in which this node did not vote, and so did not lead."""
    if store.vote.voted_for is not None or not store.entries:
        return False
    command, _, term = store.entries[-1]
    return term == store.vote.term and command != NO_OP


def listed(node_ids: Iterable[int]) -> str:
    """Node ids for a message."""
    return ",".join(map(str, sorted(node_ids)))


class IdentityKeeper:
    """Stores this voter's identity, stamps its messages, and checks the stamps of other voters.

    Earlier releases stored no identity. The origin of such a log counts as committed. The configured voters
    are stored only when they have committed an entry, so that a wrong configuration can be corrected.
    """

    def __init__(
        self,
        config: QuorumConfig,
        store: QuorumStore,
        journal: Journal,
        listener: QuorumListener,
        on_refusal: Callable[[int, str], None],
    ) -> None:
        self._on_refusal = on_refusal
        self._journal = journal
        self._listener = listener
        self._stored = store.identity or _UNKNOWN
        self._seat = self._stored.seat or Seat(config.directory_id)
        is_configured = bool(config.voters) and self._stored.seat is None
        if is_configured:
            check_voters(config, store)
        self.fixed_voters = sorted(config.voters if is_configured else self._stored.voters)
        """The voters while the log has no set. Empty if this directory began in a dynamic quorum."""
        self._fixed = VoterSet.fixed(self.fixed_voters)
        self.directory_id = self._seat.directory_id
        self._origin = self._stored.origin
        self._is_marked = store.identity == _UNKNOWN
        self._is_new = self._is_marked or (store.vote.term == 0 and len(store.entries) <= 1)
        self._may_have_forgotten = self._is_new and len(self.fixed_voters) > 1
        if store.identity is None and store.snapshot is None:
            self._origin = self._origin_in_log()
        self.refused: dict[int, str] = {}
        """The peers of another quorum, each with the reason."""

    @property
    def voters(self) -> VoterSet:
        """The voters in force."""
        return self._journal.voters or self._fixed

    def voters_at(self, index: int) -> VoterSet:
        """The voters as of the entry `index`."""
        return self._journal.voters_at(index) or self._fixed

    @property
    def generation(self) -> int:
        """The generation of the local log; 0 if the quorum was never recovered."""
        return self._seat.generation

    @property
    def is_newcomer(self) -> bool:
        """Whether this static voter began with an empty directory, and has not caught up (see `newcomer`)."""
        return self._may_have_forgotten and self._stored.seat is None

    def end_newness(self) -> None:
        """This node counts as any other voter from now on, also after a restart."""
        self._may_have_forgotten = False

    def join(self, generation: int) -> None:
        """Make an empty log part of a dynamic quorum. The configured voters never count after that."""
        self.fixed_voters = []
        self._fixed = VoterSet()
        self._store_seat(replace(self._seat, generation=generation))

    def remember_seat(self, *, is_only_voter: bool) -> None:
        """Store that the quorum is dynamic."""
        self._store_seat(replace(self._seat, is_only_voter=is_only_voter))

    def superseded(self, generation: int) -> QuorumIdentity:
        """The identity to store after this node has met a later generation."""
        return replace(self._stored, seat=replace(self._seat, superseded_by=generation))

    def _store_seat(self, seat: Seat) -> None:
        self._seat = seat
        self._store(QuorumIdentity(tuple(self.fixed_voters), self._stored.origin, seat))

    def _store(self, identity: QuorumIdentity) -> None:
        if identity != self._stored:
            self._stored = identity
            self._journal.remember(identity)

    def _committed_origin(self) -> str | None:
        if self._origin is None:
            self._origin = self._listener.origin
        return self._origin

    def _origin_in_log(self) -> str | None:
        """The origin that the first record names, committed or not."""
        for command, _, term in self._journal[:]:
            batch = decode_batch(command)
            if batch and batch.records and guard.is_deliverable(batch.term, batch.expected_offset, term, 0):
                return self._listener.origin_of(batch.records[0])
        return None

    def remember(self, *, has_committed: bool) -> None:
        """Add news to the journal. `has_committed`: whether an entry was committed since the start."""
        stored = self._stored
        has_voters = stored.voters or not self.fixed_voters
        if (has_voters and stored.origin is not None) or self._journal.getCurrentTerm() == 0:
            return
        if self.is_newcomer:
            if not self._is_marked:
                self._is_marked = True
                self._journal.remember(_UNKNOWN)
            return
        voters = tuple(self.fixed_voters) if self._is_new or has_committed else stored.voters
        self._store(QuorumIdentity(voters, self._committed_origin(), stored.seat))

    def stamp(self, *, is_fixed: bool) -> list[Any]:
        """The stamp of this node's messages."""
        origin = self._committed_origin()
        return [self.fixed_voters if is_fixed else None, origin or self._origin_in_log(), origin is not None]

    @property
    def stated_generation(self) -> int | None:
        """The generation in this node's messages. An empty log fits every generation."""
        return self.generation or (None if self._journal.last_index == 1 else 0)

    def admits(self, peer: int, stamp: object, kind: object) -> bool:
        """Whether a message of type `kind` with this stamp may be handled."""
        own = self._committed_origin()
        fixed = self.fixed_voters
        if own is not None and stamp in ([fixed, own, True], [None, own, True]):
            return True
        match stamp:
            case [list() as voters, _, _] if fixed and not guard.are_same_voters(voters, fixed):
                theirs = ",".join(map(str, voters))
                self.refuse(peer, f"its voters are {theirs:.200}, not {listed(fixed)}")
            case [list() | None, str() | None as origin, bool() as committed]:
                if guard.admits_origin(own, origin, committed, kind):
                    return True
                if committed:  # otherwise the peer may just lag behind
                    self.refuse(peer, f"its metadata log has the id {origin!s:.40}, not {own}")
            case _:
                self.refuse(peer, "its messages do not name its voters and its metadata log")
        return False

    def is_of_own_history(self, stamp: list[Any], introduction: object) -> bool:
        """Whether an admitted sender's log has the origin and the generation of the local log."""
        own = self._committed_origin()
        has_generation = isinstance(introduction, list) and introduction[:1] == [self.generation]
        return own is not None and stamp[1] == own and has_generation

    def refuse(self, peer: int, reason: str) -> None:
        """Note that `peer` belongs to another quorum."""
        has_room = peer in self.refused or len(self.refused) < MAX_REFUSED_PEERS
        if has_room and self.refused.get(peer) != reason:
            self.refused[peer] = reason
            self._on_refusal(peer, reason)


def stamped_sender(
    links: QuorumLinks, keeper: IdentityKeeper, members: Members, commitment: Callable[[], CommittedEntry]
) -> Callable[[int, RaftMessage], bool]:
    """`links.send`, with the keeper's stamp on each message, and with an introduction where one is due."""

    def send(peer: int, message: RaftMessage) -> bool:
        stamped = message | {STAMP: keeper.stamp(is_fixed=members.is_fixed)}
        if not members.is_fixed or members.asks_for_directories or peer in members.contacts:
            stamped[SENDER] = introduction_of(members.own, keeper.stated_generation)
        if members.voters.is_dynamic:
            stamped[COMMITMENT] = list(commitment())
        return links.send(peer, stamped)

    return send
