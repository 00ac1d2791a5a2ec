"""A node's disks. Whoever changes the name of a file leaves the freeing of its blocks to one thread.

The kernel frees a file when its last name and its last descriptor are gone, and waits for the disk meanwhile.
So the caller opens a file before it removes or replaces the name, and the thread closes that descriptor.
Names change in the same order as without the thread, so a crash leaves the same states.
"""

import asyncio
import contextlib
import math
import os
import threading
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from kraft.system import posix
from logstore.disk.storage import LocalStorage, MakeRoom, descriptors_are_scarce

MOST_PENDING: Final = 256
"""Descriptors that may wait for the thread. Beyond that, the callers free the files themselves."""
LARGE_FILE: Final = 1 << 20
"""Bytes from which other threads free a file themselves, so that its space is there when they return."""


class NodeStorage(LocalStorage):
    """See `Storage`."""

    def __init__(self, make_room: MakeRoom | None = None) -> None:
        super().__init__(make_room)
        self._pending: deque[int] = deque()
        self._closing = threading.Lock()
        self._thread = ThreadPoolExecutor(1, "freeing")

    def new_lock(self) -> contextlib.AbstractContextManager[object]:
        return threading.Lock()

    def remove(self, path: str) -> None:
        with self._holding(path):
            super().remove(path)

    def rename(self, old: str, new: str) -> None:
        with self._holding(new):
            super().rename(old, new)

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        with self._holding(path):
            super().write_text_atomically(path, text, durable=durable)

    def close_descriptor(self, descriptor: int) -> None:
        if _is_on_loop() and self._may_defer(descriptor):
            self._pending.append(descriptor)
            # Not at once: the garbage collector may close a file inside another `submit`, which holds a lock.
            asyncio.get_running_loop().call_soon(self._thread.submit, self.free_pending)
        else:
            os.close(descriptor)

    def free_pending(self) -> bool:
        with self._closing:
            while self._pending:
                with contextlib.suppress(OSError):  # nobody needs the content
                    os.close(self._pending.popleft())
        return True

    def _may_defer(self, descriptor: int) -> bool:
        """Other threads leave half of the room to the event loop."""
        most, largest = (MOST_PENDING, math.inf) if _is_on_loop() else (MOST_PENDING // 2, LARGE_FILE)
        if len(self._pending) < most and not descriptors_are_scarce(descriptor):
            with contextlib.suppress(OSError):
                status = os.fstat(descriptor)
                return not status.st_nlink and status.st_size < largest
        return False

    @contextlib.contextmanager
    def _holding(self, path: str) -> Iterator[None]:
        descriptor = None
        with contextlib.suppress(OSError):
            descriptor = os.open(path, os.O_RDONLY | posix.os.O_NONBLOCK | posix.os.O_NOFOLLOW)
        try:
            yield
        finally:
            if descriptor is not None and not _is_on_loop() and self._may_defer(descriptor):
                self._pending.append(descriptor)
                self._thread.submit(self.free_pending)
            elif descriptor is not None:
                self.close_descriptor(descriptor)


def _is_on_loop() -> bool:
    return asyncio._get_running_loop() is not None
