"""Keeps memory warm for a broker's page cache.

A virtual machine may return memory to its host once it is free for a second or two. Getting a page back costs
several times more than writing it, so the benchmark would measure the host. A file therefore reserves as much
as the brokers will write, and shrinks just ahead of them.
"""

import contextlib
import os
import threading
from collections.abc import Iterator
from pathlib import Path

MARGIN = 2_000_000_000
"""Bytes released ahead of the writes, since clients, sockets and other processes also need memory."""

INTERVAL = 0.02
"""Seconds between checks of the bytes written."""

_CHUNK = bytes(1_000_000)


@contextlib.contextmanager
def warm_pages(reserve: Path, logs: Path, size: int) -> Iterator[None]:
    """Provide warm memory for the `size` bytes that the block writes to segments under `logs`.

    `reserve` is a directory on the same file system for the reserve file, which is filled first and then
    shrinks.
    """
    path = reserve / "warm"
    total = size + MARGIN
    done = threading.Event()
    with path.open("wb", buffering=0) as file:
        for _ in range(total // len(_CHUNK)):
            file.write(_CHUNK)
        before = _written(logs)

        def shrink() -> None:
            while True:
                os.ftruncate(file.fileno(), max(0, size - (_written(logs) - before)))
                if done.wait(INTERVAL):
                    return

        thread = threading.Thread(target=shrink)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
            path.unlink()


def _written(logs: Path) -> int:
    return sum(path.stat().st_size for path in logs.rglob("*.log"))
