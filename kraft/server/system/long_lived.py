"""Exempts long-lived objects from garbage collection.

A full collection visits every container. With thousands of partitions, it blocks the event loop for a quarter
of a second. So the survivors of a long collection are frozen (`gc.freeze`). Reference counting still frees
frozen objects, except for cycles. After many freezes, all objects are collected again if the heap has grown,
so that cycles do not accumulate.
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
MOST_EXEMPTIONS: Final = 400
"""Freezes before all objects are collected again. Ten thousand new partitions cause some dozens."""
GROWTH: Final = 1.5
"""The growth of the heap before all objects are collected again. Their cost is then a share of the work."""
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
    """Counts the exemptions. `processor_time` returns this thread's CPU seconds."""

    def __init__(
        self,
        processor_time: Callable[[], float] = time.thread_time,
        heap_size: Callable[[], int] = sys.getallocatedblocks,
    ) -> None:
        self._heap_size = heap_size
        self._smallest_heap = math.inf
        self.exemptions = 0
        self._processor_time = processor_time
        self._began = 0.0

    def enable(self) -> None:
        """Enable the exemptions for the life of the process."""
        young, _, _ = gc.get_threshold()
        gc.set_threshold(young, NEW_CONTAINERS // young, FULL_COLLECTION_AFTER)
        gc.callbacks.append(self.collected)

    def collected(self, phase: str, info: Mapping[str, Any]) -> None:
        """Time each full collection, and freeze the survivors of a long collection (see `gc.callbacks`)."""
        if info["generation"] != FULL:
            return
        if phase == "start":
            self._began = self._processor_time()
        elif self._processor_time() - self._began >= LONG_COLLECTION:
            self.exemptions = (self.exemptions + 1) % (MOST_EXEMPTIONS + 1)
            if self.exemptions or not self._has_grown():
                gc.freeze()
            else:
                gc.unfreeze()

    def _has_grown(self) -> bool:
        """Whether the heap exceeds by GROWTH its smallest size since all objects were last collected."""
        size = self._heap_size()
        has_grown = size >= GROWTH * self._smallest_heap
        self._smallest_heap = size if has_grown else min(size, self._smallest_heap)
        return has_grown
