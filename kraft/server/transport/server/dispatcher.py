"""Dispatches the messages of one link to their handlers, and sends the replies."""

import asyncio
import functools
from typing import Any

from kafkawire.aliases import Buffer
from kraft.process.events import Events
from kraft.server.transport import messages
from kraft.server.transport.errors import ProtocolError
from kraft.server.transport.messages import CHANNEL_PREFIX_SIZE, CallResult, Kind, LinkMessage
from kraft.server.transport.outbox import Outbox
from kraft.server.transport.parts import Parts, PartsSender, Reassembly
from kraft.server.transport.server.channel import ServedChannel
from kraft.server.transport.server.handlers import CallOutcome, Handlers, StreamHandler, unknown_method
from kraft.server.transport.server.link import Link

_EVENTS = Events("transport")

BURST = 16
"""Items that a stream may send in a row before it yields to other tasks."""


class Window:
    """A stream's flow control: bounds the bytes that are sent and not yet credited."""

    __slots__ = ("_limit", "_room", "_used")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._used = 0
        self._room = asyncio.Event()
        self._room.set()

    async def room(self) -> None:
        """Return when one more item may be sent, whatever its size."""
        await self._room.wait()

    def sent(self, size: int) -> None:
        """Count a sent item of `size` bytes."""
        self._used += size
        if self._used >= self._limit:
            self._room.clear()

    def credited(self, size: int) -> None:
        """Credit `size` consumed bytes. Raises ProtocolError if fewer bytes are outstanding."""
        if not 0 < size <= self._used:
            raise ProtocolError(f"a credit of {size} bytes where {self._used} are outstanding")
        self._used -= size
        if self._used < self._limit:
            self._room.set()


