"""A client's connection: reads request frames and writes responses in order, with bounded buffers.

`flow_control` decides when to read and when to start a request. `session` holds the facts about the client.
"""

import asyncio
import math
import socket
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, Protocol, cast

from kafkawire.errors import KafkaError
from kafkawire.frames import FrameError
from kafkawire.messages import LONG_REQUEST
from kafkawire.produce import expects_no_response
from kraft.process.events import Events
from kraft.process.line_budget import LineBudget
from kraft.process.lost_transport import LOST_TRANSPORT
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.flow_control import ENDED_BY_BROKER, WITHOUT_SOCKET, FlowControl, Pause, Turn
from kraft.server.broker.network.outgoing import Outgoing, ResponsePart, bytes_in_memory
from kraft.server.broker.network.polled_sockets import PolledSockets
from kraft.server.broker.network.request_buffer import RequestBuffer
from kraft.server.broker.network.request_memory import RebalanceMemory, RequestMemory
from kraft.server.broker.network.request_queues import queue_of
from kraft.server.broker.network.response_slot import Amend, ResponseSlot
from kraft.server.broker.network.session import ClientSession
from kraft.server.broker.network.timed_writes import OnSent, TimedWrites
from kraft.server.broker.network.unread_responses import LARGE_BACKLOG, UnreadResponses
from kraft.server.broker.network.working_memory import WorkingMemory
from kraft.server.stepping.fair_shares import RequestQueue, WorkClass
from kraft.server.stepping.scheduler import Lane
from kraft.server.system.departures import Departures

REQUEST_BYTES_PER_TURN: Final = 256 * 1024
"""Bytes of long requests after which a connection yields. uvloop reads a full socket 32 times in a row."""
FLUSH_FROM: Final = 64 * 1024
"""Bytes up to which the responses of pipelined requests are collected into one write."""
_IDLE: Final = Turn.IDLE  # looking up an enum member would cost every request
_RUNNING: Final = Turn.RUNNING

_EVENTS = Events("listener")


class RefusalLog:
    """Logs the connections that a listener closes. Their clients retry, so the lines are limited.

    `peer` is a client's address as a line shows it, and `host` is its host. `now` is monotonic seconds.
    """

    def __init__(self) -> None:
        self._bad_frames = LineBudget()
        self._refusals = LineBudget()

    def bad_frame(self, now: float, host: str, peer: str, reason: str) -> None:
        """Log a client that does not speak the listener's protocol."""
        if (more := self._bad_frames.take(now, host)) is not None:
            _EVENTS.warning("connection.bad_frame", peer=peer, reason=reason, **more)

    def refused(self, now: float, host: str, peer: str, reason: str) -> None:
        """Log a malformed request, or a client beyond a limit."""
        if (more := self._refusals.take(now, host)) is not None:
            _EVENTS.info("connection.refused", peer=peer, reason=reason, **more)


class SharedByConnections:
    """Keeps the connections of one broker from harming each other. `now` gives monotonic seconds."""

    def __init__(self, now: Callable[[], float], memory: RequestMemory) -> None:
        self.now = now
        self.memory = memory
        self.unread = UnreadResponses(memory.budget.unread)
        self.working = WorkingMemory(memory.budget)
        self.rebalances = RebalanceMemory(memory.budget.rebalances)
        self.open: dict[ClientConnection, None] = {}
        """Open connections, oldest first."""
        self.polled = PolledSockets()
        self.departures = Departures()
        self.writes = Lane(WorkClass.RESPONSES, now)
        """Writes the finished responses of connections that cannot have a turn now."""
        self.urgent_writes = Lane(WorkClass.RESPONSES, now)
        """As `writes`, for the responses that must not wait behind those to records."""
        self.refusals = RefusalLog()


