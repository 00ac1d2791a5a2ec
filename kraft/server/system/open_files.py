"""Divides this process's open-file limit between logs and clients.

Each log and each connection needs a descriptor. A broker that cannot open a log file must stop, as on a
disk failure. So clients may use only part of the limit.
"""

import contextlib
import os
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from kraft.system import children

KEPT_SHARE: Final = 4
"""Clients leave a quarter of the limit to logs and to links between nodes."""
HTTP_SHARE: Final = 16
"""Unauthenticated connections to the node's HTTP port may take a sixteenth of the limit."""
RECOUNT_INTERVAL: Final = 1.0
"""Seconds until open files are counted again."""

raise_limit = children.raise_file_limit


if sys.platform == "win32":

    def limit() -> int:
        """Windows has no limit for sockets. This limit keeps the event loop's `select` quick."""
        return 4096

    def count() -> int:
        """The number of open handles."""
        import psutil

        return int(psutil.Process().num_handles())

else:
    import resource

    def limit() -> int:
        """Files that this process may have open now."""
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        return 2**31 - 1 if soft == resource.RLIM_INFINITY else soft

    def count() -> int:
        """The number of open descriptors. Raises OSError if no descriptor is free."""
        # Linux 6.2 and later report the count as a size. Listing 10,000 descriptors takes 10 ms and more.
        with contextlib.suppress(FileNotFoundError):
            if size := Path("/proc/self/fd").stat().st_size:
                return size
        return len(os.listdir("/dev/fd")) - 1  # exclude the listing's own descriptor


def duplicate_for_client(descriptor: int) -> int:
    """Duplicate a client's descriptor. Returns -1 if the duplicate would take a file kept for logs."""
    try:
        duplicate = socket.dup(descriptor)
    except OSError:
        return -1
    # The system gives out the lowest free number, so the highest numbers stay free.
    # The number of a socket on Windows is a handle, which says nothing about the limit.
    if sys.platform == "win32" or duplicate < _limit_for_clients():
        return duplicate
    socket.close(duplicate)
    return -1


def _limit_for_clients() -> int:
    most = limit()
    return most - most // KEPT_SHARE


class FilesForClients:
    """Admits connections while enough descriptors remain for other uses. `now` gives monotonic seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._left = 0
        self._counted_at = float("-inf")

    def take(self) -> bool:
        """Reserve a descriptor for a connection; False if the client must wait for a free descriptor."""
        now = self._now()
        if self._left <= 0 or now - self._counted_at >= RECOUNT_INTERVAL:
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
