"""Exempts long-lived objects from garbage collection.

A full collection visits every container. With thousands of partitions, it blocks the event loop for a quarter
of a second. So the survivors of a long collection are frozen (`gc.freeze`). Reference counting still frees
frozen objects, except for cycles. So that cycles do not accumulate, a full collection thaws all objects every
two minutes. A large heap is thawed only after it has grown by half.

The heap's size counts Python's objects, and no buffers. Large buffers must therefore stay out of cycles: see
`kraft.process.lost_transport`.
"""

from __future__ import annotations

import gc
import math
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

LONG_COLLECTION: Final = 0.003
"""CPU seconds from which a full collection counts as long: about ten thousand containers."""
THAW_INTERVAL: Final = 120.0
"""Least seconds between two collections of all objects."""
LARGE_HEAP: Final = 1_000_000
"""Python's memory blocks from which a collection of all objects takes more than about a tenth of a second."""
GROWTH: Final = 1.5
"""A large heap's growth before all objects are collected again. The cost is then a share of the work."""
FULL: Final = 2
FULL_COLLECTION_AFTER: Final = 0
"""The threshold at which a full collection may follow each collection of the middle generation."""
NEW_CONTAINERS: Final = 7000
"""New containers between two collections of the middle generation."""


@contextmanager
def building_long_lived() -> Iterator[None]:
    """Collect nothing within the block, and exempt its objects. Has an effect only in a node's process."""
    if not (gc.isenabled() and gc.get_freeze_count()):
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


class LongLived:
    """Freezes and thaws objects. `processor_time` returns this thread's CPU seconds."""

    def __init__(
        self,
        processor_time: Callable[[], float] = time.thread_time,
        heap_size: Callable[[], int] = sys.getallocatedblocks,
        now: Callable[[], float] = time.monotonic,
    ) -> None:
        self._processor_time = processor_time
        self._heap_size = heap_size
        self._now = now
        self._smallest_heap = math.inf
        self._next_thaw = now() + THAW_INTERVAL
        self._began = 0.0

    def enable(self) -> None:
        """Enable the exemptions for the life of the process."""
        young, _, _ = gc.get_threshold()
        gc.set_threshold(young, NEW_CONTAINERS // young, FULL_COLLECTION_AFTER)
        gc.callbacks.append(self.collected)

    def collected(self, phase: str, info: Mapping[str, Any]) -> None:
        """Thaw before a full collection when it is time, and freeze after a long one (see `gc.callbacks`)."""
        if info["generation"] != FULL:
            return
        if phase == "start":
            if self._now() >= self._next_thaw:
                self._next_thaw = self._now() + THAW_INTERVAL
                if self._is_thaw_worth_its_pause():
                    gc.unfreeze()
            self._began = self._processor_time()
        elif self._processor_time() - self._began >= LONG_COLLECTION:
            gc.freeze()

    def _is_thaw_worth_its_pause(self) -> bool:
        """Whether the heap is small, or exceeds by GROWTH its smallest size since the last thaw."""
        size = self._heap_size()
        is_worth = size < LARGE_HEAP or size >= GROWTH * self._smallest_heap
        self._smallest_heap = size if is_worth else min(size, self._smallest_heap)
        return is_worth
