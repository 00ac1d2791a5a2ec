"""Runs long requests in steps, so that they do not block the event loop.

A handler that loops over a request's names, keys or partitions is a generator. It yields every few items and
returns the response. Short work finishes within the call. Longer work gets its turns from the `scheduler`.

Partly built responses take memory, so only a few requests are worked on at a time. A request passes through
three stages, each with a lane of its own, so that a short request never waits behind long ones: new requests
have not had a whole turn yet, young requests have used little time, and old requests have used much.
Urgent requests have a first stage of their own, in which they do not wait behind records.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Protocol

import msgspec

from kafkawire.steps import Done, Steps, advance
from kraft.server.stepping.fair_shares import RequestQueue, WorkClass
from kraft.server.stepping.scheduler import Lane, Resumable
from kraft.server.stepping.steps import collect

YOUNG_FOR: Final = 0.05
"""The seconds of work after which a request counts as old."""
MAX_YOUNG: Final = 32
MAX_OLD: Final = 4
"""Maximum number of requests of each kind in progress at a time."""


class RequestOrigin(Protocol):
    """The connection of a request. Work for a closed connection is cancelled."""

    @property
    def closed(self) -> bool: ...

    @property
    def lane(self) -> Lane: ...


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


class _Stage:
    """Requests of a similar age. The first `concurrency` of them take turns, and the others wait."""

    def __init__(self, lane: Lane, concurrency: float) -> None:
        self.lane = lane
        self._free_places = concurrency
        self._waiting: deque[Resumable] = deque()

    def enter(self, work: Resumable) -> None:
        """Add a request."""
        if self._free_places:
            self._free_places -= 1
            self.lane.run_later(work)
        else:
            self._waiting.append(work)

    def leave(self) -> None:
        """Give a request's place to the next request."""
        self._free_places += 1
        if self._waiting:
            self.enter(self._waiting.popleft())


class Turns:
    """The long requests of one broker. `now` gives monotonic seconds, also within one pass of the loop."""

    def __init__(self, now: Callable[[], float], work_class: WorkClass = WorkClass.RESPONSES) -> None:
        self._now = now
        self.lane = Lane(work_class, now)
        """For the other work of started requests, which is no generator."""
        self._new = _Stage(Lane(work_class, now), math.inf)
        self._new_urgent = _Stage(Lane(work_class, now), math.inf)
        self._young = _Stage(Lane(work_class, now), MAX_YOUNG)
        self._old = _Stage(Lane(work_class, now), MAX_OLD)
        self._jobs: dict[_Job, None] = {}
        self.observers: list[Callable[[RequestOrigin, float], None]] = []
        """Get the payer and the seconds of each turn. Only a broker with request quotas has an observer."""

    def __len__(self) -> int:
        """Long requests that wait for their next turn."""
        return len(self._jobs)

    def begin[T](
        self, steps: Steps[T], client: RequestOrigin | None = None, *, payer: RequestOrigin | None = None
    ) -> T | asyncio.Future[T]:
        """Run the first turn. Returns the result if the work is done, else a future.

        Exceptions of the steps propagate. If the connection of `client` closes, the work is abandoned and the
        future is cancelled. The time counts against the request quota of `client`. Work that must outlive
        its client passes that connection as `payer` instead.
        """
        payer = client or payer
        began = self._now()
        lane = self._new.lane
        try:
            # Even without time, one step is taken: it completes most requests, and costs less than a queue.
            done = lane.run_now(partial(self._advance, steps)) if lane.has_time() else advance(steps)
            if done is not None:
                return done.result
        finally:
            if self.observers and payer is not None:
                self._notify_observers(payer, self._now() - began)
        job = _Job(steps, asyncio.get_running_loop().create_future(), client, payer)
        self._jobs[job] = None
        is_urgent = client is not None and client.lane.queue is RequestQueue.URGENT
        stage = self._new_urgent if is_urgent else self._new
        stage.enter(partial(self._take_turn, job, stage))
        return job.result

    async def finish[T](
        self, steps: Steps[T], client: RequestOrigin | None = None, *, payer: RequestOrigin | None = None
    ) -> T:
        """Do all of the work, for callers that are coroutines anyway. See `begin`."""
        begun = self.begin(steps, client, payer=payer)
        try:
            return await begun if isinstance(begun, asyncio.Future) else begun
        finally:
            del begun  # a failed future and its traceback would form a cycle, and keep the request's buffer

    async def each[Item, T](self, change: Callable[[Item], T], items: Iterable[Item]) -> list[T]:
        """Apply `change` to each item in steps. The work continues if the client disconnects."""
        return await self.collect(map(change, items))

    async def collect[T](self, items: Iterable[T]) -> list[T]:
        """List a lazy iterable in steps. The work continues if the client disconnects."""
        return await self.finish(collect(items))

    def _advance[T](self, steps: Steps[T], until: float) -> Done[T] | None:
        """Take at least one step, and more until the given time. Returns None if steps remain."""
        now = self._now
        done = advance(steps)
        while done is None and now() < until:
            done = advance(steps)
        return done

    def _take_turn(self, job: _Job, stage: _Stage, until: float) -> bool:
        """Work on a request. Returns whether the request has left its stage."""
        if not job.is_wanted:
            self._cancel(job)
        elif self._work_on(job, until):
            self._jobs.pop(job, None)
        else:
            following = self._young if job.used < YOUNG_FOR else self._old
            if following is stage:
                return False
            following.enter(partial(self._take_turn, job, following))
        stage.leave()
        return True

    def _work_on(self, job: _Job, until: float) -> bool:
        """Take a request's steps for one turn. Returns whether its future has an outcome."""
        began = self._now()
        try:
            done = self._advance(job.steps, until)
        except Exception as error:  # noqa: BLE001 - the caller gets the error through the future
            job.result.set_exception(error)
            del job.result  # avoids a cycle, as in `finish`
            return True
        finally:
            took = self._now() - began
            job.used += took
            if job.payer is not None:
                job.payer.lane.add_debt(took)
                self._notify_observers(job.payer, took)
        if done is not None:
            job.result.set_result(done.result)
        return done is not None

    def _notify_observers(self, payer: RequestOrigin, seconds: float) -> None:
        for observer in self.observers:
            observer(payer, seconds)

    def _cancel(self, job: _Job) -> None:
        self._jobs.pop(job, None)
        job.steps.close()
        job.result.cancel()

    def close(self) -> None:
        """Cancel all remaining work."""
        for job in tuple(self._jobs):
            self._cancel(job)
