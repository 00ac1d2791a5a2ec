"""Limits the time that decisions take from one pass of the event loop.

One step is short, but the steps of a hundred concurrent commands together would cost the quorum its leader.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from kafkawire.steps import Steps, advance
from kraft.server.stepping.budgets import PASS_BUDGET

T = TypeVar("T")


class StepQueue:
    """Runs steps in the order of their arrival. Steps must not raise."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._waiting: deque[Callable[[], None]] = deque()
        self._deadline: float | None = None
        """The end of this turn's budget; None until the turn's first step."""

    def __len__(self) -> int:
        return len(self._waiting)

    def run(self, step: Callable[[], None]) -> None:
        """Run `step` at once if this turn has time left, otherwise in a later turn."""
        if not self._waiting and self._has_time():
            step()
        else:
            self._waiting.append(step)

    def finish(self, steps: Steps[T]) -> asyncio.Future[T]:
        """Run a generator, at most one step in each turn. The future gets its result or its exception."""
        result: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self.run(partial(self._advance, steps, result))
        return result

    def _advance(self, steps: Steps[T], result: asyncio.Future[T]) -> None:
        if result.cancelled():
            return
        try:
            done = advance(steps)
        except Exception as error:  # noqa: BLE001 - passed to the caller of `finish`
            result.set_exception(error)
            return
        if done is not None:
            result.set_result(done.result)
        else:
            result.get_loop().call_soon(self.run, partial(self._advance, steps, result))

    def _has_time(self) -> bool:
        if self._deadline is not None:
            return self._monotonic() < self._deadline
        self._deadline = self._monotonic() + PASS_BUDGET
        asyncio.get_running_loop().call_soon(self._next_turn)
        return True

    def _next_turn(self) -> None:
        self._deadline = None
        while self._waiting and self._has_time():
            self._waiting.popleft()()
