"""The coordinator runtime: runs a shard for each partition of an internal topic that this broker leads.

A shard is a pure state machine (see `coordinator.decision`), and this module is its shell:

1. On becoming leader, the broker replays the log into a new shard and calls `loaded`. Meanwhile clients get
   COORDINATOR_LOAD_IN_PROGRESS. Checkpoints in the log let the replay skip outdated records.
2. `submit(index, decide)` runs `decide(shard, now, now_ms)` and replays its records at once. All decisions of
   one pass of the event loop are appended as one batch.
3. A reply is sent when the high watermark passes its batch, or later (see `PendingReply`). Read-only replies
   wait for earlier writes, so clients never see uncommitted state.
4. The shard's `tick` runs at its `next_deadline`.
5. When the leader epoch ends, the shard is dropped and waiting requests get NOT_COORDINATOR. After a failed
   append the shard is reloaded.

The owner keeps `run` running, and calls `reconcile` after each metadata change. Kafka's counterpart is
`CoordinatorRuntime` in `coordinator-common`.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Protocol

import msgspec

from coordinator.decision import (
    FOREVER,
    DeferredReply,
    LogRecord,
    PendingReply,
    Shard,
    ShardDecision,
    TransactionMarker,
    TransactionOwner,
)
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import take_while
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.coordination.checkpointing import CheckpointPolicy, write_checkpoint
from kraft.server.broker.coordination.host import OnReply, ShardHost, as_coordinator, leads_in, room_in
from kraft.server.broker.coordination.replaying import LoadPolicy, Replay
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.later import resolve
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.runner import run_steps
from kraft.server.system.stall_grace import grace_for
from logstore.disk.storage import StorageError, StorageFullError
from logstore.steps import LogSteps
from replication.leader import LeaderRole
from replication.partition import LocalReplica

__all__ = [
    "FOREVER",
    "CoordinatorRuntime",
    "DeferredReply",
    "LogRecord",
    "NoObserver",
    "PendingReply",
    "RuntimeContext",
    "Shard",
    "ShardDecision",
    "ShardObserver",
    "TransactionMarker",
    "TransactionOwner",
    "as_coordinator",
]


MIN_TICK_INTERVAL: Final = 0.005
"""Minimum seconds between two ticks."""

BACKOFF: Final = 0.5
"""Seconds for which a shard's timers pause while its partition is unwritable."""

_DISCONNECTED: Final = "the broker is disconnected from its cluster, or its metadata is out of date"


class RuntimeContext(msgspec.Struct, frozen=True):
    """The dependencies of the runtime.

    `led` returns the topic's partitions that this broker leads. `on_failure` is called for disk failures and
    internal errors.
    """

    clock: Clock
    led: Callable[[], Iterable[LocalReplica]]
    on_failure: Callable[[BaseException], None]
    commit_timeout: float = 5.0
    """Seconds from the append of a reply's records until their commit (`offsets.commit.timeout.ms`).

    A timeout returns COORDINATOR_NOT_AVAILABLE, but the records may still commit.
    """
    is_isolated: Callable[[float], bool] = lambda _now: False
    """Whether another broker may have taken over, at a monotonic time."""
    is_date_held: Callable[[], bool] = lambda: False
    """Whether the wall clock may be far ahead, so that nothing may expire."""
    awaits_logs: Callable[[], bool] = lambda: False
    """Whether this broker leads a partition of the topic whose log is being restored."""
    checkpoints: CheckpointPolicy | None = None
    """Only for a topic in which each record replaces the earlier records of its key."""


class ShardObserver[S: Shard](Protocol):
    """Callbacks for work beside the shards, such as sending transaction markers."""

    def loaded(self, index: int, shard: S) -> None:
        """This broker coordinates partition `index` from now on; `shard.loaded` was called before."""

    def unloaded(self, index: int) -> None:
        """This broker has stopped coordinating partition `index`."""

    def committed(self, index: int, reply: Any) -> None:
        """A decision from `tick` is committed; `reply` is not None."""


