"""Limits the requests in progress, and their bytes. One principal gets half of each limit."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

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


class RequestBudget:
    """The limits of one broker."""

    def __init__(self) -> None:
        self.requests = SharedLimit(min(MAX_REQUESTS, open_files.limit() // _FILES_SHARE), "open requests")
        self.memory = SharedLimit(MAX_BYTES, "bytes in open requests")
