"""One message between two nodes, as bytes.

    message = header length (4 bytes, big-endian) · header (CBOR) · payload (the rest)
    header  = [kind, id, name or status, value]

The header holds the values that nodes act on. The payload holds record batches, which travel undecoded. A
message is the body of one frame (see `frames`).

    kind     id       name or status   value                 from
    CALL     call     method           argument              client
    REPLY    call     error code       result, or message    server   + payload
    STREAM   stream   method           argument              client
    ITEM     stream   0                item                  server   + payload
    END      stream or channel   error code   None, or message   server
    CREDIT   stream   bytes consumed   None                  client
    CANCEL   any      0                None                  client
    NOTIFY   0        method           argument              client
    PART     call     the total size   None                  both     + a part (see `parts`)
    OPEN     channel  method           None                  client

An open channel carries bytes in both directions. Its messages have no CBOR, which would cost more than the
rest of a small replica fetch. Only nodes that know `frames` know channels.

    channel message = 0 (4 bytes) · id (8 bytes, big-endian) · data

Calls, streams and channels of one link share one space of ids, chosen by the client. An error code is
Kafka's; 0 is success.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Any, Final, NamedTuple, Protocol

import cbor2

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.transport.errors import ProtocolError
from kraft.server.transport.limits import Limits

LENGTH_SIZE: Final = 4
ITEM_OVERHEAD: Final = 512
CHANNEL_PREFIX_SIZE: Final = 12
_CHANNEL_PREFIX: Final = Struct(">IQ")


class Kind:
    """The message types. Plain integers, because they are compared for every message."""

    CALL: Final = 0
    REPLY: Final = 1
    STREAM: Final = 2
    ITEM: Final = 3
    END: Final = 4
    CREDIT: Final = 5
    CANCEL: Final = 6
    NOTIFY: Final = 7
    PART: Final = 8
    OPEN: Final = 9


class TooLargeError(KafkaError, ValueError):
    """A message exceeds a limit. The sender gets INVALID_REQUEST."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.INVALID_REQUEST, message)


class ReadableFile(Protocol):
    """The file interface for payloads, implemented by `logstore.disk.storage.File`."""

    def fileno(self) -> int:
        """The descriptor for sendfile, or -1 where there is none."""

    def read_at(self, position: int, size: int) -> bytes: ...


class FileSlice(Protocol):
    """A byte range of a file, such as `logstore`'s `LogSlice`. The file stays open until it is sent."""

    @property
    def file(self) -> ReadableFile: ...

    @property
    def position(self) -> int: ...

    @property
    def size(self) -> int: ...

    def bytes(self) -> bytes: ...


Attachment = bytes | FileSlice


class CallResult(NamedTuple):
    """A handler's result: a CBOR value, followed by raw payload parts in order.

    Convert any `memoryview` inside `value` to bytes, or CBOR encodes it as a list of numbers.
    """

    value: Any
    payload: Sequence[Attachment] = ()


class CallReply(NamedTuple):
    """A reply's value and joined payload. The payload may be a view, and belongs to the caller."""

    value: Any
    payload: Buffer = b""


def payload_size(payload: Sequence[Attachment]) -> int:
    """Bytes of all parts of a payload."""
    return sum(len(part) if isinstance(part, bytes) else part.size for part in payload)


class LinkMessage(NamedTuple):
    """A decoded message; the payload is a view into the received bytes."""

    kind: int
    id: int
    name: Any
    value: Any
    payload: Buffer


def encode(
    kind: int, id_: int, name: str | int, value: Any, *, limits: Limits, payload: Sequence[bytes] = ()
) -> bytes:
    """The bytes of one message; TooLargeError when header or payload exceeds its limit."""
    header = cbor2.dumps([kind, id_, name, value])
    size = len(header)
    if size > limits.max_header:
        raise TooLargeError(f"{name!r}: a header of {size} bytes exceeds the limit of {limits.max_header}")
    if not payload:
        return size.to_bytes(LENGTH_SIZE, "big") + header
    check_payload_size(name, sum(map(len, payload)), limits)
    return b"".join((size.to_bytes(LENGTH_SIZE, "big"), header, *payload))


def channel_prefix(id_: int) -> bytes:
    """The first bytes of each message of a channel. Raises ProtocolError for an id that does not fit."""
    if not 0 <= id_ < 1 << 64:
        raise ProtocolError("a channel's id is out of range")
    return _CHANNEL_PREFIX.pack(0, id_)


def channel_of(data: Buffer) -> int | None:
    """The id of the channel that a message belongs to; None for a message with a CBOR header."""
    if len(data) < CHANNEL_PREFIX_SIZE:
        return None
    header_size, id_ = _CHANNEL_PREFIX.unpack_from(data)
    return None if header_size else id_


def check_payload_size(name: str | int, size: int, limits: Limits) -> None:
    """Raise TooLargeError if `size` exceeds the payload limit."""
    if size > limits.max_payload:
        raise TooLargeError(f"{name!r}: a payload of {size} bytes exceeds the limit of {limits.max_payload}")


def check_frame_size(name: str, data: bytes, limits: Limits) -> None:
    """Raise TooLargeError if an unsplittable message exceeds the frame limit."""
    if len(data) > limits.max_frame:
        raise TooLargeError(
            f"{name!r}: a message of {len(data)} bytes exceeds the limit of {limits.max_frame}"
        )


def decode(data: Buffer, limits: Limits) -> LinkMessage:
    """Decode a message without copying its payload. Raises ProtocolError if malformed or too large."""
    size = int.from_bytes(data[:LENGTH_SIZE], "big")
    end = LENGTH_SIZE + size
    if len(data) < LENGTH_SIZE or end > len(data):
        raise ProtocolError(f"a header of {size} bytes in a message of {len(data)}")
    if size > limits.max_header or len(data) - end > limits.max_payload:
        raise ProtocolError(
            f"a message of {size} header and {len(data) - end} payload bytes exceeds the limit"
        )
    header = decode_value(data[LENGTH_SIZE:end])
    if type(header) is list and len(header) == 4:  # `match` would double the decoding time
        kind, id_, name, value = header
        if isinstance(kind, int) and isinstance(id_, int) and isinstance(name, int | str):
            return LinkMessage(kind, id_, name, value, memoryview(data)[end:] if end < len(data) else b"")
    raise ProtocolError("a header that is not [kind, id, name or status, value]")


def decode_value(data: Buffer) -> Any:
    """Decode a CBOR value. Raises ProtocolError if it is malformed."""
    try:
        return cbor2.loads(data)
    except Exception as error:
        raise ProtocolError(f"not CBOR: {str(error) or type(error).__name__}") from error


def item_cost(data: Buffer) -> int:
    """An item's share of the stream window: its bytes plus a fixed memory overhead."""
    return len(data) + ITEM_OVERHEAD
