"""Runs the leader's changes of the voters, one at a time."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.quorum.change_rules import LeaderView
from kraft.server.quorum.commands import encode_voters_entry
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.members import Members
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.hand_over import HandOver
from kraft.server.quorum.raft.peers import RaftPeers
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.storage.journal import Journal
from kraft.server.quorum.voter_set import VoterSet

ChangeDone = Callable[[KafkaError | None], None]
Rule = Callable[[LeaderView], VoterSet]


class _Pending(NamedTuple):
    entry: int
    term: int
    done: ChangeDone


def _not_leading(node_id: int) -> KafkaError:
    """The refusal of a node that does not lead."""
    return KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"Controller {node_id} does not lead the quorum.")


class VoterChanges:
    """Appends new sets of voters. `later` runs a callback once the driver has left pysyncobj."""

    def __init__(
        self,
        config: QuorumConfig,
        raft: Raft,
        journal: Journal,
        members: Members,
        peers: RaftPeers,
        hand_over: HandOver,
        later: Callable[[Callable[[], None]], None],
    ) -> None:
        self._config = config
        self._raft = raft
        self._journal = journal
        self._members = members
        self._peers = peers
        self._hand_over = hand_over
        self._later = later
        self._requested: list[tuple[Rule, ChangeDone]] = []
        self._pending: list[_Pending] = []
        self.leads_since = 0.0

    def request(self, rule: Rule, done: ChangeDone) -> None:
        """Ask for the set that `rule` returns. `done` gets the refusal, or None after the commit."""
        self._requested.append((rule, done))

    def begin(self, now: float) -> None:
        """Refuse or append the oldest request."""
        rule, done = self._requested.pop(0)
        try:
            voters = self._decide(rule, now)
        except KafkaError as refusal:
            self._later(partial(done, refusal))
        else:
            index = self._journal.voters_index if voters == self._members.voters else self._append(voters)
            self._pending.append(_Pending(index, self._raft.term, done))

    def _decide(self, rule: Rule, now: float) -> VoterSet:
        own = self._config.node_id
        if not self._raft.is_leader:
            raise _not_leading(own)
        if not self._may_change():
            raise KafkaError(
                ErrorCode.REQUEST_TIMED_OUT,
                "An election or another change of the voters is in progress. Try again.",
            )
        is_new = now - self.leads_since < self._config.live_within
        voters = rule(LeaderView(self._members.voters, self._peers.live(now), is_new))
        if voters.get(own) is not None:
            return voters
        # pysyncobj's leader always counts itself, so its successor must remove it.
        if self._hand_over.begin(now):
            raise KafkaError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"Controller {own} is handing over the leadership, so that its successor can remove it.",
            )
        raise KafkaError(
            ErrorCode.REQUEST_TIMED_OUT, f"No voter can take over from controller {own} yet. Try again."
        )

    def _may_change(self) -> bool:
        raft = self._raft
        return not self._hand_over.is_running and guard.may_change_voters(
            self._journal.voters_index, raft.commit_index, has_committed_in_term=raft.has_applied_own_no_op
        )

    def _append(self, voters: VoterSet) -> int:
        index = self._raft.append([encode_voters_entry(voters)])
        self._peers.regroup()
        self._raft.send_entries()
        return index

    def store_new_address(self) -> None:
        """Store the address of a voter that has moved, once the voter has replied there (KAFKA-20661)."""
        if self._raft.is_leader and self._may_change():
            for member in self._members.moved:
                if self._peers.is_reached(member.node_id):
                    self._append(self._members.voters.with_voter(member))
                    return

    def resolve(self, *, is_stopping: bool = False) -> None:
        """Report a change that is committed, or whose leader has stepped down."""
        raft = self._raft
        while is_stopping and self._requested:
            self._later(partial(self._requested.pop(0)[1], _not_leading(self._config.node_id)))
        while self._pending:
            index, term, done = self._pending[0]
            outcome = None
            if raft.term != term or raft.last_applied < index:
                if raft.term == term and raft.is_leader and not is_stopping:
                    return
                outcome = KafkaError(
                    ErrorCode.NOT_LEADER_OR_FOLLOWER,
                    f"Controller {self._config.node_id} has lost the leadership. "
                    "The change may still take effect.",
                )
            del self._pending[0]
            self._later(partial(done, outcome))
