"""Runs the controller: takes commands, proposes their records, and replies after the commit.

On the quorum leader, a `Controller` decides on a speculative image: the committed image plus all in-flight
records. So a command need not wait for earlier commits. Decisions from one event loop pass share a proposal.
A proposal is valid only in the term and at the offset that it names.
"""

import asyncio
import contextlib
import math
import random
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import assert_never

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.controller.elections import PartitionElections
from kraft.server.controller.pipeline import CommitTimes, DecidedCommand, EncodedStep, Pipeline
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import Lane
from kraft.server.stepping.turns import Turns
from kraft.server.transport.bug_log import BugLog
from kraft.system.shielding import shielded
from logstore.invariants import violated
from metadata.calls import not_controller
from metadata.controller.commands.all_commands import (
    BrokerConnected,
    BrokerDisconnected,
    BrokerHeartbeat,
    Command,
    RegisterBroker,
    Reply,
    Tick,
)
from metadata.controller.controller import Controller
from metadata.controller.decision import ControllerConfig
from metadata.controller.invariants import violations
from metadata.controller.repeats import Attempt, Outcomes
from metadata.controller.settings.cluster_version import ControllerSupport
from metadata.delta import MetadataDelta
from metadata.disk_use import DiskUse
from metadata.image import NO_METADATA_ID, MetadataImage
from metadata.loader import MetadataLoader
from metadata.log import CommittedBatch, Leadership, MetadataLog, ProposalOutcome, batch_bytes
from metadata.records import CommandId, MetadataIdRecord, MetadataRecord, NoOpRecord
from metadata.replay import replay
from metadata.serde import MAX_RECORD_BYTES, decode_record, encode_record
from metadata.snapshot import encode_snapshot, snapshot_contents

MAX_IN_FLIGHT = 2000
"""Limit of uncommitted commands. Further commands are rejected."""
MAX_BYTES_IN_FLIGHT = 64 * 1024 * 1024
"""Limit of the record bytes of uncommitted commands."""
_LIVENESS_COMMANDS = (BrokerHeartbeat, BrokerConnected, BrokerDisconnected, RegisterBroker, Tick)
"""Commands exempt from the limits, since rejecting them would get brokers fenced."""
SHORTEST_WAIT = 0.005
"""Minimum seconds between two ticks."""
PAUSE_THRESHOLD = 0.05
"""A tick this many seconds late means that this process was paused, and may have missed heartbeats."""
MAX_RECENT_BATCHES = 10_000
MAX_RECENT_BYTES = 16 * 1024 * 1024
"""Bytes of recent batches kept for lagging brokers. Brokers further behind get a snapshot."""


class _Active(msgspec.Struct):
    """This node leads the quorum in `term`. `speculative` is the image that the next decision sees."""

    term: int
    controller: Controller
    speculative: MetadataImage
    pipeline: Pipeline
    steps: Lane


class _Standby(msgspec.Struct, frozen=True):
    """This node does not lead the quorum."""


