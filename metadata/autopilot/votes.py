"""Decides the next change of the voters, one at a time: 1, 3 or 5 voters, spread over racks.

A dead voter is removed before its successor is added, so no step needs a larger majority. A drained voter
that runs is removed after its successor was added. Deaths never take a quorum of three below three voters:
the dead voter stays a voter until a successor is there. If the successor dies before its promotion, the
two voters stay two.
"""

from __future__ import annotations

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


def next_vote_change(situation: Situation) -> VoteChange | Obstacle | None:
    """The change that is due, or the reason why a leaving voter stays."""
    roster = situation.roster
    if roster is None or roster.is_changing:
        return None
    voters = _Voters(situation, roster)
    if voters.leaving:
        return voters.replace(min(voters.leaving, key=lambda each: (each.is_alive, each.node_id)))
    if roster.is_dynamic and situation.settings.is_enabled and all(each.is_alive for each in roster.voters):
        return voters.adjust()
    return None


def quorum_size(nodes: int) -> int:
    """The number of voters for so many controllers."""
    return max((size for size in QUORUM_SIZES if size <= nodes), default=1)


class _Voters:
    def __init__(self, situation: Situation, roster: Roster) -> None:
        self._roster = roster
        self._image = image = situation.view.image
        self._is_enabled = situation.settings.is_enabled
        standing = situation.standing
        self._retired = {each.broker_id for each in image.autopilot.drains}
        if self._is_enabled:
            self._retired.update(image.unregistered_brokers)
        gone = self._retired | (standing.lost_controllers if self._is_enabled else set())
        self.leaving = [each for each in roster.voters if each.node_id in gone]
        self._staying = [each for each in roster.voters if each.node_id not in gone]
        self._learners = [
            each
            for each in roster.learners
            if not each.was_removed and each.node_id not in gone and not roster.voter(each.node_id)
        ]
        self._ready = [
            each
            for each in self._learners
            if each.node_id in standing.steady_learners
            and (each.node_id in standing.settled or each.node_id not in image.brokers)
        ]

    def replace(self, voter: RosterEntry) -> VoteChange | Obstacle:
        """The next step for a voter that is drained, unregistered or lost."""
        node_id, staying = voter.node_id, self._staying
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
        others = [each for each in self._roster.voters if each is not voter]
        if 2 * sum(each.is_alive for each in others) <= len(others):
            return Obstacle(ObstacleKind.NO_MAJORITY, node_id)
        return VoteChange(node_id, False, why)

    def adjust(self) -> VoteChange | None:
        """The next step towards the right number of voters, and then towards more racks."""
        voters = self._staying
        nodes = len(voters) + len(self._learners)
        worst = max(
            voters,
            key=lambda each: (
                self._in_rack(each, voters),
                each.node_id != self._roster.leader_id,
                each.node_id,
            ),
        )
        if len(voters) > quorum_size(nodes):
            if len(voters) < QUORUM_SIZES[1] and self._may_miss_a_controller():
                return None
            return VoteChange(worst.node_id, False, f"{nodes} controllers have {_voters(quorum_size(nodes))}")
        if len(voters) < quorum_size(len(voters) + len(self._ready)):
            reason = f"{nodes} controllers have {_voters(quorum_size(nodes))}"
            return VoteChange(self._best_learner().node_id, True, reason)
        if self._ready and len(voters) == quorum_size(nodes):
            best = self._best_learner()
            if (
                self._rack(best) is not None
                and self._in_rack(best, voters) <= self._in_rack(worst, voters) - 2
            ):
                return VoteChange(best.node_id, True, f"rack {self._rack(worst)} has too many voters")
        return None

    def _may_miss_a_controller(self) -> bool:
        """Whether a controller may be down that nobody has retired. Only a broker leaves a trace then."""
        image = self._image
        return any(each.node_id not in image.brokers for each in self._staying) or any(
            not broker.active and each not in self._retired and broker.process_of is None
            for each, broker in image.brokers.items()
        )

    def _best_learner(self) -> RosterEntry:
        return min(self._ready, key=lambda each: (self._in_rack(each, self._staying), each.node_id))

    def _rack(self, node: RosterEntry) -> str | None:
        broker = self._image.brokers.get(node.node_id)
        return None if broker is None else broker.rack

    def _in_rack(self, node: RosterEntry, voters: Sequence[RosterEntry]) -> int:
        rack = self._rack(node)
        return 0 if rack is None else sum(self._rack(each) == rack for each in voters)


def _voters(count: int) -> str:
    return "1 voter" if count == 1 else f"{count} voters"
