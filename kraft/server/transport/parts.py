"""Splits large messages into parts, and reassembles them.

A call or reply larger than `Limits.whole` travels as parts of `Limits.part` bytes, each its own message:

    [PART, call, size of the whole message, None] · the next bytes of the message

Other messages go between the parts, so that a heartbeat does not wait for a record of 100 MB. Records are
read from their file part by part. The receiver reassembles the message, then handles it like any other.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence

from kafkawire.aliases import Buffer
from kraft.server.transport import messages
from kraft.server.transport.errors import ProtocolError
from kraft.server.transport.limits import Limits
from kraft.server.transport.messages import Attachment, Kind, LinkMessage, payload_size
from kraft.server.transport.outbox import Outbox


class ShortFileError(Exception):
    """A file has fewer bytes than the slice promised: the message cannot be completed."""


class Parts:
    """A large outgoing message: its first bytes, then a payload that is read during sending."""

    def __init__(self, id_: int, head: bytes, payload: Sequence[Attachment], limits: Limits) -> None:
        self.id = id_
        self.sent = asyncio.Event()
        """Set when the outbox has the last part."""
        self._size = len(head) + payload_size(payload)
        self._limits = limits
        self._pieces = self._cut((head, *payload))

    def next(self) -> bytes | None:
        """The next part, as a message; None after the last. Raises ShortFileError, StorageError."""
        pieces = next(self._pieces, None)
        if pieces is None:
            return None
        return messages.encode(Kind.PART, self.id, self._size, None, limits=self._limits, payload=pieces)

    def _cut(self, payload: Sequence[Attachment]) -> Iterator[list[bytes]]:
        """The pieces of each part. Small slices share a part, because each part takes a pass of the loop."""
        most = self._limits.part
        room = most
        pieces: list[bytes] = []
        for source in payload:
            size = len(source) if isinstance(source, bytes) else source.size
            for start in range(0, size, most):
                length = min(most, size - start)
                if length > room:
                    yield pieces
                    pieces = []
                    room = most
                if isinstance(source, bytes):
                    piece = source[start : start + length]
                else:
                    piece = source.file.read_at(source.position + start, length)
                if len(piece) < length:
                    raise ShortFileError(f"{start + len(piece)} of {size} bytes")
                pieces.append(piece)
                room -= length
        yield pieces


class PartsSender:
    """Sends the parts of a link's large messages round-robin. Small messages go first.

    `on_failure` receives the error if a message cannot be completed, and must close the link.
    """

    def __init__(self, outbox: Outbox, on_failure: Callable[[Exception], None]) -> None:
        self._outbox = outbox
        self._on_failure = on_failure
        self._waiting: OrderedDict[int, Parts] = OrderedDict()
        self._sending: asyncio.Task[None] | None = None

    def post(self, parts: Parts) -> None:
        """Queue a message, to be sent at the socket's pace."""
        self._waiting[parts.id] = parts
        if self._sending is None:
            self._sending = asyncio.get_running_loop().create_task(self._send())

    def forget(self, id_: int) -> None:
        """Drop the unsent parts of a message."""
        self._waiting.pop(id_, None)

    def close(self) -> None:
        """Stop sending."""
        self._waiting.clear()
        if self._sending is not None:
            self._sending.cancel()

    async def _send(self) -> None:
        try:
            while self._waiting:
                await self._outbox.drained()
                if not self._waiting:  # the callers have given up meanwhile
                    return
                id_, parts = next(iter(self._waiting.items()))
                data = parts.next()
                if data is None:
                    del self._waiting[id_]
                    parts.sent.set()
                    continue
                self._waiting.move_to_end(id_)
                if not self._outbox.post(data):
                    return
                await asyncio.sleep(0)
        except Exception as error:  # noqa: BLE001 - a disk error or a bug: the message stays incomplete
            self._on_failure(error)
        finally:
            self._sending = None


class _PartialMessage:
    """A partly received message."""

    __slots__ = ("buffer", "progressed", "size")

    def __init__(self, size: int) -> None:
        self.buffer = bytearray()
        self.size = size
        self.progressed = True


class Reassembly:
    """Reassembles a link's large incoming messages, by call id."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._incomplete: dict[int, _PartialMessage] = {}

    def take(self, part: LinkMessage) -> Buffer | None:
        """The whole message when this was its last part, else None. Raises ProtocolError."""
        size = part.name
        incomplete = self._incomplete.get(part.id)
        if incomplete is None:
            if not isinstance(size, int) or not 0 < size <= self._limits.max_message:
                raise ProtocolError(f"a message of {size} bytes where {self._limits.max_message} are allowed")
            if len(self._incomplete) >= self._limits.calls_per_link:
                raise ProtocolError(f"more than {self._limits.calls_per_link} messages in parts at once")
            incomplete = _PartialMessage(size)
            self._incomplete[part.id] = incomplete
        end = len(incomplete.buffer) + len(part.payload)
        if size != incomplete.size or end > size or not part.payload:
            raise ProtocolError("a part that does not fit its message")
        incomplete.buffer += part.payload
        incomplete.progressed = True
        if end < size:
            return None
        del self._incomplete[part.id]
        return incomplete.buffer

    def has_progressed(self, id_: int) -> bool:
        """Whether a part of this message has arrived since the last check."""
        incomplete = self._incomplete.get(id_)
        if incomplete is None or not incomplete.progressed:
            return False
        incomplete.progressed = False
        return True

    def forget(self, id_: int) -> None:
        """Discard a partly received message."""
        self._incomplete.pop(id_, None)
