"""The autopilot's decision: a situation goes in, and a plan comes out.

1. While many nodes are down, the plan is empty. The cause is then rather a network or a rack than a machine.
2. `votes.py` chooses one change of the voters.
3. `repairs.py` plans the moves that safety or a drain demands.
4. If nothing moves and no broker is coming or going, `balance.py` plans one wave of moves.

With the autopilot off, the plan serves only drains.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kafkawire.steps import Steps
from metadata.autopilot.balance import BalancePlanner
from metadata.autopilot.obstacles import Obstacle
from metadata.autopilot.repairs import find_grown, plan_repairs, withdrawals
from metadata.autopilot.situation import Situation
from metadata.autopilot.survey import ReplicaCounts
from metadata.autopilot.votes import VoteChange, next_vote_change
from metadata.controller.commands.autopilot_commands import Move, Withdrawal
from metadata.image import TopicImage
from metadata.machines import machines_of

MANY: Final = 3
"""Nodes are down in numbers if they are at least two, and at least one in MANY."""


class Plan(msgspec.Struct, frozen=True):
    """The next actions, and the reasons for not doing more."""

    moves: tuple[Move, ...] = ()
    withdrawals: tuple[Withdrawal, ...] = ()
    grown: tuple[TopicImage, ...] = ()
    """Topics that are ready for `min.insync.replicas=2`."""
    vote: VoteChange | None = None
    obstacles: tuple[Obstacle, ...] = ()
    outage: tuple[int, ...] = ()
    """The nodes that are down, if they are many."""

    @property
    def acts(self) -> bool:
        return bool(self.moves or self.withdrawals or self.grown or self.vote)


def decide(situation: Situation) -> Steps[tuple[Plan, ReplicaCounts]]:
    """Decide in short steps. The survey has the brokers' loads after the plan."""
    survey = ReplicaCounts(situation)
    yield from survey.take()
    if outage := _outage(survey):
        return Plan(outage=outage), survey
    if situation.settings.is_paused:
        return Plan(), survey
    withdrawn = tuple(withdrawals(survey))
    is_waiting = yield from plan_repairs(survey)
    grown: list[TopicImage] = []
    if situation.settings.is_enabled:
        yield from find_grown(survey, grown)
        is_busy = is_waiting or survey.moves or withdrawn or (survey.running and not situation.looks_ahead)
        if not is_busy and not unsettled_brokers(survey):
            yield from BalancePlanner(survey).plan()
    vote = next_vote_change(situation)
    obstacles = (*survey.obstacles.values(), *([vote] if isinstance(vote, Obstacle) else []))
    change = vote if isinstance(vote, VoteChange) else None
    return Plan(tuple(survey.moves), withdrawn, tuple(grown), change, obstacles), survey


def unsettled_brokers(survey: ReplicaCounts) -> list[int]:
    """The brokers that hold balancing up: they have just come, or they have replicas and may yet return."""
    situation, image = survey.situation, survey.image
    ready = situation.standing.settled & situation.sizes.keys()
    return [
        broker_id
        for broker_id, load in survey.loads.items()
        if broker_id not in ready
        and broker_id not in situation.standing.lost
        and image.autopilot.drain_of(broker_id) is None
        and (load.held or image.is_active(broker_id))
    ]


def _outage(survey: ReplicaCounts) -> tuple[int, ...]:
    """The nodes that are down, if they are many among the brokers, or many among all nodes.

    A dead node counts only while it has a copy or a vote, and while no operator has drained it. A replica
    that was placed on a dead broker is no copy. The brokers of one machine count once.
    """
    image, roster = survey.image, survey.situation.roster
    brokers = {
        each: image.is_active(each)
        for each, load in survey.loads.items()
        if image.is_active(each) or any(entry.was_in_sync(each) for entry in load.held)
    }
    voters = {each.node_id: each.is_alive for each in (roster.voters if roster else ())}
    nodes = {each: brokers.get(each, True) and voters.get(each, True) for each in brokers | voters}
    for group in (nodes, brokers):
        counted = [each for each in group if image.autopilot.drain_of(each) is None]
        down = sorted(each for each in counted if not group[each])
        failed = len(machines_of(image.brokers, down))
        if failed > 1 and MANY * failed >= len(machines_of(image.brokers, counted)):
            return tuple(down)
    return ()
