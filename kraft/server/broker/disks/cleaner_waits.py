"""Makes producers wait while they outrun the cleaner, so that its backlog stays bounded.

Producers to the logs that are due for compaction spend an allowance, which the cleaner's reads refill. Once
it is used up, they queue for the refills. Only a working cleaner makes anybody wait.
"""

import asyncio
from collections import Counter
from typing import Final

import msgspec

from kraft.process.events import Events
from kraft.server.broker.disks.disk_waits import LARGEST_SHARE, LONGEST_WAIT

BURST_BYTES: Final = 256 << 20
"""The full allowance: how far producers may get ahead of the cleaner."""
READS_PER_BYTE: Final = 3
"""A cleaning reads dirty bytes twice and clean bytes once, so this rate keeps a log about half dirty."""


class _Wait(msgspec.Struct):
    owed: int
    ended: asyncio.Future[None]
    timer: asyncio.TimerHandle


class CleanerWaits:
    """The producers that wait for one broker's cleaner, in the order of their arrival."""

    def __init__(self) -> None:
        self.is_active = False
        """Whether the cleaner works at full speed. Producers call `charge` only then."""
        self._allowance = BURST_BYTES
        self._due: set[tuple[bytes, int]] = set()
        self._reads = 0
        self._unpaid: Counter[int] = Counter()
        """Each producer's bytes beyond the allowance that are still too few for a wait."""
        self._waiting: dict[int, _Wait] = {}
        self._has_warned = False
        self._events = Events("log")

    def watch(self, due: set[tuple[bytes, int]]) -> None:
        """Set the logs that are due, before each cleaning. Without any, the cleaner has caught up."""
        self._due = due
        self._has_warned = False
        self._unpaid.clear()
        if not due:
            self._allowance = BURST_BYTES
            self.suspend()

    def charge(
        self, producer: object, topic: str, key: tuple[bytes, int], size: int
    ) -> asyncio.Future[None] | None:
        """Count bytes that were appended to the log `key`. Returns the producer's wait, if one begins."""
        if key not in self._due:
            return None
        if size <= self._allowance:
            self._allowance -= size
            return None
        who = id(producer)
        if who in self._waiting:
            self._waiting[who].owed += size
            return None
        self._unpaid[who] += size
        if self._unpaid[who] <= LARGEST_SHARE:
            return None
        if not self._has_warned:
            self._has_warned = True
            self._events.warning(
                "log.producers_slowed", topic=topic, reason="they write faster than compaction can keep up"
            )
        loop = asyncio.get_running_loop()
        timer = loop.call_later(LONGEST_WAIT, self._expire, who, self._reads)
        wait = _Wait(self._unpaid.pop(who), loop.create_future(), timer)
        self._waiting[who] = wait
        return wait.ended

    def note_read(self, size: int) -> None:
        """Let a read of the cleaner pay for the waiting producers, and then refill the allowance."""
        self.is_active = True
        self._reads += 1
        earned = size // READS_PER_BYTE
        while self._waiting:
            who, wait = next(iter(self._waiting.items()))
            if wait.owed > earned:
                wait.owed -= earned
                return
            earned -= wait.owed
            self._end(who)
        self._allowance = min(self._allowance + earned, BURST_BYTES)

    def suspend(self) -> None:
        """Let all producers go at full speed until the next `note_read`."""
        self.is_active = False
        for who in tuple(self._waiting):
            self._end(who)

    def _expire(self, who: int, reads_before: int) -> None:
        self._end(who)
        if self._reads == reads_before:  # the cleaner is blocked, so waiting does not help it
            self.suspend()

    def _end(self, who: int) -> None:
        wait = self._waiting.pop(who)
        wait.timer.cancel()
        wait.ended.set_result(None)
