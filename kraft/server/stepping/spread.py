"""Spreads long work on logs over many passes of the event loop.

Python code runs on the loop, a turn at a time: in a thread it would delay the loop at each GIL switch. Disk
operations and the compression of large batches run in a thread.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from typing import TypeVar

from kraft.process.clock import Clock
from kraft.server.stepping.budgets import BACKGROUND_PAUSE, BACKGROUND_TURN
from kraft.server.stepping.disk_threads import in_disk_thread, read_in_background
from logstore.segments.loads import Load
from logstore.steps import BlockingCall, BlockingRead, LogStep

T = TypeVar("T")

RECHECK = 0.25
"""Seconds after which throttled work looks at its rate and its check again."""


async def spread(
    steps: Iterable[LogStep],
    clock: Clock,
    bytes_per_second: Callable[[], float] = lambda: math.inf,
    check: Callable[[], object] = lambda: None,
) -> None:
    """Take the steps, throttled to the current number of disk bytes per second.

    `check` runs after each pause and may raise to abort the work. Exceptions of the steps propagate.
    """
    paid_at = resumed = clock.monotonic()
    for step in steps:
        if step is not None:
            await (read_in_background(step) if isinstance(step, BlockingRead | Load) else run_blocking(step))
            if step.size:
                paid_at = await _pay(step.size, paid_at, clock, bytes_per_second, check)
        elif clock.monotonic() - resumed < BACKGROUND_TURN:
            continue
        else:
            await asyncio.sleep(BACKGROUND_PAUSE)
        resumed = clock.monotonic()
        check()


async def _pay(
    size: float, since: float, clock: Clock, rate_now: Callable[[], float], check: Callable[[], object]
) -> float:
    """Wait until the time from `since` has paid for `size` bytes; return the time up to which it is spent."""
    rate, now = rate_now(), clock.monotonic()
    owed = size / rate - (now - since)
    while owed > RECHECK:
        await asyncio.sleep(RECHECK)
        check()
        before, rate = rate, rate_now()
        now += RECHECK
        owed = (owed - RECHECK) * (before / rate)
    if owed > 0:
        await asyncio.sleep(owed)
    return max(now + owed, now - RECHECK)  # little unused time is saved, so a lowered rate applies at once


async def run_blocking(step: BlockingCall[object]) -> None:
    """Run work in a thread. Waits for its end even when cancelled, so that its file stays open."""
    work = in_disk_thread(step)
    try:
        await asyncio.shield(work)
    finally:
        if not work.done():
            await asyncio.wait((work,))
