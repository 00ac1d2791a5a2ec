"""The receive buffer of one connection, and its share of the memory of all connections.

A buffer is charged at its real size. Room beyond the arrived bytes saves reads and allocations, so a quick
connection has such room while memory is plentiful. A connection that is new, throttled or slow is *frugal*:
its buffer grows in steps as a request arrives, and shrinks to the first buffer after that request.
"""

from collections.abc import Callable
from typing import Final, Protocol, cast

from kafkawire.apis import ApiKey
from kafkawire.frames import LEAST_ROOM, MAPPED_ABOVE, FrameError, FrameReader
from kafkawire.produce import expects_no_response
from kraft.server.broker.network.request_memory import ArrivingRequest, Client, RequestMemory

MAX_WRITES: Final = 4
"""The requests of one connection whose batches may wait for their write at a time."""
LARGEST_SHARED: Final = 2 * 1024 * 1024
"""Bytes of the largest buffer that a connection may have several of."""
FRUGAL_AT_FIRST: Final = 32 * 1024
FRUGAL_AFTER_WAIT: Final = 4 * 1024 * 1024
"""Bytes that a new connection, and a throttled or slow one, must send before it gets spare room."""
SMALLEST_STEP: Final = 32 * 1024
USUAL_STEP: Final = 128 * 1024
"""Bytes by which a frugal buffer grows."""
_NOBODY: Final = Client("", "")
_CLIENT_ID_BEGINS: Final = 14
_MAX_CLIENT_ID: Final = 255
"""Longer client ids count by their beginning."""
_PRODUCE: Final = ApiKey.PRODUCE.value
_API_KEY_ENDS: Final = 6
"""Bytes of a frame's size and its API key."""


class BufferOwner(Protocol):
    """The connection that reads into a buffer."""

    def process_soon(self) -> None:
        """Process the buffer again soon."""

    def has_time(self) -> bool:
        """Whether the connection could start a request now, without waiting for a turn."""

    def is_reading(self) -> bool:
        """Whether the socket is read at present."""

    def principal(self) -> str: ...

    def abort(self) -> None: ...


