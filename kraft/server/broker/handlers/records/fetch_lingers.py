"""Lets the many readers at the end of a partition linger between two responses.

A reader fetches again as soon as it has a response. Many readers of a busy partition would therefore fetch
each record alone, and use whatever CPU the broker has. A linger prevents that:

1. Within WINDOW, LINGERS_FROM connections get the last records of a partition, one of them twice.
2. The linger begins. The next fetch of each such connection waits until the linger is over.
3. The fetches are then equal, so the records of that time share one response (`fetch_coalescing`).
4. That response begins the next linger. A linger that is followed by no records is the last.

No linger begins while the core has time to spare. Fewer readers never linger. Nor do the readers of a quiet
partition, or a reader with a backlog.
"""

import asyncio
from collections.abc import Callable, Hashable, Iterable
from typing import Final

LINGERS_FROM: Final = 5
WINDOW: Final = 0.005
LINGER_PER_READER: Final = 0.0003
SHORTEST_LINGER: Final = 0.002
LONGEST_LINGER: Final = 0.005
"""Seconds. A linger begins with the first response, and includes the time of the other responses."""

Linger = list[Callable[[], None]]
"""The calls to make when a linger is over."""


class Lingers:
    """The lingers of one broker. Connections are kept by their `id`, so that closed connections are freed."""

    def __init__(self, now: Callable[[], float], is_busy: Callable[[], bool]) -> None:
        self._now = now
        self._is_busy = is_busy
        self._window_ends = 0.0
        self._recent: dict[Hashable, set[int]] = {}
        """The readers of each partition in the current window."""
        self._running: dict[Hashable, tuple[Linger, set[int]]] = {}
        """The linger of each partition, and its readers."""
        self._by_reader: dict[int, Linger] = {}

    def of(self, connection: object) -> Linger | None:
        """The linger that the connection's next fetch must wait for."""
        return self._by_reader.get(id(connection))

    def served(self, partition: Hashable, connections: Iterable[object]) -> None:
        """Note that these connections get the last records of a partition."""
        readers = set(map(id, connections))
        if partition not in self._running:
            recent = self._recent_readers(partition)
            is_repeated = not recent.isdisjoint(readers)
            recent |= readers
            if len(recent) < LINGERS_FROM or not is_repeated or not self._is_busy():
                return
            readers = self._recent.pop(partition)
            self._running[partition] = ([], set())
            seconds = min(max(SHORTEST_LINGER, len(readers) * LINGER_PER_READER), LONGEST_LINGER)
            asyncio.get_running_loop().call_later(seconds, self._end, partition)
        linger, lingering = self._running[partition]
        lingering |= readers
        self._by_reader.update(dict.fromkeys(readers, linger))

    def _recent_readers(self, partition: Hashable) -> set[int]:
        if (now := self._now()) > self._window_ends:
            self._window_ends = now + WINDOW
            self._recent.clear()
        return self._recent.setdefault(partition, set())

    def _end(self, partition: Hashable) -> None:
        linger, lingering = self._running.pop(partition)
        self._recent_readers(partition).update(lingering)
        for reader in lingering:
            if self._by_reader.get(reader) is linger:
                del self._by_reader[reader]
        for proceed in linger:
            proceed()
