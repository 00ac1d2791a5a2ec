"""Subjects a whole coroutine to the scheduler, without any change to the coroutine.

A request's coroutine runs outside the turn that has started it, and again after each `await`. The event loop
would resume the coroutines of a thousand requests in one pass. Here, each stretch between two waits is a step
of a lane: it runs at once if the pass has time, and otherwise waits for a turn.
"""

import asyncio
import types
from collections.abc import Awaitable, Callable, Generator
from contextlib import closing
from contextvars import ContextVar
from functools import partial
from typing import Any, cast

from kafkawire.steps import Done, advance, interrupt
from kraft.server.stepping.scheduler import Lane

_LANE = ContextVar[Lane | None]("lane", default=None)


async def run_in_lane[T](lane: Lane, work: Awaitable[T]) -> T:
    """Await `work` in the turns of `lane`. A cancellation or an awaited failure reaches it without delay."""
    _LANE.set(lane)
    try:
        return await (work if isinstance(work, asyncio.Future) else _take_steps(lane, work.__await__()))
    finally:
        del work  # a failed future and its traceback would form a cycle, and keep the request's buffer


async def run_in_parents_lane[Item, T](process: Callable[[Item], Awaitable[T]], item: Item) -> T:
    """Process an item in a task of its own, which shares the lane of the task that has created it, if any."""
    lane = _LANE.get()
    return await (process(item) if lane is None else run_in_lane(lane, process(item)))


@types.coroutine
def _take_steps[T](lane: Lane, steps: Generator[Any, None, T]) -> Generator[Any, None, T]:
    """Stand between a task and its coroutine, as `yield from steps` would."""
    awaited: list[object] = []
    failures: list[BaseException] = []  # both lists are emptied on use, to avoid cycles with a traceback
    with closing(steps):
        while True:
            try:
                if awaited:
                    yield awaited.pop()
                if not lane.has_time():
                    yield from lane.next_turn()
            except (Exception, asyncio.CancelledError) as failure:  # noqa: BLE001 - the coroutine gets it
                failures.append(failure)
            awaited.append(lane.run_now(partial(_resume, steps, failures)))
            if isinstance(awaited[0], Done):
                return cast("T", awaited[0].result)


def _resume(steps: Generator[Any, None, object], failures: list[BaseException], _until: float) -> object:
    """Run the coroutine until it waits again. Returns what it waits for, or `Done`."""
    return interrupt(steps, failures.pop()) if failures else advance(steps)