class RequestBuffer(FrameReader):
    """Cuts requests out of a stream, within the memory limit of all connections. See `Receiver`."""

    def __init__(self, max_frame: int, memory: RequestMemory, owner: BufferOwner) -> None:
        super().__init__(max_frame)
        self._memory = memory
        self._owner: BufferOwner | None = owner
        self._first_capacity = self.capacity
        self.taken = self._first_capacity
        """The buffer's initial size and its currently accounted size, in bytes."""
        self.client = _NOBODY
        """The sender of the latest request for which the buffer has grown."""
        self._frugal_until = FRUGAL_AT_FIRST
        self._admitted_until = 0
        self._promised_until = 0
        """Stream positions: the ends of the latest request with a first step, and with its whole size."""
        self._reviewed_at = 0
        """The stream position at the latest `review`."""
        self._kept = 0
        """Bytes of a request in progress that lie outside the current buffer."""
        self.is_lent = False
        """Whether a request in progress still lies in the current buffer (see `lend_frame`)."""
        self.lacks_memory = False
        """Whether reading has to stop."""
        self.in_writing: list[memoryview] = []
        """The buffer of each request whose batch a thread writes (see `begin_write`)."""
        self._spares: list[memoryview] = []
        """Earlier buffers of the present size. Each can be used again once it is not `in_writing`."""
        self._spare_bytes = 0
        """The accounted size of both lists."""

    @property
    def needs_accounting(self) -> bool:
        """Whether `take_memory` is due: bytes are left, the size has changed, or the buffer may shrink."""
        # This runs for each request, and attributes cost less than properties.
        return (
            self._write != self._read
            or self._capacity + self._kept != self.taken
            or (self.taken != self._first_capacity and (self.taken > self._usual or self._must_economize))
        )

    @property
    def needs_turn(self) -> bool:
        """Whether a whole request waits, or a request for which no memory is reserved yet."""
        return self.has_frame or (self._needs_room and self._received >= self._admitted_until)

    @property
    def _needs_room(self) -> bool:
        """Whether the arriving request has almost filled the buffer, and does not fit."""
        return self.buffered + LEAST_ROOM > self._capacity and self.arriving > self._capacity

    @property
    def _must_economize(self) -> bool:
        return self._received < self._frugal_until or self._memory.is_short

    @property
    def next_api_key(self) -> int:
        """The API key of the next request. Produce's, 0, while the key has not arrived."""
        if self.buffered < _API_KEY_ENDS:
            return 0
        return int.from_bytes(self._view[self._read + _API_KEY_ENDS - 2 : self._read + _API_KEY_ENDS])

    def take_memory(self, *, is_held: bool) -> None:
        """Reserve memory for the arriving request, or wait for memory.

        With `is_held` the request could not start yet, so a large request stays in the socket.
        """
        if self._owner is None:
            return
        if is_held and not self.in_writing and self.buffered <= self._usual < self._capacity:
            # A fetch may wait for minutes. Later requests must not occupy a large buffer meanwhile.
            self._leave_buffer()
        if self._must_economize:
            self._trim(is_held=is_held)
        self._account()
        if not is_held and self._needs_room:
            self.lacks_memory = not self._take_step()
            return
        if self.lacks_memory:
            self._memory.stop_waiting(self)
        self.lacks_memory = is_held and self.arriving > self._capacity

    def be_frugal(self) -> None:
        """Go without spare room, until the client has shown that it is quick."""
        self._frugal_until = self._received + FRUGAL_AFTER_WAIT

    def _may_have_spare_room(self) -> bool:
        self._identify()
        return not self._must_economize and self._memory.can_spare(self.client)

    def _identify(self) -> None:
        """Read the client id of the next request, if its header has arrived."""
        begins = self._read + _CLIENT_ID_BEGINS
        if self._owner is not None and begins <= self._write:
            length = int.from_bytes(self._view[begins - 2 : begins], signed=True)
            ends = min(begins + min(max(length, 0), _MAX_CLIENT_ID), self._write)
            self.client = Client(self._owner.principal(), str(self._view[begins:ends], "utf-8", "replace"))

    def _next_step(self) -> int:
        """The capacity to which a frugal buffer grows for the arriving request."""
        buffered = self.buffered
        step = max(SMALLEST_STEP, min(buffered, USUAL_STEP), buffered // 8)
        return min(buffered + step, _rounded_up(self.arriving))

    def _take_step(self) -> bool:
        """Enlarge the buffer for the arriving request. Returns False if the connection must wait."""
        arriving = self.arriving
        has_spare_room = self._may_have_spare_room()
        if not has_spare_room:
            capacity = self._next_step()
        else:
            capacity = self._usual if self._capacity < self._usual else self._grown(arriving)
        request_ends = self._received - self.buffered + arriving
        whole = self._share(arriving + self._kept)
        if not self._memory.take_part(self, self._share(capacity + self._kept), whole):
            if not self._memory.take(self, whole):
                self._memory.wait(self, whole)
                return False
            capacity = arriving
            self._promised_until = request_ends
            # The reservation may exceed the limit, so the buffer must not stay for the next request.
            self._frugal_until = max(self._frugal_until, request_ends + 1)
        self._admitted_until = request_ends
        self.taken = capacity + self._kept
        if capacity <= self._usual or (has_spare_room and arriving <= MAPPED_ABOVE):
            self._replace(capacity)
        else:
            if self._read or self.in_writing:  # a mapping grows in place only under a lone request
                self._replace(self._capacity)
            self._map(capacity, _rounded_up(arriving))
            self._drop_spares()
        return True

    def _trim(self, *, is_held: bool) -> None:
        """Release the room that the buffered bytes do not need, if that is worth a copy."""
        self._drop_spares()
        if self.is_lent or self.in_writing or self._received < self._promised_until:
            return
        needed = self.buffered
        if needed + LEAST_ROOM > self._least and self.arriving and not is_held:
            needed = self._next_step()
        if self._capacity > (self._least if needed + LEAST_ROOM <= self._least else 2 * needed):
            self._shrink_to(needed)
            self._account()

    def _shrink_to(self, needed: int) -> None:
        self._replace(max(self._least, needed + LEAST_ROOM))
        self.full = self._is_full()

    def _make_room(self, frame_size: int) -> None:  # noqa: ARG002 - `take_memory` enlarges for the frame
        if self._capacity < self._usual and self.may_grow(self._usual):
            self._move_to(self._usual)
        elif self.buffered == self._capacity:  # `keep` has left no room, and the next turn charges this
            self._replace(self._capacity + LEAST_ROOM)
        elif self._read:
            self._move_to(self._capacity)  # to the front of the same buffer

    def _account(self) -> None:
        """Report the current size of the buffers."""
        size = self._capacity + self._kept
        if size != self.taken:
            self.taken = size
            self._memory.set(self, self._share(size))

    def _share(self, taken: int) -> int:
        """The bytes that count against the memory of all connections."""
        return taken + self._spare_bytes - self._first_capacity

    def may_grow(self, capacity: int) -> bool:
        """A larger buffer only saves reads. Requests that must wait anyway can stay in the socket."""
        if self._owner is None or not self._owner.has_time() or not self._may_have_spare_room():
            return False
        self.taken = capacity + self._kept
        self._memory.set(self, self._share(self.taken))
        return True

    def change_limits(self, max_frame: int, memory: RequestMemory) -> None:
        """Go on under other limits."""
        self._max_frame = max_frame
        self.full = self._is_full()
        if memory is not self._memory:
            self._memory.leave(self)
            self._memory = memory
            memory.set(self, self._share(self.taken))

    def keep(self) -> None:
        self.is_lent = False
        self._kept = self.capacity
        self._leave_buffer()

    def _leave_buffer(self) -> None:
        if self._may_have_spare_room():
            FrameReader.keep(self)
        else:
            self._shrink_to(self.buffered)

    def put_back(self, size: int) -> None:
        """Undo the latest `next_frame`, whose frame has `size` bytes with its length."""
        self._read -= size
        self.full = self._is_full()

    def end_keeping(self) -> None:
        """Release the kept request after its response."""
        self.is_lent = False
        self._kept = 0

    def end_of_stream(self) -> None:
        """Count as full while a whole request waits. Reading then resumes, and finds the end again."""
        self.full = self.has_frame

    def dispatch_leftover(self, dispatch: Callable[[memoryview], object]) -> bool:
        """Take the next request of a client that has left. Returns False at the end.

        Only requests with acks=0 are dispatched: their producer counts them as delivered.
        """
        try:
            frame = self.next_frame()
        except FrameError:
            return False
        if frame is not None and expects_no_response(frame):
            dispatch(frame)
        return frame is not None

    def progress(self) -> ArrivingRequest:
        """See `Receiver`. A client is not to blame while the broker does not read its socket."""
        is_read = self._owner is not None and self._owner.is_reading()
        return (
            ArrivingRequest(0, 0)
            if not is_read or self._kept or self.is_lent
            else ArrivingRequest(self.arriving, self._received)
        )

    def give_back(self) -> None:
        """See `Receiver`."""
        self._drop_spares()
        if self._fits_first_buffer() and not self.is_lent:
            super().give_back()
            self._account()

    def memory_released(self) -> None:
        """See `Receiver`."""
        if self._owner is not None:
            if self._needs_room:
                self.lacks_memory = not self._take_step()
            self._owner.process_soon()

    def review(self) -> None:
        """See `Receiver`. A connection is slow if it would need more than four reviews to fill its buffer."""
        arrived = self._received - self._reviewed_at
        self._reviewed_at = self._received
        if self._owner is not None and arrived < self._capacity // 4:
            self.be_frugal()
            self._trim(is_held=False)

    def abort(self) -> None:
        """See `Receiver`."""
        if self._owner is not None:
            self._owner.abort()

    def leave(self) -> None:
        """Release the memory of a closed connection."""
        self._owner = None
        self._memory.leave(self)

    # -- requests whose batches a thread writes ---------------------------------------------------

    def begin_write(self) -> memoryview | None:
        """Keep the current frame valid while further frames arrive. Pass the result to `end_write`.

        Returns None instead if a further buffer would take too much memory.
        """
        if len(self._buffer) > LARGEST_SHARED or not self._memory.is_plentiful:
            return None
        self.in_writing.append(self._view)
        self._account_spares()
        return self._view

    def end_write(self, buffer: memoryview, *, has_succeeded: bool) -> None:
        """Release a frame. After a failure its thread may still read the buffer, which is then given up."""
        del self.in_writing[[id(view) for view in self.in_writing].index(id(buffer))]
        if not has_succeeded and buffer is self._view:
            self._replace(self._capacity)
        if not has_succeeded or not self._memory.is_plentiful:
            self._spares.clear()
        self._account_spares()

    @property
    def waits_for_writes(self) -> bool:
        """Whether the next request waits for a write. All but Produce must find the batches in the log."""
        return len(self.in_writing) >= MAX_WRITES or (self.has_frame and self.next_api_key != _PRODUCE)

    def get_buffer(self, sizehint: int = -1) -> memoryview:
        """As in `FrameReader`, but the frames that are `in_writing` stay valid."""
        if self.in_writing:
            self._avoid_writes()
        return FrameReader.get_buffer(self, sizehint)

    def _avoid_writes(self) -> None:
        """Leave a buffer that a thread uses. A new one would cost as much as its write."""
        used = {id(view) for view in self.in_writing}
        left = self._view
        if id(left) not in used:
            return
        free = next((index for index, view in enumerate(self._spares) if id(view) not in used), None)
        buffer = bytearray(len(left)) if free is None else cast("bytearray", self._spares.pop(free).obj)
        self._switch_to(buffer)
        self._spares.append(left)
        self._account_spares()

    def _replace(self, capacity: int) -> None:
        super()._replace(capacity)
        self._drop_spares()

    def _drop_spares(self) -> None:
        if self._spares:
            self._spares.clear()
            self._account_spares()

    def _account_spares(self) -> None:
        size = sum({id(buffer): len(buffer) for buffer in self._spares + self.in_writing}.values())
        if size != self._spare_bytes and self._owner is not None:
            self._spare_bytes = size
            self._memory.set(self, self._share(self.taken))


def _rounded_up(size: int) -> int:
    """A buffer size that also fits a slightly larger request."""
    return -(-size // LEAST_ROOM) * LEAST_ROOM
