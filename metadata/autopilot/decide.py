"""The autopilot's decision: a situation goes in, and a plan comes out.

1. While many nodes are down, the plan is empty. The cause is then rather a network or a rack than a machine.
2. `votes.py` chooses one change of the voters.
3. `repairs.py` plans the moves that safety or a drain demands.
4. If nothing moves and no broker is coming or going, `balance.py` plans one wave of moves.

With the autopilot off, the plan serves only drains, and the defaults of topics (`metadata.durability`).
"""

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.steps import Steps
from metadata.autopilot.balance import BalancePlanner
from metadata.autopilot.census import Census
from metadata.autopilot.obstacles import Obstacle
from metadata.autopilot.repairs import find_grown, plan_repairs, withdrawals
from metadata.autopilot.situation import Situation
from metadata.autopilot.standstill import Standstill
from metadata.autopilot.survey import ReplicaCounts
from metadata.autopilot.votes import VoteChange, next_vote_change
from metadata.controller.commands.autopilot_commands import Move, Steer, Withdrawal
from metadata.image import TopicImage
from metadata.machines import machines_of

MANY: Final = 3
"""Nodes are down in numbers if they are at least two, and at least one in MANY."""
MOVES_PER_COMMAND: Final = 25
"""The controller decides a command in one step."""


class Plan(msgspec.Struct, frozen=True):
    """The next actions, and the reasons for not doing more."""

    moves: tuple[Move, ...] = ()
    withdrawals: tuple[Withdrawal, ...] = ()
    grown: tuple[TopicImage, ...] = ()
    """Topics whose default `min.insync.replicas` follows a change of their replicas."""
    vote: VoteChange | None = None
    obstacles: tuple[Obstacle, ...] = ()
    outage: tuple[int, ...] = ()
    """The nodes that are down, if they are many."""

    @property
    def acts(self) -> bool:
        return bool(self.moves or self.withdrawals or self.grown or self.vote)

    def commands(self, rate: int) -> Iterator[Steer]:
        """The commands that carry out the plan. Even an empty plan has one, which tidies up."""
        grown = tuple(topic.topic_id for topic in self.grown)
        for first in range(0, max(1, len(self.moves), len(self.withdrawals)), MOVES_PER_COMMAND):
            part = slice(first, first + MOVES_PER_COMMAND)
            yield Steer(rate, self.moves[part], self.withdrawals[part], () if first else grown)


def decide(
    situation: Situation, census: Census | None = None, standstill: Standstill | None = None
) -> Steps[tuple[Plan, ReplicaCounts]]:
    """Decide in short steps. The survey has the brokers' loads after the plan.

    The `census` and the `standstill` of earlier decisions spare this decision their work.
    """
    census = census or Census()
    standstill = standstill or Standstill()
    yield from census.update(situation.view.image, situation.sizes)
    survey = ReplicaCounts(situation, census)
    yield
    yield from survey.take()
    if outage := _outage(survey):
        return Plan(outage=outage), survey
    if situation.settings.is_paused:
        return Plan(), survey
    yield
    if standstill.lasts(survey):
        plan = Plan(obstacles=standstill.obstacles)
    else:
        plan = yield from _plan_replicas(survey)
        if not plan.acts:
            standstill.note(survey)
    vote = next_vote_change(situation)
    if isinstance(vote, Obstacle):
        return replace(plan, obstacles=(*plan.obstacles, vote)), survey
    return replace(plan, vote=vote), survey


def _plan_replicas(survey: ReplicaCounts) -> Steps[Plan]:
    situation = survey.situation
    withdrawn = tuple(withdrawals(survey))
    yield
    is_waiting = yield from plan_repairs(survey)
    grown = find_grown(survey)
    if situation.settings.is_enabled:
        is_busy = is_waiting or survey.moves or withdrawn or (survey.running and not situation.looks_ahead)
        if not is_busy and not unsettled_brokers(survey):
            yield from BalancePlanner(survey).plan()
    return Plan(tuple(survey.moves), withdrawn, grown, obstacles=tuple(survey.obstacles.values()))


def unsettled_brokers(survey: ReplicaCounts) -> list[int]:
    """The brokers that hold balancing up: they have just come, or they have replicas and may yet return."""
    situation = survey.situation
    image = survey.image
    ready = situation.standing.settled & situation.sizes.keys()
    return [
        broker_id
        for broker_id, load in survey.loads.items()
        if broker_id not in ready
        and broker_id not in situation.standing.lost
        and image.autopilot.drain_of(broker_id) is None
        and (load.before.replicas or image.is_active(broker_id))
    ]


def _outage(survey: ReplicaCounts) -> tuple[int, ...]:
    """The nodes that are down, if they are many among the brokers, or many among all nodes.

    A dead node counts only while it has a copy or a vote, and while no operator has drained it. A replica
    that was placed on a dead broker is no copy. The brokers of one machine count once.
    """
    image = survey.image
    roster = survey.situation.roster
    brokers = {
        broker_id: image.is_active(broker_id)
        for broker_id, load in survey.loads.items()
        if image.is_active(broker_id) or load.before.copies
    }
    voters = {voter.node_id: voter.is_alive for voter in (roster.voters if roster else ())}
    nodes = {
        node_id: brokers.get(node_id, True) and voters.get(node_id, True) for node_id in brokers | voters
    }
    for group in (nodes, brokers):
        counted = [node_id for node_id in group if image.autopilot.drain_of(node_id) is None]
        down = sorted(node_id for node_id in counted if not group[node_id])
        failed = len(machines_of(image.brokers, down))
        if failed > 1 and MANY * failed >= len(machines_of(image.brokers, counted)):
            return tuple(down)
    return ()
