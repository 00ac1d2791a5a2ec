"""Takes the autopilot's rounds on the active controller: look, decide in steps, act, and keep the journal."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from math import inf
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.autopilot import AutopilotStatus
from kafkawire.steps import Steps
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.controller.absent_brokers import AbsentBrokers
from kraft.server.controller.autopilot_journal import Journal
from kraft.server.controller.service import ControllerService
from kraft.server.controller.voter_manager import VoterManager
from kraft.server.stepping.spread import spread
from kraft.server.transport.bug_log import BugLog
from metadata.autopilot.census import Census
from metadata.autopilot.decide import Plan, decide
from metadata.autopilot.memory import AutopilotMemory
from metadata.autopilot.report import describe
from metadata.autopilot.settings import AutopilotSettings
from metadata.autopilot.situation import ReplicaSizes, Situation
from metadata.autopilot.standstill import Standstill
from metadata.autopilot.votes import VoteChange, is_promotion_due, next_vote_change
from metadata.controller.commands.autopilot_commands import SteerReply
from metadata.controller.decision import ControllerConfig, View

INTERVAL: Final = 0.5
"""Seconds between two looks. A look costs as much as the nodes are many, and most lead to no decision."""
BUSY_INTERVAL: Final = 0.1
"""Seconds between two looks for BUSY_TIME after moves have begun, or a vote has changed."""
BUSY_TIME: Final = 2.0
REST_FACTOR: Final = 3
"""After a decision, the autopilot rests so many times as long as the decision took."""
RECHECK: Final = 30.0
"""Seconds after which it decides anyway, because sizes and disks change without a record."""
VOTE_TIMEOUT: Final = 3.0
PAUSE_AFTER_BUG: Final = 60.0


class Rounds:
    """The rounds of one term. `sizes` has each broker's last report, and `plan` is the last decision."""

    def __init__(
        self,
        service: ControllerService,
        voters: VoterManager,
        config: ControllerConfig,
        clock: Clock,
        begun: Counter[str],
        memory: AutopilotMemory,
        census: Census,
    ) -> None:
        self.sizes: dict[int, ReplicaSizes] = {}
        self.plan = Plan()
        self._service = service
        self._voters = voters
        self._config = config
        self._clock = clock
        self._term = service.leadership.term
        self._memory = memory
        self._journal = Journal(clock.wall_ms, begun)
        self._absent = AbsentBrokers()
        self._bug_log = BugLog(Events("autopilot"))
        self._decided_on: object = None
        self._decided_at = -inf
        self._moved_at = -inf
        self._census = census
        self._standstill = Standstill()
        self._deciding = asyncio.Lock()
        """Rounds and descriptions share the census, so they take turns."""

    def observe(self) -> None:
        """Note a change of the brokers."""
        self.sizes = {
            broker_id: sizes
            for broker_id, sizes in self.sizes.items()
            if broker_id in self._service.image.brokers
        }

    async def take(self) -> float:
        """Take one round. Returns the seconds until the next round."""
        try:
            return await self._round()
        except KafkaError:  # the controller has resigned or is overloaded, and the next round decides anew
            self._decided_on = None
            return INTERVAL
        except Exception as error:  # noqa: BLE001 - the root of a round: a bug would stop each active controller in turn
            self._bug_log(error)
            return PAUSE_AFTER_BUG

    async def describe(self) -> AutopilotStatus:
        """The status for operators."""
        async with self._deciding:
            now = self._clock.monotonic()
            service = self._service
            down = {
                broker_id: self._memory.down_for(broker_id, now) or 0.0 for broker_id in service.image.brokers
            }
            situation = self._situation(now)
            voters = situation.roster.voters if situation.roster else ()
            silent = {voter.node_id: self._memory.silent_for(voter.node_id, now) for voter in voters}
            status = await self._finish(describe(situation, down, service.node_id, silent, self._census))
        return replace(status, history=tuple(reversed(self._journal.history)))

    def is_promotion_due(self) -> bool:
        """Whether a learner is about to get a vote."""
        return is_promotion_due(self._situation(self._clock.monotonic()))

    async def _round(self) -> float:
        async with self._deciding:
            began = self._clock.monotonic()
            situation = self._situation(began)
            essence = _essence(situation)
            if essence == self._decided_on and not self.plan.acts and began - self._decided_at < RECHECK:
                return self._interval(began)
            plan, survey = await self._finish(decide(situation, self._census, self._standstill))
        now = self._clock.monotonic()
        if not self._service.active or self._service.leadership.term != self._term:
            return INTERVAL
        self.plan = plan
        self._decided_on = essence
        self._decided_at = began
        self._memory.note_survey(survey, now, has_outage=bool(plan.outage))
        self._absent.note(survey, now)
        for move in self._journal.note_decision(plan, survey):
            self._memory.note_ended(move, now)
        await self._steer(plan, situation.settings.rate * self._memory.haste)
        if plan.vote is not None and plan.vote == _vote_due(self._situation(self._clock.monotonic())):
            await self._change_vote(plan.vote)
        return max(self._interval(now), REST_FACTOR * (now - began))

    def _interval(self, now: float) -> float:
        return BUSY_INTERVAL if now - self._moved_at < BUSY_TIME else INTERVAL

    async def _steer(self, plan: Plan, rate: int) -> None:
        """Carry out a plan. The journal gets the accepted parts as one action, even if a later part fails."""
        done = SteerReply()
        try:
            for command in plan.commands(rate):
                reply = await self._service.execute(command)
                assert isinstance(reply, SteerReply)
                done = SteerReply(
                    done.moves + reply.moves,
                    done.withdrawals + reply.withdrawals,
                    done.secured + reply.secured,
                )
        finally:
            now = self._clock.monotonic()
            self._moved_at = now if done.moves else self._moved_at
            self._memory.note_begun(done.moves, now)
            self._journal.note_steering(done)

    async def _change_vote(self, change: VoteChange) -> None:
        try:
            if change.promotes:
                await self._voters.add(change.node_id, timeout=VOTE_TIMEOUT)
            else:
                await self._voters.remove(change.node_id, remember=False, timeout=VOTE_TIMEOUT)
        except KafkaError as error:
            if error.code is not ErrorCode.NOT_CONTROLLER:
                self._journal.note_refused_vote(change, error.message)
        else:
            self._journal.note_vote(change)
            self._moved_at = self._clock.monotonic()  # the next change is usually due at once

    def _situation(self, now: float) -> Situation:
        service = self._service
        memory = self._memory
        image = service.image
        roster = self._voters.roster()
        settings = AutopilotSettings.of(image, self._config.static)
        return Situation(
            view=View(self._config, image),
            settings=settings,
            standing=memory.standing(roster, settings, now),
            sizes=dict(self.sizes),
            disks={broker_id: service.disks(broker_id) for broker_id in image.brokers},
            roster=roster,
            departures=memory.departures,
            freeing=memory.freeing(now),
        )

    async def _finish[T](self, steps: Steps[T]) -> T:
        results: list[T] = []

        def keeping() -> Iterator[None]:
            results.append((yield from steps))

        await spread(keeping(), self._clock)
        return results[0]


def _vote_due(situation: Situation) -> object:
    """The change of the voters that is due now. A decision takes time, and the voters may have changed."""
    return None if situation.settings.is_paused else next_vote_change(situation)


def _essence(situation: Situation) -> object:
    """The parts of a situation whose change calls for a new decision."""
    roster = situation.roster
    voters = None if roster is None else [(voter.node_id, voter.is_alive) for voter in roster.voters]
    full = [broker_id for broker_id, disks in situation.disks.items() if any(disk.is_full for disk in disks)]
    vote = next_vote_change(situation)
    return situation.view.image.offset, situation.standing, sorted(situation.sizes), full, voters, vote
