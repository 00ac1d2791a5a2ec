"""Decides the next change of the voters, one at a time: 1, 3 or 5 voters, spread over racks.

A dead voter is removed before its successor is added, so no step needs a larger majority. A drained voter
that runs is removed after its successor was added. Deaths never take a quorum of three below three voters:
the dead voter stays a voter until a successor is there. If the successor dies before its promotion, the
two voters stay two.

A learner gets a vote when it has been up for `autopilot.stabilization.ms`. A cluster that is still forming,
and has no topic of its users, adds voters at once.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from metadata.autopilot.obstacles import Obstacle, ObstacleKind
from metadata.autopilot.situation import Situation
from metadata.roster import Roster, RosterEntry

QUORUM_SIZES: Final = (1, 3, 5)


class VoteChange(NamedTuple):
    """A learner to promote, or a voter to demote. `reason` is a clause for operators."""

    node_id: int
    promotes: bool
    reason: str


def next_vote_change(situation: Situation, *, waits: bool = True) -> VoteChange | Obstacle | None:
    """The change that is due, or the reason why a leaving voter stays.

    Unless it `waits`, the learners that have just caught up count as stable.
    """
    roster = situation.roster
    if roster is None or roster.is_changing:
        return None
    voters = _Voters(situation, roster, waits=waits)
    if voters.leaving:
        return voters.replace(min(voters.leaving, key=lambda voter: (voter.is_alive, voter.node_id)))
    if roster.is_dynamic and situation.settings.is_enabled and all(voter.is_alive for voter in roster.voters):
        change = voters.adjust()
        is_forming = all(topic.internal for topic in situation.view.image.topics)
        return _Voters(situation, roster, waits=False).grow() if change is None and is_forming else change
    return None


def is_promotion_due(situation: Situation) -> bool:
    """Whether a learner is about to get a vote, if it only stays up."""
    change = next_vote_change(situation, waits=False)
    return isinstance(change, VoteChange) and change.promotes and not situation.settings.is_paused


def quorum_size(nodes: int) -> int:
    """The number of voters for so many controllers."""
    return max((size for size in QUORUM_SIZES if size <= nodes), default=1)


class _Voters:
    def __init__(self, situation: Situation, roster: Roster, *, waits: bool) -> None:
        self._roster = roster
        image = situation.view.image
        self._image = image
        self._is_enabled = situation.settings.is_enabled
        standing = situation.standing
        self._retired = {drain.broker_id for drain in image.autopilot.drains}
        if self._is_enabled:
            self._retired.update(image.unregistered_brokers)
        gone = self._retired | (standing.lost_controllers if self._is_enabled else set())
        self.leaving = [voter for voter in roster.voters if voter.node_id in gone]
        self._staying = [voter for voter in roster.voters if voter.node_id not in gone]
        self._learners = [
            candidate
            for candidate in roster.learners
            if not candidate.was_removed
            and candidate.node_id not in gone
            and not roster.voter(candidate.node_id)
        ]

        def is_ready(learner: RosterEntry) -> bool:
            node_id = learner.node_id
            is_steady = node_id in standing.steady_learners if waits else learner.is_caught_up
            is_settled = node_id in standing.settled if waits else image.is_active(node_id)
            return is_steady and (is_settled or node_id not in image.brokers)

        self._ready = list(filter(is_ready, self._learners))

    def replace(self, voter: RosterEntry) -> VoteChange | Obstacle:
        """The next step for a voter that is drained, unregistered or lost."""
        node_id = voter.node_id
        staying = self._staying
        if not self._roster.is_dynamic:
            return Obstacle(ObstacleKind.FIXED_QUORUM, node_id)
        is_retired = node_id in self._retired
        why = f"node {node_id} is {'leaving' if is_retired else 'lost'}"
        if self._is_enabled:
            wanted = quorum_size(len(staying) + len(self._learners))
        else:
            wanted = len(self._roster.voters) - 1 + len(self._roster.voters) % 2
        if voter.is_alive and len(staying) < wanted and self._learners:
            return (
                VoteChange(self._best_learner().node_id, True, why)
                if self._ready
                else Obstacle(ObstacleKind.NO_SUCCESSOR, node_id)
            )
        if not staying or not (is_retired or self._ready or len(staying) >= QUORUM_SIZES[1]):
            return Obstacle(ObstacleKind.NO_SUCCESSOR, node_id)
        others = [other for other in self._roster.voters if other is not voter]
        if 2 * sum(other.is_alive for other in others) <= len(others):
            return Obstacle(ObstacleKind.NO_MAJORITY, node_id)
        return VoteChange(node_id, False, why)

    def adjust(self) -> VoteChange | None:
        """The next step towards the right number of voters, and then towards more racks."""
        voters = self._staying
        nodes = len(voters) + len(self._learners)
        worst = max(
            voters,
            key=lambda voter: (
                self._in_rack(voter, voters),
                voter.node_id != self._roster.leader_id,
                voter.node_id,
            ),
        )
        if len(voters) > quorum_size(nodes):
            if len(voters) < QUORUM_SIZES[1] and self._may_miss_a_controller():
                return None
            return VoteChange(worst.node_id, False, f"{nodes} controllers have {_voters(quorum_size(nodes))}")
        if promotion := self.grow():
            return promotion
        if self._ready and len(voters) == quorum_size(nodes):
            best = self._best_learner()
            if (
                self._rack(best) is not None
                and self._in_rack(best, voters) <= self._in_rack(worst, voters) - 2
            ):
                return VoteChange(best.node_id, True, f"rack {self._rack(worst)} has too many voters")
        return None

    def grow(self) -> VoteChange | None:
        """The next promotion, if enough learners are ready for a larger quorum."""
        if len(self._staying) >= quorum_size(len(self._staying) + len(self._ready)):
            return None
        nodes = len(self._staying) + len(self._learners)
        reason = f"{nodes} controllers have {_voters(quorum_size(nodes))}"
        return VoteChange(self._best_learner().node_id, True, reason)

    def _may_miss_a_controller(self) -> bool:
        """Whether a controller may be down that nobody has retired. Only a broker leaves a trace then."""
        image = self._image
        return any(voter.node_id not in image.brokers for voter in self._staying) or any(
            not broker.active and broker_id not in self._retired and broker.process_of is None
            for broker_id, broker in image.brokers.items()
        )

    def _best_learner(self) -> RosterEntry:
        return min(self._ready, key=lambda learner: (self._in_rack(learner, self._staying), learner.node_id))

    def _rack(self, node: RosterEntry) -> str | None:
        broker = self._image.brokers.get(node.node_id)
        return None if broker is None else broker.rack

    def _in_rack(self, node: RosterEntry, voters: Sequence[RosterEntry]) -> int:
        rack = self._rack(node)
        return 0 if rack is None else sum(self._rack(voter) == rack for voter in voters)


def _voters(count: int) -> str:
    return "1 voter" if count == 1 else f"{count} voters"
