"""Limits the requests in progress, and their bytes. One principal gets half of each limit."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from kraft.server.broker.network.memory_budget import MemoryAccount
from kraft.server.http_api.errors import busy
from kraft.server.system import open_files

MAX_REQUESTS: Final = 1024
MAX_BYTES: Final = 128 * 1024 * 1024
_FILES_SHARE: Final = 8


class SharedLimit:
    """An amount that the principals hold for a while. `what` names its unit."""

    def __init__(self, limit: int, what: str) -> None:
        self._limit = limit
        self._what = what
        self._total = 0
        self._held: Counter[str] = Counter()

    def check(self, principal: str) -> None:
        """Raise RestError if the principal may take no more."""
        if self._held[principal] >= self._limit // 2:
            raise busy(f"{principal} is at its limit of {self._limit // 2:,} {self._what}")
        if self._total >= self._limit:
            raise busy(f"The broker is at its limit of {self._limit:,} {self._what}")

    @contextmanager
    def holding(self, principal: str, amount: int) -> Iterator[None]:
        """Count an amount, without a check."""
        self._total += amount
        self._held[principal] += amount
        try:
            yield
        finally:
            self._total -= amount
            self._held[principal] -= amount
            if not self._held[principal]:
                del self._held[principal]


class SharedMemory(SharedLimit):
    """The bytes of open requests, which are also part of the broker's memory budget."""

    def __init__(self, account: MemoryAccount) -> None:
        super().__init__(MAX_BYTES, "bytes in open requests")
        self._account = account

    def check(self, principal: str) -> None:
        """See `SharedLimit`. A principal also leaves as much of the budget free as it holds."""
        super().check(principal)
        if not self._account.has_room(self._held[principal] + 1):
            raise busy("The broker's memory for requests (queued.max.request.bytes) is in use")

    @contextmanager
    def holding(self, principal: str, amount: int) -> Iterator[None]:
        """See `SharedLimit`."""
        with super().holding(principal, amount), self._account.holding(amount):
            yield


class RequestBudget:
    """The limits of one broker."""

    def __init__(self, account: MemoryAccount) -> None:
        self.requests = SharedLimit(min(MAX_REQUESTS, open_files.limit() // _FILES_SHARE), "open requests")
        self.memory = SharedMemory(account)