class ControllerService:
    """Implements `QuorumListener`; one for each controller node.

    `log` returns the log that this service listens to. `support` returns the other controllers' levels.
    `on_change` is called after each change of `image` or `leadership`.
    """

    def __init__(
        self,
        config: ControllerConfig,
        clock: Clock,
        rng: random.Random,
        log: Callable[[], MetadataLog],
        support: Callable[[], ControllerSupport],
        on_change: Callable[[], None],
    ) -> None:
        self.leadership = Leadership(0, None)
        self.coding = Turns(clock.monotonic, WorkClass.CONTROL)
        """Steps that decode long commands and encode their replies."""
        self.commit_times = CommitTimes(clock.monotonic)
        self._config = config
        self._clock = clock
        self._rng = rng
        self._loader = MetadataLoader()
        self._log = log
        self._support = support
        self._on_change = on_change
        self._state: _Active | _Standby = _Standby()
        self._observers: list[Callable[[], None]] = []
        self._batches: deque[CommittedBatch] = deque()
        self._batches_bytes = 0
        self._outcomes = Outcomes()
        self._attempts: dict[CommandId, asyncio.Future[Reply]] = {}
        """The replies of the numbered commands that are in progress."""
        self._wake = asyncio.Event()
        self._wakes_at = math.inf
        self._events = Events("controller")
        self._bug_log = BugLog(self._events)
        self.elections = PartitionElections(self._events)
        self.faults = 0
        """Decisions that a bug has failed."""
        self.timed: Callable[[Callable[[], None]], Callable[[], None]] = lambda step: step
        """Wraps each step of a decision when the step becomes due. The metrics replace this function."""

    @property
    def image(self) -> MetadataImage:
        """The committed metadata."""
        return self._loader.image

    @property
    def node_id(self) -> int:
        """This controller's node id."""
        return self._log().node_id

    @property
    def active(self) -> bool:
        return isinstance(self._state, _Active)

    @property
    def origin(self) -> str | None:
        """See `QuorumListener`. The origin is the metadata id."""
        return None if self.image.offset < 0 else str(self.image.metadata_id)

    @staticmethod
    def origin_of(first_record: bytes) -> str:
        """See `QuorumListener`."""
        record = decode_record(first_record)
        return str(record.metadata_id if isinstance(record, MetadataIdRecord) else NO_METADATA_ID)

    def metadata_offset(self, broker_id: int) -> int:
        """The last applied metadata offset that the broker reported; -1 if unknown here."""
        state = self._state
        return state.controller.metadata_offset(broker_id) if isinstance(state, _Active) else -1

    def disks(self, broker_id: int) -> tuple[DiskUse, ...]:
        """The disk use that the broker reported last; empty if unknown here."""
        state = self._state
        return state.controller.disks(broker_id) if isinstance(state, _Active) else ()

    def observe(self, changed: Callable[[], None]) -> None:
        """Add an optional observer of `image` and `leadership`, such as the metrics or the console."""
        self._observers.append(changed)

    def batches_from(self, offset: int) -> list[CommittedBatch] | None:
        """The committed batches that bring an image at `offset` up to date; None if only a snapshot can."""
        if offset > self.image.next_offset:
            return None
        wanted: list[CommittedBatch] = []
        first = self.image.next_offset
        for batch in reversed(self._batches):
            if first <= offset:
                break
            wanted.append(batch)
            first = batch.first_offset
        wanted.reverse()
        return wanted if first <= offset else None

    # -- the log ----------------------------------------------------------------------------------

    def on_committed(self, batch: CommittedBatch) -> None:
        """See `MetadataLogListener`."""
        before = self.image
        self._loader.on_committed(batch)
        # Only the controller that decided a change logs it. Others cannot tell news from replayed history.
        if self.leadership == Leadership(batch.term, self.node_id):
            self._log_changes(MetadataDelta(before, self.image))
        self._keep(batch)
        self._outcomes.on_committed(batch.records, self._clock.monotonic())
        self._notify_of_change()

    def _keep(self, batch: CommittedBatch) -> None:
        kept = self._batches
        kept.append(batch)
        self._batches_bytes += batch_bytes(batch.records)
        while len(kept) > MAX_RECENT_BATCHES or (self._batches_bytes > MAX_RECENT_BYTES and len(kept) > 1):
            self._batches_bytes -= batch_bytes(kept.popleft().records)

    def load_snapshot(self, snapshot: bytes, next_offset: int) -> Callable[[], None]:
        """See `MetadataLogListener`."""
        contents = snapshot_contents(snapshot)
        notes = [record for record in contents.records if isinstance(record, NoOpRecord)]
        return partial(self._install_snapshot, self._loader.load_contents(contents, next_offset), notes)

    def _install_snapshot(self, replace_image: Callable[[], None], notes: Sequence[NoOpRecord]) -> None:
        replace_image()
        self._outcomes = Outcomes()
        self._outcomes.keep(notes, self._clock.monotonic())
        self._batches.clear()
        self._batches_bytes = 0
        self._notify_of_change()

    def take_snapshot(self) -> Callable[[], bytes]:
        """See `MetadataLogListener`."""
        return partial(encode_snapshot, self.image, self._outcomes.records())

    def on_leadership(self, leadership: Leadership) -> None:
        """See `MetadataLogListener`."""
        self.leadership = leadership
        self._resign()
        if leadership.leader_id == self._log().node_id:
            self._activate()
        self._notify_of_change()

    def _log_changes(self, delta: MetadataDelta) -> None:
        for broker_id, (was, broker) in delta.brokers.items():
            if broker is not None and (was is None or (was.state, was.epoch) != (broker.state, broker.epoch)):
                self._events.info("broker.is", broker=broker_id, state=broker.state.value, epoch=broker.epoch)
        self.elections.note(delta, self._clock.monotonic())

    def _notify_of_change(self) -> None:
        self._on_change()
        for changed in tuple(self._observers):  # observers may unsubscribe during the loop
            changed()

    def _activate(self) -> None:
        now = self._clock.monotonic()
        term = self.leadership.term
        controller = Controller(self._config, self.image, term, now, self._rng, self._support)
        pipeline = Pipeline(
            self._log(),
            term,
            self.image.next_offset,
            lambda *settled: self._settled(state, *settled),
            self.commit_times,
        )
        state = _Active(
            term, controller, self.image, pipeline, Lane(WorkClass.CONTROL, self._clock.monotonic)
        )
        self._state = state
        unawaited: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        unawaited.add_done_callback(self._log_bug)
        self._decide_step(state, DecidedCommand("begin", controller.begin(self.image), unawaited))
        self._reschedule_tick(controller, now)
        self._events.info("controller.active", term=term, offset=self.image.offset)

    def _resign(self) -> None:
        state = self._state
        self._state = _Standby()
        if isinstance(state, _Active):
            self._events.info("controller.resigned", term=state.term)
            for decided in state.pipeline.stop():
                self._abort(decided.command, self.not_active())

    def not_active(self) -> KafkaError:
        """NOT_CONTROLLER; the message is the id of the controller that is active, or empty."""
        leader_id = self.leadership.leader_id
        return not_controller(None if leader_id == self.node_id else leader_id)

    # -- commands ---------------------------------------------------------------------------------

    def execute_once(self, command: Command, command_id: CommandId) -> asyncio.Future[Reply]:
        """As `execute`, but each attempt of a command gets the first result; see `repeats`."""
        future = self._attempts.get(command_id)
        if future is None or future.done():
            future = self.execute(command, self._outcomes.attempt(command_id, command))
            self._attempts[command_id] = future
            future.add_done_callback(partial(self._end_attempt, command_id))
        return shielded(future)  # the command goes on when its sender's link is lost

    def _end_attempt(self, command_id: CommandId, future: asyncio.Future[Reply]) -> None:
        if self._attempts.get(command_id) is future:
            del self._attempts[command_id]

    def execute(self, command: Command, attempt: Attempt | None = None) -> asyncio.Future[Reply]:
        """Start or queue a command. The future gets the reply when all records are committed.

        The future fails with KafkaError(NOT_CONTROLLER) if this node is not active. If leadership was lost
        before the commit, the command may still take effect. Oversized decisions are rejected here, because a
        rejection by the log would invalidate everything in flight.
        """
        future: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        state = self._state
        if not isinstance(state, _Active):
            future.set_exception(self.not_active())
            return future
        if isinstance(command, _LIVENESS_COMMANDS):
            self.timed(partial(self._begin, state, command, future))()
        elif (
            state.pipeline.count + len(state.steps.waiting) >= MAX_IN_FLIGHT
            or state.pipeline.size >= MAX_BYTES_IN_FLIGHT
        ):
            future.set_exception(
                KafkaError(ErrorCode.THROTTLING_QUOTA_EXCEEDED, "too many commands in flight")
            )
        else:
            state.steps.call(self.timed(partial(self._begin, state, command, future, attempt)))
        return future

    def submit(self, command: Command) -> None:
        """Execute a command whose reply nobody awaits. Does nothing unless this node is active."""
        self.execute(command).add_done_callback(self._log_bug)

    def _begin(
        self, state: _Active, command: Command, future: asyncio.Future[Reply], attempt: Attempt | None = None
    ) -> None:
        if attempt is not None and attempt.recall():
            again = partial(self._begin, state, command, future, attempt)
            asyncio.get_running_loop().call_soon(state.steps.call, again)
            return
        if attempt is not None and attempt.first_reply is not None:
            future.set_result(attempt.first_reply)
            return
        deciding = state.controller.decide(
            state.speculative, command, self._clock.monotonic(), self._clock.wall_ms()
        )
        urgent = isinstance(command, _LIVENESS_COMMANDS)
        self._decide_step(state, DecidedCommand(type(command).__name__, deciding, future, urgent, attempt))

    def _schedule_step(self, state: _Active, command: DecidedCommand) -> None:
        """Schedule the command's next step for a later pass of the event loop."""
        step = self.timed(partial(self._decide_step, state, command))
        asyncio.get_running_loop().call_soon(step if command.urgent else partial(state.steps.call, step))

    def _decide_step(self, state: _Active, command: DecidedCommand) -> None:
        """Decide a command's next step.

        The following step waits for this step's commit, so that other commands get their turn.
        """
        if self._state is not state:
            self._abort(command, self.not_active())
            return
        try:
            records, reply = command.step(state.speculative)
            decided = self._encode_step(command, records, reply)
            if records:
                image = replay(state.speculative, records, state.speculative.next_offset)
                for invariant, values in violations(state.speculative, records, image):
                    violated(invariant, command=command.name, **values)
                state.speculative = image
        except Exception as error:  # noqa: BLE001 - the root of every decision: a bug fails only its command
            self.faults += not isinstance(error, KafkaError)
            self._abort(command, error)
            return
        if records or decided.reply is not None:
            state.pipeline.add(decided)
        else:
            self._schedule_step(state, command)
        self._reschedule_tick(state.controller, self._clock.monotonic())

    def _encode_step(
        self, command: DecidedCommand, records: Sequence[MetadataRecord], reply: Reply | None
    ) -> EncodedStep:
        """Encode a step. Raises KafkaError(POLICY_VIOLATION) if it is too large for the log."""
        encoded = [encode_record(record) for record in records]
        size = batch_bytes(encoded)
        if size > self._log().max_batch_bytes or max(map(len, encoded), default=0) > MAX_RECORD_BYTES:
            self._events.warning("controller.too_large", command=command.name, bytes=size)
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                "Unable to perform excessively large batch operation: too many partitions or configs.",
            )
        return EncodedStep(command, reply, encoded, size)

    @staticmethod
    def _abort(command: DecidedCommand, error: Exception) -> None:
        command.deciding.stop()
        _fail(command.future, error)

    def _committed(self, state: _Active, decided: EncodedStep) -> None:
        future = decided.command.future
        if decided.reply is None:
            self._schedule_step(state, decided.command)
        elif not future.done():
            future.set_result(decided.reply)

    def _settled(self, state: _Active, outcome: ProposalOutcome, share: Sequence[EncodedStep]) -> None:
        """Handle the outcome of a proposal."""
        if outcome is ProposalOutcome.COMMITTED:
            for decided in share:
                self._committed(state, decided)
        else:
            self._void(state, outcome)
            for decided in share:
                self._abort(decided.command, self.not_active())
        self._reactivate(state)

    def _void(self, state: _Active, outcome: ProposalOutcome) -> None:
        """Invalidate all decisions that depend on a lost proposal."""
        if self._state is state:
            # Each hand-over holds proposals back, which no log has got and the successor decides anew.
            was_held = outcome is ProposalOutcome.REJECTED and self._log().leadership.term > state.term
            if not was_held:
                self._events.warning("controller.proposal_lost", term=state.term, outcome=outcome.name)
            self._resign()
            self._notify_of_change()

    def _reactivate(self, state: _Active) -> None:
        """Restart from the committed image after a lost proposal, if this node still leads.

        All earlier proposals must have an outcome first, since they may still commit. Otherwise a new
        decision that ignores them could be appended after them, exactly at its expected offset.
        """
        if isinstance(self._state, _Active) or state.pipeline.is_in_log:
            return
        if self._log().leadership == Leadership(state.term, self._log().node_id):
            self._activate()
            self._notify_of_change()

    # -- time -------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run the controller's tick at each of its deadlines, until cancelled."""
        due = math.inf
        while True:
            self._wake.clear()
            due = self._tick(due)
            self._wakes_at = due
            delay = max(self._wakes_at - self._clock.monotonic(), SHORTEST_WAIT)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if delay == math.inf else delay):
                    await self._wake.wait()

    def _reschedule_tick(self, controller: Controller, now: float) -> None:
        if controller.next_deadline(now) < self._wakes_at:
            self._wakes_at = -math.inf  # one wake-up suffices until `run` resumes
            self._wake.set()

    def _tick(self, due: float) -> float:
        """Run the controller's tick that was scheduled for `due`. Returns the time of the next tick."""
        match self._state:
            case _Active(controller=controller):
                now = self._clock.monotonic()
                if now - due > PAUSE_THRESHOLD:
                    controller.was_paused(now, now - due)
                if controller.next_deadline(now) <= now:
                    self.execute(Tick()).add_done_callback(self._log_bug)
                return controller.next_deadline(now)
            case _Standby():
                return math.inf
            case _:
                assert_never(self._state)

    def _log_bug(self, future: asyncio.Future[Reply]) -> None:
        """Log an unexpected failure of a command that has no waiting caller."""
        error = None if future.cancelled() else future.exception()
        if error is not None and not isinstance(error, KafkaError):
            self._bug_log(error)


def _fail(future: asyncio.Future[Reply], error: Exception) -> None:
    if not future.done():
        future.set_exception(error)
        # Mark the exception as retrieved, since the caller may be gone.
        future.exception()
