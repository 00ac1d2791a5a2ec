"""Starts the loads of a fetch's cold partitions, and decides how long the response waits for them.

As in Kafka, the disk's time does not count against `max_wait_ms`. A load goes on after the response, and
serves the next fetch.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from kraft.server.broker.handlers.records.fetched import FetchResults
from logstore.segments.loads import StartLoad
from logstore.steps import RemoteLoad

WAIT_WITH_RECORDS: Final = 0.25
WAIT_WITHOUT_RECORDS: Final = 5.0
"""Seconds for which a response waits for loads. Fresh records and errors wait only in a single look."""


class FetchLoads:
    """The loads of one fetch. `on_loaded` gets a partition's index; `on_time` follows the end of a wait."""

    def __init__(
        self, start_load: StartLoad, on_loaded: Callable[[int], None], on_time: Callable[[], None]
    ) -> None:
        self._start_load = start_load
        self._on_loaded = on_loaded
        self._on_time = on_time
        self._running: set[int] = set()
        self._waited = 0.0
        later = asyncio.get_running_loop().call_later
        self._timers = [
            later(seconds, self._note_wait, seconds) for seconds in (WAIT_WITH_RECORDS, WAIT_WITHOUT_RECORDS)
        ]

    def holds_back(self, fetched: FetchResults) -> bool:
        """Start the awaited loads, and return whether the response must wait for them."""
        for index, load in fetched.awaited.items():
            if index not in self._running and not load.is_done:
                self._running.add(index)
                self._start_load(load, partial(self._end_load, index))
        is_hurried = fetched.is_urgent or (fetched.size and fetched.has_fresh_records)
        if is_hurried and not fetched.is_single_look:
            return False
        return self._waited < (WAIT_WITH_RECORDS if fetched.size else WAIT_WITHOUT_RECORDS)

    def close(self) -> None:
        """Stop the timers."""
        while self._timers:
            self._timers.pop().cancel()

    def _end_load(self, index: int) -> None:
        self._running.remove(index)
        self._on_loaded(index)

    def _note_wait(self, seconds: float) -> None:
        self._waited = seconds
        self._on_time()


class RemoteFetchLoads:
    """The remote loads of one fetch. `on_time` ends the fetch after `wait` seconds, as in Kafka."""

    def __init__(self, wait: float, on_loaded: Callable[[int], None], on_time: Callable[[], None]) -> None:
        self._on_loaded = on_loaded
        self._on_time = on_time
        self._joined: dict[int, tuple[RemoteLoad, Callable[[], None]]] = {}
        self._is_over = False
        self._timer = asyncio.get_running_loop().call_later(wait, self._end_wait)

    def holds_back(self, fetched: FetchResults) -> bool:
        """Start the awaited loads, and return whether the response must wait for them."""
        for index, load in fetched.awaited_remote.items():
            if load is None:  # a read has failed, and the response waits only for the timer
                continue
            before = self._joined.get(index)
            if not load.is_done and (before is None or before[0] is not load):
                waiter = partial(self._end_load, index)
                self._joined[index] = load, waiter
                load.join(waiter)
                if before is not None:
                    before[0].leave(before[1])
        return not (self._is_over or fetched.is_urgent) and fetched.may_wait_for_bucket

    def close(self) -> None:
        """Stop waiting. The loads go on."""
        self._timer.cancel()
        while self._joined:
            load, waiter = self._joined.popitem()[1]
            load.leave(waiter)

    def _end_load(self, index: int) -> None:
        self._joined.pop(index, None)
        self._on_loaded(index)

    def _end_wait(self) -> None:
        self._is_over = True
        self._on_time()
