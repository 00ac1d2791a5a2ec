"""A transport whose bytes travel as messages: within this process, or on a channel between two brokers.

A message is a credit (4 bytes) and data. The credit counts the bytes that the sender's protocol has read
since its last message. At most WINDOW bytes are unread, so a muted connection slows its client, as TCP does.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final, NamedTuple

WINDOW: Final = 256 * 1024
CHUNK: Final = 32 * 1024
"""Limit of one message's data. A message from each pipe must fit into a link's queue."""
_CREDIT_BYTES: Final = 4


class Carrier(NamedTuple):
    """The way to the other end. A carrier that was busy calls `PipeEnd.wake` when it has room."""

    send: Callable[[bytes], None]
    close: Callable[[], None]
    is_busy: Callable[[], bool] = bool


class PipeEnd(asyncio.Transport):
    """One end. The protocol is called only from the event loop, never from within its own calls."""

    def __init__(self, protocol: asyncio.BufferedProtocol, carrier: Carrier, peer: tuple[str, int]) -> None:
        super().__init__({"peername": peer})
        self._protocol: asyncio.BufferedProtocol | None = protocol
        self._carrier = carrier
        self._loop = asyncio.get_running_loop()
        self._unsent = bytearray()
        self._unread = bytearray()
        self._window = WINDOW
        self._credit = 0
        self._is_awake = False
        self._is_reading_paused = False
        self._is_writing_paused = False
        protocol.connection_made(self)

    def received(self, message: bytes | memoryview) -> None:
        """Take a message of the other end."""
        self._window += int.from_bytes(message[:_CREDIT_BYTES])
        self._unread += message[_CREDIT_BYTES:]
        self.wake()

    def wake(self) -> None:
        """Move bytes in the event loop's next pass."""
        if not self._is_awake:
            self._is_awake = True
            self._loop.call_soon(self._move)

    def _move(self) -> None:
        self._is_awake = False
        while self._protocol is not None and self._unread and not self._is_reading_paused:
            buffer = memoryview(self._protocol.get_buffer(-1))
            count = min(len(buffer), len(self._unread))
            buffer[:count] = self._unread[:count]
            del self._unread[:count]
            self._credit += count
            self._protocol.buffer_updated(count)
        self._send()
        if self._protocol is not None and self._is_writing_paused and not self._unsent:
            self._is_writing_paused = False
            self._protocol.resume_writing()

    def _send(self) -> None:
        while self._protocol is not None:
            count = min(len(self._unsent), self._window, CHUNK)
            if not (count or self._credit >= CHUNK) or self._carrier.is_busy():
                return
            message = self._credit.to_bytes(_CREDIT_BYTES) + self._unsent[:count]
            del self._unsent[:count]
            self._window = self._window - count
            self._credit = 0
            self._carrier.send(message)

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        """See `asyncio.Transport`."""
        self._unsent += data
        self._send()
        if self._protocol is not None and self._unsent and not self._is_writing_paused:
            self._is_writing_paused = True
            self._protocol.pause_writing()

    def get_write_buffer_size(self) -> int:
        """See `asyncio.Transport`."""
        return len(self._unsent)

    def pause_reading(self) -> None:
        """See `asyncio.Transport`."""
        self._is_reading_paused = True

    def resume_reading(self) -> None:
        """See `asyncio.Transport`."""
        self._is_reading_paused = False
        self.wake()

    def is_closing(self) -> bool:
        """See `asyncio.Transport`."""
        return self._protocol is None

    def abort(self) -> None:
        """End both ends, and drop unread bytes. A client sends its unanswered requests again."""
        protocol = self._protocol
        self._protocol = None
        if protocol is not None:
            self._unsent.clear()
            self._unread.clear()
            self._loop.call_soon(protocol.connection_lost, None)
            self._carrier.close()

    close = abort


def join(client: asyncio.BufferedProtocol, server: asyncio.BufferedProtocol, peer: tuple[str, int]) -> None:
    """Connect two protocols of this process."""
    ends: list[PipeEnd] = []

    def carrier_to(index: int) -> Carrier:
        def send(message: bytes) -> None:
            ends[index].received(message)

        def close() -> None:
            ends[index].abort()

        return Carrier(send, close)

    ends += (PipeEnd(client, carrier_to(1), peer), PipeEnd(server, carrier_to(0), peer))
