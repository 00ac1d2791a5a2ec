"""Sends the batches of a producer's lanes. Timers, tasks and requests are shared, and a lane has none.

One timer ends the linger of all lanes. The batches that are due for one broker in a pass of the loop leave in
one request. Lanes that lack a producer id, a leader or a connection, or that must pause after a failure,
are *held* together by one task. When the task ends, its lanes are due again.
"""

import asyncio
import math
from collections import defaultdict, deque
from collections.abc import Callable, Coroutine, Iterable
from functools import partial
from operator import itemgetter
from typing import Any, Final, Protocol

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import ProducePartition, ProduceRequest, ProduceResult
from kraft.client.cluster import ClusterClient, Leader
from kraft.client.connections import CONNECTION_FAILURES, Connection, DisconnectedError
from kraft.client.errors import closed
from kraft.client.producing.batches import Producer
from kraft.client.producing.context import LaneContext

_PART_OVERHEAD: Final = 16
"""Upper bound of a partition's bytes in a request, besides its batch and its topic's name."""

_TURN: Final = 0.004
"""Seconds for which a sender that never awaits anything else may delay the linger timer."""

Cause = ErrorCode | OSError
"""The reason for a retry."""


class Lane(Protocol):
    """The dispatcher's view of a lane. `lanes.Lane` describes each member."""

    topic: str
    partition: int
    in_flight: deque[Wait]
    holder: asyncio.Task[None] | Wait | None

    @property
    def is_empty(self) -> bool: ...
    @property
    def may_send(self) -> bool: ...
    @property
    def deadline(self) -> float: ...
    @property
    def has_new_leader(self) -> bool: ...
    @property
    def doubts_leader(self) -> bool: ...
    @property
    def is_gone(self) -> bool: ...
    def hurry(self) -> None: ...
    def prepare(self, now: float) -> bool: ...
    def identify(self, identity: Producer, now: float) -> None: ...
    def choose_leader(self) -> Leader | None: ...
    def next_batch(self) -> bytes | None: ...
    def note_sent(self, request: Wait) -> None: ...
    def note_progress(self, moment: float) -> None: ...
    def take_result(self, result: ProduceResult, now: float) -> ErrorCode | None: ...
    def pause_for_retry(self, cause: Cause, now: float) -> float: ...
    def pause_for_leader(self, cause: Cause, now: float) -> float: ...
    def time_out(self) -> None: ...
    def give_up(self, failure: BaseException) -> None: ...
    def stop(self, error: KafkaError) -> None: ...


class Wait:
    """The wait of some lanes on one connection: for the response to their request, or for a vacancy."""

    __slots__ = ("began", "connection", "lanes", "looked_at")

    def __init__(self, connection: Connection, lanes: list[Lane], now: float) -> None:
        self.connection = connection
        self.lanes = lanes
        self.began = now
        self.looked_at = now


