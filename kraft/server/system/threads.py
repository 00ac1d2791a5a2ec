"""The scheduling and the clocks of threads, and the cores that this process may use."""

import contextlib
import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Final

HAS_THREAD_CLOCKS: Final = hasattr(time, "pthread_getcpuclockid")


def give_way() -> None:
    """Keep this thread's wake-ups from preempting the event loop (sched(7)). Only Linux can."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def own_cpu_clock() -> Callable[[], int]:
    """A function with which any thread reads this thread's CPU time. Needs HAS_THREAD_CLOCKS."""
    if sys.platform == "linux":
        return partial(time.clock_gettime_ns, time.pthread_getcpuclockid(threading.get_ident()))
    return lambda: 0


def allowed_cores() -> int:
    """The number of cores on which this process may run."""
    affinity = getattr(os, "sched_getaffinity", None)
    return len(affinity(0)) if affinity else os.cpu_count() or 1
