"""Bounds the memory of requests that are being received, over all connections.

A small request fits into the buffer that each connection has. A longer one takes memory for all of its bytes
before they are read; while there is none the client waits, as with Kafka's `queued.max.request.bytes`. A
request is begun as long as anything is left, so that each can be received however small the limit is.
Requests of more than MIDDLING bytes leave a quarter of the limit to the others.

Who stops in the middle of a request is disconnected when others wait for the memory. Where all of it is in
the hands of connections that wait for more, one of them gets more than the limit, so that it can go on.
"""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple, Protocol

LIMIT: Final = 512 * 1024 * 1024
"""Bytes, where the configuration names none."""
MIDDLING: Final = 256 * 1024
INTERVAL: Final = 5.0
"""Seconds between two looks at the progress of requests, while others wait for memory."""
LEAST_PROGRESS: Final = 64 * 1024
"""Bytes that have to arrive in an INTERVAL, and SHARE of a longer request."""
SHARE: Final = 60


class Arrival(NamedTuple):
    """How far a request has arrived: `arrived` of `size` bytes. `size` is 0 between requests, and while
    nothing can arrive since the connection is not read."""

    size: int
    arrived: int


class Receiver(Protocol):
    """A connection, as far as its memory is concerned."""

    def progress(self) -> Arrival: ...

    def give_back(self) -> None:
        """Give back a buffer that is kept although nothing is in it."""

    def memory_is_there(self) -> None:
        """Ask again for what was refused."""

    def abort(self) -> None: ...


class RequestMemory:
    """Bytes that connections have beyond their first buffer. `limit` is for all of them together."""

    def __init__(self, limit: int = LIMIT) -> None:
        self._limit = limit
        self._taken: dict[Receiver, int] = {}
        self._waiting: dict[Receiver, None] = {}
        self._progress: dict[Receiver, Arrival] = {}
        self._next_look: asyncio.TimerHandle | None = None
        self.total = 0
        self.is_short = False
        """Whether connections wait, so that others give back what they do not need."""

    def take(self, receiver: Receiver, size: int) -> bool:
        """Let a connection have `size` bytes, more than it had. False if there is too little."""
        if not self._has_room(size):
            if not self.is_short:  # during a shortage, connections give back unused buffers by themselves
                for each in tuple(self._taken):
                    each.give_back()
            if not self._has_room(size) and not self._all_others_wait(receiver):
                return False
        self._waiting.pop(receiver, None)
        self.is_short = bool(self._waiting)
        self.set(receiver, size)
        return True

    def _all_others_wait(self, receiver: Receiver) -> bool:
        return all(each is receiver or each in self._waiting for each in self._taken)

    def _has_room(self, size: int) -> bool:
        return self.total < (self._limit if size <= MIDDLING else self._limit - self._limit // 4)

    def set(self, receiver: Receiver, size: int) -> None:
        """A connection has `size` bytes now."""
        before = self._taken.pop(receiver, 0)
        self.total += size - before
        if size:
            self._taken[receiver] = size
        if size < before:
            self._progress.pop(receiver, None)  # the next request starts from zero
            self._serve_waiting()

    def wait(self, receiver: Receiver) -> None:
        """Tell a connection when memory was given back, in the order in which connections began to wait."""
        self._waiting.setdefault(receiver)
        self.is_short = True
        if self._next_look is None:
            self._look_later()

    def leave(self, receiver: Receiver) -> None:
        """The connection is gone."""
        self._waiting.pop(receiver, None)
        self.is_short = bool(self._waiting)
        self._progress.pop(receiver, None)
        self.set(receiver, 0)

    def _serve_waiting(self) -> None:
        if self._waiting:
            waiting, self._waiting = self._waiting, {}
            self.is_short = False
            for receiver in waiting:
                receiver.memory_is_there()

    def _look_later(self) -> None:
        self._next_look = asyncio.get_running_loop().call_later(INTERVAL, self.look)

    def look(self) -> None:
        """Disconnect clients that have stopped in the middle of a request, if others wait."""
        self._next_look = None
        if not self._waiting:
            self._progress.clear()
            return
        before, self._progress = self._progress, {each: each.progress() for each in self._taken}
        for receiver, (size, arrived) in tuple(self._progress.items()):
            last = before.get(receiver)
            if last is None or not size or last.size != size:
                continue
            if arrived - last.arrived < max(LEAST_PROGRESS, size // SHARE):
                receiver.abort()
        self._look_later()