class NoObserver:
    """A `ShardObserver` that ignores all events."""

    def loaded(self, index: int, shard: Shard) -> None:
        """Nothing to do."""

    def unloaded(self, index: int) -> None:
        """Nothing to do."""

    def committed(self, index: int, reply: Any) -> None:
        """Nothing to do."""


class _Loading(msgspec.Struct, frozen=True):
    """The log is being replayed; `failed` is set if the replay has failed.

    The replay begins after `delay` seconds.
    """

    partition: LocalReplica
    epoch: int
    failed: bool = False
    delay: float = 0.0


class CoordinatorRuntime[S: Shard]:
    """The shards of one internal topic. `make_shard(index, leader epoch)` makes an empty shard.

    `on_events` logs what decisions did; see `ShardDecision`.
    """

    def __init__(
        self,
        topic: str,
        make_shard: Callable[[int, int], S],
        context: RuntimeContext,
        observer: ShardObserver[S] | None = None,
        on_events: Callable[[tuple[Any, ...]], None] = lambda _events: None,
    ) -> None:
        self.topic = topic
        self.load_seconds: dict[int, float] = {}
        """The duration of each partition's latest load on this broker."""
        self._make_shard = make_shard
        self._context = context
        self._on_events = on_events
        self._observer: ShardObserver[S] = observer or NoObserver()
        self._states: dict[int, _Loading | ShardHost[S]] = {}
        self._to_load: list[_Loading] = []
        self._checkpointing: set[ShardHost[S]] = set()
        self._to_checkpoint: list[ShardHost[S]] = []
        """The hosts in `_checkpointing` whose task has yet to start."""
        self._wake = asyncio.Event()
        self._wakes_at = FOREVER
        self._events = Events("coordinator", topic=topic)

    # -- for handlers -----------------------------------------------------------------------------

    def submit[R](
        self,
        index: int,
        decide: Callable[[S, float, int], ShardDecision[R]],
        unwritten: Callable[[S, float, int], R | None] | None = None,
    ) -> asyncio.Future[R]:
        """Run `decide(shard, now, now_ms)` at once; the reply follows the commit of its records.

        While the partition has too few in-sync replicas, `unwritten` runs instead. It writes nothing, and
        returns the reply, or None to reject the request. The future raises KafkaError:

        - the error of `decide`, NOT_COORDINATOR or COORDINATOR_LOAD_IN_PROGRESS;
        - COORDINATOR_NOT_AVAILABLE for too few in-sync replicas or an isolated broker (nothing is decided),
          or a commit timeout;
        - UNKNOWN_SERVER_ERROR if the records exceed a batch. Nothing is replayed then, so decisions that
          change soft state must be small.
        """
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self.decide(index, decide, partial(resolve, future), unwritten)
        return future

    def decide[R](
        self,
        index: int,
        decide: Callable[[S, float, int], ShardDecision[R]],
        on_reply: OnReply | None,
        unwritten: Callable[[S, float, int], R | None] | None = None,
    ) -> None:
        """As `submit`, but `on_reply` gets the reply or the error, possibly before this call returns.

        Without `on_reply`, the records wait briefly to share the next batch.
        """
        host = self._current_host(index)
        if not isinstance(host, KafkaError):
            host.submit(decide, on_reply, unwritten)
            self._schedule_tick(host)
        elif on_reply is not None:
            on_reply(host)

    def observe[R](self, index: int, read: Callable[[S, float, int], R]) -> asyncio.Future[R]:
        """Run `read(shard, now, now_ms)` at once. The call may change soft state, but writes nothing.

        The result waits until all earlier records are committed. Works even with too few in-sync replicas.
        Raises like `submit`.
        """
        host = self._current_host(index)
        if isinstance(host, KafkaError):
            return _refused(host)
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        host.observe(read, partial(resolve, future))
        self._schedule_tick(host)
        return future

    def notify(self, index: int, note: Callable[[S], None]) -> bool:
        """Tell a shard of an event, also on an isolated broker: nobody repeats an event.

        Returns False if the shard is not loaded.
        """
        host = self._host(index)
        if isinstance(host, KafkaError):
            return False
        note(host.shard)
        self._schedule_tick(host)
        return True

    def peek[C, R](self, index: int, read: Callable[[S, C, float], R], command: C) -> R | asyncio.Future[R]:
        """A cheap `observe` for frequent requests: `read(shard, command, now)`.

        Without pending writes, the result is returned directly. Raises KafkaError like `read` and `submit`.
        """
        host = self._host(index)
        if isinstance(host, KafkaError):
            raise host
        if not host.is_settled():
            return self.observe(index, lambda shard, now, _now_ms: read(shard, command, now))
        result = read(host.shard, command, self._context.clock.monotonic())
        if host.shard.next_deadline() < self._wakes_at:
            self._schedule_tick(host)
        return result

    def settled(self, index: int) -> S | None:
        """The shard, if it is current and all its state is committed. A read then needs no wait."""
        host = self._current_host(index)
        return None if isinstance(host, KafkaError) or not host.is_settled() else host.shard

    def complete(self, index: int, marker: TransactionMarker) -> asyncio.Future[None] | None:
        """Write the marker that ends a transaction in this partition.

        None if the log is busy, or earlier batches still wait for the log: call again later.
        Raises like `submit`, and also TRANSACTION_COORDINATOR_FENCED or INVALID_PRODUCER_EPOCH.
        """
        host = self._host(index)
        if isinstance(host, KafkaError):
            return _refused(host)
        future = host.complete(marker)
        self._schedule_tick(host)
        return future

    def check_contact(self, index: int) -> None:
        """Raise NOT_COORDINATOR if this broker is isolated, and another replica may have taken over."""
        if self._may_be_replaced(index):
            raise KafkaError(ErrorCode.NOT_COORDINATOR, _DISCONNECTED)

    def _may_be_replaced(self, index: int) -> bool:
        if self._context.is_isolated(self._context.clock.monotonic()) and (state := self._states.get(index)):
            role = state.partition.role
            return isinstance(role, LeaderRole) and len(role.maximal) > 1
        return False

    def check_complete(self) -> None:
        """Raise COORDINATOR_LOAD_IN_PROGRESS while `indices` lacks a partition that is being restored."""
        if self._context.awaits_logs():
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, f"{self.topic} is being restored")

    def indices(self) -> list[int]:
        """The partitions that this broker coordinates or is loading."""
        return sorted(self._states)

    def partition_counts(self) -> dict[str, int]:
        """The number of partitions in each of Kafka's states of a coordinator."""
        loads = [state for state in self._states.values() if isinstance(state, _Loading)]
        failed = sum(load.failed for load in loads)
        return {"loading": len(loads) - failed, "active": len(self._states) - len(loads), "failed": failed}

    def shard(self, index: int) -> S | None:
        """A loaded shard, for reading only. Its latest changes may not be committed yet."""
        host = self._host(index)
        return host.shard if isinstance(host, ShardHost) else None

    def room(self, index: int) -> int:
        """Maximum bytes of records in one decision of a shard; see `size_of`."""
        return room_in(self._states[index].partition)

    def _current_host(self, index: int) -> ShardHost[S] | KafkaError:
        """Like `_host`, unless the shard's state may be outdated. The shard stays loaded."""
        if self._may_be_replaced(index):
            return KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, _DISCONNECTED)
        return self._host(index)

    def _host(self, index: int) -> ShardHost[S] | KafkaError:
        state = self._states.get(index)
        if isinstance(state, ShardHost):
            role = state.partition.role
            if isinstance(role, LeaderRole) and role.epoch == state.epoch:
                return state
            return KafkaError(ErrorCode.NOT_COORDINATOR)
        if state is None or state.failed:
            return KafkaError(ErrorCode.NOT_COORDINATOR)
        return KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)

    # -- roles ------------------------------------------------------------------------------------

    def reconcile(self) -> None:
        """Load newly led partitions and unload lost partitions. Call before publishing the role changes."""
        led = {partition.index: partition for partition in self._context.led()}
        for index, state in tuple(self._states.items()):
            partition = led.get(index)
            if partition is not state.partition or partition.leader_epoch != state.epoch:
                self._unload(index, state)
        for index, partition in led.items():
            if index not in self._states:
                self._begin(index, partition)

    def _begin(self, index: int, partition: LocalReplica, delay: float = 0.0) -> None:
        loading = _Loading(partition, partition.leader_epoch, delay=delay)
        self._states[index] = loading
        log = partition.log
        if log.start_offset == log.end_offset and log.busy_for_appends() is None:
            self._activate(loading, self._new_replay(loading))
        else:
            self._to_load.append(loading)
            self._wake.set()

    def _unload(self, index: int, state: _Loading | ShardHost[S]) -> None:
        del self._states[index]
        if isinstance(state, ShardHost):
            state.unload()
            self._observer.unloaded(index)

    def _new_replay(self, loading: _Loading) -> Replay[S]:
        return Replay(loading.partition, partial(self._make_shard, loading.partition.index, loading.epoch))

    def _activate(self, loading: _Loading, replay: Replay[S]) -> None:
        index = loading.partition.index
        shard = replay.shard
        clock = self._context.clock
        timeout = self._context.commit_timeout
        live = None if self._context.checkpoints is None else replay.live
        host = ShardHost(
            shard=shard,
            live=live,
            partition=loading.partition,
            clock=clock,
            commit_timeout=timeout,
            on_failed=self._failed,
            on_events=self._on_events,
        )
        self._states[index] = host
        shard.loaded(self._context.clock.monotonic(), self._context.clock.wall_ms())
        self._observer.loaded(index, shard)
        self._schedule_tick(host)

    def _failed(self, host: ShardHost[S], failure: KafkaError | StorageError) -> None:
        index = host.partition.index
        self._events.warning("append.failed", partition=index, reason=str(failure))
        if self._states.get(index) is host:
            self._unload(index, host)
            if leads_in(host.partition, host.epoch):
                # A loaded shard resumes its pending work at once, which would meet the full disk again.
                self._begin(index, host.partition, BACKOFF if isinstance(failure, StorageFullError) else 0.0)
        if isinstance(failure, StorageError) and not isinstance(failure, StorageFullError):
            self._context.on_failure(failure)

    # -- the tasks --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Load, tick and checkpoint shards until cancelled. Unexpected exceptions of a shard propagate."""
        async with asyncio.TaskGroup() as group:
            while True:
                self._wake.clear()
                waiting = self._to_load
                self._to_load = []
                for loading in waiting:
                    group.create_task(self._load(loading))
                while self._to_checkpoint:
                    group.create_task(self._checkpoint(self._to_checkpoint.pop()))
                self._wakes_at = FOREVER  # any deadline set meanwhile must wake `_pause`
                self._wakes_at = await self._tick()
                await self._pause()

    async def _pause(self) -> None:
        delay = max(self._wakes_at - self._context.clock.monotonic(), MIN_TICK_INTERVAL)
        loop = asyncio.get_running_loop()
        due = loop.time() + delay
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if delay == FOREVER else delay):
                await self._wake.wait()
        if grace := grace_for(due, loop.time()):  # the members' heartbeats may be unread
            await asyncio.sleep(grace)

    def _schedule_tick(self, host: ShardHost[S]) -> None:
        if host.shard.next_deadline() < self._wakes_at:
            self._wakes_at = -FOREVER  # one wake-up is enough until `run` continues
            self._wake.set()
        self._schedule_checkpoint(host)

    def _schedule_checkpoint(self, host: ShardHost[S]) -> None:
        policy = self._context.checkpoints
        if policy is None or host.live is None or not host.live.needs_checkpoint(policy.interval):
            return
        if host not in self._checkpointing and policy.is_enabled():
            self._checkpointing.add(host)
            self._to_checkpoint.append(host)
            self._wake.set()

    async def _checkpoint(self, host: ShardHost[S]) -> None:
        await write_checkpoint(host, self._context.clock)
        self._checkpointing.remove(host)
        self._schedule_checkpoint(host)

    async def _tick(self) -> float:
        """Tick the shards that are due; return the next deadline."""
        monotonic = self._context.clock.monotonic
        earliest = FOREVER
        pace = Pace(monotonic, WorkClass.CONTROL)
        for index, host in tuple(self._states.items()):
            if not isinstance(host, ShardHost) or self._states.get(index) is not host:
                continue
            now = monotonic()
            if max(host.shard.next_deadline(), host.paused_until) <= now:
                try:
                    host.tick(
                        partial(self._observer.committed, index), pace.turn_ends, self._context.is_date_held
                    )
                except KafkaError:
                    # Timers pause while the partition is unwritable: their effects could not be stored.
                    host.paused_until = now + BACKOFF
                self._schedule_checkpoint(host)
                await pace.pause()
            earliest = min(earliest, max(host.shard.next_deadline(), host.paused_until))
        return earliest

    async def _load(self, loading: _Loading) -> None:
        if loading.delay:
            await asyncio.sleep(loading.delay)
        # The replay must not miss the batches that a failed shard has left to a thread.
        partition = loading.partition
        while leads_in(partition, loading.epoch) and (busy := partition.log.busy_for_appends()) is not None:
            await until_ready(busy, partition)
        backoff = Backoff(BACKOFF, 60 * BACKOFF)
        while await self._load_once(loading):
            pause = backoff.next()  # a corrupt segment is about to be repaired
            await asyncio.sleep(pause)

    async def _load_once(self, loading: _Loading) -> bool:
        """Replay the log and start the shard; return True if the load must be retried."""
        partition = loading.partition
        index = loading.partition.index
        started = self._context.clock.monotonic()
        try:
            replay = self._new_replay(loading)
            if not await self._take_steps(loading, replay.steps()):
                return False
        except (KafkaError, StorageError) as failure:
            self._events.error("load.failed", partition=index, failure=str(failure))
            if isinstance(failure, StorageError):
                self._context.on_failure(failure)
            wanted = self._states.get(index) is loading
            again = wanted and partition.log.integrity.is_suspect
            if wanted and not again:
                self._states[index] = _Loading(partition, loading.epoch, failed=True)
            return again
        seconds = round(self._context.clock.monotonic() - started, 3)
        self._events.info("loaded", partition=index, epoch=loading.epoch, seconds=seconds)
        self.load_seconds[index] = seconds
        self._activate(loading, replay)
        return False

    async def _take_steps(self, loading: _Loading, steps: LogSteps[None]) -> bool:
        """Returns False if the leadership changed meanwhile: the log may have been truncated or closed."""
        partition = loading.partition

        def is_wanted() -> bool:
            return self._states.get(partition.index) is loading and leads_in(partition, loading.epoch)

        policy = LoadPolicy(self._context.clock)
        await policy.pace.next_turn()  # many loads begin in the same pass
        return await run_steps(take_while(steps, is_wanted), policy) is not None

    def close(self) -> None:
        """Unload all shards at shutdown."""
        for index, state in tuple(self._states.items()):
            self._unload(index, state)


def _refused(error: KafkaError) -> asyncio.Future[Any]:
    future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
    resolve(future, error)
    return future