class Dispatch(Protocol):
    """Handles a frame: responds at once, later (`ClientConnection.defer`), or never."""

    def __call__(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None: ...


class LoginGate(Dispatch, Protocol):
    """Takes a connection's frames, under its own limits, until it calls `ClientConnection.route`."""

    max_frame: int
    memory: RequestMemory

    def opened(self, connection: ClientConnection) -> None: ...

    def lost(self) -> None: ...

    def bad_frame(self, reason: str) -> bool:
        """Report a frame of an invalid size, or return False to leave that to the connection."""


def _ignore(connection: ClientConnection, frame: memoryview) -> None:
    """The dispatcher of a connection that is gone."""


def _dispatch_unanswered(dispatch: Dispatch, connection: ClientConnection, frame: memoryview) -> None:
    """The dispatcher of a client that has left. A producer counts its requests with acks=0 as delivered."""
    if expects_no_response(frame):
        dispatch(connection, frame)


class ClientConnection(asyncio.BufferedProtocol):
    """The protocol of one accepted socket."""

    def __init__(
        self,
        listener: str,
        dispatch: Dispatch,
        limits: ConnectionLimits,
        shared: SharedByConnections,
        gate: LoginGate | None = None,
    ) -> None:
        self.session = ClientSession(listener)
        self.lane = Lane(WorkClass.REQUESTS, shared.now)
        self._flow = FlowControl()
        self._dispatch = gate or dispatch
        self._gate = gate
        self._limits = limits
        self._shared = shared
        self._frames = RequestBuffer(limits.max_frame, shared.memory, self)
        if gate is not None:
            self._frames.change_limits(gate.max_frame, gate.memory)
        self._waiting: deque[ResponseSlot] = deque()
        """The slots of the oldest unfinished response and of all later responses, in request order."""
        self._ready: list[ResponsePart] = []
        """The finished responses that the next `_flush` writes."""
        self._ready_size = 0
        self._held_back = 0
        """Bytes of the finished responses in `_waiting`."""
        self._has_unread = False
        """Whether the memory budget may still count responses of this connection."""
        self._bytes_in_turn = 0
        self._next_turn: asyncio.Handle | None = None
        self._idle_since: float | None = None
        """None after any traffic, until `idle_since` reads the clock."""
        self.on_lost: list[Callable[[], object]] = []
        """Called when the connection is gone, the newest observer first."""
        self.before_sending: tuple[Amend, ...] = ()
        """An amendment applies to each response that is deferred while the amendment is listed."""
        self._mute_ends: asyncio.TimerHandle | None = None
        self._descriptor = -1
        self._has_departed = False
        """Whether a muted client has closed its socket, whose last bytes are still being read."""

    @property
    def shared(self) -> SharedByConnections:
        """What this connection has in common with the others."""
        return self._shared

    @property
    def closed(self) -> bool:
        """Whether the socket is gone."""
        return self._flow.life in WITHOUT_SOCKET

    @property
    def has_left(self) -> bool:
        """Whether nobody waits for responses, so that a mute would only keep the socket open."""
        return self._has_departed or self.closed

    @property
    def closed_by_broker(self) -> bool:
        """Whether the broker has ended the connection."""
        return self._flow.life in ENDED_BY_BROKER

    # -- asyncio ----------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Not an isinstance: uvloop's transports have the methods but not the base class.
        self._transport = cast("asyncio.Transport", transport)
        self._loop = asyncio.get_running_loop()
        self._outgoing = Outgoing(self._transport, self._drained)
        self._writer: Outgoing | TimedWrites = self._outgoing
        sock = transport.get_extra_info("socket")
        if sock is not None:
            self._descriptor = sock.fileno()
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # Keepalive detects clients whose machine has died, as in Kafka.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if peer := transport.get_extra_info("peername"):
            self.session.address = (peer[0], peer[1])
        self._shared.open[self] = None
        self._shared.polled.add(self._transport)
        if self._gate is not None:
            self._gate.opened(self)

    def connection_lost(self, exc: BaseException | None) -> None:  # noqa: ARG002 - asyncio calls it so
        self._flow.lose()
        self.lane.queue = RequestQueue.RECORDS  # for its leftovers
        self._shared.polled.remove(self._transport)
        if self._gate is not None:
            self._gate.lost()
        self._shared.unread.end(self)
        waiting = tuple(self._waiting)
        self._waiting.clear()
        self._outgoing.close()
        self._end_timing()
        self._transport = LOST_TRANSPORT
        self._outgoing.transport = LOST_TRANSPORT
        for slot in waiting:
            slot.lose()
        while self.on_lost:
            self.on_lost.pop()()
        self.unmute()
        self._descriptor = -1
        self._process_leftovers()

    def _process_leftovers(self) -> None:
        """Finish the acks=0 requests of a client that has left, then release their memory."""
        if not self.closed_by_broker:
            if self._flow.pauses or self._frames.in_writing:
                return
            if self._frames.dispatch_leftover(partial(self._dispatch, self)):
                self.process_soon()
                return
        self._frames.leave()
        self._shared.open.pop(self, None)
        # The gate refers to this connection. In that cycle, the buffers would wait for the garbage collector.
        self._gate = None
        self._dispatch = _ignore

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._frames.is_lent:
            self.keep_frame()
        return self._frames.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        self._frames.received(nbytes)
        self._idle_since = None
        self._process()

    def eof_received(self) -> bool:
        """Stay open while received requests wait, as Kafka does: a producer with acks=0 sends and closes.

        A muted connection closes, so that a client which has left keeps no socket for the rest of its wait.
        """
        if self.is_muted:
            return False
        self._frames.end_of_stream()
        self._adjust_reading()
        return self._frames.full

    def pause_writing(self) -> None:
        if not self._has_unread:
            self._count_unread()
        self._outgoing.pause()

    def resume_writing(self) -> None:
        self._outgoing.resume()

    @property
    def unread(self) -> int:
        """See `SlowClient`. Finished responses also count while they wait for a write or for earlier ones."""
        if self.closed:
            return 0
        return self._outgoing.in_memory + bytes_in_memory(self._ready) + self._held_back

    @property
    def is_blocked(self) -> bool:
        """See `SlowClient`."""
        return self._outgoing.busy

    @property
    def position(self) -> int:
        """See `SlowClient`."""
        return self._outgoing.position

    # -- requests ---------------------------------------------------------------------------------

    def route(self, dispatch: Dispatch) -> None:
        """Pass the next frames to `dispatch`, under the limits of a client that has logged in."""
        self._dispatch = dispatch
        self._frames.change_limits(self._limits.max_frame, self._shared.memory)

    def defer(self, *, hold: bool) -> ResponseSlot:
        """Reserve the slot of a later response. With `hold`, later requests wait for that response."""
        slot = ResponseSlot(self, self.before_sending, holds=hold)
        self._waiting.append(slot)
        if hold:
            self._flow.hold()
        return slot

    def last_deferred(self) -> ResponseSlot | None:
        """The slot of the newest response that is not written yet."""
        return self._waiting[-1] if self._waiting else None

    def time_response(self, on_sent: OnSent) -> None:
        """Time the write of the response to the request that is being dispatched, after its handler."""
        if self.closed:
            return
        writer = self._writer
        if isinstance(writer, Outgoing):
            writer = TimedWrites(writer, self._waiting, self._shared.now, self._end_timing)
            self._writer = writer
        writer.observe_newest(on_sent)

    def _end_timing(self) -> None:
        self._writer = self._outgoing

    def keep_frame(self) -> None:
        """Keep the request's bytes valid after the handler has returned."""
        self._frames.keep()

    def lend_frame(self) -> None:
        """As `keep_frame`, but the bytes are valid only until the request's slot ends its hold.

        The connection then needs a new buffer only if bytes arrive meanwhile, which a pause prevents unless
        TLS has decrypted them already. A new buffer for each large batch would cost as much as its write.
        """
        self._frames.is_lent = True

    def keep_lent_frame(self) -> None:
        """Turn `lend_frame` into `keep_frame`, because a thread may read the bytes after the response."""
        if self._frames.is_lent:
            self.keep_frame()

    def begin_write(self) -> memoryview | None:
        """Go on with further Produce requests while a thread writes this request. See `RequestBuffer`."""
        return self._frames.begin_write()

    def end_write(self, buffer: memoryview, *, has_succeeded: bool) -> None:
        """End a `begin_write`, and start the requests that have waited for that."""
        self._frames.end_write(buffer, has_succeeded=has_succeeded)
        self._process_later()

    def pause(self, reason: Pause) -> None:
        """Neither read nor start requests until `resume`. Responses are still written."""
        self._flow.pause(reason)
        self._adjust_reading()

    def resume(self, reason: Pause) -> None:
        """End a pause. The connection goes on in its next turn, unless another pause lasts."""
        self._flow.resume(reason)
        self._process_later()

    @property
    def is_muted(self) -> bool:
        """Whether the client waits because of a quota."""
        return self._mute_ends is not None

    def mute(self, seconds: float) -> None:
        """Start no request for this time, which replaces the rest of an earlier time."""
        if self._mute_ends is not None:
            self._mute_ends.cancel()
        self._mute_ends = self._loop.call_later(seconds, self.unmute)
        self._flow.pause(Pause.THROTTLED)
        self._frames.be_frugal()
        self._watch_for_departure()

    def _watch_for_departure(self) -> None:
        """A mute may last for hours. A client that gives up and reconnects must not pile up sockets."""
        if self.is_muted and not self._flow.is_reading and self._descriptor >= 0:
            self._shared.departures.watch(self._descriptor, self._read_to_the_end)

    def _read_to_the_end(self) -> None:
        self._has_departed = True
        self._dispatch = partial(_dispatch_unanswered, self._dispatch)
        self.unmute()

    def unmute(self) -> None:
        """End the wait of `mute`, if there is a wait."""
        if self._mute_ends is not None:
            self._mute_ends.cancel()
            self._mute_ends = None
            self._idle_since = None
            self._shared.departures.forget(self._descriptor)
            self.resume(Pause.THROTTLED)

    def put_back(self, size: int) -> bool:
        """Return the current frame of `size` bytes to the buffer, to be dispatched again after a pause.

        Returns False instead if the client has left, or if other connections may need the memory.
        """
        if self.has_left or not self._shared.memory.is_plentiful:
            return False
        self._frames.put_back(size)
        return True

    def released(self) -> None:
        """Continue with the requests behind a released slot (see `ResponseSlot.end_hold`)."""
        self._flow.release()
        self.release_frame()

    def release_frame(self) -> None:
        """Undo `keep_frame` before the response."""
        self._frames.end_keeping()
        self._process_later()

    def close(self) -> None:
        """Write the finished responses, drop the pending responses, and close."""
        self._flow.close()
        if not self.closed:
            self._flush()
            if not self._transport.is_closing():  # the TLS transport of asyncio breaks at a second close
                self._transport.close()

    def refuse(self, error: KafkaError) -> None:
        """Close after a malformed request, as Kafka does: the rest of the stream cannot be trusted."""
        reason = error.message or error.code.name
        self._shared.refusals.refused(self._shared.now(), self.session.address[0], self.session.peer, reason)
        self.close()

    def abort(self) -> None:
        """Close at once, and drop unsent bytes."""
        self._flow.close()
        self._transport.abort()

    def idle_since(self) -> float:
        """Loop time since when the client has been idle; now, while a request is pending or while muted.

        The time is taken at the first call after any traffic, so requests need not read the clock.
        """
        if self._idle_since is None or self._waiting or self.is_muted or self._outgoing.has_progressed():
            self._idle_since = self._loop.time()
        return self._idle_since

    def process_soon(self) -> None:
        """Process buffered requests in this connection's next turn."""
        if self._next_turn is None:
            self._next_turn = self._loop.call_soon(self._process_scheduled)

    def has_time(self) -> bool:
        """See `BufferOwner`."""
        return self.lane.has_time()

    def is_reading(self) -> bool:
        """See `BufferOwner`."""
        return self._flow.is_reading

    def principal(self) -> str:
        """See `BufferOwner`."""
        return self.session.principal

    def _process_scheduled(self) -> None:
        self._next_turn = None
        if self._flow.life in WITHOUT_SOCKET:
            self.lane.call(self._process_leftovers)
        else:
            self._process()

    def _process(self) -> None:
        """Take a turn now if the scheduler has time, and otherwise wait for one."""
        if self._flow.turn is _RUNNING:
            return  # a handler has called back, and the running turn goes on
        if self._flow.turn is _IDLE and self.lane.has_time():
            self.lane.run_now(self._take_turn)
        else:
            self._go_on_without_turn()

    def _go_on_without_turn(self) -> None:
        """Only a new request needs a turn. Finished responses leave, and an admitted request arrives."""
        was_urgent = self.lane.queue is RequestQueue.URGENT
        if self._flow.turn is _IDLE and self._frames.needs_turn and not self._next_must_wait():
            self._flow.turn = Turn.YIELDED
            self._queue_for_turn()
        if self._ready:
            (self._shared.urgent_writes if was_urgent else self._shared.writes).call(self._flush)
        if self._flow.turn is _IDLE:
            self._prepare_to_read()
        else:
            self._adjust_reading()

    def _queue_for_turn(self) -> None:
        frames = self._frames
        if self._dispatch is self._gate:  # the frames of a login need not have an API key
            self.lane.queue = RequestQueue.URGENT
        else:
            self.lane.queue = queue_of(frames.next_api_key, max(frames.buffered, frames.arriving))
        self.lane.run_later(self._take_queued_turn)

    def _take_queued_turn(self, until: float) -> bool:
        """Close after a failure, as the event loop does after a read. The socket would stay paused.

        A turn that went ahead for a request without records starts only that request. Otherwise the records
        behind a Metadata request would be appended while the other urgent requests wait.
        """
        is_for_one_request = self.lane.went_ahead_in in (RequestQueue.URGENT, RequestQueue.OTHER)
        try:
            return self._take_turn(-math.inf if is_for_one_request else until)
        except Exception:
            self.abort()
            raise

    def _take_turn(self, until: float) -> bool:
        """Start the buffered requests, write the responses, and prepare for more bytes. See `Resumable`."""
        flow = self._flow
        if flow.life in WITHOUT_SOCKET:
            return True
        flow.turn = _RUNNING
        try:
            self._start_requests(until)
        except FrameError as error:
            self._close_after_bad_frame(str(error))
            return True
        finally:
            flow.end_turn()
        self._flush()
        self._prepare_to_read()
        return True

    def _start_requests(self, until: float) -> None:
        """Dispatch frames until none is left, the next request must wait, or the turn's time is over."""
        frames = self._frames
        must_wait = self._next_must_wait()
        while not must_wait and (frame := frames.next_frame()) is not None:
            response = self._dispatch(self, frame)  # None if the handler responds later, or never
            # Both branches tell whether the next request must wait.
            must_wait = self._next_must_wait() if response is None else self._queue_response(response)
            if must_wait and Pause.LONG_REQUEST in self._flow.pauses:
                return  # the pause lets others go first already, and yielding would cost two more passes
            has_used_bytes = len(frame) >= LONG_REQUEST and self._spend(len(frame))
            if has_used_bytes or (frames.buffered and self._shared.now() >= until):
                self._yield_turn()
                return

    def _spend(self, size: int) -> bool:
        """Count bytes, and tell whether to yield. Without further bytes the turn ends by itself, for less."""
        self._bytes_in_turn += size
        if self._bytes_in_turn < REQUEST_BYTES_PER_TURN:
            return False
        self._bytes_in_turn = 0
        plain = self._outgoing.socket
        if plain is None or self._frames.buffered:
            return True
        try:
            return bool(plain.recv(1, socket.MSG_PEEK))
        except OSError:
            return False

    def _yield_turn(self) -> None:
        """Leave the other requests to a later turn. Reading stops, or uvloop would go on with this socket."""
        self._flow.turn = Turn.YIELDED
        self._bytes_in_turn = 0
        # Callbacks run before sockets are read. The extra pass lets requests that have just arrived go first.
        self._loop.call_soon(self._queue_for_turn)

    def _close_after_bad_frame(self, reason: str) -> None:
        if self._gate is None or not self._gate.bad_frame(reason):
            session = self.session
            self._shared.refusals.bad_frame(self._shared.now(), session.address[0], session.peer, reason)
        self.close()

    def _prepare_to_read(self) -> None:
        """Account for the buffer's memory, and pause or resume the socket if that is due."""
        flow = self._flow
        frames = self._frames
        if frames.needs_accounting and not self._frames.is_lent:  # a lent buffer stays as it is
            frames.take_memory(is_held=self._next_must_wait())
            if self._waiting and frames.buffered:
                self._end_poll(self._waiting[-1])
        may_have_to_pause = frames.full or frames.lacks_memory or flow.turn is not _IDLE
        if may_have_to_pause or not flow.is_reading:
            self._adjust_reading()

    def _end_poll(self, slot: ResponseSlot) -> None:
        """End a long poll behind which a request has begun to arrive, if the client has earned that."""
        end = slot.end_poll
        slot.end_poll = None
        if end is not None and slot.parts is None and self.session.take_early_response():
            end()

    def _next_must_wait(self) -> bool:
        """Whether no request may start now: a hold or pause, too many responses, or a busy socket."""
        if self._frames.in_writing and self._frames.waits_for_writes:
            return True
        return (
            not self._flow.may_start
            or len(self._waiting) >= self._limits.max_in_flight
            or self._outgoing.busy
            or self._transport.is_closing()
        )

    def _queue_response(self, parts: Sequence[ResponsePart]) -> bool:
        """Queue a response that its handler gave at once. Returns whether the next request must wait."""
        if self._waiting:  # an earlier response is unfinished, and must leave first
            slot = ResponseSlot(self, holds=False)
            self._waiting.append(slot)
            slot.send(parts)
            return self._next_must_wait()
        self._ready.extend(parts)
        # A response in several parts has records, or is large. It counts as enough for a write.
        self._ready_size += len(parts[0]) if len(parts) == 1 else FLUSH_FROM
        if self._ready_size >= FLUSH_FROM:
            self._flush()  # at once, so that responses do not pile up for a slow client
            return self._next_must_wait()
        return not self._flow.may_start  # without a new slot or a write, no other reason can have arisen

    def response_ready(self, slot: ResponseSlot) -> None:
        """Move the finished responses at the front of `_waiting` to `_ready`. A turn then writes them."""
        if self._flow.life in WITHOUT_SOCKET:
            return
        self._idle_since = None
        if slot.holds:
            self._flow.release()
            self._frames.end_keeping()
        waiting = self._waiting
        is_held_back = waiting[0] is not slot
        if is_held_back:
            self._held_back += bytes_in_memory(slot.parts or ())
        while waiting and (parts := waiting[0].parts) is not None:
            if waiting.popleft() is not slot:
                self._held_back -= bytes_in_memory(parts)
            self._ready.extend(parts)
        if is_held_back or (slot.parts and len(slot.parts[0]) >= LARGE_BACKLOG):
            self._count_unread()
        self._process_later()

    def send_at_once(self, slot: ResponseSlot, parts: Sequence[ResponsePart]) -> None:
        """As `slot.send`, but write now. A connection with no further request then needs no turn."""
        flow = self._flow
        if flow.turn is not _IDLE:
            slot.send(parts)
            return
        flow.turn = _RUNNING
        try:
            slot.send(parts)
        finally:
            flow.end_turn()
        self._flush()
        if self._frames.needs_accounting or not flow.is_reading:
            self.process_soon()

    def respond(self, slot: ResponseSlot, parts: Sequence[ResponsePart]) -> None:
        """As `send_at_once`, unless a later response is pending, which may share the write."""
        if self._waiting and self._waiting[-1] is slot:
            self.send_at_once(slot, parts)
        else:
            slot.send(parts)

    def _process_later(self) -> None:
        # A moving high watermark often completes several responses, which then share one write.
        if self._flow.turn is not _RUNNING:
            self.process_soon()

    def _flush(self) -> None:
        if self._ready and self._flow.life not in WITHOUT_SOCKET:
            ready = self._ready
            self._ready = []
            self._ready_size = 0
            self._writer.write(ready)
            if self._has_unread or self._outgoing.busy:
                self._count_unread()

    def _count_unread(self) -> None:
        self._has_unread = self._shared.unread.count(self)

    def _drained(self) -> None:
        if isinstance(writer := self._writer, TimedWrites):
            writer.drained()
        if self._has_unread:
            self._count_unread()
        self._idle_since = None
        self._process()

    def _adjust_reading(self) -> None:
        """Let the socket follow the gate for reading."""
        if self.closed or self._transport.is_closing():
            return
        if self._flow.switch_reading(has_room=not (self._frames.full or self._frames.lacks_memory)):
            if self._flow.is_reading:
                self._transport.resume_reading()
                self._shared.polled.add(self._transport)
            else:
                self._transport.pause_reading()
                self._shared.polled.remove(self._transport)
                self._watch_for_departure()
