"""Bounds the memory of incoming requests over all connections, like Kafka's `queued.max.request.bytes`.

A small request fits into its connection's own buffer. A larger request reserves its whole size before it is
read, and waits while no memory is left. Any free memory admits a request, so every request can be received
under any limit. Requests above LARGE bytes leave a quarter of the limit to smaller requests, and
requests above HUGE bytes leave half.

The limit is lower while the other accounts of the `MemoryBudget` need the memory.

While connections wait, a client that stalls within a request is disconnected. If waiting connections hold all
the memory, one of them may exceed the limit to avoid a deadlock.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.network.memory_budget import MIN_BUDGET, MemoryAccount, MemoryBudget

LIMIT: Final = 512 * 1024 * 1024
"""The default limit in bytes."""
LARGE: Final = 256 * 1024
HUGE: Final = 4 * 1024 * 1024
INTERVAL: Final = 5.0
"""Seconds between progress checks while connections wait for memory."""
RECLAIM_INTERVAL: Final = 0.1
"""Seconds between two searches for spare buffers on behalf of other accounts."""
MIN_PROGRESS: Final = 64 * 1024
"""Bytes of a request that must arrive per INTERVAL."""
MAX_INTERVALS: Final = 60
"""A long request must also arrive fast enough to be complete within this many intervals."""


class ArrivingRequest(NamedTuple):
    """The `size` of the arriving request, and all bytes that have `arrived` on its connection.

    `size` is 0 between requests, and while reading is paused.
    """

    size: int
    arrived: int


class Receiver(Protocol):
    """The methods that `RequestMemory` needs of a connection."""

    def progress(self) -> ArrivingRequest: ...

    def give_back(self) -> None:
        """Release a spare buffer."""

    def memory_released(self) -> None:
        """Retry the refused reservation."""

    def abort(self) -> None: ...


class RequestMemory:
    """Bytes that connections have beyond their first buffer. `limit` is for all of them together."""

    def __init__(self, limit: int = LIMIT) -> None:
        self._limit = limit
        self.budget = MemoryBudget(max(limit, MIN_BUDGET), self._reclaim)
        self.budget.on_release.append(self._serve_waiting)
        self._account = self.budget.incoming
        self._next_reclaim = 0.0
        self._taken: dict[Receiver, int] = {}
        self._waiting: dict[Receiver, None] = {}
        self._progress: dict[Receiver, ArrivingRequest] = {}
        self._next_check: asyncio.TimerHandle | None = None
        self.is_short = False
        """Whether connections wait for memory. Other connections then release their spare buffers."""

    @property
    def total(self) -> int:
        """The reserved bytes."""
        return self._account.used

    @property
    def _allowance(self) -> int:
        return min(self._limit, self._account.allowance)

    @property
    def is_plentiful(self) -> bool:
        """Whether requests that wait for long would leave room for requests of every size."""
        return self.total < self._allowance // 4

    def take(self, receiver: Receiver, size: int) -> bool:
        """Raise a connection's reservation to `size` bytes; return False if memory is short."""
        if not self._has_room(size):
            if not self.is_short:  # during a shortage, connections give back unused buffers by themselves
                self._release_spare_buffers()
            if not self._has_room(size) and not self._all_others_wait(receiver):
                return False
        self._waiting.pop(receiver, None)
        self.is_short = bool(self._waiting)
        self.set(receiver, size)
        return True

    def _release_spare_buffers(self) -> None:
        for each in tuple(self._taken):
            each.give_back()

    def _reclaim(self) -> None:
        now = asyncio.get_running_loop().time()
        if self.total > self.budget.guaranteed and now >= self._next_reclaim:
            self._next_reclaim = now + RECLAIM_INTERVAL
            self._release_spare_buffers()

    def _all_others_wait(self, receiver: Receiver) -> bool:
        return all(each is receiver or each in self._waiting for each in self._taken)

    def _has_room(self, size: int) -> bool:
        limit = self._allowance
        left_to_smaller = 0 if size <= LARGE else limit // (4 if size <= HUGE else 2)
        return self.total < limit - left_to_smaller

    def set(self, receiver: Receiver, size: int) -> None:
        """Set a connection's reservation to `size` bytes."""
        before = self._taken.pop(receiver, 0)
        if size:
            self._taken[receiver] = size
        self._account.add(size - before)
        if size < before:
            self._progress.pop(receiver, None)  # the next request starts from zero
            self._serve_waiting()

    def wait(self, receiver: Receiver) -> None:
        """Queue a connection for notification when memory is released, first come first served."""
        self._waiting.setdefault(receiver)
        self.is_short = True
        if self._next_check is None:
            self._schedule_check()

    def leave(self, receiver: Receiver) -> None:
        """Release the memory of a closed connection."""
        self._waiting.pop(receiver, None)
        self.is_short = bool(self._waiting)
        self._progress.pop(receiver, None)
        self.set(receiver, 0)

    def _serve_waiting(self) -> None:
        if self._waiting:
            waiting, self._waiting = self._waiting, {}
            self.is_short = False
            for receiver in waiting:
                receiver.memory_released()

    def _schedule_check(self) -> None:
        self._next_check = asyncio.get_running_loop().call_later(INTERVAL, self.disconnect_stalled)

    def disconnect_stalled(self) -> None:
        """Disconnect clients that have stopped in the middle of a request, if connections wait."""
        self._next_check = None
        if not self._waiting:
            self._progress.clear()
            return
        before, self._progress = self._progress, {each: each.progress() for each in self._taken}
        for receiver, (size, arrived) in tuple(self._progress.items()):
            last = before.get(receiver)
            if last is None or not size or last.size != size:
                continue
            if arrived - last.arrived < max(MIN_PROGRESS, size // MAX_INTERVALS):
                receiver.abort()
        self._schedule_check()


class RebalanceMemory:
    """Bounds the long requests that wait for a rebalance.

    A rebalance may take minutes, so these requests get about half of the memory that is available.
    """

    def __init__(self, account: MemoryAccount) -> None:
        self._account = account

    @contextmanager
    def reserved(self, size: int) -> Iterator[None]:
        """Count a request of `size` bytes. Raises KafkaError if memory is short.

        A lone request always fits. Others may take half of the rest of that share, so smaller requests fit.
        """
        used = self._account.used
        if used and not self._account.has_room(used + 4 * size):  # size <= (allowance / 2 - used) / 2
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                f"a request of {size} bytes does not fit beside the requests that wait for rebalances. "
                "Send less member metadata.",
            )
        with self._account.holding(size):
            yield
