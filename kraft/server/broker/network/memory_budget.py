"""The one memory budget for all requests and responses in progress on a broker.

Each use of memory has an account, and admits new work only while that account has room. Work that has been
admitted is never refused the memory to finish, so the last admission may exceed the budget.

The uses depend on each other: an HTTP request sends Kafka requests, a JoinGroup request waits for those of
other members, and a received request needs working memory. If one use could take the whole budget, the work
that would release this memory could not start. Each account therefore has a guaranteed part, which counts as
taken even while it is unused. The rest goes to the accounts that ask first.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

MIN_BUDGET: Final = 64 * 1024 * 1024
"""A lower `queued.max.request.bytes` limits only the buffers of incoming requests."""
_GUARANTEED_DIVISOR: Final = 16


class MemoryBudget:
    """The accounts that share `limit` bytes. `reclaim` releases the buffers that are kept only for reuse."""

    def __init__(self, limit: int, reclaim: Callable[[], None] = lambda: None) -> None:
        self.limit = limit
        self.reclaim = reclaim
        self.guaranteed = limit // _GUARANTEED_DIVISOR
        self.free = limit
        """The bytes that are neither used nor guaranteed."""
        self.on_release: list[Callable[[], None]] = []
        """Called when an account may have room again because of a release."""
        self.incoming = MemoryAccount(self)
        """The buffers of requests; see `RequestMemory`."""
        self.working = MemoryAccount(self)
        """Decoded requests, and responses that are being built; see `WorkingMemory`."""
        self.unread = MemoryAccount(self)
        """Finished responses; see `UnreadResponses`."""
        self.rebalances = MemoryAccount(self)
        """Long requests that wait for a rebalance; see `RebalanceMemory`."""
        self.fetches = MemoryAccount(self)
        """The partitions of wide fetches that may wait for records."""
        self.http = MemoryAccount(self)
        """The bodies of HTTP requests and responses."""


class MemoryAccount:
    """The bytes of one use."""

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self.used = 0
        budget.free -= budget.guaranteed

    @property
    def allowance(self) -> int:
        """The bytes that the other accounts leave to this one at present, including those that it uses."""
        guaranteed = self._budget.guaranteed
        return max(guaranteed, max(self.used, guaranteed) + self._budget.free)

    def has_room(self, size: int = 1) -> bool:
        """Whether `size` more bytes fit, if necessary after spare buffers have been released."""
        if self.used + size <= self.allowance:
            return True
        self._budget.reclaim()
        return self.used + size <= self.allowance

    def add(self, size: int) -> None:
        """Count bytes without a check. A negative size releases them."""
        budget = self._budget
        before = self.used
        self.used += size
        budget.free -= max(self.used, budget.guaranteed) - max(before, budget.guaranteed)
        if size < 0 and before >= budget.guaranteed:
            for observer in budget.on_release:
                observer()

    @contextmanager
    def holding(self, size: int) -> Iterator[None]:
        """Count bytes for a while, without a check."""
        self.add(size)
        try:
            yield
        finally:
            self.add(-size)
