"""Changes the voters on the active controller: on request, and unasked where a change is due.

`metadata.controller.voter_rules` decides, and the quorum driver checks and commits. One change runs at a
time. A controller is marked in the metadata before it leaves the voters, so no failover loses the reason.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from typing import Any, Final, assert_never
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.versions.admin import UpgradeType
from kraft.process.events import Events
from kraft.server.controller.quorum_description import present_learners
from kraft.server.controller.service import ControllerService
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.status import VoterStatus
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.autopilot import settings as autopilot
from metadata.calls import ADD_VOTER, REMOVE_VOTER, UNREGISTER_CONTROLLER, VoterChange
from metadata.controller import voter_rules
from metadata.controller.commands.feature_commands import FeatureUpdate, UpdateFeatures
from metadata.controller.commands.voter_commands import MarkController
from metadata.controller.voter_rules import Promote, RemoveLostVoter, VoterRepair
from metadata.levels import CLUSTER_VERSION, KRAFT_VERSION, Level, allows, require
from metadata.records import ControllerMark, ControllerMarkRecord
from metadata.roster import Roster, RosterEntry
from metadata.serde import from_wire

APPLY: Final = "quorum.apply"
"""The notification by which a learner with `controller.quorum.auto.join.enable` asks to become a voter."""
APPLICATION_LASTS: Final = 3.0
TIMEOUT: Final = 10.0
"""Seconds that a change may wait and take, unless its caller says otherwise."""
RETRY_BACKOFF: Final = 0.05
CHECK_INTERVAL: Final = 0.5
"""Seconds between two looks at a dynamic quorum, since nothing reports that a learner has caught up."""
REPORT_AFTER: Final = 5.0
"""Seconds for which a due change may fail before its reason is logged."""

_UNCOMMITTED: Final = "A change of the voters is not committed yet, and may still take effect."
_Step = Callable[[], Awaitable[None]]


class VoterManager:
    """Adds and removes voters. With `is_standalone`, a static quorum of one becomes dynamic.

    With `keeps_odd`, learners that ask to vote wait until they make three or five voters. A quorum of two
    would stop whenever either node does. Such a learner also takes the vote of a voter that has left.
    """

    def __init__(
        self,
        driver: QuorumDriver,
        service: ControllerService,
        monotonic: Callable[[], float],
        *,
        is_standalone: bool = False,
        keeps_odd: bool = False,
    ) -> None:
        self._driver = driver
        self._service = service
        self._monotonic = monotonic
        self._is_standalone = is_standalone
        self._keeps_odd = keeps_odd
        self._changing = asyncio.Lock()
        self._has_work = asyncio.Event()
        self._applied_at: dict[int, float] = {}
        self._leadership = service.leadership
        self._elected_at = monotonic()
        self._failing_since = inf
        self._logged = ""
        self._events = Events("quorum")

    def register(self, handlers: Handlers) -> None:
        """Register the calls of brokers and learners."""
        handlers.handle(ADD_VOTER, self._asked_to_add)
        handlers.handle(REMOVE_VOTER, self._asked_to_remove)
        handlers.handle(UNREGISTER_CONTROLLER, self._asked_to_unregister)
        handlers.handle_notify(APPLY, self._applied)

    def roster(self) -> Roster | None:
        """The voters and the learners; None unless this controller is active."""
        if not self._service.active:
            return None
        driver = self._driver
        marks = self._service.image.controller_marks
        status = driver.status()
        learners = tuple(
            replace(
                self._entry(learner),
                was_removed=voter_rules.was_removed(marks, learner.node_id, learner.directory_id),
                is_returning=voter_rules.is_returning(marks, learner.node_id),
            )
            for learner in sorted(
                present_learners(status, self._service.image), key=lambda learner: learner.node_id
            )
        )
        linked = {
            learner.node_id for learner in status.learners if learner.is_linked
        }  # no other can catch up
        is_changing = (
            self._changing.locked()
            or driver.is_changing
            or any(
                learner.is_alive and (learner.is_returning or driver.voters.get(learner.node_id))
                for learner in learners
                if learner.node_id in linked
            )
        )
        voters = tuple(map(self._entry, status.voters))
        return Roster(driver.node_id, voters, learners, driver.voters.is_dynamic, is_changing)

    def _entry(self, status: VoterStatus) -> RosterEntry:
        heard_at = self._elected_at if status.last_response is None else status.last_response
        silent_for = max(0.0, self._monotonic() - heard_at)
        return RosterEntry(
            status.node_id, status.directory_id, status.host, status.port, silent_for, status.is_live
        )

    # -- changes on request -----------------------------------------------------------------------

    async def add(self, node_id: int, directory_id: UUID | None = None, *, timeout: float = TIMEOUT) -> None:
        """Promote a learner once it has caught up. Raises KafkaError."""

        async def attempt() -> None:
            await self._promote(voter_rules.find_learner(self._settled_roster(), node_id, directory_id))

        await self._change(attempt, timeout)

    async def remove(
        self, node_id: int, directory_id: UUID | None = None, *, remember: bool, timeout: float = TIMEOUT
    ) -> None:
        """Make a voter a learner. With `remember`, nothing promotes it again unasked. Raises KafkaError.

        The active controller cannot remove itself. It hands over, and raises NOT_CONTROLLER.
        """
        requested_at = self._monotonic()

        async def attempt() -> None:
            voter = voter_rules.find_voter(self._settled_roster(), node_id, directory_id)
            self._check_remaining_voters(node_id, requested_at)
            if remember and node_id != self._driver.node_id:
                await self._mark(ControllerMarkRecord(node_id, voter.directory_id, ControllerMark.REMOVED))
            await self._demote(voter)

        await self._change(attempt, timeout)

    def _check_remaining_voters(self, leaving_id: int, requested_at: float) -> None:
        """Raise REQUEST_TIMED_OUT until each live voter that would remain has replied since the request.

        A machine that loses power closes no link, so its voter still counts as live for a moment. A removal
        must not rely on that voter for the new majority.
        """
        for voter in self._driver.status().voters:
            has_replied = voter.last_caught_up is not None and voter.last_caught_up >= requested_at
            if voter.node_id != leaving_id and voter.is_live and not has_replied:
                raise KafkaError(
                    ErrorCode.REQUEST_TIMED_OUT, f"Controller {voter.node_id} has not replied yet. Try again."
                )

    async def _unregister(self, node_id: int) -> None:
        roster = self._settled_roster()
        image = self._service.image
        require(image, Level.SELF_MANAGEMENT, "UnregisterController")
        if record := voter_rules.unregistration(roster, image.controller_marks, node_id):
            await self._mark(record)

    async def _asked_to_add(self, _link: Link, value: Any) -> CallResult:
        change = from_wire(VoterChange, value)
        await self.add(change.node_id, change.directory_id, timeout=change.timeout)
        return CallResult(None)

    async def _asked_to_remove(self, _link: Link, value: Any) -> CallResult:
        change = from_wire(VoterChange, value)
        await self.remove(change.node_id, change.directory_id, remember=True, timeout=change.timeout)
        return CallResult(None)

    async def _asked_to_unregister(self, _link: Link, value: Any) -> CallResult:
        await self._change(partial(self._unregister, from_wire(int, value)), TIMEOUT)
        return CallResult(None)

    def _settled_roster(self) -> Roster:
        """The roster, unless it is about to become dynamic, or may be rolled back. Raises KafkaError."""
        roster = self.roster()
        if roster is None:
            raise self._service.not_active()
        if not roster.is_dynamic and self._wants_dynamic():
            raise KafkaError(
                ErrorCode.REQUEST_TIMED_OUT, f"The quorum is not dynamic yet. {self._logged}".strip()
            )
        if self._driver.is_changing:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, _UNCOMMITTED)
        return roster

    async def _change(self, attempt: _Step, timeout: float) -> None:
        """Repeat `attempt` while it raises REQUEST_TIMED_OUT, which means that nothing has changed."""
        deadline = self._monotonic() + timeout
        while True:
            try:
                return await self._alone(attempt, max(deadline - self._monotonic(), CHECK_INTERVAL))
            except KafkaError as error:
                if error.code is not ErrorCode.REQUEST_TIMED_OUT or self._monotonic() >= deadline:
                    raise
            await asyncio.sleep(RETRY_BACKOFF)

    async def _alone(self, step: _Step, timeout: float) -> None:
        try:
            async with asyncio.timeout(timeout), self._changing:
                await step()
        except TimeoutError:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, _UNCOMMITTED) from None

    # -- steps ------------------------------------------------------------------------------------

    async def _promote(self, learner: RosterEntry) -> None:
        await self._commit(partial(self._driver.add_voter, learner.node_id, learner.directory_id))

    async def _demote(self, voter: RosterEntry) -> None:
        await self._commit(partial(self._driver.remove_voter, voter.node_id, voter.directory_id))

    async def _mark(self, record: ControllerMarkRecord) -> None:
        image = self._service.image
        require(image, Level.SELF_MANAGEMENT, "A change of the voters")
        if image.controller_marks.get(record.node_id) != record:
            await self._service.execute(MarkController(record))

    async def _commit(self, change: Callable[[Callable[[KafkaError | None], None]], None]) -> None:
        outcome: asyncio.Future[KafkaError | None] = asyncio.get_running_loop().create_future()
        change(lambda error: None if outcome.done() else outcome.set_result(error))
        if (error := await outcome) is not None:
            raise self._service.not_active() if error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER else error

    # -- changes that are due ---------------------------------------------------------------------

    async def run(self) -> None:
        """Make the changes that are due, until cancelled. A static quorum and a standby cost nothing."""
        while True:
            await self._has_work.wait()
            pause = CHECK_INTERVAL
            try:
                await self._alone(self._catch_up, TIMEOUT)
            except KafkaError as error:
                pause = self._note_failure(error)
            else:
                self._failing_since = inf
                self._logged = ""
            await asyncio.sleep(pause)

    def state_changed(self) -> None:
        """Follow the service's image and leadership."""
        if self._service.leadership != self._leadership:
            self._leadership = self._service.leadership
            self._elected_at = self._monotonic()
            self._failing_since = inf
        if self._service.active and (self._driver.voters.is_dynamic or self._wants_dynamic()):
            self._has_work.set()
        else:
            self._has_work.clear()

    def _wants_dynamic(self) -> bool:
        is_alone = len(self._driver.voters.ids) == 1
        return KRAFT_VERSION in self._service.image.features or (self._is_standalone and is_alone)

    async def _catch_up(self) -> None:
        if self._service.active:
            await self._become_dynamic()
        while (roster := self.roster()) is not None and roster.is_dynamic:
            repair = self._due_repair(roster)
            if repair is None:
                return
            await self._repair(repair)

    def is_promotion_due(self, roster: Roster) -> bool:
        """Whether a learner that has asked for a vote is about to get one."""
        return roster.is_dynamic and isinstance(self._due_repair(roster), Promote)

    def _due_repair(self, roster: Roster) -> VoterRepair | None:
        marks = self._service.image.controller_marks
        applicants = self._applicants()
        if not self._keeps_odd:
            return next(voter_rules.due_repairs(roster, marks, applicants), None)
        return voter_rules.next_odd_repair(roster, marks, applicants)

    async def _become_dynamic(self) -> None:
        """Bring the feature and the quorum to level 1. After a recovery, the quorum is there first."""
        image = self._service.image
        is_allowed = allows(image, Level.SELF_MANAGEMENT)
        if KRAFT_VERSION not in image.features and (is_allowed or self._is_standalone):
            levels = {KRAFT_VERSION: 1} | (
                {} if is_allowed else {CLUSTER_VERSION: Level.SELF_MANAGEMENT.value}
            )
            updates = (FeatureUpdate(name, level, UpgradeType.UPGRADE) for name, level in levels.items())
            await self._service.execute(UpdateFeatures(tuple(updates)))
        if not self._driver.voters.is_dynamic:
            await self._commit(self._driver.make_dynamic)

    async def _repair(self, repair: VoterRepair) -> None:
        match repair:
            case Promote(learner):
                await self._promote(learner)
            case RemoveLostVoter(voter):
                await self._demote(voter)
                self._events.info("quorum.seat_vacated", controller=voter.node_id)
            case ControllerMarkRecord():
                await self._mark(repair)
            case _:
                assert_never(repair)

    def _applied(self, link: Link, _value: Any) -> None:
        now = self._monotonic()
        recent = {node_id: at for node_id, at in self._applied_at.items() if now - at < APPLICATION_LASTS}
        self._applied_at = recent | {link.peer_id: now}

    def _applicants(self) -> list[int]:
        """The learners that ask to become voters. The autopilot would remove those voters again."""
        if autopilot.is_enabled(self._service.image):
            return []
        now = self._monotonic()
        return [node_id for node_id, at in self._applied_at.items() if now - at < APPLICATION_LASTS]

    def _note_failure(self, error: KafkaError) -> float:
        """Log a lasting failure once. Returns the seconds until the next attempt."""
        now = self._monotonic()
        self._failing_since = min(self._failing_since, now)
        if now - self._failing_since < REPORT_AFTER:
            return RETRY_BACKOFF
        if error.code is not ErrorCode.NOT_CONTROLLER and error.message != self._logged:
            self._logged = error.message
            self._events.warning("quorum.change_waits", reason=error.message)
        return CHECK_INTERVAL
