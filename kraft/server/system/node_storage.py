"""A node's disks. The event loop changes the names of files, and a thread frees their blocks.

The kernel frees a file when its last name and its last descriptor are gone, and waits for the disk meanwhile.
So the loop opens a file before it removes or replaces the name, and a thread closes that descriptor. Names
change in the same order as without the thread, so a crash leaves the same states.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from logstore.disk.storage import LocalStorage, descriptors_are_scarce

MOST_PENDING: Final = 256
"""Descriptors that may wait for the thread. Beyond that, the loop frees the files itself."""


class NodeStorage(LocalStorage):
    """See `Storage`. Calls from other threads free their files at once."""

    def __init__(self) -> None:
        self._pending: deque[int] = deque()
        self._closing = threading.Lock()
        self._thread = ThreadPoolExecutor(1, "freeing")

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
        if self._may_defer() and _has_no_name(descriptor) and not descriptors_are_scarce(descriptor):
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

    def _may_defer(self) -> bool:
        return asyncio._get_running_loop() is not None and len(self._pending) < MOST_PENDING

    @contextlib.contextmanager
    def _holding(self, path: str) -> Iterator[None]:
        descriptor = None
        if self._may_defer():
            with contextlib.suppress(OSError):
                descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOFOLLOW)
        try:
            yield
        finally:
            if descriptor is not None:
                self.close_descriptor(descriptor)


def _has_no_name(descriptor: int) -> bool:
    with contextlib.suppress(OSError):
        return not os.fstat(descriptor).st_nlink
    return False
