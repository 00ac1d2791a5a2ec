"""Exempts long-lived objects from garbage collection.

A full collection visits every container. With thousands of partitions, it blocks the event loop for a quarter
of a second. So the survivors of a long collection are frozen (`gc.freeze`). Reference counting still frees
frozen objects, except for cycles. So that cycles do not accumulate, a background job searches for them
whenever the heap has grown by half (see `frozen_cycles`). A search takes a second of CPU time or more. At
fixed intervals it would cost more than all else that a quiet broker does.

The heap's size counts Python's objects, and no buffers. Large buffers must therefore stay out of cycles: see
`kraft.process.lost_transport`.
"""

import asyncio
import gc
import math
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from kraft.server.system.free_heap import release_free_heap

StepRunner = Callable[[Iterator[None]], Awaitable[None]]
"""Takes steps in the background."""

LONG_COLLECTION: Final = 0.003
"""CPU seconds from which a full collection counts as long: about ten thousand containers."""
THAW_INTERVAL: Final = 120.0
"""Least seconds between two searches for frozen cycles."""
SETTLING_TIME: Final = 1.0
"""Seconds for which an object must have existed before a search lists it."""
GROWTH: Final = 1.5
"""The heap's growth before it is searched again. The cost is then a share of the work."""
MIDDLE: Final = 1
FULL: Final = 2
FULL_COLLECTION_AFTER: Final = 0
"""The threshold at which a full collection may follow each collection of the middle generation."""
NEW_CONTAINERS: Final = 7000
"""New containers between two collections of the middle generation."""
MAX_PARTIAL_COLLECTIONS: Final = 10
"""Collections of the middle generation, or increments, after which a full collection is requested.

The incremental collector of early 3.14 releases starts none by itself, and one increment may visit all
objects that are not frozen.
"""

_is_node_process = False
"""`gc.get_freeze_count` could tell, but it visits every frozen object."""


def freeze_imports() -> None:
    """Exempt all objects so far. Only for a process that runs nothing but a node."""
    global _is_node_process  # noqa: PLW0603 - the collector belongs to the process
    _is_node_process = True
    gc.freeze()


@contextmanager
def building_long_lived() -> Iterator[None]:
    """Collect nothing within the block, and exempt its objects. Has an effect only in a node's process."""
    if not (gc.isenabled() and _is_node_process):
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
    ) -> None:
        self._processor_time = processor_time
        self._heap_size = heap_size
        self._smallest_heap = math.inf
        self._began = 0.0
        self._partial_collections = 0
        self._loop: asyncio.AbstractEventLoop | None = None

    async def run(self, take_steps: StepRunner) -> None:
        """Freeze long-lived objects, free their cycles, and release free memory, until cancelled."""
        self._loop = asyncio.get_running_loop()
        young, _, _ = gc.get_threshold()
        gc.set_threshold(young, NEW_CONTAINERS // young, FULL_COLLECTION_AFTER)
        gc.callbacks.append(self.collected)
        try:
            while True:
                await asyncio.sleep(THAW_INTERVAL)
                if self.is_search_worth_its_cost():
                    await _free_frozen_cycles(take_steps)
                    self._smallest_heap = self._heap_size()
                await asyncio.to_thread(release_free_heap)
        finally:
            gc.callbacks.remove(self.collected)

    def collected(self, phase: str, info: Mapping[str, Any]) -> None:
        """Freeze the survivors of a long full collection (see `gc.callbacks`). Any thread may call."""
        if info["generation"] == FULL and phase == "start":
            self._began = self._processor_time()
        elif info["generation"] == FULL:
            self._partial_collections = 0
            if self._processor_time() - self._began >= LONG_COLLECTION:
                gc.freeze()
        elif info["generation"] == MIDDLE and phase == "stop":
            self._partial_collections += 1
            if self._partial_collections >= MAX_PARTIAL_COLLECTIONS and self._loop is not None:
                self._partial_collections = 0
                self._loop.call_soon_threadsafe(_collect_unless_suspended)

    def is_search_worth_its_cost(self) -> bool:
        """Whether the heap exceeds by GROWTH its smallest size since the last search."""
        size = self._heap_size()
        is_worth = size >= GROWTH * self._smallest_heap
        self._smallest_heap = size if is_worth else min(size, self._smallest_heap)
        return is_worth


def _collect_unless_suspended() -> None:
    if gc.isenabled() and gc.get_threshold()[0]:
        gc.collect()


async def _free_frozen_cycles(take_steps: StepRunner) -> None:
    from kraft.server.system import frozen_cycles  # a start need not wait for ctypes

    marks = frozen_cycles.Marks()
    roots = (sys.modules, asyncio.get_running_loop(), asyncio.all_tasks())
    with frozen_cycles.thawed():
        await take_steps(frozen_cycles.mark_reachable(roots, marks))
        # The list must not have another thread's temporary objects: `tuple(generator)` fails if its
        # unfinished result gets a second reference.
        await asyncio.sleep(SETTLING_TIME)
        objects = gc.get_objects(generation=FULL)
    await take_steps(frozen_cycles.free_unmarked(objects, marks))
