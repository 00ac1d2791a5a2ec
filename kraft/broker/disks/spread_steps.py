"""Spreads long work on logs over many passes of the event loop.

Python code runs on the loop, a turn at a time: in a thread it would delay the loop at each GIL switch. Disk
operations and the compression of large batches run in a thread.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterable
from typing import TypeVar

from kraft.broker.disks.disk_threads import in_disk_thread
from kraft.clock import Clock
from logstore.steps import Aside, LogStep

T = TypeVar("T")

TURN = 0.002
"""Seconds of one turn."""
PAUSE = 0.004
"""Seconds of pause after each turn."""


async def spread(
    steps: Iterable[LogStep],
    clock: Clock,
    bytes_per_second: float = math.inf,
    check: Callable[[], object] = lambda: None,
) -> None:
    """Take the steps, throttled to a number of disk bytes per second.

    `check` runs after each pause and may raise to abort the work. Exceptions of the steps propagate.
    """
    began = resumed = clock.monotonic()
    moved = 0
    for step in steps:
        if step is not None:
            await aside(step)
            moved += step.size
            ahead = moved / bytes_per_second - (clock.monotonic() - began)
            if ahead > 0:
                await asyncio.sleep(ahead)
        elif clock.monotonic() - resumed < TURN:
            continue
        else:
            await asyncio.sleep(PAUSE)
        resumed = clock.monotonic()
        check()


async def in_turns(items: Iterable[T], clock: Clock) -> AsyncIterator[T]:
    """Yield the items, in one turn per pass of the event loop. Suits work that must not pause."""
    resumed = clock.monotonic()
    for item in items:
        if clock.monotonic() - resumed >= TURN:
            await asyncio.sleep(0)
            resumed = clock.monotonic()
        yield item


async def aside(step: Aside[object]) -> None:
    """Run work in a thread. Waits for its end even when cancelled, so that its file stays open."""
    work = in_disk_thread(step)
    try:
        await asyncio.shield(work)
    finally:
        if not work.done():
            await asyncio.wait((work,))
