"""Splits a TCP stream into frames, each prefixed by its size as int32.

The reader suits `asyncio.BufferedProtocol`. The transport writes into one reused buffer, and frames are views
into that buffer. A frame is copied only if it crosses the buffer's end.
"""

import mmap
from struct import Struct
from typing import Final

_SIZE: Final = Struct(">i")
_SIZE_BYTES: Final = 4
_TLS_HANDSHAKE: Final = 0x1603

# From this size on, reads stop at the frame's end. The next frame then starts at the front of the buffer and
# need not be moved there.
_READ_EXACTLY: Final = 65_536

# Less room than this is not worth a read.
LEAST_ROOM: Final = 4_096

# The initial buffer size. Many connections only send small requests, and never need more.
_FIRST_CAPACITY: Final = 16_384

# A buffer up to this multiple of the usual capacity is kept while large frames arrive. A larger buffer is
# released as soon as it is empty.
_KEPT_MULTIPLE: Final = 8
_SMALL_ROUNDS: Final = 32

# Clearing and copying a larger buffer would hold the event loop. Such a buffer is mapped instead, and the
# kernel provides its pages as bytes arrive.
MAPPED_ABOVE: Final = 4 * 1024 * 1024


class FrameError(Exception):
    """A frame size is invalid or exceeds the limit. The rest of the stream cannot be parsed."""


