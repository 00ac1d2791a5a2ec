"""Dedicated threads for disk operations.

The event loop's default threads also resolve host names. A hanging disk would occupy them all, and cut the
node off from its peers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, TypeVar

T = TypeVar("T")

MAX_THREADS: Final = 64
"""More threads than callers; each caller runs one operation at a time. Threads start on demand."""

_THREADS: Final = ThreadPoolExecutor(MAX_THREADS, thread_name_prefix="disk")


def in_disk_thread(work: Callable[[], T]) -> asyncio.Future[T]:
    """Run `work` in a disk thread, and return its future."""
    return asyncio.get_running_loop().run_in_executor(_THREADS, work)
