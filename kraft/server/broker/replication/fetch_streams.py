"""The two ends of a fetch stream, on a channel between brokers; see `replication.fetches.streams`.

A small exchange runs inside the callback that has read it: without a task, a future or a timer of its own.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable
from math import inf

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.server.broker.disks.disk_waits import DiskWaits
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.runner import StepPolicy, run_steps
from kraft.server.stepping.scheduler import Lane
from kraft.server.system.stall_grace import StallGrace
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerTimeout, ProtocolError
from kraft.server.transport.server.channel import ServedChannel
from kraft.server.transport.server.link import Link
from logstore.busy import Busy
from logstore.disk.storage import StorageError
from logstore.steps import LogSteps
from replication.fetches.fetch_messages import (
    MAX_REPLIES,
    ReplicaFetchReply,
    StreamFetch,
    decode_fetch,
    decode_reply,
    encode_fetch,
    encode_reply,
)
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.streams import ReplyStream

STREAM = "replica.stream"

_APPLIED = object()
"""Stands for the end of a reply's steps. `advance` would cost each small reply an exception."""
_SHORTEST_TIMER = 0.001
"""Seconds. uvloop rounds timers to milliseconds, and would run a shorter timer in every pass."""
BRIEF_WAIT = 0.05
"""Seconds for which one partition's roll or large append may hold up the other partitions of a stream."""


class FetchSettings(msgspec.Struct, frozen=True):
    """Times in seconds, sizes in bytes. `wait` is replica.fetch.wait.max.ms.

    `max_bytes` bounds the replies in flight, and `partition_bytes` one partition in a reply.
    """

    wait: float = 0.5
    max_bytes: int = 10 * 1024 * 1024
    partition_bytes: int = 1024 * 1024
    timeout: float = 5.0


class StreamSender:
    """Serves one follower's stream; a `ChannelReceiver`.

    `admit` is called for each fetch with the link and the time, and may raise KafkaError.
    """

    def __init__(
        self,
        channel: ServedChannel,
        stream: ReplyStream,
        clock: Clock,
        admit: Callable[[Link, float], None],
        on_storage_failure: Callable[[BaseException], None],
    ) -> None:
        self._channel = channel
        self._follower_id = channel.link.peer_id
        self._stream = stream
        self._monotonic = clock.monotonic
        self._lane = Lane(WorkClass.REPLICATION, clock.monotonic)
        self._admit = admit
        self._on_storage_failure = on_storage_failure
        self._loop = asyncio.get_running_loop()
        self._is_scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf

    def received(self, data: memoryview) -> None:
        """Take a fetch, and reply if a reply is due. Raises KafkaError, StorageError.

        A fetch never waits for a turn: it is the follower's sign of life, and releases waiting producers.
        """
        self._lane.run_now(lambda _: self._take_fetch(data))

    def _take_fetch(self, data: memoryview) -> None:
        request = decode_fetch(data)
        if request.replica_id != self._follower_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a replica fetch in another node's name")
        now = self._monotonic()
        self._admit(self._channel.link, now)
        was_scheduled = self._is_scheduled
        self._is_scheduled = True  # no wake-up is needed, since `_reply` follows anyway
        try:
            self._stream.receive(request, now).wake = self._wake
        finally:
            self._is_scheduled = was_scheduled
        self._reply(now)

    def resume(self) -> None:
        """Go on after the socket was full."""
        self._reply(self._monotonic())

    def closed(self) -> None:
        """Stop replying. The session stays until the follower starts the next one."""
        if self._timer is not None:
            self._timer.cancel()
        if self._stream.session is not None:
            self._stream.session.wake = None

    def _wake(self) -> None:
        # All appends of this pass of the loop share one reply.
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._woken)

    def _woken(self) -> None:
        self._is_scheduled = False
        self._reply_or_fail(self._monotonic())

    def _reply_or_fail(self, now: float) -> None:
        try:
            self._lane.run_now(lambda _: self._reply(now))
        except Exception as error:  # noqa: BLE001 - the root of a callback; the channel classifies the error
            self._channel.fail(error)

    def _reply(self, now: float) -> None:
        """Send at most one reply, and arrange the next attempt. Records are read at the socket's pace."""
        channel = self._channel
        stream = self._stream
        if channel.is_busy or channel.receiver is None:
            return
        try:
            collected = stream.next_reply(now, is_congested=self._lane.scheduler.is_congested)
            if collected is not None:
                reply, slices = collected
                channel.send(encode_reply(reply), slices)
        except StorageError as error:
            self._on_storage_failure(error)
            raise
        wake_at = stream.wake_at
        if wake_at <= now:
            self._wake()
        elif wake_at < self._timer_at:  # a timer that is too early stays, and is set again when it fires
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = wake_at
            self._timer = self._loop.call_later(wake_at - now, self._timer_fired)

    def _timer_fired(self) -> None:
        now = max(self._monotonic(), self._timer_at)  # uvloop's timers fire up to a millisecond early
        self._timer = None
        self._timer_at = inf
        self._reply_or_fail(now)


