"""The server's end of a channel: messages in both directions, without a task or a future for each."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

from kraft.server.transport import messages
from kraft.server.transport.limits import Limits
from kraft.server.transport.messages import FileSlice
from kraft.server.transport.outbox import Outbox
from kraft.server.transport.parts import Parts, PartsSender
from kraft.server.transport.server.link import Link


class ChannelReceiver(Protocol):
    """Serves one channel. An exception from `received` or `resume` fails the channel."""

    def received(self, data: memoryview) -> None:
        """Take the client's next message."""

    def resume(self) -> None:
        """Go on sending: the channel is not busy any more."""

    def closed(self) -> None:
        """Stop. The channel has failed, the client has closed it, or the link is lost."""


class ServedChannel:
    """Sends a channel's messages in order. `fail` ends the channel, and tells the client the error."""

    def __init__(
        self,
        id_: int,
        link: Link,
        outbox: Outbox,
        parts: PartsSender,
        limits: Limits,
        fail: Callable[[Exception], None],
    ) -> None:
        self.link = link
        self.fail = fail
        self.receiver: ChannelReceiver | None = None
        """None once the channel is closed."""
        self.is_busy = False
        """Whether the last message is still leaving. Nothing may be sent until `ChannelReceiver.resume`."""
        self._id = id_
        self._prefix = messages.channel_prefix(id_)
        self._outbox = outbox
        self._parts = parts
        self._limits = limits
        self._waiting: asyncio.Task[None] | None = None

    def send(self, head: bytes, payload: Sequence[FileSlice]) -> None:
        """Send `head` and `payload` as one message. Raises TooLargeError, or the payload's read errors."""
        assert not self.is_busy, "a message would overtake the parts of the last message"
        size = 0
        for file_slice in payload:
            size += file_slice.size
        if len(head) + size <= self._limits.whole:
            self._outbox.post(self._prefix, head, *[file_slice.bytes() for file_slice in payload])
            if self._outbox.is_full:
                self._wait(None)
        else:
            messages.check_payload_size("channel", size, self._limits)
            parts = Parts(self._id, self._prefix + head, payload, self._limits)
            self._parts.post(parts)
            self._wait(parts)

    def _wait(self, parts: Parts | None) -> None:
        self.is_busy = True
        self._waiting = asyncio.get_running_loop().create_task(self._resume_later(parts))
        self.link.own(self._waiting)

    async def _resume_later(self, parts: Parts | None) -> None:
        if parts is not None:
            await parts.sent.wait()
        await self._outbox.drained()
        self.is_busy = False
        self._waiting = None
        try:
            if self.receiver is not None:
                self.receiver.resume()
        except Exception as error:  # noqa: BLE001 - the root of the receiver
            self.fail(error)

    def close(self) -> None:
        """Stop sending, and tell the receiver. For the dispatcher only."""
        receiver = self.receiver
        self.receiver = None
        self._parts.forget(self._id)
        if self._waiting is not None:
            self._waiting.cancel()
        if receiver is not None:
            receiver.closed()
