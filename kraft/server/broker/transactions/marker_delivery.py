"""Sends transaction markers to partition leaders in batches, until all are acknowledged."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from coordinator.transaction.commands import Decided
from coordinator.transaction.marker_queue import LeaderOf, Marker, MarkerEntry, MarkerQueue, Missing
from kafkawire.errors import ErrorCode, KafkaError

RETRY_BACKOFF: Final = 0.05
"""Seconds before an unacknowledged marker is retried."""

MAX_CALLS: Final = 8
"""Concurrent calls to one broker, so that a slow partition does not block others.

Further markers are batched.
"""

MarkerCodes = list[list[ErrorCode]]
"""For each marker, one code per partition."""

SendMarkers = Callable[[int, Sequence[Marker]], MarkerCodes | Awaitable[MarkerCodes]]
"""Sends markers to a broker. The awaitable raises KafkaError if there is no reply."""

CatchUp = Callable[[], Awaitable[None]]
"""Waits until `leader_of` uses metadata as new as the call. Raises KafkaError if that fails."""

OnAcknowledged = Callable[[int, Decided], None]
"""Called with the shard's index and the transaction when all markers are acknowledged."""


class MarkerSender:
    """Sends markers while `run` is running. `deliver` is idempotent."""

    def __init__(
        self, leader_of: LeaderOf, send: SendMarkers, on_acknowledged: OnAcknowledged, catch_up: CatchUp
    ) -> None:
        self._leader_of = leader_of
        self._send = send
        self._on_acknowledged = on_acknowledged
        self._catch_up = catch_up
        self._searching = False
        self._queue = MarkerQueue()
        self._calls: Counter[int] = Counter()
        self._wake = asyncio.Event()
        self._retry: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        """The number of transactions with unacknowledged markers."""
        return len(self._queue)

    def deliver(self, index: int, decided: Decided) -> None:
        """Send the markers of a transaction whose Prepare record is committed."""
        self._queue.add(index, decided)
        self._wake.set()

    def forget(self, index: int) -> None:
        """Drop the markers of shard `index`; its new coordinator sends them."""
        self._queue.forget(index)

    async def run(self) -> None:
        """Send markers until cancelled. Unexpected exceptions propagate."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    await self._wake.wait()
                    self._wake.clear()
                    for broker, entries in self._queue.take(self._leader_of, self._may_send):
                        reply = self._send(broker, [entry.marker for entry in entries])
                        if isinstance(reply, list):
                            self._note_reply(entries, reply)
                        else:
                            self._calls[broker] += 1
                            group.create_task(self._await_reply(broker, entries, reply))
                    if not self._searching and (missing := self._queue.unknown()):
                        self._searching = True
                        group.create_task(self._search(missing))
                    self._report()
                    if self._queue.waiting:
                        self._schedule_retry()
        finally:
            if self._retry is not None:
                self._retry.cancel()

    def _may_send(self, broker: int) -> bool:
        return self._calls[broker] < MAX_CALLS

    def _note_reply(self, entries: list[MarkerEntry], results: MarkerCodes) -> None:
        for entry, codes in zip(entries, results, strict=True):
            self._queue.on_reply(entry, codes)

    async def _await_reply(
        self, broker: int, entries: list[MarkerEntry], reply: Awaitable[MarkerCodes]
    ) -> None:
        try:
            results = await reply
        except KafkaError:
            for entry in entries:
                self._queue.lost(entry)
        else:
            self._note_reply(entries, results)
        finally:
            was_full = self._calls[broker] == MAX_CALLS
            self._calls[broker] -= 1
        self._report()
        if was_full:
            self._wake.set()
        elif self._queue.waiting:
            self._schedule_retry()

    async def _search(self, missing: Missing) -> None:
        """Find out whether partitions were deleted, or are too new for this broker's metadata."""
        try:
            await self._catch_up()
        except KafkaError:
            pass  # the partitions stay queued, and are checked again
        else:
            self._queue.deleted(missing, self._leader_of)
        finally:
            self._searching = False
        self._report()
        if self._queue.waiting:
            self._schedule_retry()

    def _report(self) -> None:
        for delivery in self._queue.take_acknowledged():
            self._on_acknowledged(delivery.index, delivery.decided)

    def _schedule_retry(self) -> None:
        if self._retry is None:
            self._retry = asyncio.get_running_loop().call_later(RETRY_BACKOFF, self._retry_now)

    def _retry_now(self) -> None:
        self._retry = None
        self._wake.set()
