"""Limits the client sockets that the event loop reads in one pass.

The event loop reads all of its readable sockets before it does anything else. If thousands of clients send or
disconnect at the same moment, that takes as long as an election timeout. So the loop polls at most MAX_POLLED
client sockets itself. The others are *parked* in a second selector, which the loop polls as one descriptor.
Parked sockets that become readable return a few at a time, and displace those that were polled longest.
"""

import asyncio
import contextlib
import selectors
from collections import OrderedDict
from typing import Any, Final

MAX_POLLED = 256
_CAN_PARK: Final = hasattr(selectors.DefaultSelector, "fileno")
"""The selectors epoll and kqueue can themselves be polled. Windows has neither."""


class PolledSockets:
    """The transports of one broker's clients that want to read."""

    def __init__(self) -> None:
        self._polled: OrderedDict[asyncio.Transport, None] = OrderedDict()
        self._parked: dict[asyncio.Transport, int] = {}
        """The descriptor of each parked transport."""
        self._selector: Any = None
        """Exists while a transport is parked."""

    def add(self, transport: asyncio.Transport) -> None:
        """Count a transport that has begun to read."""
        self._polled[transport] = None
        for _ in range(len(self._polled) - MAX_POLLED):
            with contextlib.suppress(OSError):  # without a free descriptor, the event loop goes on polling
                self._park(self._polled.popitem(last=False)[0])

    def remove(self, transport: asyncio.Transport) -> None:
        """Forget a transport that has paused its reading, or has lost its connection."""
        self._polled.pop(transport, None)
        if transport in self._parked:
            self._selector.unregister(self._parked.pop(transport))
            if not self._parked:
                asyncio.get_running_loop().remove_reader(self._selector.fileno())
                self._selector.close()
                self._selector = None

    def _park(self, transport: asyncio.Transport) -> None:
        if not _CAN_PARK or transport.is_closing() or (sock := transport.get_extra_info("socket")) is None:
            return
        if not transport.is_reading():  # TLS still has bytes to deliver, of which the socket would not tell
            self._polled[transport] = None
            return
        if self._selector is None:
            self._selector = selectors.DefaultSelector()
            asyncio.get_running_loop().add_reader(self._selector.fileno(), self._return_readable)
        self._parked[transport] = self._selector.register(sock.fileno(), selectors.EVENT_READ, transport).fd
        transport.pause_reading()

    def _return_readable(self) -> None:
        """Fill a quarter of the places, so that no socket is displaced again before it has been read."""
        for key, _ in self._selector.select(0)[: MAX_POLLED // 4]:
            transport = key.data
            self.remove(transport)
            if not transport.is_closing():
                transport.resume_reading()
                self.add(transport)