class LinkDispatcher:
    """Serves one peer's requests on its link.

    No method waits. Replies of synchronous handlers are sent inside `received`, without a task. Longer calls,
    streams and channels end with the link.
    """

    def __init__(self, link: Link, handlers: Handlers, outbox: Outbox) -> None:
        self._link = link
        self._handlers = handlers
        self._outbox = outbox
        self._running: dict[int, asyncio.Future[Any]] = {}
        self._windows: dict[int, Window] = {}
        self._channels: dict[int, ServedChannel] = {}
        self._whole = handlers.limits.whole_for(link.peer_incarnation)
        self._reassembly = Reassembly(handlers.limits)
        self._parts = PartsSender(outbox, self._incomplete)
        link.on_close(self._parts.close)
        link.on_close(self._close_channels)

    def received(self, data: Buffer) -> None:
        """Handle a message. Raises ProtocolError for a protocol violation."""
        id_ = messages.channel_of(data)
        if id_ is None:
            self._dispatch(data)
        elif (channel := self._channels.get(id_)) is not None and channel.receiver is not None:
            try:
                channel.receiver.received(memoryview(data)[CHANNEL_PREFIX_SIZE:])
            except Exception as error:  # noqa: BLE001 - the root of the receiver
                channel.fail(error)

    def _dispatch(self, data: Buffer) -> None:
        message = messages.decode(data, self._handlers.limits)
        match message.kind:
            case Kind.CALL:
                self._call(message)
            case Kind.PART:
                self._part(message)
            case Kind.NOTIFY:
                self._notify(message)
            case Kind.STREAM:
                self._stream(message)
            case Kind.OPEN:
                self._open(message)
            case Kind.CREDIT if isinstance(message.name, int):
                window = self._windows.get(message.id)
                if window is not None:
                    window.credited(message.name)
            case Kind.CANCEL:
                self._windows.pop(message.id, None)
                self._reassembly.forget(message.id)
                self._parts.forget(message.id)
                if (channel := self._channels.pop(message.id, None)) is not None:
                    channel.close()
                work = self._running.pop(message.id, None)
                if work is not None:
                    work.cancel()
            case _:
                raise ProtocolError(f"a client sends no message of kind {message.kind}")

    def _part(self, part: LinkMessage) -> None:
        data = self._reassembly.take(part)
        if data is not None:
            message = messages.decode(data, self._handlers.limits)
            if message.kind != Kind.CALL:
                raise ProtocolError(f"a client sends no message of kind {message.kind} in parts")
            self._call(message)

    def _incomplete(self, error: Exception) -> None:
        """Abort the link, which is the only way to signal an incomplete message."""
        _EVENTS.warning("link.cut", peer=self._link.peer_id, reason=f"{type(error).__name__}: {error}")
        self._link.close()

    def _send_reply(self, kind: int, id_: int, outcome: CallOutcome) -> None:
        message = self._handlers.render(kind, id_, outcome, self._whole)
        if isinstance(message, Parts):
            self._parts.post(message)
        else:
            self._outbox.post(message)

    def _admit(self, id_: int) -> None:
        if id_ in self._running or id_ in self._channels:
            raise ProtocolError(f"call {id_} is running already")
        if len(self._running) + len(self._channels) >= self._handlers.limits.calls_per_link:
            raise ProtocolError(f"more than {self._handlers.limits.calls_per_link} calls at once")

    def _call(self, message: LinkMessage) -> None:
        self._admit(message.id)
        outcome = self._handlers.begin(self._link, message.name, message.value)
        if not isinstance(outcome, asyncio.Future):
            self._send_reply(Kind.REPLY, message.id, outcome)
            return
        self._running[message.id] = outcome
        self._link.own(outcome)
        outcome.add_done_callback(functools.partial(self._finished, Kind.REPLY, message.id))

    def _finished(self, kind: int, id_: int, work: asyncio.Future[Any]) -> None:
        """Reply unless the peer has cancelled or disconnected. A local bug is reported either way."""
        if self._running.get(id_) is not work:
            if not work.cancelled():
                self._handlers.settled(work)
            return
        del self._running[id_]
        self._windows.pop(id_, None)
        self._send_reply(kind, id_, self._handlers.settled(work))

    def _notify(self, message: LinkMessage) -> None:
        handler = self._handlers.notifications.get(message.name)
        if handler is None:
            return  # from a newer node, which expects no reply
        try:
            handler(self._link, message.value)
        except Exception as error:  # noqa: BLE001 - the root of the handler; a notification has no reply
            self._handlers.refusal(error)

    def _open(self, message: LinkMessage) -> None:
        self._admit(message.id)
        handler = self._handlers.channels.get(message.name)
        if handler is None:
            self._send_reply(Kind.END, message.id, unknown_method(message.name))
            return
        fail = functools.partial(self._fail_channel, message.id)
        channel = ServedChannel(
            message.id, self._link, self._outbox, self._parts, self._handlers.limits, fail
        )
        self._channels[message.id] = channel
        try:
            channel.receiver = handler(channel)
        except Exception as error:  # noqa: BLE001 - the root of the handler
            fail(error)

    def _fail_channel(self, id_: int, error: Exception) -> None:
        refusal = self._handlers.refusal(error)
        if (channel := self._channels.pop(id_, None)) is not None:
            channel.close()
            self._send_reply(Kind.END, id_, refusal)

    def _close_channels(self) -> None:
        while self._channels:
            self._channels.popitem()[1].close()

    def _stream(self, message: LinkMessage) -> None:
        self._admit(message.id)
        handler = self._handlers.streams.get(message.name)
        if handler is None:
            self._send_reply(Kind.END, message.id, unknown_method(message.name))
            return
        window = Window(self._handlers.limits.stream_window)
        task = asyncio.get_running_loop().create_task(self._push(message, handler, window))
        self._running[message.id] = task
        self._windows[message.id] = window
        self._link.own(task)
        task.add_done_callback(functools.partial(self._finished, Kind.END, message.id))

    async def _push(self, message: LinkMessage, handler: StreamHandler, window: Window) -> CallResult:
        """Send items at the consumer's pace. Fetch the next item only when the window has room."""
        items = handler(self._link, message.value)
        burst = 0
        try:
            async for item in items:
                data = self._handlers.encode_reply(Kind.ITEM, message.id, item)
                messages.check_frame_size(message.name, data, self._handlers.limits)
                window.sent(messages.item_cost(data))
                self._outbox.post(data)
                await self._outbox.drained()
                await window.room()
                burst += 1
                if burst % BURST == 0:
                    await asyncio.sleep(0)
        finally:
            close = getattr(items, "aclose", None)
            if close is not None:
                await close()
        return CallResult(None)
