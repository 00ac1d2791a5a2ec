"""The client's side of one established link: calls, streams, channels and notifications."""

import asyncio
import contextlib
import functools
from collections import deque
from collections.abc import AsyncGenerator, Callable
from typing import Any

import aiohttp
from yarl import URL

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.system.stall_grace import grace_for
from kraft.server.transport import messages
from kraft.server.transport.client.channel import Channel
from kraft.server.transport.client.connector import AbortableConnector
from kraft.server.transport.errors import PeerError, PeerTimeout, PeerUnavailable, ProtocolError
from kraft.server.transport.frames import FramedSocket
from kraft.server.transport.handshake import Identity
from kraft.server.transport.keepalive import CLIENT_PROBES_AFTER, REST, Keepalive
from kraft.server.transport.limits import Limits
from kraft.server.transport.messages import CHANNEL_PREFIX_SIZE, CallReply, Kind, LinkMessage
from kraft.server.transport.parts import Parts, PartsSender, Reassembly

GRACE = 0.2
"""Seconds to flush queued messages when the owner closes a link."""


class IncomingStream:
    """Buffers at most `window` bytes plus one item; `credit` reports consumed bytes to the server.

    The link is still read while the consumer lags, so a slow stream never delays the reply to a call.
    """

    def __init__(self, window: int, credit: Callable[[int], object]) -> None:
        self._window = window
        self._credit = credit
        self._items: deque[tuple[CallReply, int]] = deque()
        self._held = 0
        self._taken = 0
        self._ended: Exception | bool = False
        self._changed = asyncio.Event()

    def accept(self, item: CallReply, size: int) -> None:
        """Buffer an item of `size` bytes. Raises ProtocolError if the server exceeded its credit."""
        if self._held >= self._window:
            raise ProtocolError(f"an item beyond the stream's window of {self._window} bytes")
        self._items.append((item, size))
        self._held += size
        self._changed.set()

    def end(self, error: Exception | None) -> None:
        """End the stream. `error` is raised after the buffered items are consumed."""
        self._ended = True if error is None else error
        self._changed.set()

    async def take(self) -> CallReply | None:
        """The next item, or None at the end. Raises the stream's error if it failed."""
        while not self._items:
            if isinstance(self._ended, Exception):
                raise self._ended
            if self._ended:
                return None
            self._changed.clear()
            await self._changed.wait()
        item, size = self._items.popleft()
        self._held -= size
        self._taken += size
        if self._taken * 4 >= self._window and self._ended is False:
            self._credit(self._taken)
            self._taken = 0
        return item


def kafka_error(code: Any, message: Any) -> KafkaError:
    """Build a KafkaError from a code and message. An unknown code becomes UNKNOWN_SERVER_ERROR."""
    try:
        return KafkaError(ErrorCode(code), str(message))
    except ValueError:
        return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, f"error {code}: {message}")


