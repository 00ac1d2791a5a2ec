"""A link's bounded way out, and its implementation for a WebSocket."""

from __future__ import annotations

import asyncio
import functools
import types
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from typing import Any, Protocol


class Outbox(Protocol):
    """Sends a link's messages in order. Messages queue only while the socket is full."""

    @property
    def is_full(self) -> bool:
        """Whether a further message would be queued."""

    def post(self, *pieces: bytes) -> bool:
        """Write or queue the pieces as one message. False if the link is closed or overflows."""

    async def drained(self) -> None:
        """Return when the outbox is not full, or is closed."""

    def close(self) -> None:
        """Take no more messages."""


class SendQueue:
    """The `Outbox` of a WebSocket.

    `send` is the WebSocket's `send_bytes`, which writes first and then may wait for the socket. So the common
    case needs no task. If `send` waits, a task takes over and later messages queue. Posting with more than
    `limit` bytes queued calls `overflow`, which must close the link.
    """

    def __init__(
        self, send: Callable[[bytes], Coroutine[Any, Any, None]], limit: int, overflow: Callable[[], None]
    ) -> None:
        self._send = send
        self._limit = limit
        self._overflow = overflow
        self._queue: deque[bytes] = deque()
        self._queued = 0
        self._draining: asyncio.Task[None] | None = None
        self._closed = False

    @property
    def queued_bytes(self) -> int:
        """Bytes that the socket has not taken yet."""
        return self._queued

    @property
    def is_full(self) -> bool:
        """See `Outbox`."""
        return self._draining is not None

    def post(self, *pieces: bytes) -> bool:
        """See `Outbox`."""
        if self._closed:
            return False
        data = b"".join(pieces)
        if self._draining is None:
            return self._write(data)
        if self._queued > self._limit:
            self.close()
            self._overflow()
            return False
        self._queue.append(data)
        self._queued += len(data)
        return True

    async def drained(self) -> None:
        """Return when nothing is queued, or the outbox is closed."""
        while self._draining is not None:
            await asyncio.wait((self._draining,))

    def close(self) -> None:
        """Discard queued messages, and stop writing."""
        self._closed = True
        self._queue.clear()
        self._queued = 0
        if self._draining is not None:
            self._draining.cancel()

    def _write(self, data: bytes) -> bool:
        sending = self._send(data)
        try:
            waiting_for = sending.send(None)
        except StopIteration:
            return True
        except ConnectionError:
            self._closed = True
            return False
        self._draining = asyncio.get_running_loop().create_task(self._drain(sending, waiting_for))
        self._draining.add_done_callback(self._drain_ended)
        return True

    async def _drain(self, sending: Coroutine[Any, Any, None], waiting_for: Any) -> None:
        try:
            await _resume(sending, waiting_for)
            while self._queue:
                data = self._queue.popleft()
                self._queued -= len(data)
                await self._send(data)
            # The done callback runs one pass later: a message queued meanwhile would never be sent.
            self._draining = None
        except ConnectionError:
            self.close()

    def _drain_ended(self, task: asyncio.Task[None]) -> None:
        if self._draining is task:
            self._draining = None
        if not task.cancelled():
            task.result()


@types.coroutine
def _resume(sending: Coroutine[Any, Any, None], waiting_for: Any) -> Generator[Any, Any, None]:
    """Continue, in the awaiting task, a coroutine that is suspended at its first wait."""
    while True:
        try:
            received = yield waiting_for
        except BaseException as error:  # noqa: BLE001 - thrown into the coroutine
            step = functools.partial(sending.throw, error)
        else:
            step = functools.partial(sending.send, received)
        try:
            waiting_for = step()
        except StopIteration:
            return
