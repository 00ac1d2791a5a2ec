"""Starts obstore's own threads, and lets them finish before the interpreter does."""

import asyncio
import atexit
import contextlib
import os
import sys
import threading
import time
from functools import cache
from pathlib import Path
from typing import Final

from obstore.store import MemoryStore

THREADS: Final = 2
EXIT_WAIT: Final = 2.0
IDLE_LOOKS: Final = 3


@cache
def start_threads() -> int:
    """Start the threads, which inherit the caller's policy. Returns the id of the process that has them."""
    os.environ.setdefault("TOKIO_WORKER_THREADS", str(THREADS))  # the default is a thread for each core
    atexit.register(_wait_until_idle)
    asyncio.run(MemoryStore().put_async("start", b""))
    return os.getpid()


def _wait_until_idle() -> None:
    """A thread takes the GIL to end a request. During the interpreter's exit that would abort the process."""
    deadline = time.monotonic() + EXIT_WAIT
    idle = 0
    while idle < IDLE_LOOKS and time.monotonic() < deadline:
        time.sleep(0.002)
        idle = 0 if _is_any_busy() else idle + 1


def _is_any_busy() -> bool:
    """Whether a thread of the library waits for a core, or is inside Python."""
    with contextlib.suppress(OSError):
        for path in Path("/proc/self/task").glob("*/stat"):
            name, _, state = path.read_bytes().rpartition(b") ")
            if b"(tokio" in name and not state.startswith(b"S"):
                return True
    return bool(sys._current_frames().keys() - {thread.ident for thread in threading.enumerate()})