class PeerConnection:
    """A link's pending calls, streams and channels. The frames bypass `socket`, which is only closed."""

    may_rest = False
    """Whether both ends can let the link rest; see `keepalive`."""

    def __init__(
        self,
        socket: aiohttp.ClientWebSocketResponse,
        http: aiohttp.ClientSession,
        connector: AbortableConnector,
        url: URL,
        limits: Limits,
        peer: Identity,
    ) -> None:
        self.peer = peer
        self._socket = socket
        self.http = http
        self.connector = connector
        self.url = url
        self.limits = limits
        self._whole = limits.whole_for(peer.incarnation)
        self._loop = asyncio.get_running_loop()
        self.lost: asyncio.Future[PeerError] = self._loop.create_future()
        assert connector.latest is not None, "the upgrade was the latest request"
        max_frame = limits.frame_for(peer.incarnation)
        self._frames = FramedSocket(connector.latest, max_frame, limits.outgoing_bytes, self._overflowed)
        self._frames.start(self._received, sends_first=True)
        self._next_id = 0
        self._calls: dict[int, asyncio.Future[CallReply]] = {}
        self._streams: dict[int, IncomingStream] = {}
        self._channels: dict[int, Channel] = {}
        self._reassembly = Reassembly(limits)
        self._parts = PartsSender(self._frames, self._incomplete)
        self._keepalive: Keepalive | None = None
        self.is_resting = False

    async def run(self) -> PeerError:
        """Read until the link is lost, and return the reason. Fails all pending work and cleans up."""
        reading = self._loop.create_task(self._read())
        keepalive = Keepalive(
            lambda: self._socket.get_extra_info("socket"),
            self._frames,
            self._fell_silent,
            self.limits.dead_after,
        )
        self._keepalive = keepalive
        if self.is_resting:
            keepalive.rest(CLIENT_PROBES_AFTER)
        grace = GRACE
        try:
            await asyncio.wait((reading, self.lost), return_when=asyncio.FIRST_COMPLETED)
            grace = 0.0
            return reading.result() if reading.done() else self.lost.result()
        finally:
            keepalive.stop()
            self._keepalive = None
            reading.cancel()
            self._fail(f"{self.url.authority}: the link was lost before the reply arrived")
            try:
                await asyncio.wait((reading,))
            finally:  # the owner may cancel a link that is ending by itself
                await self._close(grace)

    @property
    def has_ended(self) -> bool:
        """Whether the link is lost. `run` returns only some passes of the event loop later."""
        return self.lost.done() or self._frames.has_ended

    def rest(self) -> None:
        """Let the link rest from now on, if both ends can."""
        if self.may_rest and not self.is_resting:
            self.is_resting = True
            self.notify(REST, None)
            if self._keepalive is not None:
                self._keepalive.rest(CLIENT_PROBES_AFTER)

    async def discard(self) -> None:
        """Close a link that `run` has not been called for."""
        await self._close(0.0)

    async def _close(self, grace: float) -> None:
        """Flush for up to `grace` seconds, then abort the connection, which closes the WebSocket."""
        if grace == 0.0:
            self.connector.abort()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace or None):
                    await self.http.close()
        finally:
            self.connector.abort()
            await self._socket.close()
            self._forget_socket()

    def _forget_socket(self) -> None:
        """Take the closed transport out of all reference cycles; see `kraft.process.lost_transport`."""
        if (error := self._socket.exception()) is not None:
            error.__traceback__ = None
        del self._socket

    def drop(self, reason: PeerError) -> None:
        """Make `run` return."""
        if not self.lost.done():
            self.lost.set_result(reason)

    def _fell_silent(self) -> None:
        self.drop(PeerUnavailable(f"nothing was received for {self.limits.dead_after} s"))

    def _overflowed(self) -> None:
        self.drop(PeerUnavailable(f"the peer did not read, with {self.limits.outgoing_bytes} bytes waiting"))

    def _incomplete(self, error: Exception) -> None:
        self.drop(PeerUnavailable(f"a request could not be completed: {error}"))

    def _fail(self, reason: str) -> None:
        self.drop(PeerUnavailable(reason))
        self._frames.close()
        self._parts.close()
        calls = self._calls
        self._calls = {}
        for future in calls.values():
            if not future.done():
                future.set_exception(PeerUnavailable(reason))
        streams = self._streams
        self._streams = {}
        for stream in streams.values():
            stream.end(PeerUnavailable(reason))
        while self._channels:
            self._channels.popitem()[1].failed(PeerUnavailable(reason))

    async def _read(self) -> PeerError:
        try:
            await self._frames.ended()
        except ProtocolError as error:
            return error
        return PeerUnavailable("the link was lost")

    def _received(self, data: Buffer) -> None:
        id_ = messages.channel_of(data)
        if id_ is not None:
            if (channel := self._channels.get(id_)) is not None:
                channel.received(memoryview(data)[CHANNEL_PREFIX_SIZE:])
            return
        message = messages.decode(data, self.limits)
        match message.kind:
            case Kind.REPLY:
                self._replied(message)
            case Kind.PART:
                self._part(message)
            case Kind.ITEM:
                stream = self._streams.get(message.id)
                if stream is not None:
                    stream.accept(CallReply(message.value, message.payload), messages.item_cost(data))
            case Kind.END:
                stream = self._streams.pop(message.id, None)
                if stream is not None:
                    stream.end(None if message.name == 0 else kafka_error(message.name, message.value))
                elif (channel := self._channels.pop(message.id, None)) is not None:
                    self._reassembly.forget(message.id)
                    channel.failed(kafka_error(message.name, message.value))
            case _:
                raise ProtocolError(f"a server sends no message of kind {message.kind}")

    def _replied(self, message: LinkMessage) -> None:
        future = self._calls.pop(message.id, None)
        if future is not None and not future.done():
            _resolve(future, message)

    def _part(self, part: LinkMessage) -> None:
        if part.id not in self._calls and part.id not in self._channels:
            return  # the caller has given up
        data = self._reassembly.take(part)
        if data is not None and messages.channel_of(data) == part.id:
            self._received(data)
        elif data is not None:
            message = messages.decode(data, self.limits)
            if message.kind != Kind.REPLY:
                raise ProtocolError(f"a server sends no message of kind {message.kind} in parts")
            self._replied(message)

    def _post(self, kind: int, id_: int, name: str | int, value: Any = None) -> bool:
        return self._frames.post(messages.encode(kind, id_, name, value, limits=self.limits))

    def notify(self, method: str, value: Any) -> bool:
        """Send and forget; False if the link is lost before or by this send. Raises TooLargeError."""
        data = messages.encode(Kind.NOTIFY, 0, method, value, limits=self.limits)
        messages.check_frame_size(method, data, self.limits)
        return self._frames.post(data)

    async def call(self, method: str, value: Any, timeout: float) -> CallReply:
        """Make a call over the link. Raises PeerUnavailable, PeerTimeout, KafkaError."""
        id_ = self._next_id
        self._next_id += 1
        data = messages.encode(Kind.CALL, id_, method, value, limits=self.limits)
        if len(data) > self._whole:
            self._parts.post(Parts(id_, data, (), self.limits))
        elif not self._frames.post(data):
            raise PeerUnavailable(f"{self.url.authority}: the link is lost")
        future: asyncio.Future[CallReply] = self._loop.create_future()
        self._calls[id_] = future
        timer = self._start_timeout(id_, method, timeout)
        try:
            return await future
        except asyncio.CancelledError:
            if future.done() and not future.cancelled():
                future.exception()  # mark a simultaneous failure as retrieved
            raise
        finally:
            timer.cancel()
            if self._calls.pop(id_, None) is not None:
                self._give_up(id_)

    def _give_up(self, id_: int) -> None:
        self._parts.forget(id_)
        self._reassembly.forget(id_)
        self._post(Kind.CANCEL, id_, 0)

    def _start_timeout(self, id_: int, method: str, timeout: float) -> asyncio.TimerHandle:
        due = self._loop.time() + timeout
        return self._loop.call_later(timeout, self._expire_after_grace, id_, method, timeout, due)

    def _expire_after_grace(self, id_: int, method: str, timeout: float, due: float) -> None:
        if grace := grace_for(due, self._loop.time()):
            self._loop.call_later(grace, self._expire, id_, method, timeout)
        else:
            self._expire(id_, method, timeout)

    def _expire(self, id_: int, method: str, timeout: float) -> None:
        """Time out a call, or renew its timeout if parts of the reply arrived since the last check."""
        if self._reassembly.has_progressed(id_):
            self._start_timeout(id_, method, timeout)
            return
        future = self._calls.pop(id_, None)
        if future is not None and not future.done():
            text = f"{self.url.authority} did not answer {method!r} within {timeout} s"
            future.set_exception(PeerTimeout(text))
            self._give_up(id_)

    async def stream(self, method: str, value: Any) -> AsyncGenerator[CallReply]:
        """Yield a stream's items. Closing the generator ends the stream.

        Raises PeerUnavailable, KafkaError.
        """
        id_ = self._next_id
        self._next_id += 1
        if not self._post(Kind.STREAM, id_, method, value):
            raise PeerUnavailable(f"{self.url.authority}: the link is lost")
        credit = functools.partial(self._post, Kind.CREDIT, id_)
        stream = IncomingStream(self.limits.stream_window, credit)
        self._streams[id_] = stream
        try:
            while (item := await stream.take()) is not None:
                yield item
        finally:
            if self._streams.pop(id_, None) is not None:
                self._post(Kind.CANCEL, id_, 0)

    def open_channel(
        self, method: str, received: Callable[[memoryview], None], failed: Callable[[Exception], None]
    ) -> Channel:
        """See `Peer.open_channel`."""
        id_ = self._next_id
        self._next_id += 1
        if not self._post(Kind.OPEN, id_, method):
            raise PeerUnavailable(f"{self.url.authority}: the link is lost")

        def close() -> None:
            if self._channels.pop(id_, None) is not None:
                self._give_up(id_)

        has_progressed = functools.partial(self._reassembly.has_progressed, id_)
        channel = Channel(
            messages.channel_prefix(id_), self._frames, self.limits, received, failed, close, has_progressed
        )
        self._channels[id_] = channel
        return channel


def _resolve(future: asyncio.Future[CallReply], message: LinkMessage) -> None:
    if message.name == 0:
        future.set_result(CallReply(message.value, message.payload))
    else:
        future.set_exception(kafka_error(message.name, message.value))
