"""One run: resets the stage, starts the program, sends the input, injects a fault, and reads the result."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from cli.chaos_app.comparison import Outputs
from cli.chaos_app.errors import InconclusiveError, UnfitProgramError
from cli.chaos_app.faults import Fault, Saboteur
from cli.chaos_app.feed import Feed, Inputs
from cli.chaos_app.habits import PATIENCE_SECONDS, Commits, Ending, Habits, Signs
from cli.chaos_app.instances import Instances
from cli.chaos_app.processes import POLL_SECONDS, last_lines
from cli.chaos_app.proxy.server import Proxy
from cli.chaos_app.stage import Send, Stage
from cli.chaos_app.traffic import PartitionName, Traffic
from kraft.launch.children import concurrently

BURST_SECONDS: Final = 0.2
"""The shortest time between two bursts of input."""
_CLEAN_BURSTS: Final = 6
_LOOK_SECONDS: Final = 0.25
"""The time between two readings of the outputs."""
_FURTHER_PARTITIONS_SECONDS: Final = 15.0
_LOG_LINES: Final = 8


class RunResult(msgspec.Struct, frozen=True, kw_only=True):
    """The end of a run. `obstacle` says why its fault has not fired, or was not completed.

    `leftovers` are the outputs before the program's start. `last_words` is the end of the program's log.
    """

    outputs: Outputs
    leftovers: Outputs
    is_stuck: bool
    has_fired: bool
    obstacle: str | None
    traffic: Traffic
    habits: Habits
    restarts: int
    last_words: tuple[str, ...]


class Run:
    """A run that has not begun. The first run has no `habits`. `is_right` judges the outputs so far."""

    def __init__(
        self,
        stage: Stage,
        inputs: Inputs,
        habits: Habits | None,
        is_right: Callable[[Outputs], bool],
        log: Path,
    ) -> None:
        self._stage = stage
        self._habits = habits
        self._is_right = is_right
        self._log = log
        self._partitions = {partition for partition, drafts in inputs.items() if drafts}
        self._feed = Feed(inputs)
        self._began = time.monotonic()
        self._traffic = Traffic(frozenset(stage.options.inputs.files))
        self._proxy = Proxy(stage.broker_ports, self._traffic, self._clock)
        self._instances = Instances(stage, self._proxy, self._feed, log)
        self._start_seconds = 0.0
        self._outputs: Outputs = {}
        self._ending = Ending.SETTLED
        self._has_fired = False
        self._obstacle: str | None = None

    async def perform(self, fault: Fault | None) -> RunResult:
        """Raises UnfitProgramError or InconclusiveError, and leaves no process behind in any case."""
        seconds = self._stage.options.run_seconds
        try:
            async with asyncio.timeout(seconds) as limit:
                return await self._perform(fault)
        except TimeoutError:
            if not limit.expired():
                raise
            self._require_connection()
            remedy = "Raise --timeout, or shorten the input."
            raise InconclusiveError(f"a run has taken more than {seconds:g} s", remedy) from None

    async def _perform(self, fault: Fault | None) -> RunResult:
        stage = self._stage
        await stage.reset_cluster()
        await stage.reset_outside()
        leftovers = await stage.read_outputs(is_final=False)

        self._began = time.monotonic()
        with contextlib.closing(self._proxy), contextlib.closing(self._instances):
            await self._proxy.listen_on(stage.fixed_sockets)
            await concurrently([self._instances.supervise(), self._play(fault)])
        if self._ending is not Ending.MATCHED:
            await self._instances.expire_sessions()  # an open transaction would hide later records
            self._outputs = await stage.read_outputs(is_final=True)

        assert self._habits is not None
        return RunResult(
            outputs=self._outputs,
            leftovers=leftovers,
            is_stuck=self._ending is Ending.STUCK,
            has_fired=self._has_fired,
            obstacle=self._obstacle,
            traffic=self._traffic,
            habits=self._habits,
            restarts=self._instances.restarts,
            last_words=tuple(last_lines(self._log, _LOG_LINES)),
        )

    async def _play(self, fault: Fault | None) -> None:
        """The input waits until the program reads, since the program may start at the end of a partition."""
        await self._until_first_reading()
        async with self._stage.sender() as send:
            if fault is not None:
                await self._send_with_fault(send, fault)
                await send(self._feed.body())
                await self._until(lambda: not self._unread(), PATIENCE_SECONDS)
            elif self._habits is not None:
                await self._send_in_bursts(send)
            await send(self._feed.rest())
        self._ending = await self._until_end()
        self._habits = self._habits or self._observed_habits()  # before the commit of a shutdown
        if self._ending is Ending.MATCHED:
            self._instances.close()
        else:
            await self._instances.stop()  # a program may write its last results as it shuts down

    # -- the input --------------------------------------------------------------------------------

    async def _send_in_bursts(self, send: Send) -> None:
        for _ in range(_CLEAN_BURSTS):
            await send(self._feed.burst())
            await asyncio.sleep(BURST_SECONDS)

    async def _send_with_fault(self, send: Send, fault: Fault) -> None:
        """Send bursts until the fault is over. They are spread out so that they last until a commit."""
        assert self._habits is not None
        outputs = frozenset(self._stage.options.outputs)
        saboteur = Saboteur(self._proxy, self._instances, self._feed, self._habits, outputs)
        pause = max(BURST_SECONDS, self._habits.commit_seconds / max(1, self._feed.bursts_left))
        script = asyncio.ensure_future(fault.inject(saboteur))
        try:
            while self._feed.bursts_left and not script.done():
                await send(self._feed.burst())
                await asyncio.wait([script], timeout=pause)
            await self._until(lambda: saboteur.has_fired or self._signs(matches=False).ending())
            self._has_fired = saboteur.has_fired
            if saboteur.has_fired:
                await script
                self._obstacle = saboteur.obstacle
            else:
                self._obstacle = "the input ended before a fitting request came"
        finally:
            script.cancel()

    # -- waiting ----------------------------------------------------------------------------------

    def _clock(self) -> float:
        return time.monotonic() - self._began

    async def _until(self, condition: Callable[[], object], seconds: float = float("inf")) -> None:
        """Wait until the condition holds, the time is over, or the program has ended for good."""
        deadline = self._clock() + seconds
        while self._clock() < deadline and not condition() and not self._instances.has_given_up:
            if self._proxy.unfitness is not None:
                raise UnfitProgramError(self._proxy.unfitness)
            await asyncio.sleep(POLL_SECONDS)

    def _unread(self) -> set[PartitionName]:
        """The partitions with input that no working instance reads."""
        return self._partitions - self._instances.positions().keys()

    async def _until_first_reading(self) -> None:
        await self._until(self._instances.positions, PATIENCE_SECONDS)
        self._start_seconds = self._clock()
        if self._instances.positions():
            await self._until(lambda: not self._unread(), _FURTHER_PARTITIONS_SECONDS)
        self._require_connection()
        if unread := self._unread():
            raise UnfitProgramError(self._explain_unread(unread))

    def _require_connection(self) -> None:
        if self._proxy.unfitness is not None:
            raise UnfitProgramError(self._proxy.unfitness)
        if self._instances.has_started and not self._traffic.client_names:
            port = self._stage.options.port
            fixed = f", or use localhost:{port}" if port else ""
            raise UnfitProgramError(
                f"the program has not connected within {self._clock():.0f} s. "
                f"Let it take its brokers from KAFKA_BOOTSTRAP_SERVERS{fixed}."
            )

    def _explain_unread(self, unread: set[PartitionName]) -> str:
        if self._instances.has_given_up:
            output = "".join(f": {line}" for line in last_lines(self._log, 1))
            return f"the program keeps ending{output.rstrip('.')}. Try it with `kraft dev -- COMMAND`."
        read_topics = {partition.topic for partition in self._instances.positions()}
        first = min(unread)
        if first.topic in read_topics:
            return f"the program does not read {first}. If it reads only one partition, add --partitions 1."
        return f"the program connects, but does not read {first.topic}. Check the topic's name in --input."

    async def _until_end(self) -> Ending:
        """Watch the program and its outputs until it has finished."""
        self._traffic.last_progress = self._clock()
        while not self._instances.has_given_up:
            matches = self._signs(matches=False).may_be_over and await self._look_at_outputs()
            if ending := self._signs(matches=matches).ending():
                return ending
            await asyncio.sleep(_LOOK_SECONDS)
        return Ending.STUCK

    async def _look_at_outputs(self) -> bool:
        """Read the outputs, and return whether they are right."""
        outputs = await self._stage.read_outputs(is_final=False)
        sizes = [len(records) for records in outputs.values()]
        if sizes != [len(records) for records in self._outputs.values()]:
            self._traffic.last_progress = self._clock()
        self._outputs = outputs
        return self._is_right(outputs)

    def _has_read_all(self) -> bool:
        positions = self._instances.positions()
        return all(positions.get(partition, 0) >= end for partition, end in self._feed.ends.items())

    def _signs(self, *, matches: bool) -> Signs:
        silence = self._clock() - self._traffic.last_progress
        return Signs(self._has_read_all(), self._commits(), matches, silence)

    def _commits(self) -> Commits:
        if self._habits is not None:
            topics = self._habits.committed_topics
            if not topics:
                return Commits.NONE
            return Commits.COMPLETE if self._completed_topics() >= topics else Commits.DUE
        begun = {partition.topic for partition in self._traffic.committed}
        if begun and self._completed_topics() >= begun:
            return Commits.COMPLETE
        return Commits.POSSIBLE if begun or self._traffic.joins_group else Commits.NONE

    def _completed_topics(self) -> frozenset[str]:
        """The input topics that the program has committed to their ends."""
        committed = self._traffic.committed
        behind = {
            partition.topic for partition, end in self._feed.ends.items() if committed.get(partition, 0) < end
        }
        return frozenset(self._stage.options.inputs.files.keys() - behind)

    def _observed_habits(self) -> Habits:
        traffic = self._traffic
        return Habits(
            writes=bool(traffic.written_topics),
            commits=bool(traffic.committed),
            joins_group=traffic.joins_group,
            committed_topics=self._completed_topics(),
            commit_delay=traffic.commit_delay,
            start_seconds=self._start_seconds,
        )
