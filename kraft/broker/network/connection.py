"""A client's connection: reads request frames and writes responses in order, with bounded buffers."""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol, cast

import msgspec

from kafkawire.errors import KafkaError
from kafkawire.frames import FrameError
from kafkawire.messages import LONG_REQUEST
from kraft.broker.network.connection_limits import ConnectionLimits
from kraft.broker.network.outgoing import Outgoing, ResponsePart
from kraft.broker.network.quiet_connections import QuietConnections
from kraft.broker.network.request_buffer import RequestBuffer
from kraft.broker.network.request_memory import RequestMemory
from kraft.broker.network.response_slot import ResponseSlot
from kraft.broker.network.unread_responses import UnreadResponses
from kraft.events import Events

FLUSH_FROM = 64 * 1024
"""Bytes up to which the responses of pipelined requests are collected into one write."""
TURN = 0.005
"""Seconds after which pipelined requests yield the event loop to other connections."""
_CLOCK_CHECK_EVERY = 8
"""Requests between two readings of the clock."""
QUIET_AFTER = 2
"""Consecutive reads with a heartbeat after which a connection counts as quiet."""

MAX_LISTED_PARTITIONS = 10_000
"""Size at which `listed_partitions` is cleared. Lag monitors list offsets without ever fetching."""

_EVENTS = Events("listener")


class SharedByConnections(msgspec.Struct, frozen=True):
    """Keeps the connections of one broker from harming each other. `now` gives monotonic seconds."""

    now: Callable[[], float]
    quiet: QuietConnections
    unread: UnreadResponses
    memory: RequestMemory
    open: dict[ClientConnection, None]
    """Open connections, oldest first."""
    backlogged: set[ClientConnection] = set()
    """Connections with requests left after their turn. They share the time of one turn."""


