"""Pre-vote: ask whether an election could be won before starting one (§9.6 of Ongaro's thesis, KIP-996).

Without pre-vote, an isolated node raises its term with every attempt. When the node reconnects, its term
deposes a healthy leader.
"""

import msgspec


class PreVote:
    """A node's pre-vote rounds. At most one round is open; replies to earlier rounds are ignored."""

    def __init__(self, majority: int) -> None:
        self._majority = majority
        self._round = 0
        self._granted: set[int] | None = None
        self._refused: set[int] = set()

    @property
    def is_open(self) -> bool:
        """Whether a round awaits replies."""
        return self._granted is not None

    def begin(self, own_id: int) -> int:
        """Open a round that includes this node's own vote, and return its number."""
        self._round += 1
        self._granted = {own_id}
        self._refused = set()
        return self._round

    def abandon(self) -> None:
        """Close the round without a result."""
        self._granted = None

    def require(self, majority: int) -> None:
        """Close the round, because the voters have changed. Later rounds need `majority`."""
        self._majority = majority
        self.abandon()

    def granted(self, peer: int, round_number: int) -> None:
        """Record that `peer` granted its pre-vote."""
        if self._granted is not None and round_number == self._round:
            self._granted.add(peer)

    def refused(self, peer: int, round_number: int) -> None:
        """Record that `peer` refused its pre-vote."""
        if round_number == self._round:
            self._refused.add(peer)

    def was_refused_by(self, peer: int) -> bool:
        """Whether `peer` has refused the open round."""
        return self.is_open and peer in self._refused

    def won(self) -> bool:
        """Whether a majority granted the pre-vote. If so, closes the round."""
        if self._granted is None or len(self._granted) < self._majority:
            return False
        self._granted = None
        return True


class PreVoteState(msgspec.Struct, frozen=True):
    """The local state that decides a pre-vote request."""

    node_id: int
    term: int
    last_log_term: int
    last_log_index: int
    leads: bool
    follows: int | None
    """The leader, if it was in contact recently and its link is still open."""
    is_prospective: bool
    """Whether this node has just requested pre-votes itself, and the candidate has not refused."""
    disk_stalled: bool


def would_vote(own: PreVoteState, candidate: int, term: int, last_log_term: int, last_log_index: int) -> bool:
    """Whether this node would vote for `candidate` in the term after `term`.

    Between simultaneous candidates with equal logs, the higher id wins. This avoids a split vote.
    """
    if own.leads or own.disk_stalled or term < own.term:
        return False
    if own.follows is not None and own.follows != candidate:
        return False
    log = (last_log_term, last_log_index)
    own_log = (own.last_log_term, own.last_log_index)
    if own.is_prospective and log == own_log and candidate < own.node_id:
        return False
    return log >= own_log
