"""A timeout for the work of other processes, which leaves out their waits for a CPU or a disk.

A process that hangs either sleeps or uses CPU time, and both count. So the limit ends a hang, and no work on
an overloaded machine. Without Linux's /proc, all time counts.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from typing import Final

from kraft.system.activity import Activity, activities

CHECK_INTERVAL: Final = 0.25

ProcessIds = Callable[[], Iterable[int]]


def counted_seconds(elapsed: float, before: Mapping[int, Activity], after: Mapping[int, Activity]) -> float:
    """The part of `elapsed` that counts: while any process has work, only the CPU time that it got."""
    used = [
        activity.cpu_seconds - before.get(pid, activity).cpu_seconds
        for pid, activity in after.items()
        if activity.has_work
    ]
    return min(elapsed, max(used, default=elapsed))


@contextlib.asynccontextmanager
async def fair_timeout(seconds: float | None, pids: ProcessIds) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, for a block that waits for the processes `pids`."""

    async def expire(left: float, timeout: asyncio.Timeout) -> None:
        interval = min(left, CHECK_INTERVAL)
        before = activities(pids())
        while left > 0:
            await asyncio.sleep(interval)  # if this process wakes late, the others were not seen meanwhile
            after = activities(pids())
            left -= counted_seconds(interval, before, after)
            before = after
        timeout.reschedule(asyncio.get_running_loop().time())

    is_watched = seconds is not None and any(pids())
    async with asyncio.timeout(None if is_watched else seconds) as timeout:
        with contextlib.ExitStack() as stack:
            if seconds is not None and is_watched:
                stack.callback(asyncio.create_task(expire(seconds, timeout)).cancel)
            yield
