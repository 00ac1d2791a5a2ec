"""Derives keys from passwords on one thread, so that logins take neither the event loop nor all cores."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from kraft.system.shielding import shielded

MAX_WAITING: Final = 256
"""Derivations that may wait: about a second of work with 4096 iterations."""


class TooManyLoginsError(Exception):
    """Too many passwords wait for their check. The caller may try again later."""


class Derivations:
    """The thread and its bounded queue. The thread starts with the first derivation."""

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, "logins")
        self._waiting = 0

    async def run[T](self, work: Callable[[], T]) -> T:
        """Do the work, which must release the GIL. Raises TooManyLoginsError."""
        if self._waiting >= MAX_WAITING:
            raise TooManyLoginsError("too many logins are waiting for password verification")
        self._waiting += 1
        # A cancelled job stays in the thread's queue, so the job is shielded and counts until it is done.
        job = asyncio.get_running_loop().run_in_executor(self._thread, work)
        job.add_done_callback(self._done)
        return await shielded(job)

    def _done(self, _: object) -> None:
        self._waiting -= 1

    def close(self) -> None:
        """Drop the waiting work."""
        self._thread.shutdown(wait=False, cancel_futures=True)
