"""Shares this process's open files between logs and clients.

A broker has a file for each segment of its logs and one for each connection. Without a file for its logs it
has to stop, as for a disk that fails, so clients leave some of what the system allows.
"""

from __future__ import annotations

import contextlib
import os
import resource
from collections.abc import Callable
from pathlib import Path
from typing import Final

KEPT_SHARE: Final = 4
"""Clients leave a quarter of the limit to logs and to links between nodes."""
HTTP_SHARE: Final = 16
"""Unauthenticated connections to the node's HTTP port may take a sixteenth of the limit."""
COUNTED_FOR: Final = 1.0
"""Seconds until open files are counted again."""
_MACOS_OPEN_MAX: Final = 10240
"""macOS starts with 256 files, reports no hard limit, and may refuse more than this."""


def raise_limit() -> None:
    """Raise the limit to the one above which only the system's administrator may raise it. Java's virtual
    machine does the same for Kafka (`MaxFDLimit`)."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (most, max(limit(), _MACOS_OPEN_MAX)):
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, most))
            return


def limit() -> int:
    """Files that this process may have open now."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return 2**31 - 1 if soft == resource.RLIM_INFINITY else soft


def count() -> int:
    """Files, sockets and the like that this process has open. Raises OSError when not even one more can
    be."""
    # Linux 6.2 and later report the count as a size. Listing 10,000 descriptors takes 10 ms and more.
    with contextlib.suppress(FileNotFoundError):
        if size := Path("/proc/self/fd").stat().st_size:
            return size
    return len(os.listdir("/dev/fd")) - 1  # without the one for listing


def duplicate_for_client(descriptor: int) -> int:
    """Duplicate a client's descriptor. Returns -1 if the duplicate would take a file kept for logs."""
    try:
        duplicate = os.dup(descriptor)
    except OSError:
        return -1
    # The system gives out the lowest free number, so the highest numbers stay free.
    if duplicate < _limit_for_clients():
        return duplicate
    os.close(duplicate)
    return -1


def _limit_for_clients() -> int:
    most = limit()
    return most - most // KEPT_SHARE


class FilesForClients:
    """Says whether one more connection leaves enough files to everybody else. `now` gives monotonic
    seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._left = 0
        self._counted_at = float("-inf")

    def take(self) -> bool:
        """Take a file for a connection; False if clients have to wait until others have closed some."""
        now = self._now()
        if self._left <= 0 or now - self._counted_at >= COUNTED_FOR:
            self._counted_at = now
            self._left = self._count_what_is_left()
        self._left -= 1
        return self._left >= 0

    @staticmethod
    def _count_what_is_left() -> int:
        try:
            free = _limit_for_clients() - count()
        except OSError:
            return 0
        # The files of logs may grow before the next count.
        return free if free <= 1 else free // 2
