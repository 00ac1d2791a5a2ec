"""Runs long requests in steps, so that they do not block the event loop.

A handler that loops over a request's names, keys or partitions is a generator. It yields every few items and
returns the response. Short work finishes within the call. All longer work shares PASS_BUDGET seconds in each
pass of the event loop, so other clients wait for that long at most.

Partial responses take memory, so only a few requests run concurrently. Young requests, which have used little
time, have their own queue and do not wait behind old requests. A third queue holds the requests that arrived
in a crowded pass, until they have had their first FIRST_TURN seconds.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, Protocol, TypeVar

import msgspec

from kafkawire.steps import Done, Steps, advance
from kraft.server.stepping.budgets import (
    CROWDED_FIRST_TURN,
    FIRST_TURN,
    NEGLIGIBLE,
    PASS_BUDGET,
    YOUNG_FOR,
)
from kraft.server.stepping.steps import collect

T = TypeVar("T")
Item = TypeVar("Item")


MAX_YOUNG: Final = 32
MAX_OLD: Final = 4
"""Maximum number of requests of each kind in progress at a time."""


class RequestOrigin(Protocol):
    """The connection of a request. Work for a closed connection is cancelled."""

    @property
    def closed(self) -> bool: ...


class _Job(msgspec.Struct, eq=False):
    """Work that needs more than its first turn, with the future of its result and the waiting client."""

    steps: Steps[Any]
    result: asyncio.Future[Any]
    client: RequestOrigin | None
    payer: RequestOrigin | None
    used: float = 0.0
    """Seconds that the job has run."""

    @property
    def is_wanted(self) -> bool:
        return not self.result.done() and (self.client is None or not self.client.closed)


class _Queue:
    """Queued work. The first `concurrency` entries take turns, and the others wait."""

    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self._running: deque[_Job] = deque()
        self._waiting: deque[_Job] = deque()

    def __len__(self) -> int:
        return len(self._running) + len(self._waiting)

    def add(self, work: _Job) -> None:
        """Append new work."""
        if len(self._running) < self._concurrency:
            self._running.append(work)
        else:
            self._waiting.append(work)

    def add_again(self, work: _Job) -> None:
        """Requeue work after its turn."""
        self._running.append(work)

    def next(self) -> _Job | None:
        """Remove and return the next work. Abandoned work is dropped."""
        while self._running:
            work = self._running.popleft()
            if work.is_wanted:
                return work
            work.steps.close()
            work.result.cancel()
            self.fill()
        return None

    def fill(self) -> None:
        """Start waiting work after other work has left the queue."""
        if self._waiting and len(self._running) < self._concurrency:
            self._running.append(self._waiting.popleft())

    def close(self) -> None:
        """Drop everything."""
        for work in (*self._running, *self._waiting):
            work.steps.close()
            work.result.cancel()
        self._running.clear()
        self._waiting.clear()


class Turns:
    """The long requests of one broker. `now` gives monotonic seconds, also within one pass of the loop."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._young = _Queue(MAX_YOUNG)
        self._old = _Queue(MAX_OLD)
        self._postponed = _Queue(1)
        self._queues = deque((self._young, self._old, self._postponed))
        self._spent = 0.0
        """Seconds that new requests have taken in this pass of the loop."""
        self._next_pass: asyncio.Handle | None = None
        self.observers: list[Callable[[RequestOrigin, float], None]] = []
        """Get the payer and the seconds of each turn. Only a broker with request quotas has an observer."""

    def __len__(self) -> int:
        """Long requests that wait for their next turn."""
        return sum(map(len, self._queues))

    def begin(
        self, steps: Steps[T], client: RequestOrigin | None = None, *, payer: RequestOrigin | None = None
    ) -> T | asyncio.Future[T]:
        """Run the first turn. Returns the result if the work is done, else a future.

        Exceptions of the steps propagate. If the connection of `client` closes, the work is abandoned and the
        future is cancelled. The time counts against the request quota of `client`. Work that must outlive
        its client passes that connection as `payer` instead.
        """
        payer = client or payer
        began = self._now()
        is_crowded = self._spent >= PASS_BUDGET
        try:
            done = self._advance(steps, began + (CROWDED_FIRST_TURN if is_crowded else FIRST_TURN))
            if done is not None:
                return done.result
        finally:
            took = self._now() - began
            if took > NEGLIGIBLE:
                self._spent += took
                self._schedule()
            if self.observers and payer is not None:
                for observer in self.observers:
                    observer(payer, took)
        result: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        queue = self._postponed if is_crowded else self._young
        queue.add(_Job(steps, result, client, payer))
        self._schedule()
        return result

    async def finish(
        self, steps: Steps[T], client: RequestOrigin | None = None, *, payer: RequestOrigin | None = None
    ) -> T:
        """Do all of the work, for callers that are coroutines anyway. See `begin`."""
        begun = self.begin(steps, client, payer=payer)
        try:
            return await begun if isinstance(begun, asyncio.Future) else begun
        finally:
            del begun  # a failed future and its traceback would form a cycle, and keep the request's buffer

    async def each(self, change: Callable[[Item], T], items: Iterable[Item]) -> list[T]:
        """Apply `change` to each item in steps. The work continues if the client disconnects."""
        return await self.collect(map(change, items))

    async def collect(self, items: Iterable[T]) -> list[T]:
        """List a lazy iterable in steps. The work continues if the client disconnects."""
        return await self.finish(collect(items))

    def _advance(self, steps: Steps[T], until: float) -> Done[T] | None:
        """Take at least one step, and more until the given time. Returns None if steps remain."""
        now = self._now
        done = advance(steps)
        while done is None and now() < until:
            done = advance(steps)
        return done

    def _schedule(self) -> None:
        if self._next_pass is None:
            self._next_pass = asyncio.get_running_loop().call_soon(self._pass)

    def _pass(self) -> None:
        """Give requests their turns for PASS_BUDGET seconds. Each pass begins with the next queue."""
        self._next_pass = None
        self._spent = 0.0
        until = self._now() + PASS_BUDGET
        for _ in range(len(self._queues)):
            self._queues.rotate(-1)
            if not self._serve(self._queues[-1], until):
                break
        if len(self):
            self._schedule()

    def _serve(self, queue: _Queue, until: float) -> bool:
        """Give turns to the requests of one queue. Returns whether time is left."""
        while (work := queue.next()) is not None:
            self._take_turn(work, queue, until)
            if self._now() >= until:
                return False
        return True

    def _take_turn(self, work: _Job, queue: _Queue, until: float) -> None:
        began = self._now()
        turn_ends = began + FIRST_TURN if queue is self._postponed else until
        try:
            done = self._advance(work.steps, turn_ends)
        except Exception as error:  # noqa: BLE001 - the caller gets the error through the future
            work.result.set_exception(error)
            del work.result  # avoids a cycle, as in `finish`
        else:
            if done is not None:
                work.result.set_result(done.result)
            else:
                work.used += self._now() - began
                following = self._young if work.used < YOUNG_FOR else self._old
                if following is queue:
                    queue.add_again(work)
                    return
                following.add(work)
        finally:
            if work.payer is not None:
                for observer in self.observers:
                    observer(work.payer, self._now() - began)
        queue.fill()

    def close(self) -> None:
        """Cancel all remaining work."""
        if self._next_pass is not None:
            self._next_pass.cancel()
            self._next_pass = None
        for queue in self._queues:
            queue.close()