class StreamReceiver:
    """Copies from one leader over a stream.

    Small replies are applied and answered as they arrive. All other work goes to the task of `run`, which
    sleeps on `wake`. `next_fetch` builds a fetch from the time, and from whether the last reply was empty.
    `compare` compares the logs that a fetch names for the first time, and returns the fetch to send.
    """

    def __init__(
        self,
        fetcher: ReplicaFetcher,
        wake: asyncio.Event,
        clock: Clock,
        next_fetch: Callable[[float, bool], StreamFetch],
        compare: Callable[[StreamFetch], Awaitable[StreamFetch]],
        waits: DiskWaits,
    ) -> None:
        self._waits = waits
        self._behind = waits.behind
        self._fetcher = fetcher
        self._wake = wake
        self._clock = clock
        self._lane = Lane(WorkClass.REPLICATION, clock.monotonic)
        self._pace = Pace(clock.monotonic, WorkClass.REPLICATION)
        self._next_fetch = next_fetch
        self._compare = compare
        self._is_idle = False
        """Whether the task has nothing to do. Otherwise replies queue, and so keep their order."""
        self._replies: deque[tuple[ReplicaFetchReply, LogSteps[None]]] = deque()
        self._uncompared: StreamFetch | None = None
        self._failure: Exception | None = None
        self._was_empty = False
        self._reply_due = inf
        """The time at which the fetches since the last reply time out."""
        self._sleeps_until = -inf
        self._stall_grace = StallGrace()

    async def run(self, peer: Peer, settings: FetchSettings) -> None:
        """Copy until the stream fails. Raises PeerError, KafkaError, StorageError.

        A message may list all partitions, so no variable of this long-lived coroutine holds one.
        """
        self._settings = settings
        self._channel = peer.open_channel(STREAM, self._received, self._failed)
        try:
            while self._failure is None:
                if self._uncompared is not None:
                    await self._compare_and_send(self._uncompared)
                elif self._replies:
                    await self._apply(*self._replies.popleft())
                elif self._fetcher.has_changes and self._fetcher.may_fetch:
                    self._fetch(self._clock.monotonic())
                    await asyncio.sleep(0)
                else:
                    await self._sleep(settings.wait + settings.timeout)
            raise self._failure
        finally:
            self._is_idle = False
            self._channel.close()

    async def _compare_and_send(self, request: StreamFetch) -> None:
        request = await self._compare(request)
        self._uncompared = None
        self._send(request, self._clock.monotonic())

    async def _apply(self, reply: ReplicaFetchReply, steps: LogSteps[None]) -> None:
        await self._wait_for_disks(reply)
        await self._pace.pause()
        await run_steps(steps, _Applying(self._pace))
        self._fetch(self._clock.monotonic())

    async def _wait_for_disks(self, reply: ReplicaFetchReply) -> None:
        """Slow down while a disk writes back more slowly than records arrive."""
        size = sum(fetched.size for fetched in reply.partitions) if self._behind else 0
        wait = self._waits.charge(self, size) if size else None
        if wait is not None:
            await wait

    async def _sleep(self, timeout: float) -> None:
        """Wait for work. Raises PeerTimeout if a reply is overdue. `timeout` is that of a usual fetch."""
        now = self._clock.monotonic()
        due = self._reply_due
        if now >= due and not self._stall_grace.postpones(due, now):
            if not self._channel.has_progressed():
                raise PeerTimeout(f"node {self._fetcher.leader_id} did not answer a fetch within {timeout} s")
            self._reply_due = now + timeout
        self._wake.clear()
        self._is_idle = True
        times_out_at = now + timeout if self._reply_due == inf else self._reply_due
        self._sleeps_until = times_out_at
        left = max(max(times_out_at, self._stall_grace.ends) - now, _SHORTEST_TIMER)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(left if self._fetcher.partitions else None):
                await self._wake.wait()
        self._is_idle = False

    def _received(self, data: memoryview) -> None:
        now = self._clock.monotonic()
        self._reply_due = inf
        try:
            reply, records = decode_reply(data)
            self._was_empty = not reply.partitions
            steps = self._fetcher.apply_steps(reply, records, now)
            # A reply without slow work takes no step, and is then applied here. Otherwise the first step is
            # only a pause, and the task takes the others.
            may_apply_here = self._is_idle and not self._behind
            if may_apply_here and self._lane.try_now(lambda _: next(steps, _APPLIED) is _APPLIED):
                self._fetch(now)
            elif len(self._replies) < MAX_REPLIES:
                self._replies.append((reply, steps))
                self._wake_task()
            else:
                self._failed(ProtocolError(f"more than {MAX_REPLIES} replies in flight"))
        except Exception as error:  # noqa: BLE001 - `run` raises it
            self._failed(error)

    def _failed(self, error: Exception) -> None:
        self._failure = self._failure or error
        self._wake_task()

    def _wake_task(self) -> None:
        self._is_idle = False
        self._wake.set()

    def _fetch(self, now: float) -> None:
        fetcher = self._fetcher
        if not fetcher.partitions and not fetcher.has_changes:
            return
        request = self._next_fetch(now, self._was_empty)
        if fetcher.uncompared:  # only logs of an earlier process
            self._uncompared = request
            self._wake_task()
        else:
            self._send(request, now)

    def _send(self, request: StreamFetch, now: float) -> None:
        self._channel.send(encode_fetch(request))
        settings = self._settings
        due = now + (max(request.wait_ms / 1000, settings.wait) + settings.timeout)
        if due < self._reply_due:
            self._reply_due = due
            if self._is_idle and due < self._sleeps_until:  # a rest has ended
                self._wake_task()


class _Applying(StepPolicy):
    """Applies one reply in the turns of `pace`. Waits only briefly for a busy log."""

    def __init__(self, pace: Pace) -> None:
        self._pace = pace

    async def pause(self) -> None:
        await self._pace.pause()

    async def wait_for_log(self, step: Busy) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(BRIEF_WAIT):
                await super().wait_for_log(step)
        await self.pause()
