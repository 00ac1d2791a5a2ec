"""Spreads long work on logs over many passes of the event loop.

Python code runs on the loop, a turn at a time: in a thread it would delay the loop at each GIL switch. Disk
operations and the compression of large batches run in a thread.
"""

import asyncio
import math
from collections.abc import Callable, Iterable
from typing import Any

from kraft.process.clock import Clock
from kraft.server.stepping.disk_threads import read_in_background
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.runner import StepPolicy, run_steps
from logstore.busy import Busy
from logstore.steps import BlockingCall, BlockingRead, LogStep, RemoteLoad

RECHECK = 0.25
"""Seconds after which throttled work looks at its rate and its check again."""


async def spread(
    steps: Iterable[LogStep],
    clock: Clock,
    bytes_per_second: Callable[[], float] = lambda: math.inf,
    check: Callable[[], object] = lambda: None,
    backlog: float = 0.0,
) -> None:
    """Take the steps, throttled to the current number of disk bytes per second.

    `check` runs after each pause and may raise to abort the work. Exceptions of the steps propagate.
    For `backlog`, see `Account.backlog`.
    """
    await run_steps(iter(steps), _Background(clock, bytes_per_second, check, backlog))


class _Background(StepPolicy):
    """Works in the turns of a background job, and rests after disk traffic as long as the rate demands."""

    def __init__(
        self, clock: Clock, bytes_per_second: Callable[[], float], check: Callable[[], object], backlog: float
    ) -> None:
        self._clock = clock
        self._bytes_per_second = bytes_per_second
        self._check = check
        self._pace = Pace(clock.monotonic, WorkClass.BACKGROUND, backlog)
        self._rate_used_until = clock.monotonic()

    async def pause(self) -> None:
        if self._pace.is_turn_over:
            await self._pace.next_turn()
            self._check()

    async def call(self, step: BlockingCall[Any]) -> None:
        await super().call(step)
        await self._throttle(step.size)

    async def read(self, step: BlockingRead[Any]) -> None:
        await read_in_background(step)  # even a load: upkeep must not occupy the threads of consumers
        await self._throttle(step.size)

    async def load_remote(self, step: RemoteLoad) -> None:
        await super().load_remote(step)
        self._begin_turn()

    async def wait_for_log(self, step: Busy) -> None:
        await super().wait_for_log(step)
        self._begin_turn()

    async def _throttle(self, size: int) -> None:
        if size:
            self._rate_used_until = await _sleep_for_rate(
                size, self._rate_used_until, self._clock, self._bytes_per_second, self._check
            )
        self._begin_turn()

    def _begin_turn(self) -> None:
        self._pace.begin_turn()
        self._check()


async def _sleep_for_rate(
    size: float, since: float, clock: Clock, rate_now: Callable[[], float], check: Callable[[], object]
) -> float:
    """Sleep until `size` bytes fit the rate. Returns the time up to which the rate is then used up.

    `since` is the previous call's result. For example, 10 MB at 1 MB/s take 10 s. If `since` lies 3 s back,
    7 s remain. An operator may change the rate meanwhile, so the sleep goes in pieces of RECHECK seconds,
    and a doubled rate halves the rest.
    """
    rate = rate_now()
    now = clock.monotonic()
    remaining = size / rate - (now - since)
    while remaining > RECHECK:
        await asyncio.sleep(RECHECK)
        check()
        old_rate = rate
        rate = rate_now()
        now += RECHECK
        remaining = (remaining - RECHECK) * (old_rate / rate)
    if remaining > 0:
        await asyncio.sleep(remaining)
    # At most RECHECK seconds of unused rate carry over, so that a lowered rate applies at once.
    return max(now + remaining, now - RECHECK)
