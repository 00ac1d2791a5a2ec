"""Lets the many readers at the end of a partition rest between two responses.

A reader fetches again as soon as it has a response. Many readers of a busy partition would therefore fetch
each record alone, and use whatever CPU the broker has. A rest prevents that:

1. Within WINDOW, RESTS_FROM connections get the last records of one partition, and one of them does so twice.
2. The rest begins. The next fetch of each such connection waits until the rest is over.
3. The fetches are then equal, so the records of that time share one response (see `fetch_crowds`).
4. That response begins the next rest. A rest that is followed by no records is the last.

Fewer readers never rest, nor do the readers of a quiet partition, nor does a reader with a backlog.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable, Iterable
from typing import Final

RESTS_FROM: Final = 5
WINDOW: Final = 0.005
REST_PER_READER: Final = 0.0003
SHORTEST_REST: Final = 0.002
LONGEST_REST: Final = 0.005
"""Seconds. A rest begins with the first response, and so includes the time of the other responses."""

Rest = list[Callable[[], None]]
"""The calls to make when a rest is over."""


class Rests:
    """The rests of one broker. Connections are kept by their `id`, so that closed connections are freed."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._window_ends = 0.0
        self._recent: dict[Hashable, set[int]] = {}
        """The readers of each partition in the current window."""
        self._running: dict[Hashable, tuple[Rest, set[int]]] = {}
        """The rest of each partition, and its readers."""
        self._by_reader: dict[int, Rest] = {}

    def of(self, connection: object) -> Rest | None:
        """The rest that the connection's next fetch must wait for."""
        return self._by_reader.get(id(connection))

    def served(self, partition: Hashable, connections: Iterable[object]) -> None:
        """Note that these connections get the last records of a partition."""
        readers = set(map(id, connections))
        if partition not in self._running:
            recent = self._recent_readers(partition)
            is_repeated = not recent.isdisjoint(readers)
            recent |= readers
            if len(recent) < RESTS_FROM or not is_repeated:
                return
            readers = self._recent.pop(partition)
            self._running[partition] = ([], set())
            seconds = min(max(SHORTEST_REST, len(readers) * REST_PER_READER), LONGEST_REST)
            asyncio.get_running_loop().call_later(seconds, self._end, partition)
        rest, resting = self._running[partition]
        resting |= readers
        self._by_reader.update(dict.fromkeys(readers, rest))

    def _recent_readers(self, partition: Hashable) -> set[int]:
        if (now := self._now()) > self._window_ends:
            self._window_ends = now + WINDOW
            self._recent.clear()
        return self._recent.setdefault(partition, set())

    def _end(self, partition: Hashable) -> None:
        rest, resting = self._running.pop(partition)
        self._recent_readers(partition).update(resting)
        for reader in resting:
            if self._by_reader.get(reader) is rest:
                del self._by_reader[reader]
        for proceed in rest:
            proceed()
