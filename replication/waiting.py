"""Requests that wait on a partition: produce requests for the high watermark, fetches for records."""

from collections import deque
from typing import Protocol

import msgspec

from kafkawire.errors import ErrorCode


class DelayedProduce[P](Protocol):
    """A produce request that waits on one partition. It is called exactly once, with NONE or an error."""

    def acknowledged(self, partition: P, error: ErrorCode) -> None: ...


class Watcher[P](Protocol):
    """Gets notified when a partition may have new records or a new role."""

    def notify(self, partition: P) -> None: ...


class _Wait[P](msgspec.Struct, frozen=True):
    offset: int
    deadline: float
    waiter: DelayedProduce[P]


class ProducePurgatory[P]:
    """Waiting produce requests in append order. The high watermark releases them from the front."""

    __slots__ = ("_waits",)

    def __init__(self) -> None:
        self._waits: deque[_Wait[P]] = deque()

    def __len__(self) -> int:
        return len(self._waits)

    def waiters(self) -> list[DelayedProduce[P]]:
        """The waiting requests."""
        return [wait.waiter for wait in self._waits]

    def add(self, offset: int, deadline: float, waiter: DelayedProduce[P]) -> None:
        """Wait until the high watermark is at least `offset`, or `deadline` (monotonic seconds) is over."""
        self._waits.append(_Wait(offset, deadline, waiter))

    def release(self, partition: P, high_watermark: int, error: ErrorCode = ErrorCode.NONE) -> None:
        """Complete the requests that `high_watermark` covers."""
        waits = self._waits
        while waits and waits[0].offset <= high_watermark:
            waits.popleft().waiter.acknowledged(partition, error)

    def fail(self, partition: P, error: ErrorCode) -> None:
        """Fail all requests with `error`."""
        waits = self._waits
        self._waits = deque()
        for wait in waits:
            wait.waiter.acknowledged(partition, error)

    def expire(self, partition: P, now: float) -> None:
        """Fail expired requests with REQUEST_TIMED_OUT. Their records stay and may still commit."""
        if not self._waits:
            return
        expired = [wait for wait in self._waits if wait.deadline <= now]
        if not expired:
            return
        self._waits = deque([wait for wait in self._waits if wait.deadline > now])
        for wait in expired:
            wait.waiter.acknowledged(partition, ErrorCode.REQUEST_TIMED_OUT)
