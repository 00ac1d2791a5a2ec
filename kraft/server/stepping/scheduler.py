"""The one scheduler of an event loop. It bounds the work of each pass, in the order of `fair_shares`.

Other modules use it through a `Lane`. docs/design/scheduling.md has the design.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import cached_property, partial
from typing import NamedTuple
from weakref import WeakKeyDictionary

from kraft.server.stepping.fair_shares import MAX_WEIGHT, Account, FairShares, RequestQueue, WorkClass

PASS_BUDGET = 0.005
"""Seconds of one pass for all work that arrives, and again for all work that waits."""
TURN = 0.002
"""Seconds after which a piece of work gives way to the next."""

Resumable = Callable[[float], bool]
"""Takes at least one step, and more until the given time. Returns whether the work is complete."""


class ClassUsage(NamedTuple):
    """What a class has used since the start, and what waits now. Times are seconds of wall time."""

    busy: float
    queued_turns: int
    waited: float
    """The total wait of the queued turns."""
    waiting_lanes: int
    longest_wait: float


class Scheduler:
    """The budget and the queues that all lanes of one event loop share."""

    def __init__(self) -> None:
        self.shares = FairShares[Lane]()
        self.busy = dict.fromkeys(WorkClass, 0.0)
        self.spent = 0.0
        """Seconds that arriving work has taken since its allowance was renewed."""
        self.is_congested = False
        """Whether the last pass could not serve all waiting connections. New requests must then queue too."""
        self.turn_ends: float | None = None
        """The end of the running turn. Work that this turn starts is a part of it."""
        self._is_pass_scheduled = False
        self._has_waiting_lanes = False

    @staticmethod
    def current() -> Scheduler:
        """The scheduler of the running event loop."""
        loop = asyncio.get_running_loop()
        scheduler = _SCHEDULERS.get(loop)
        if scheduler is None:
            scheduler = Scheduler()
            _SCHEDULERS[loop] = scheduler
        return scheduler

    def usage(self) -> dict[WorkClass, ClassUsage]:
        """The figures for metrics."""
        now = asyncio.get_running_loop().time()
        return {
            work_class: ClassUsage(
                self.busy[work_class], queue.turns, queue.waited, len(queue), queue.longest_wait(now)
            )
            for work_class, queue in self.shares.queues.items()
        }

    def enqueue(self, lane: Lane) -> None:
        """Let a lane wait for a turn."""
        lane.enqueued_at = lane.now()
        self.shares.add(lane, asyncio.get_running_loop().time())
        self._has_waiting_lanes = True
        self.schedule_pass()

    def schedule_pass(self) -> None:
        """Serve the queues, and renew the allowance, in the next pass of the event loop."""
        if not self._is_pass_scheduled:
            self._is_pass_scheduled = True
            asyncio.get_running_loop().call_soon(self._serve_queues)

    def charge(self, lane: Lane, seconds: float) -> None:
        """Count a turn that was waited for."""
        self.busy[lane.work_class] += seconds
        self.shares.charge(lane, seconds)

    def _serve_queues(self) -> None:
        if not self._has_waiting_lanes:
            self.spent = 0.0
            self._is_pass_scheduled = False
            return
        now = asyncio.get_running_loop().time()
        left = PASS_BUDGET
        unfinished: list[tuple[Lane, Resumable]] = []
        try:
            while (lane := self.shares.pop(now)) is not None:
                left -= lane.take_turn(unfinished)
                if left <= 0:
                    break
        finally:  # if some work has raised, the other lanes must go on
            self.spent = 0.0
            self._is_pass_scheduled = False
            self.is_congested = bool(self.shares.queues[WorkClass.REQUESTS])
            self._has_waiting_lanes = any(self.shares.queues.values())
            if self._has_waiting_lanes:
                self.schedule_pass()
            for owner, work in unfinished:
                owner.run_later(work)


_SCHEDULERS = WeakKeyDictionary[asyncio.AbstractEventLoop, Scheduler]()


def turn_length(lane: Account, waited: float) -> float:
    """The seconds of a lane's next turn.

    A background job gets at most one turn in each pass. To keep its share when the passes grow, its turns
    grow with the seconds that it has `waited`. On an idle loop, short turns give the job all the time, and
    hardly delay a request that arrives.
    """
    if lane.work_class is not WorkClass.BACKGROUND:
        return TURN
    return max(TURN / 4, min(waited * lane.weight / MAX_WEIGHT, PASS_BUDGET))


class Lane(Account):
    """The work of one client or job, which waits in the order of arrival. `now` gives monotonic seconds."""

    def __init__(
        self, work_class: WorkClass, now: Callable[[], float], queue: RequestQueue | None = None
    ) -> None:
        super().__init__(work_class)
        self.queue = queue
        self.now = now
        self.waiting: deque[Resumable | asyncio.Future[float]] = deque()
        """Work, and the futures of coroutines. The lane waits for a turn exactly while this has entries."""
        self.enqueued_at = 0.0
        self._is_in_turn = False
        self._resumed_at = 0.0

    @cached_property
    def scheduler(self) -> Scheduler:
        """The scheduler of the event loop in which the lane is first used."""
        return Scheduler.current()

    def waited(self, now: float) -> float:
        """The seconds since the running turn was asked for; 0 in a turn that had no wait."""
        return now - self.enqueued_at if self._is_in_turn else 0.0

    def has_time(self) -> bool:
        """Whether new work of this lane may run at once."""
        scheduler = self.scheduler
        if scheduler.turn_ends is not None:
            return self.now() < scheduler.turn_ends
        if scheduler.is_congested and self.work_class is WorkClass.REQUESTS:
            return False
        return scheduler.spent < PASS_BUDGET

    def run_now[T](self, work: Callable[[float], T]) -> T:
        """Give work one turn at once, and count it against the allowance. Returns its result.

        Renewing the allowance costs a pass of the loop. That is put off until a whole turn has been spent, so
        that most small requests need no further pass.
        """
        scheduler = self.scheduler
        if scheduler.turn_ends is not None:
            return work(scheduler.turn_ends)
        began = self.now()
        scheduler.turn_ends = began + TURN
        try:
            return work(scheduler.turn_ends)
        finally:
            took = self.now() - began
            scheduler.turn_ends = None
            scheduler.busy[self.work_class] += took
            scheduler.spent += took
            if scheduler.spent >= TURN:
                scheduler.schedule_pass()

    def try_now(self, work: Resumable) -> bool:
        """Give work one turn if there is time. Returns whether the work is complete."""
        return self.has_time() and self.run_now(work)

    def run_later(self, work: Resumable | asyncio.Future[float]) -> None:
        """Queue work, and give it turns until it is complete. The work should not raise."""
        if not self.waiting and not self._is_in_turn:
            self.scheduler.enqueue(self)
        self.waiting.append(work)

    def run(self, work: Resumable) -> None:
        """Complete work, and begin at once if there is time."""
        if not self.try_now(work):
            self.run_later(work)

    def call(self, step: Callable[[], object]) -> None:
        """Take a single step, at once if there is time and no earlier step waits."""
        work = partial(single_step, step)
        if self.waiting or not self.try_now(work):
            self.run_later(work)

    def next_turn(self) -> asyncio.Future[float]:
        """A future with the length of a turn. A coroutine that awaits it may then work for that long."""
        granted: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        self.run_later(granted)
        return granted

    def add_debt(self, seconds: float) -> None:
        """Count work that another lane has done on this connection's behalf, while connections compete."""
        if self.scheduler.is_congested:
            self.scheduler.shares.queues[self.work_class].charge(self, seconds)

    def take_turn(self, unfinished: list[tuple[Lane, Resumable]]) -> float:
        """Serve the first entry, for the scheduler. Returns the seconds that count against the pass."""
        scheduler = self.scheduler
        work = self.waiting.popleft()
        began = self.now()
        length = turn_length(self, began - self.enqueued_at)
        self._is_in_turn = True
        scheduler.turn_ends = began + length
        try:
            if isinstance(work, asyncio.Future):
                return self._resume(work, length)
            if not work(began + length):
                unfinished.append((self, work))
            took = self.now() - began
            scheduler.charge(self, took)
            return took
        finally:
            self._is_in_turn = False
            scheduler.turn_ends = None
            if self.waiting:
                scheduler.enqueue(self)

    def _resume(self, granted: asyncio.Future[float], length: float) -> float:
        """Wake a coroutine, and reserve its whole turn.

        The coroutine runs in a later callback. Callbacks run in order, so the two around it measure its turn.
        """
        if granted.cancelled():
            return 0.0
        loop = granted.get_loop()
        loop.call_soon(self._begin_measuring)
        granted.set_result(length)
        loop.call_soon(self._end_measuring)
        return length

    def _begin_measuring(self) -> None:
        self._resumed_at = self.now()
        self.scheduler.turn_ends = self._resumed_at + TURN

    def _end_measuring(self) -> None:
        self.scheduler.turn_ends = None
        self.scheduler.charge(self, self.now() - self._resumed_at)


def single_step(step: Callable[[], object], _until: float) -> bool:
    """A function as `Resumable`, by way of `partial`."""
    step()
    return True