class Dispatch(Protocol):
    """Handles a frame: responds at once, later (`ClientConnection.defer`), or never."""

    def __call__(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None: ...


class ClientConnection(asyncio.BufferedProtocol):
    """The protocol of one accepted socket."""

    def __init__(
        self,
        listener: str,
        dispatch: Dispatch,
        limits: ConnectionLimits,
        shared: SharedByConnections,
    ) -> None:
        self.listener = listener
        """The name of the client's listener, which selects the advertised addresses."""
        self._dispatch = dispatch
        self._limits = limits
        self._shared = shared
        self._frames = RequestBuffer(limits.max_frame, shared.memory, self)
        self._waiting: deque[ResponseSlot] = deque()
        self._ready: list[ResponsePart] = []
        self._ready_size = self._holds = self._heartbeats = 0
        self._reading = self._was_active = True
        self._must_not_read = self._turn_is_over = self._was_heartbeat = False
        self._processing = self._scheduled = self.closed = False
        self.closed_by_broker = False
        """Whether the broker has ended the connection."""
        self.peer: tuple[str, int] = ("", 0)
        self.client_software: tuple[str, str] = ("unknown", "unknown")
        self.accepted_batches = [0] * 8
        """Produced batches by the three codec bits, for sampling. Negative after an invalid record."""
        self.listed_partitions: set[tuple[bytes, int]] = set()
        """Partitions whose offsets the client has listed since its last waiting fetch."""
        self._last_active = 0.0
        self.when_lost: Callable[[], object] | None = None
        """Called when the connection is gone."""

    # -- asyncio ----------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Not an isinstance: uvloop's transports have the methods but not the base class.
        self._transport = cast("asyncio.Transport", transport)
        self._loop = asyncio.get_running_loop()
        self._outgoing = Outgoing(self._transport, self._drained)
        sock = transport.get_extra_info("socket")
        if sock is not None:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # Keepalive detects clients whose machine has died, as in Kafka.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if peer := transport.get_extra_info("peername"):
            self.peer = (peer[0], peer[1])
        self._last_active = self._loop.time()
        self._shared.open[self] = None

    def connection_lost(self, exc: BaseException | None) -> None:  # noqa: ARG002 - asyncio calls it so
        self.closed = True
        self._shared.quiet.leave(self)
        self._shared.unread.end(self)
        waiting = tuple(self._waiting)
        self._waiting.clear()
        self._outgoing.close()
        for slot in waiting:
            if slot.when_lost is not None:
                slot.when_lost()
        if self.when_lost is not None:
            self.when_lost()
        self._process_leftovers()

    def _process_leftovers(self) -> None:
        """Finish the acks=0 requests of a client that has left, then release their memory."""
        if not self.closed_by_broker:
            if self._must_not_read:
                return
            if self._frames.dispatch_leftover(partial(self._dispatch, self)):
                self.process_soon()
                return
        self._frames.leave()
        self._shared.open.pop(self, None)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._frames.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        self._frames.received(nbytes)
        self._was_active = True
        self._was_heartbeat = False
        self._process()
        if self._was_heartbeat:
            self._heartbeats += 1
            if self._heartbeats == QUIET_AFTER and self._reading and not self.closed:
                self._shared.quiet.join(self)
        elif self._heartbeats:
            self._end_quiet()

    def eof_received(self) -> bool:
        """Stay open while received requests wait, as Kafka does: a producer with acks=0 sends and closes."""
        self._frames.end_of_stream()
        self._adjust_reading()
        return self._frames.full

    def pause_writing(self) -> None:
        self._shared.unread.begin(self)
        self._outgoing.pause()

    def resume_writing(self) -> None:
        self._shared.unread.end(self)
        self._outgoing.resume()

    @property
    def unread(self) -> int:
        """See `SlowClient`."""
        return self._outgoing.in_memory

    # -- heartbeats -------------------------------------------------------------------------------

    def heartbeat(self) -> None:
        """Note that the current request is a heartbeat."""
        self._was_heartbeat = True

    def _end_quiet(self) -> None:
        self._heartbeats = 0
        self._shared.quiet.leave(self)

    def offset_listed(self, partition: tuple[bytes, int]) -> None:
        """Note that the client has listed an offset of this partition."""
        if len(self.listed_partitions) == MAX_LISTED_PARTITIONS:
            self.listed_partitions.clear()
        self.listed_partitions.add(partition)

    def fileno(self) -> int:
        """See `QuietConnection`."""
        return -1 if self._outgoing.socket is None else self._outgoing.socket.fileno()

    def pause_reading(self) -> None:
        """See `QuietConnection`."""
        if not self._transport.is_closing():
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        """See `QuietConnection`."""
        if not self._transport.is_closing():
            self._transport.resume_reading()

    def read_now(self) -> None:
        """See `QuietConnection`."""
        sock = self._outgoing.socket
        assert sock is not None
        try:
            count = sock.recv_into(self.get_buffer(-1))
        except BlockingIOError:
            return
        except OSError:
            count = 0
        if count:
            self.buffer_updated(count)
        else:
            self._end_quiet()  # the event loop handles the error or end of stream

    # -- requests ---------------------------------------------------------------------------------

    def defer(self, *, hold: bool) -> ResponseSlot:
        """Reserve the slot of a later response. With `hold`, later requests wait for that response."""
        slot = ResponseSlot(self, holds=hold)
        self._waiting.append(slot)
        if hold:
            self._holds += 1
        return slot

    def last_deferred(self) -> ResponseSlot | None:
        """The slot of the newest response that is not written yet."""
        return self._waiting[-1] if self._waiting else None

    def keep_frame(self) -> None:
        """Keep the request's bytes valid after the handler has returned."""
        self._frames.keep()

    def stop_reading(self) -> None:
        """Stop reading during a long request: its bytes stay valid, and later requests wait in the socket.

        Call `read_again` before responding.
        """
        self._must_not_read = True
        self._frames.keep()
        self._adjust_reading()

    def read_again(self) -> None:
        """Undo `stop_reading` once the request is answered."""
        self._must_not_read = False
        self._process_later()

    def released(self) -> None:
        """Continue with the requests behind a released slot (see `ResponseSlot.release`)."""
        self._holds -= 1
        self.release_frame()

    def release_frame(self) -> None:
        """Undo `keep_frame` before the response."""
        self._frames.end_keeping()
        self._process_later()

    def close(self) -> None:
        """Write the finished responses, drop the pending responses, and close."""
        self.closed_by_broker = True
        if not self.closed:
            self._flush()
            self._transport.close()

    def refuse(self, error: KafkaError) -> None:
        """Close after a malformed request, as Kafka does: the rest of the stream cannot be trusted."""
        _EVENTS.info(
            "connection.refused",
            peer=f"{self.peer[0]}:{self.peer[1]}",
            reason=error.message or error.code.name,
        )
        self.close()

    def abort(self) -> None:
        """Close at once, and drop unsent bytes."""
        self.closed_by_broker = True
        self._transport.abort()

    def idle_since(self) -> float:
        """Loop time since when the client has been idle; now, while a request is pending.

        The time is taken at the first call after any traffic, so requests need not read the clock.
        """
        if self._was_active or self._waiting or self._outgoing.has_progressed():
            self._was_active = False
            self._last_active = self._loop.time()
        return self._last_active

    def process_soon(self) -> None:
        """Process buffered requests in this connection's next turn."""
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._process_scheduled)

    def _process_scheduled(self) -> None:
        self._scheduled = False
        self._shared.backlogged.discard(self)
        if self.closed:
            self._process_leftovers()
        else:
            self._process()

    def _process(self) -> None:
        if self._processing:
            return
        self._processing = True
        self._turn_is_over = False
        frames = self._frames
        held = self._is_held()
        until = self._shared.now() + TURN / (1 + len(self._shared.backlogged))
        begun = 0
        try:
            while not held and (frame := frames.next_frame()) is not None:
                response = self._dispatch(self, frame)
                held = self._is_held() if response is None else self._queue_response(response)
                begun += 1
                if begun == _CLOCK_CHECK_EVERY or len(frame) >= LONG_REQUEST:
                    begun = 0
                    if self._shared.now() > until:
                        self._turn_is_over = True  # uvloop would otherwise keep reading
                        self._shared.backlogged.add(self)
                        self.process_soon()
                        break
        except FrameError as error:
            _EVENTS.warning("connection.bad_frame", peer=f"{self.peer[0]}:{self.peer[1]}", reason=str(error))
            self.close()
            return
        finally:
            self._processing = False
            self._flush()
        if frames.has_changed:
            frames.take_memory(is_held=self._is_held())
        if (frames.full or frames.lacks_memory or self._turn_is_over) is self._reading:
            self._adjust_reading()

    def _is_held(self) -> bool:
        return (
            self._holds > 0
            or self.closed
            or len(self._waiting) >= self._limits.max_in_flight
            or self._outgoing.busy
            or self._transport.is_closing()
        )

    def _queue_response(self, parts: Sequence[ResponsePart]) -> bool:
        """Queue a response; return whether the next request must wait (`_is_held`)."""
        if self._waiting:
            slot = ResponseSlot(self, holds=False)
            self._waiting.append(slot)
            slot.send(parts)
            return self._is_held()
        self._ready.extend(parts)
        self._ready_size += len(parts[0]) if len(parts) == 1 else FLUSH_FROM
        if self._ready_size >= FLUSH_FROM:
            # Flush records and large responses at once, so that they do not pile up for a slow client.
            self._flush()
            return self._is_held()
        return False

    def response_ready(self, slot: ResponseSlot) -> None:
        """Send a deferred response, and the responses that waited behind it."""
        if self.closed:
            return
        self._was_active = True
        if slot.holds:
            self._holds -= 1
            self._frames.end_keeping()
        waiting = self._waiting
        while waiting and (parts := waiting[0].parts) is not None:
            waiting.popleft()
            self._ready.extend(parts)
        self._process_later()

    def _process_later(self) -> None:
        # A moving high watermark often completes several responses, which then share one write.
        if not self._processing:
            self.process_soon()

    def _flush(self) -> None:
        if self._ready and not self.closed:
            ready, self._ready, self._ready_size = self._ready, [], 0
            self._outgoing.write(ready)

    def _drained(self) -> None:
        self._was_active = True
        self._process()

    def _adjust_reading(self) -> None:
        """Pause reading while the buffer is full of waiting requests. TCP then slows the client down."""
        if self.closed or self._transport.is_closing():
            return
        frames, stopped = self._frames, self._must_not_read or self._turn_is_over
        wanted = not (stopped or frames.full or frames.lacks_memory)
        if wanted and not self._reading:
            self._reading = True
            self._transport.resume_reading()
        elif not wanted and self._reading:
            self._end_quiet()
            self._reading = False
            self._transport.pause_reading()
