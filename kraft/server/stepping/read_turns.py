"""Limits the time that all fetches together spend on reading in one pass of the event loop.

Reads of old batches are slow, because they verify checksums. Fetches that arrive or wake in a
pass share READ_BUDGET seconds. Unfinished fetches take turns for another READ_BUDGET seconds. These fetches
have their own queue, because a consumer must not wait behind the long requests of `Turns`.

Renewing the budget costs a pass of the loop. So the budget is renewed only once half of it is spent, and a
pass may begin with as little as half.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from kraft.server.stepping.budgets import NEGLIGIBLE, READ_BUDGET

TimedRead = Callable[[float], bool]
"""Reads at least one partition, and more until the given time. Returns whether the read is complete."""


class ReadTurns:
    """The unfinished reads of one broker, at most one for each connection. `now` gives monotonic seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._left = READ_BUDGET
        self._waiting: deque[TimedRead] = deque()
        self._is_scheduled = False

    def read_now(self, read: TimedRead) -> bool:
        """Read for the rest of this pass's budget, if any. Returns whether the read is complete."""
        if self._left <= 0:
            return False
        began = self._now()
        is_complete = read(began + self._left)
        took = self._now() - began
        if took > NEGLIGIBLE:
            self._left -= took
            if self._left < READ_BUDGET / 2:
                self._schedule()
        return is_complete

    def read_later(self, read: TimedRead) -> None:
        """Complete a read in the following passes. The read must not raise."""
        self._waiting.append(read)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._pass)

    def _pass(self) -> None:
        self._is_scheduled = False
        self._left = READ_BUDGET
        until = self._now() + READ_BUDGET
        for _ in range(len(self._waiting)):
            read = self._waiting.popleft()
            if not read(until):
                self._waiting.append(read)
            if self._now() >= until:
                break
        if self._waiting:
            self._schedule()
