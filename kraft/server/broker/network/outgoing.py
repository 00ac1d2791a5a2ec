"""Writes responses to a client: small responses in one write, records directly from segment files.

A response is a list of parts, each `bytes` or a `LogSlice`. Large slices are sent with `os.sendfile`. Smaller
slices are read and sent in pieces of PIECE bytes; an unsent rest is read again later. Records therefore take
no memory while a client does not read. Under TLS everything is sent in pieces, and one encrypted piece may
wait in the transport.

Old records may leave the page cache, or the cache of remote reads, between their read and their sending. The
connection then waits for a load. Old records also get smaller turns, so that a backlog gives way to the tail.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from kraft.server.stepping.loading import start_load
from kraft.server.system.open_files import duplicate_for_client
from kraft.server.system.sending import MORE_FOLLOWS, send_file
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from logstore.segments.loads import Load
from logstore.segments.slices import VirtualFile

ResponsePart = bytes | LogSlice

SENDFILE_FROM: Final = 32 * 1024
"""Size in bytes below which a read and a write cost less than the extra system calls of `sendfile`."""
PIECE: Final = 128 * 1024
"""Bytes that are read from files and sent together."""
VIEW: Final = 1024 * 1024
"""Bytes that a plain socket takes at once from the cache of remote reads, without a copy."""
TURN_BYTES: Final = 4 * 1024 * 1024
"""Budget of one client per pass of the event loop, in bytes of `sendfile`."""
OLD_COST: Final = 4
COLD_COST: Final = 24
"""Cost of a byte of old records, and of records from the disk, relative to fresh records."""
LONG_PASS: Final = 0.004
"""After a wait of this many seconds for its turn, a backlog counts as fresh, so that it does not starve."""
PROBE_LASTS: Final = 0.02
"""Seconds for which a range that was found in the page cache counts as cached."""
CACHED_FOR: Final = 2.0
"""Seconds for which the fresh records of a response count as cached."""
PIECE_COST: Final = 4
"""Cost of a byte that is read and written, relative to `sendfile`."""
PART_COST: Final = 16 * 1024
"""Fixed cost of a response part, in bytes: each slice needs a file access."""
_MIN_PART_BYTES: Final = 256
"""Minimum bytes charged for a part, which bounds the parts in a piece."""


class Outgoing:
    """The write side of one connection. `drained` is called whenever `busy` ends."""

    def __init__(self, transport: asyncio.Transport, drained: Callable[[], None]) -> None:
        self.transport = transport
        self._drained = drained
        self._loop = asyncio.get_running_loop()
        self._queue: deque[ResponsePart] = deque()
        self._sent = 0
        """Sent bytes of the first part in the queue."""
        self._written = 0
        """All bytes that have left the queue."""
        self._unsent_before = (0, 0, 0)
        """Unsent bytes at the last call of `has_progressed`."""
        self._paused = False
        self._is_loading = False
        self._queued_at = 0.0
        self._gives_way_until = 0.0
        self._probed: tuple[LogSlice | None, float] = None, 0.0
        self._closed = False
        self._is_encrypted = transport.get_extra_info("sslcontext") is not None
        self.socket = None if self._is_encrypted else _borrow_socket(transport)
        """The transport's socket, which may be read but not closed; None without a plain socket."""
        self._watched = -1
        """A duplicate descriptor, used while waiting for the socket to become writable.

        Event loops refuse to watch a descriptor that a transport owns.
        """
        self._next_pass: asyncio.Handle | None = None
        if self.socket is not None:
            # Each unsent byte is reported, and files are sent only when nothing is buffered in front of them.
            transport.set_write_buffer_limits(high=0, low=0)

    @property
    def busy(self) -> bool:
        """Whether responses wait to be sent. The client's next request must then wait."""
        return self._paused or bool(self._queue)

    @property
    def in_memory(self) -> int:
        """Unsent bytes, without the records that stay in their files."""
        queued = bytes_in_memory(self._queue)
        if self._queue and isinstance(self._queue[0], bytes):
            queued -= self._sent
        return queued + self.transport.get_write_buffer_size()

    @property
    def position(self) -> int:
        """A number that grows with each byte that the socket takes while `busy`, records included."""
        return self._written - self.transport.get_write_buffer_size()

    def has_progressed(self) -> bool:
        """Whether bytes were sent or queued since the last call."""
        before = self._unsent_before
        self._unsent_before = (len(self._queue), self._sent, self.transport.get_write_buffer_size())
        return self._unsent_before != before

    def write(self, parts: Sequence[ResponsePart]) -> None:
        """Send a response's parts after all earlier responses."""
        if self._closed:
            return
        if not self._queue and not self._paused:
            first = parts[0]
            if (
                len(parts) == 1
                and isinstance(first, bytes)
                and not (self._is_encrypted and len(first) > PIECE)
            ):
                self.transport.write(first)
                return
            if (data := _read_if_small(parts)) is not None:
                self.transport.write(data)
                return
        if not self._queue:
            self._queued_at = self._loop.time()
            self._gives_way_until = self._queued_at + LONG_PASS
        self._queue.extend(parts)
        if self._watched < 0 and self._next_pass is None and not self._paused:
            self._send_queue()

    def _send_queue(self) -> None:
        """Send until the socket is full or the connection's budget is spent."""
        left = TURN_BYTES
        while self._queue and not self._closed and not self._paused and not self._is_loading:
            if left <= 0:
                self._gives_way_until = self._loop.time() + LONG_PASS
                self._stop_watching()
                self._next_pass = self._loop.call_soon(self._continue)
                return
            is_direct = self.socket is not None and self.transport.get_write_buffer_size() == 0
            first = self._queue[0]
            if is_direct and not isinstance(first, bytes) and _is_for_sendfile(first):
                sent = self._send_file(first)
            elif isinstance(first, bytes) and len(first) > PIECE and not self._is_encrypted:
                sent = self._write_to_transport(first)
            else:
                sent = self._send_piece(is_direct=is_direct)
            if sent is None:
                return
            left -= sent
        self._stop_watching()

    def _write_to_transport(self, data: bytes) -> int:
        """Give the rest of a large response to the transport, whose buffer `UnreadResponses` bounds."""
        rest = memoryview(data)[self._sent :]
        self._advance(len(rest))
        self.transport.write(rest)
        return len(rest)

    def _send_piece(self, *, is_direct: bool) -> int | None:
        """Read and send the next piece. Returns its cost, or None if sending must stop."""
        piece = (is_direct and self._view()) or self._piece(is_direct=is_direct)
        if piece is None:
            return None
        count = len(piece)
        sent = count
        if is_direct:
            assert self.socket is not None
            try:
                # The kernel may hold the piece back, to send it with the next piece.
                sent = self.socket.send(piece, MORE_FOLLOWS if self._is_more_than(count) else 0)
            except BlockingIOError:
                sent = 0
            except OSError:
                self.abort()
                return None
            if sent < count and not self._watch():
                # No descriptor is free for watching the socket, so the transport buffers this piece.
                self.transport.write(bytes(piece[sent:]))
                sent = count
        else:
            self.transport.write(piece)
        cost = sent * PIECE_COST + PART_COST * self._advance(sent)
        return cost if sent == count else None

    def _view(self) -> memoryview | None:
        """The next bytes, if they need no copy: the last part, or many from the cache of remote reads."""
        part = self._queue[0]
        start = self._sent
        if isinstance(part, bytes):
            return memoryview(part)[start:] if len(self._queue) == 1 else None
        if not _is_for_view(part):
            return None
        kept = part.kept(start, min(part.size - start, VIEW))
        return kept if isinstance(kept, memoryview) else None

    def _piece(self, *, is_direct: bool) -> bytes | None:
        """Read up to PIECE bytes, stopping before a slice for `sendfile`.

        Returns None if a load has begun, or if a slice was truncated or deleted. The connection must then
        close, or the client would misread the following bytes.
        """
        views: list[bytes | memoryview] = []
        room = PIECE
        start = self._sent
        for part in self._queue:
            if isinstance(part, bytes):
                view: bytes | memoryview = memoryview(part)[start : start + room]
            elif views and is_direct and (_is_for_sendfile(part) or _is_for_view(part)):
                break
            else:
                wanted = min(part.size - start, room)
                kept = self._kept(part, start, wanted)
                if isinstance(kept, Load):
                    if views:
                        break
                    self._load(kept)
                    return None
                try:
                    view = part.file.read_at(part.position + start, wanted) if kept is None else kept
                except StorageError:
                    view = b""
                if len(view) < wanted:
                    self.abort()
                    return None
            views.append(view)
            room -= len(view) + _MIN_PART_BYTES
            start = 0
            if room <= 0:
                break
        return b"".join(views)

    def _kept(self, part: LogSlice, start: int, size: int) -> bytes | memoryview | Load | None:
        """See `LogSlice.kept`. An unreadable slice has no bytes."""
        now = self._loop.time()
        (probed, probed_at) = self._probed
        if not part.is_old and now - self._queued_at < CACHED_FOR:
            return None
        if now - self._queued_at < PROBE_LASTS and part.is_warm:  # the read has probed the cache
            return None
        if probed is part and now - probed_at < PROBE_LASTS:
            return None
        try:
            if part.is_cached(start):
                self._probed = part, now
                return None
            return part.kept(start, size)
        except StorageError:
            return b""

    def _load(self, load: Load) -> None:
        self._is_loading = True
        self._stop_watching()
        start_load(load, self._end_load)

    def _end_load(self) -> None:
        self._is_loading = False
        if self._next_pass is None and not self._closed:
            self._next_pass = self._loop.call_soon(self._continue)

    def _is_more_than(self, count: int) -> bool:
        """Whether more than `count` bytes are queued."""
        count += self._sent
        for part in self._queue:
            count -= _size(part)
            if count < 0:
                return True
        return False

    def _advance(self, count: int) -> int:
        """Remove sent bytes from the queue; return the number of completed parts."""
        self._written += count
        sent = self._sent + count
        ended = 0
        while self._queue and sent >= (size := _size(self._queue[0])):
            sent -= size
            ended += 1
            if not isinstance(part := self._queue.popleft(), bytes) and part.is_old:
                part.note_sent()
        if ended:
            self._probed = None, 0.0
        self._sent = sent
        return ended

    def _send_file(self, part: LogSlice) -> int | None:
        """Send from a large slice with `sendfile`. Returns the same as `_send_piece`."""
        assert self.socket is not None
        cost = 1
        if part.is_old and self._loop.time() < self._gives_way_until:
            cost = COLD_COST if part.is_from_disk else OLD_COST
        left = min(part.size - self._sent, TURN_BYTES // cost)
        if self._kept(part, self._sent, left) is not None:
            return self._send_piece(is_direct=True)
        try:
            sent = send_file(self.socket.fileno(), part.file.fileno(), part.position + self._sent, left)
        except BlockingIOError:
            return None if self._watch() else self._send_piece(is_direct=False)
        except OSError:
            sent = 0
        if sent == 0:  # see `_piece`
            self.abort()
            return None
        self._advance(sent)
        return sent * cost

    def _watch(self) -> bool:
        """Continue when the socket is writable. Returns False if no descriptor is free."""
        if self._watched < 0:
            assert self.socket is not None
            self._watched = duplicate_for_client(self.socket.fileno())
            if self._watched < 0:
                return False
            self._loop.add_writer(self._watched, self._continue)
        return True

    def _stop_watching(self) -> None:
        if self._watched >= 0:
            self._loop.remove_writer(self._watched)
            socket.close(self._watched)
            self._watched = -1

    def _continue(self) -> None:
        if self._next_pass is None:  # the wait was for the client
            self._gives_way_until = self._loop.time() + LONG_PASS
        self._next_pass = None
        self._send_queue()
        if not self.busy and not self._closed:
            self._drained()

    def pause(self) -> None:
        """The transport's buffer is over its high-water mark."""
        self._paused = True

    def resume(self) -> None:
        """The transport's buffer has drained."""
        self._paused = False
        if self._next_pass is not None:
            return
        if self._is_encrypted:
            # Sending may close the transport, which asyncio does not expect while it resumes a protocol.
            self._next_pass = self._loop.call_soon(self._continue)
        else:
            self._continue()

    def abort(self) -> None:
        """Close the connection at once."""
        self.transport.abort()

    def close(self) -> None:
        """Release the borrowed socket after the connection is lost."""
        self._closed = True
        # Break the reference cycle with the connection. Its large buffer would otherwise wait for the garbage
        # collector.
        self._drained = _do_nothing
        self._stop_watching()
        if self._next_pass is not None:
            self._next_pass.cancel()
            self._next_pass = None
        self._queue.clear()
        if self.socket is not None:
            self.socket.detach()
            self.socket = None


def bytes_in_memory(parts: Iterable[ResponsePart]) -> int:
    """The bytes of a response, without the records that stay in their files."""
    return sum([len(part) for part in parts if isinstance(part, bytes)])


def joined_if_small(parts: Sequence[ResponsePart]) -> Sequence[ResponsePart]:
    """A small response as one part, with its records read; any other response as it is."""
    data = _read_if_small(parts)
    return parts if data is None else [data]


def _read_if_small(parts: Sequence[ResponsePart]) -> bytes | None:
    """None for a large response, and for a slice that is cold or gone, as `Outgoing._piece` then finds."""
    size = sum([len(part) if isinstance(part, bytes) else part.size for part in parts])
    if size > SENDFILE_FROM:
        return None
    try:
        for part in parts:
            if not isinstance(part, bytes) and part.is_old and isinstance(part.kept(0, part.size), Load):
                return None
        data = b"".join([part if isinstance(part, bytes) else part.present() for part in parts])
    except StorageError:
        return None
    return data if len(data) == size else None


def _size(part: ResponsePart) -> int:
    return len(part) if isinstance(part, bytes) else part.size


def _is_for_sendfile(part: LogSlice) -> bool:
    return part.size >= SENDFILE_FROM and part.file.fileno() >= 0


def _is_for_view(part: LogSlice) -> bool:
    return part.size >= PIECE and isinstance(part.file, VirtualFile)


def _do_nothing() -> None:
    """The `drained` callback of a lost connection."""


def _borrow_socket(transport: asyncio.Transport) -> socket.socket | None:
    """A socket object for the transport's descriptor, which the transport still owns.

    Returns None in a simulated network.
    """
    original = transport.get_extra_info("socket")
    if original is None:
        return None
    borrowed = socket.socket(original.family, original.type, original.proto, fileno=original.fileno())
    borrowed.setblocking(False)
    return borrowed
