"""The autopilot's place in a controller: serves its calls, and runs its rounds while there is work.

A standby controller, and a cluster without the autopilot and without a drain, run no round.
A standby only keeps the timers.
"""

import asyncio
from collections import Counter
from typing import Any

from kafkawire.private.autopilot import (
    DESCRIBE_AUTOPILOT,
    DRAIN_BROKER,
    PAUSE_AUTOPILOT,
    RELEASE_TOPIC,
    AutopilotStatus,
    DrainChoice,
    PauseChoice,
    TopicChoice,
)
from kafkawire.private.call import Nothing
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.controller.autopilot_rounds import Rounds
from kraft.server.controller.private_calls import serve_private
from kraft.server.controller.service import ControllerService
from kraft.server.controller.voter_manager import VoterManager
from kraft.server.system.stall_grace import grace_for
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.autopilot.census import Census
from metadata.autopilot.memory import AutopilotMemory
from metadata.autopilot.settings import is_engaged
from metadata.calls import REPLICA_SIZES, SizeReport
from metadata.controller.commands.autopilot_commands import ReleaseTopic, SetDrain, SetPaused
from metadata.controller.decision import ControllerConfig
from metadata.log import Leadership
from metadata.serde import from_wire


class Autopilot:
    """One for each controller."""

    def __init__(
        self, service: ControllerService, voters: VoterManager, config: ControllerConfig, clock: Clock
    ) -> None:
        self.rounds: Rounds | None = None
        """The rounds, while this controller is active and the autopilot has work."""
        self.begun = Counter[str]()
        """The actions that this process has begun, by their reason."""
        self._service = service
        self._voters = voters
        self._config = config
        self._clock = clock
        self._memory: AutopilotMemory | None = None
        self._leadership: Leadership | None = None
        self._brokers: object = None
        self._engaged = asyncio.Event()
        self._describing = asyncio.Lock()
        self._trial_census: Census | None = None
        """Serves the status while no rounds run. A console asks for the status again and again."""
        self._events = Events("autopilot")

    def register(self, handlers: Handlers) -> None:
        """Register the calls of brokers and operators."""
        handlers.handle(REPLICA_SIZES, self._sizes_reported)
        serve_private(handlers, self._service, DESCRIBE_AUTOPILOT, self.describe)
        serve_private(handlers, self._service, PAUSE_AUTOPILOT, self._pause)
        serve_private(handlers, self._service, DRAIN_BROKER, self._drain)
        serve_private(handlers, self._service, RELEASE_TOPIC, self._release)

    async def run(self) -> None:
        """Take rounds until cancelled."""
        while True:
            await self._engaged.wait()
            if self.rounds is not None:
                pause = await self.rounds.take()
                due = self._clock.monotonic() + pause
                await asyncio.sleep(pause)
                if grace := grace_for(due, self._clock.monotonic()):
                    await asyncio.sleep(grace)

    def state_changed(self) -> None:
        """Follow the service's image and leadership."""
        service = self._service
        is_new_term = self._leadership != service.leadership
        self._leadership = service.leadership
        if not is_engaged(service.image):
            self._memory = None
        elif self._memory is None:
            self._memory = self._new_memory()
        else:
            self._remember(self._memory, is_new_term=is_new_term)
        if not service.active or self._memory is not None:
            self._trial_census = None
        if not service.active or self._memory is None:
            self.rounds = None
            self._engaged.clear()
        elif self.rounds is None or is_new_term:
            self.rounds = self._new_rounds(self._memory, Census())
            self._engaged.set()

    def _remember(self, memory: AutopilotMemory, *, is_new_term: bool) -> None:
        service = self._service
        now = self._clock.monotonic()
        if is_new_term:
            has_leader = service.leadership.leader_id is not None
            memory.note_leadership(now, has_leader=has_leader, is_active=service.active)
        if service.image.brokers is not self._brokers:
            self._brokers = service.image.brokers
            memory.observe(service.image, now)
            if self.rounds is not None:
                self.rounds.observe()

    def _new_memory(self) -> AutopilotMemory:

        memory = AutopilotMemory()
        self._brokers = None
        self._remember(memory, is_new_term=True)
        return memory

    def _new_rounds(self, memory: AutopilotMemory, census: Census) -> Rounds:
        return Rounds(
            service=self._service,
            voters=self._voters,
            config=self._config,
            clock=self._clock,
            begun=self.begun,
            memory=memory,
            census=census,
        )

    def _sizes_reported(self, link: Link, value: Any) -> CallResult:
        if not self._service.active:
            raise self._service.not_active()
        if self.rounds is not None and link.peer_id in self._service.image.brokers:
            self.rounds.sizes[link.peer_id] = from_wire(SizeReport, value).sizes
        return CallResult(None)

    async def describe(self, _: Nothing) -> AutopilotStatus:
        """The status. Callers take turns, since each status is a decision."""
        async with self._describing:
            if (rounds := self.rounds) is None:
                self._trial_census = self._trial_census or Census()
                rounds = self._new_rounds(self._memory or self._new_memory(), self._trial_census)
            status = await rounds.describe()
        if not self._service.active:
            raise self._service.not_active()
        return status

    async def _pause(self, choice: PauseChoice) -> Nothing:
        await self._service.execute(SetPaused(choice.is_paused))
        self._events.info("autopilot.pause", paused=choice.is_paused)
        return Nothing()

    async def _drain(self, choice: DrainChoice) -> Nothing:
        await self._service.execute(SetDrain(choice.broker_id, choice.is_drained, choice.moves_placed))
        self._events.info("autopilot.drain", broker=choice.broker_id, drained=choice.is_drained)
        return Nothing()

    async def _release(self, choice: TopicChoice) -> Nothing:
        await self._service.execute(ReleaseTopic(choice.topic))
        return Nothing()
