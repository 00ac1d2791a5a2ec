"""Runs long requests in steps, so that they do not block the event loop.

A handler that loops over a request's names, keys or partitions is a generator. It yields every few items and
returns the response. Short work finishes within the call. All longer work shares SLICE seconds in each pass
of the event loop, so other clients wait for one slice at most.

Partial responses take memory, so only a few requests run concurrently. Young requests, which have used little
time, have their own queue and do not wait behind old requests. A third queue holds the requests that arrived
in a crowded pass, until they have had their first AT_ONCE seconds.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Generator, Iterable
from itertools import islice
from typing import Any, Final, Protocol, TypeVar

import msgspec

T = TypeVar("T")
Item = TypeVar("Item")
Steps = Generator[None, None, T]

AT_ONCE: Final = 0.002
"""Seconds that a request may take before it has to wait for its turn."""
AT_ONCE_OF_MANY: Final = 0.0001
"""Replaces AT_ONCE when other requests in the same pass of the loop have taken SLICE seconds."""
NEGLIGIBLE: Final = 0.0002
"""Seconds of work that are not counted, which spares ordinary requests a further pass of the loop."""
SLICE: Final = 0.005
"""Seconds of the event loop that long requests take in each of its passes."""
CHUNK: Final = 128
"""Items in one step of work that takes microseconds for an item."""

YOUNG_FOR: Final = 0.05
"""Seconds of work after which a request moves to the queue of old requests."""
YOUNG_AT_ONCE: Final = 32
OLD_AT_ONCE: Final = 4
"""Maximum number of requests of each kind in progress at a time."""


def collect(items: Iterable[T]) -> Steps[list[T]]:
    """List a lazy iterable, one item in each step."""
    collected = []
    for item in items:
        collected.append(item)
        yield
    return collected


def collect_nested(items: Iterable[Steps[T]]) -> Steps[list[T]]:
    """Like `collect`, for items that take steps themselves."""
    collected = []
    for steps in items:
        collected.append((yield from steps))
        yield
    return collected


def in_chunks(work: Callable[[list[Item]], object], items: Iterable[Item]) -> Steps[None]:
    """Pass CHUNK items to `work` in each step."""
    rest = iter(items)
    while chunk := list(islice(rest, CHUNK)):
        work(chunk)
        yield


def clear_in_steps(items: list[Item]) -> Steps[None]:
    """Empty a list. Freeing a hundred thousand items at once would hold the event loop."""
    while items:
        del items[-CHUNK:]
        yield


class RequestOrigin(Protocol):
    """The connection of a request. Work for a closed connection is cancelled."""

    closed: bool


class _Long(msgspec.Struct, eq=False):
    """Work that needs more than its first piece, the future of its result, and the client that waits."""

    steps: Steps[Any]
    result: asyncio.Future[Any]
    client: RequestOrigin | None
    used: float = 0.0
    """Seconds of the event loop."""

    @property
    def is_wanted(self) -> bool:
        return not self.result.done() and (self.client is None or not self.client.closed)


class _Queue:
    """Queued work. The first `at_once` entries take turns, and the others wait."""

    def __init__(self, at_once: int) -> None:
        self._at_once = at_once
        self._begun: deque[_Long] = deque()
        self._others: deque[_Long] = deque()

    def __len__(self) -> int:
        return len(self._begun) + len(self._others)

    def add(self, work: _Long) -> None:
        """Append new work."""
        (self._begun if len(self._begun) < self._at_once else self._others).append(work)

    def add_again(self, work: _Long) -> None:
        """Put work back that has had its turn."""
        self._begun.append(work)

    def next(self) -> _Long | None:
        """Remove and return the next work. Abandoned work is dropped."""
        while self._begun:
            work = self._begun.popleft()
            if work.is_wanted:
                return work
            work.steps.close()
            work.result.cancel()
            self.fill()
        return None

    def fill(self) -> None:
        """Start waiting work after other work has left the queue."""
        if self._others and len(self._begun) < self._at_once:
            self._begun.append(self._others.popleft())

    def close(self) -> None:
        """Drop everything."""
        for work in (*self._begun, *self._others):
            work.steps.close()
            work.result.cancel()
        self._begun.clear()
        self._others.clear()


class Turns:
    """The long requests of one broker. `now` gives monotonic seconds, also within one pass of the loop."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._young = _Queue(YOUNG_AT_ONCE)
        self._old = _Queue(OLD_AT_ONCE)
        self._postponed = _Queue(1)
        self._queues = deque((self._young, self._old, self._postponed))
        self._spent = 0.0
        """Seconds that new requests have taken in this pass of the loop."""
        self._next_pass: asyncio.Handle | None = None

    def __len__(self) -> int:
        """Long requests that wait for their next turn."""
        return sum(map(len, self._queues))

    def begin(self, steps: Steps[T], client: RequestOrigin | None = None) -> T | asyncio.Future[T]:
        """Run the first step. Returns the result if the work is done, else a future.
        Exceptions of the steps propagate. If the connection of `client` closes, the work is abandoned and the
        future is cancelled.
        """
        began, is_crowded = self._now(), self._spent >= SLICE
        try:
            self._advance(steps, began + (AT_ONCE_OF_MANY if is_crowded else AT_ONCE))
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            if (took := self._now() - began) > NEGLIGIBLE:
                self._spent += took
                self._schedule()
        result: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        (self._postponed if is_crowded else self._young).add(_Long(steps, result, client))
        self._schedule()
        return result

    async def finish(self, steps: Steps[T], client: RequestOrigin | None = None) -> T:
        """Do all of the work, for callers that are coroutines anyway. See `begin`."""
        begun = self.begin(steps, client)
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

    def _advance(self, steps: Steps[Any], until: float) -> None:
        """Take steps until the given time. Raises StopIteration with the result at the end."""
        now = self._now
        next(steps)
        while now() < until:
            next(steps)

    def _schedule(self) -> None:
        if self._next_pass is None:
            self._next_pass = asyncio.get_running_loop().call_soon(self._pass)

    def _pass(self) -> None:
        """Give requests their turns for one slice. Each pass begins with the next queue."""
        self._next_pass = None
        self._spent = 0.0
        until = self._now() + SLICE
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

    def _take_turn(self, work: _Long, queue: _Queue, until: float) -> None:
        began = self._now()
        try:
            self._advance(work.steps, began + AT_ONCE if queue is self._postponed else until)
        except StopIteration as end:
            work.result.set_result(end.value)
        except Exception as error:  # noqa: BLE001 - whoever waits for the result judges it
            work.result.set_exception(error)
            del work.result  # avoids a cycle, as in `finish`
        else:
            work.used += self._now() - began
            following = self._young if work.used < YOUNG_FOR else self._old
            if following is queue:
                queue.add_again(work)
                return
            following.add(work)
        queue.fill()

    def close(self) -> None:
        """Cancel all remaining work."""
        if self._next_pass is not None:
            self._next_pass.cancel()
            self._next_pass = None
        for queue in self._queues:
            queue.close()