class FrameReader:
    """Splits a byte stream into frames. Sizes are bytes.

    1. Receive into `get_buffer()`.
    2. Report the count with `received(n)`.
    3. Call `next_frame()` until it returns None.

    A muted connection skips step 3, and must stop reading once `full` is true. Memory then stays within
    `capacity`, or within one larger frame. The buffer starts small, and grows to `capacity` when first
    needed.

    `max_frame` is Kafka's `socket.request.max.bytes`. For a large frame the buffer doubles as bytes arrive,
    so an announced size alone cannot exhaust memory.

    A subclass can bound the memory of many readers with `may_grow`. For frames larger than the buffer, the
    subclass overrides `_make_room`, and enlarges the buffer when it has the memory.
    """

    def __init__(self, max_frame: int, capacity: int = 262_144) -> None:
        if capacity < 2 * LEAST_ROOM:
            raise ValueError(f"a capacity of {capacity} bytes is less than {2 * LEAST_ROOM}")
        self._max_frame = max_frame
        self._usual = capacity
        self._capacity = min(capacity, _FIRST_CAPACITY)
        self._least = self._capacity
        self._buffer: bytearray | mmap.mmap = bytearray(self._capacity)
        self._view = memoryview(self._buffer)
        self._read = 0
        """The position of the first byte that was not handed out yet."""
        self._write = 0
        """The position at which the next bytes are received."""
        self._received = 0
        """Bytes since the start of the stream."""
        self._small_rounds = 0
        self.full = False
        """True if a whole frame waits in an almost full buffer. Stop reading until frames are taken."""

    @property
    def buffered(self) -> int:
        """Bytes that were received and not yet handed out."""
        return self._write - self._read

    @property
    def capacity(self) -> int:
        """The current buffer size in bytes."""
        return self._capacity

    def may_grow(self, capacity: int) -> bool:
        """Whether a buffer that is full of small frames may grow to `capacity` bytes."""
        return capacity <= self._usual

    @property
    def arriving(self) -> int:
        """The size of the next frame if it is partly received, else 0."""
        buffered = self._write - self._read
        if buffered < _SIZE_BYTES:
            return 0
        needed = _SIZE_BYTES + self._waiting_size()
        return needed if buffered < needed else 0

    @property
    def has_frame(self) -> bool:
        """Whether a whole frame is buffered."""
        return self.buffered >= _SIZE_BYTES and not self.arriving

    def _fits_first_buffer(self) -> bool:
        return max(self.buffered, self.arriving) <= self._least - LEAST_ROOM

    def give_back(self) -> None:
        """Release an enlarged buffer, unless the buffered bytes or the arriving frame need its room."""
        if self._fits_first_buffer() and self._capacity > self._least:
            self._replace(self._least)

    def _is_full(self) -> bool:
        buffered = self._write - self._read
        return self._capacity - buffered < LEAST_ROOM and buffered >= _SIZE_BYTES + self._waiting_size()

    def get_buffer(self, sizehint: int = -1) -> memoryview:  # noqa: ARG002
        """A non-empty buffer to receive into. Invalidates all frames returned so far.

        `sizehint` is ignored. Raises BufferError if the caller ignored `full` until no room was left.
        """
        if self._write == 0:
            return self._view
        buffered = self._write - self._read
        if buffered >= _SIZE_BYTES:
            frame_size = _SIZE_BYTES + self._waiting_size()
            is_partial = buffered < frame_size
            if is_partial and self._read + frame_size > self._capacity:
                self._make_room(frame_size)
            if is_partial and frame_size >= _READ_EXACTLY:
                rest_of_frame = self._view[self._write : min(self._read + frame_size, self._capacity)]
                # A mapped buffer is filled in parts: its pages are slow, and uvloop reads 32 times a pass.
                return rest_of_frame if frame_size <= MAPPED_ABOVE else rest_of_frame[: self._usual // 2]
        if self._capacity - self._write < LEAST_ROOM and self._read:
            self._move_to(self._capacity)  # to the front of the same buffer
        if self._write == self._capacity:
            raise BufferError("frames have to be taken before more is read")
        return self._view[self._write :]

    def _make_room(self, frame_size: int) -> None:
        """Make room for a partly received frame that would cross the buffer's end.

        The buffer grows beyond its usual capacity only when the frame's bytes have almost filled it.
        """
        buffered = self._write - self._read
        if self._capacity < self._usual and (frame_size > self._capacity or self.may_grow(self._usual)):
            self._move_to(self._usual)
        elif frame_size > self._capacity and buffered + LEAST_ROOM > self._capacity:
            self._grow(frame_size)
        elif self._read:
            self._move_to(self._capacity)  # to the front of the same buffer

    def received(self, count: int) -> None:
        """Record that `count` bytes were written to the buffer from `get_buffer`."""
        self._write += count
        self._received += count
        if self._capacity - self._write < LEAST_ROOM:
            if self._capacity < self._usual and not self.arriving and self.may_grow(self._usual):
                self._move_to(self._usual)
            self.full = self._is_full()

    def next_frame(self) -> memoryview | None:
        """The next whole frame without its size, or None. Valid, and writable, until `get_buffer` is called.

        Raises FrameError, again at each call, if the size is negative or beyond the limit.
        """
        start = self._read
        available = self._write - start
        if available < _SIZE_BYTES:
            if available == 0:
                self._read = 0
                self._write = 0
                if self._capacity > self._usual:
                    self._shrink()
            return None
        (size,) = _SIZE.unpack_from(self._buffer, start)
        if not 0 <= size <= self._max_frame:
            hint = ". The peer uses TLS, and this side does not" if size >> 16 == _TLS_HANDSHAKE else ""
            raise FrameError(f"a frame of {size} bytes; at most {self._max_frame} are allowed{hint}")
        if size > available - _SIZE_BYTES:
            return None
        start += _SIZE_BYTES
        end = start + size
        self._read = end
        if self.full:
            self.full = self._is_full()
        if size > self._usual:
            self._small_rounds = 0
        return self._view[start:end]

    def _waiting_size(self) -> int:
        """The size of the next frame; 0 if `next_frame` will reject it."""
        (size,) = _SIZE.unpack_from(self._buffer, self._read)
        return size if 0 <= size <= self._max_frame else 0

    def _grow(self, needed: int) -> None:
        """Enlarge the buffer for a frame of `needed` bytes."""
        capacity = self._grown(needed)
        if needed <= MAPPED_ABOVE:
            self._move_to(capacity)
        else:
            self._map(capacity, needed)

    def _map(self, capacity: int, needed: int) -> None:
        """Use the first `capacity` bytes of a mapping, which can grow to `needed` bytes without a copy."""
        if len(self._buffer) < self._read + needed:
            self._switch_to(mmap.mmap(-1, max(needed, capacity), access=mmap.ACCESS_COPY))
        self._view = memoryview(self._buffer)[:capacity]
        self._capacity = len(self._view)

    def _grown(self, needed: int) -> int:
        """The next capacity. A small `needed` is allocated at once, a large size as its bytes arrive."""
        if needed <= self._usual * _KEPT_MULTIPLE:
            return -(-needed // self._usual) * self._usual
        return min(needed, self._capacity * 2)

    def _move_to(self, capacity: int) -> None:
        """Move buffered bytes to the front. Allocates a new buffer if the capacity changes."""
        buffered = self._write - self._read
        if capacity == self._capacity:
            self._view[:buffered] = self._view[self._read : self._write]
            self._read = 0
            self._write = buffered
        else:
            self._replace(capacity)

    def keep(self) -> None:
        """Keep the returned frames valid, by switching to a new buffer."""
        buffered = self._write - self._read
        self._replace(self._usual if buffered > _FIRST_CAPACITY - LEAST_ROOM else self._least)
        self.full = self._is_full()

    def _replace(self, capacity: int) -> None:
        self._switch_to(bytearray(max(capacity, self._write - self._read)))

    def _switch_to(self, buffer: bytearray | mmap.mmap) -> None:
        buffered = self._write - self._read
        buffer[:buffered] = self._view[self._read : self._write]
        self._buffer = buffer
        self._view = memoryview(buffer)
        self._capacity = len(buffer)
        self._read = 0
        self._write = buffered

    def _shrink(self) -> None:
        """Release an enlarged buffer: at once if it is large, otherwise after a run of small frames.

        Returned frames keep the old buffer alive.
        """
        self._small_rounds += 1
        if self._small_rounds > _SMALL_ROUNDS or self._capacity > self._usual * _KEPT_MULTIPLE:
            self._small_rounds = 0
            self._move_to(self._usual)