class Dispatcher[L: Lane]:
    """The shell around the lanes of one producer. Dicts serve as ordered sets, so that simulations repeat."""

    def __init__(self, context: LaneContext) -> None:
        self.context = context
        self.active: dict[L, None] = {}
        """The lanes that have batches, or a failure that is not reported yet."""
        self.lingering: dict[Lane, None] = {}
        """The lanes that the running linger timer will hurry."""
        self.linger_timer: asyncio.Handle | None = None
        self.loop: asyncio.AbstractEventLoop | None = None
        """The loop of the linger timer, for other threads."""
        self._linger_ends = math.inf
        self._due: dict[Lane, None] = {}
        self._waits: dict[Wait, None] = {}
        self._stall_timer: asyncio.TimerHandle | None = None
        self._stall_check: asyncio.Task[None] | None = None
        self._tasks: dict[asyncio.Task[None], None] = {}

    @property
    def is_linger_overdue(self) -> bool:
        """Whether a sender has kept the event loop from the linger timer for a whole turn."""
        return asyncio.get_running_loop().time() > self._linger_ends + _TURN

    def linger(self, lane: Lane) -> None:
        """Hurry a lane within the linger time."""
        self.lingering[lane] = None
        if self.linger_timer is None:
            loop = asyncio.get_running_loop()
            linger = self.context.options.linger
            self.loop = loop
            self._linger_ends = loop.time() + linger
            self.linger_timer = (
                loop.call_later(linger, self._end_linger) if linger else loop.call_soon(self._end_linger)
            )

    def _end_linger(self) -> None:
        lanes = self.lingering
        self.lingering = {}
        self.linger_timer = None
        self._linger_ends = math.inf
        for lane in lanes:
            lane.hurry()
        self._dispatch()

    def offer(self, lane: Lane) -> None:
        """Look at a lane in the loop's next pass."""
        if not self._due:
            asyncio.get_running_loop().call_soon(self._dispatch)
        self._due[lane] = None

    def reset(self) -> list[asyncio.Task[None]]:
        """Cancel all timers and tasks, after the lanes have stopped. Returns the tasks."""
        for timer in filter(None, (self.linger_timer, self._stall_timer)):
            timer.cancel()
        self.linger_timer = None
        self.lingering = {}
        self._linger_ends = math.inf
        self._stall_timer = None
        self._waits = {}
        for task in self._tasks:
            task.cancel()
        return list(self._tasks)

    # -- requests ---------------------------------------------------------------------------------

    def _dispatch(self) -> None:
        lanes = self._due
        self._due = {}
        cluster = self.context.cluster
        now = asyncio.get_running_loop().time()
        anonymous: list[Lane] = []
        leaderless: list[Lane] = []
        by_leader: dict[int, list[Lane]] = defaultdict(list)
        by_connection: dict[Connection, list[Lane]] = defaultdict(list)
        for lane in lanes:
            if not lane.may_send:
                continue
            if lane.in_flight:  # responses are in order only on one connection
                by_connection[lane.in_flight[0].connection].append(lane)
            elif not lane.prepare(now):
                if not lane.is_empty:
                    anonymous.append(lane)
            elif (leader := lane.choose_leader()) is None:
                leaderless.append(lane)
            else:
                by_leader[leader.node_id].append(lane)
        if anonymous:
            self._hold(anonymous, self._identify)
        if leaderless:
            self._hold(leaderless, partial(self._find_leaders, 0.0))
        for node_id, led in by_leader.items():
            if (connection := cluster.connected(node_id)) is None:
                self._hold(led, partial(self._connect, node_id))
            else:
                by_connection[connection] += led
        for connection, ready in by_connection.items():
            self._send_all(connection, ready, now)

    def _send_all(self, connection: Connection, lanes: list[Lane], now: float) -> None:
        """A request has at most one batch of each lane, and only a single batch may exceed `request_size`."""
        limit = self.context.options.request_size
        while lanes:
            if connection.is_crowded:
                self._await_vacancy(connection, [lane for lane in lanes if not lane.in_flight], now)
                return
            taken: list[Lane] = []
            parts: list[ProducePartition] = []
            size = 0
            position = 0
            for lane in lanes:
                if (batch := lane.next_batch()) is not None:
                    size += len(batch) + len(lane.topic) + _PART_OVERHEAD
                    if size > limit and parts:
                        break
                    taken.append(lane)
                    parts.append(ProducePartition(lane.topic, lane.partition, memoryview(batch)))
                position += 1
            if parts:
                self._send(Wait(connection, taken, now), parts)
            lanes = lanes[position:] + [lane for lane in taken if lane.may_send]

    def _send(self, wait: Wait, parts: list[ProducePartition]) -> None:
        context = self.context
        parts.sort(key=itemgetter(0))
        timeout_ms = int(context.cluster.options.request_timeout * 1000)
        request = ProduceRequest(context.transactional_id, -1, timeout_ms, parts)
        try:
            if context.check_send is not None:
                context.check_send()
            for lane in wait.lanes:
                lane.note_sent(wait)
            response = wait.connection.send(ApiKey.PRODUCE, request, context.newest)
        except Exception as failure:  # noqa: BLE001 - the root of a request, whose senders get the failure
            self._fail(wait.lanes, failure)
        else:
            self._watch(wait)
            response.add_done_callback(partial(self._take_response, wait))

    def _take_response(self, wait: Wait, response: asyncio.Future[Any]) -> None:
        self._waits.pop(wait, None)
        if (failure := response.exception()) is not None:
            self._fail(_waiting(wait), failure)
            return
        now = response.get_loop().time()
        results = {result[:2]: result for result in response.result().results}
        retries: dict[Cause, list[Lane]] = defaultdict(list)
        for lane in wait.lanes:
            if not lane.in_flight or lane.in_flight[0] is not wait:  # the lane has given up the request
                continue
            if (result := results.get((lane.topic, lane.partition))) is None:
                retries[ErrorCode.NETWORK_EXCEPTION].append(lane)
            elif (cause := lane.take_result(result, now)) is not None:
                retries[cause].append(lane)
        for reason, lanes in retries.items():
            self._retry(lanes, reason)

    def _await_vacancy(self, connection: Connection, lanes: list[Lane], now: float) -> None:
        if lanes:
            self._watch(wait := Wait(connection, lanes, now))
            for lane in lanes:
                lane.holder = wait
            connection.vacancy().add_done_callback(partial(self._take_vacancy, wait))

    def _take_vacancy(self, wait: Wait, _: object) -> None:
        self._waits.pop(wait, None)
        lanes = _waiting(wait)
        if not wait.connection.is_open:
            self._retry(lanes, DisconnectedError("the connection is closed"))
            return
        for lane in lanes:
            lane.holder = None
            self.offer(lane)

    # -- held lanes -------------------------------------------------------------------------------

    def _hold(self, lanes: list[Lane], work: Callable[[_Held], Coroutine[Any, Any, None]]) -> None:
        held = _Held(lanes)
        task = self._spawn(work(held))
        held.task = task
        for lane in lanes:
            lane.holder = task
        task.add_done_callback(partial(self._release, held))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def _release(self, held: _Held, task: asyncio.Task[None]) -> None:
        """Isolating lanes outlive a cancellation: many programs cancel all tasks before they flush."""
        if not task.cancelled() and (failure := task.exception()) is not None:
            self._fail(held.lanes, failure)
        for lane in held.lanes:
            lane.holder = None
            if task.cancelled() and not self.context.isolating:
                lane.stop(closed())
            else:
                self.offer(lane)

    async def _identify(self, held: _Held) -> None:
        identity = await self.context.identity()
        for lane in held.lanes:
            lane.identify(identity, asyncio.get_running_loop().time())

    async def _connect(self, node_id: int, held: _Held) -> None:
        connection = await self.context.cluster.connection(node_id)
        for lane in (lanes := held.lanes):
            lane.holder = None
        self._send_all(
            connection, [lane for lane in lanes if lane.may_send], asyncio.get_running_loop().time()
        )

    async def _find_leaders(self, pause: float, held: _Held) -> None:
        """Pause, and look up the leaders if the known leader of a lane is missing or has failed."""
        cluster = self.context.cluster
        clock = asyncio.get_running_loop().time
        await asyncio.sleep(pause)
        cause: Cause | None = None
        if doubting := [lane for lane in held.lanes if lane.doubts_leader]:
            try:
                async with asyncio.timeout_at(min(lane.deadline for lane in doubting)):
                    await cluster.refresh(lane.topic for lane in doubting)
            except CONNECTION_FAILURES as failure:
                cause = failure
        now = clock()
        pauses = defaultdict(list)
        for lane in held.lanes:
            if lane.is_gone:
                reason = f"{lane.topic} was recreated without partition {lane.partition}"
                lane.give_up(KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, reason))
            elif now >= lane.deadline:
                lane.time_out()
            elif cause is not None or cluster.known_leader(lane.topic, lane.partition) is None:
                pauses[lane.pause_for_leader(cause or ErrorCode.LEADER_NOT_AVAILABLE, now)].append(lane)
        for seconds, lanes in pauses.items():
            self._hold(lanes, partial(self._find_leaders, seconds))

    def _fail(self, lanes: list[Lane], failure: BaseException) -> None:
        """Retry after a failure of the connection. Any other failure fails the lanes' batches."""
        if isinstance(failure, CONNECTION_FAILURES):
            self._retry(lanes, failure)
        else:
            for lane in lanes:
                lane.give_up(failure)

    def _retry(self, lanes: Iterable[Lane], cause: Cause) -> None:
        """Lanes that have failed equally often get the same pause, and so stay together."""
        now = asyncio.get_running_loop().time()
        pauses = defaultdict(list)
        for lane in lanes:
            pauses[lane.pause_for_retry(cause, now)].append(lane)
        for seconds, group in pauses.items():
            self._hold(group, partial(self._find_leaders, seconds))

    # -- stalls -----------------------------------------------------------------------------------

    def _watch(self, wait: Wait) -> None:
        self._waits[wait] = None
        if self._stall_timer is None:
            self._look_at(wait.began + self.context.options.stall_check)

    def _look_at(self, moment: float) -> None:
        self._stall_timer = asyncio.get_running_loop().call_at(moment, self._look_for_stalls, moment)

    def _look_for_stalls(self, moment: float) -> None:
        """A paused broker keeps its connections open, so a long wait is the only sign of it."""
        now = max(moment, asyncio.get_running_loop().time())
        pause = self.context.options.stall_check
        self._stall_timer = None
        stalled = []
        for wait in [wait for wait in self._waits if wait.looked_at + pause <= now]:
            wait.looked_at = now
            connection = wait.connection
            lanes = _waiting(wait)
            for lane in lanes:  # a throttled connection makes progress, at the pace of its quota
                lane.note_progress(min(now, connection.throttled_until))
            # On a slow network, a request may wait long behind earlier requests.
            due = max(wait.began, connection.answered_at, connection.throttled_until)
            if not lanes:
                del self._waits[wait]
            elif now > due + self.context.cluster.options.request_timeout:
                connection.close()
                self._retry(lanes, ErrorCode.REQUEST_TIMED_OUT)
            else:
                stalled.append(wait)
        if stalled and (self._stall_check is None or self._stall_check.done()):
            self._stall_check = self._spawn(self._check_leaders(stalled))
        if self._waits:
            self._look_at(min(wait.looked_at for wait in self._waits) + pause)

    async def _check_leaders(self, stalled: list[Wait]) -> None:
        """End the waits of the lanes that have a new leader, or whose time is over."""
        cluster = self.context.cluster
        await refresh_if_possible(cluster, *{lane.topic for wait in stalled for lane in wait.lanes})
        now = asyncio.get_running_loop().time()
        for wait in list(self._waits):
            if wait.looked_at > wait.began:
                ended = [lane for lane in _waiting(wait) if lane.has_new_leader or now > lane.deadline]
                self._retry(ended, ErrorCode.REQUEST_TIMED_OUT)


class _Held:
    """The lanes of a task. A lane leaves when it fails, or when another task takes it over."""

    def __init__(self, lanes: list[Lane]) -> None:
        self.task: asyncio.Task[None] | None = None
        self._lanes = lanes

    @property
    def lanes(self) -> list[Lane]:
        return [lane for lane in self._lanes if lane.holder is self.task]


def _waiting(wait: Wait) -> list[Lane]:
    return [lane for lane in wait.lanes if lane.holder is wait or wait in lane.in_flight]


async def refresh_if_possible(cluster: ClusterClient, topic: str, *more: str) -> None:
    """Refresh the metadata, or keep the cached metadata if no broker responds."""
    try:
        await cluster.refresh([topic, *more])
    except (KafkaError, *CONNECTION_FAILURES):
        return
