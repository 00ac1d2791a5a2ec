"""Primitives of requests and responses: strings, unsigned varints, tagged fields (KIP-482).

The readers raise IndexError at the end of the data. Decoders convert IndexError and struct.error to
INVALID_REQUEST in one place, which saves a bounds check per field.
"""

from collections.abc import Callable
from struct import Struct
from struct import error as struct_error

from kafkawire.aliases import Buffer
from kafkawire.codec.varints import unsigned
from kafkawire.errors import ErrorCode, KafkaError

TopicRef = str | bytes
"""A topic as a message refers to it: by name, or by id (16 bytes) from Produce 13 and Fetch 13 on (KIP-516).
"""

MAX_SKIPPED_TAGS = 8
"""Limit of the tagged fields in a header or in a frequent message's struct, which are read in one step."""

MALFORMED = (IndexError, struct_error, UnicodeDecodeError)
"""The exceptions of readers that `malformed` converts."""

_INT16 = Struct(">h")

# More topic names than a busy cluster uses; further names are encoded again. Names longer than a valid topic
# name are not cached, since clients control their length.
_CACHED_NAMES = 16_384
_LONGEST_CACHED = 512


def invalid(reason: str) -> KafkaError:
    """The error for a request that cannot be read."""
    return KafkaError(ErrorCode.INVALID_REQUEST, reason)


def malformed(error: Exception) -> KafkaError:
    """The error for a message whose reader raised one of MALFORMED."""
    is_text = isinstance(error, UnicodeDecodeError)
    return invalid("a string is not UTF-8" if is_text else "the message is incomplete")


class _Encodings(dict[str, bytes]):
    """A lazily filled cache of encoded names. A dict gives the fastest lookup."""

    def __init__(self, encode: Callable[[bytes], bytes]) -> None:
        super().__init__()
        self._encode = encode

    def __missing__(self, text: str) -> bytes:
        encoded = self._encode(text.encode())
        if len(encoded) <= _LONGEST_CACHED:
            if len(self) >= _CACHED_NAMES:
                self.clear()
            self[text] = encoded
        return encoded


def _plain(encoded: bytes) -> bytes:
    return _INT16.pack(len(encoded)) + encoded


def _compact(encoded: bytes) -> bytes:
    return unsigned(len(encoded) + 1) + encoded


plain_string: Callable[[str], bytes] = _Encodings(_plain).__getitem__
"""Encode a string after its length as int16. Cached, so use it for recurring names."""

compact_string: Callable[[str], bytes] = _Encodings(_compact).__getitem__
"""Encode a string after its length + 1 as a varint. Cached, so use it for recurring names."""


def plain_nullable(text: str | None) -> bytes:
    """Encode a one-off string, such as an error message, without caching."""
    if text is None:
        return b"\xff\xff"
    encoded = text.encode()[:32_767]
    return _INT16.pack(len(encoded)) + encoded


def compact_nullable(text: str | None) -> bytes:
    """Encode a one-off string, such as an error message, without caching."""
    if text is None:
        return b"\x00"
    encoded = text.encode()
    return unsigned(len(encoded) + 1) + encoded


def read_unsigned(data: Buffer, position: int) -> tuple[int, int]:
    """The unsigned varint at `position`, and the position after it.

    Raises KafkaError(INVALID_REQUEST) for more than 32 bits, IndexError at the end of the data.
    """
    value = 0
    shift = 0
    while shift < 35:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            if value >> 32:
                break
            return value, position
        shift += 7
    raise invalid("a varint of more than 32 bits")


def skip_tags(data: Buffer, position: int) -> int:
    """Skip the tagged fields at `position`, and return the next position.

    Raises KafkaError(INVALID_REQUEST) for invalid lengths, IndexError at the end of the data.
    """
    count, position = read_unsigned(data, position)
    # A tagged field takes two bytes at least, so a hostile count ends here and not in a long loop.
    if count > MAX_SKIPPED_TAGS or count * 2 > len(data) - position:
        raise invalid(f"{count} tagged fields do not fit")
    for _ in range(count):
        _, position = read_unsigned(data, position)
        length, position = read_unsigned(data, position)
        position += length
        if position > len(data):
            raise invalid(f"a tagged field of {length} bytes does not fit")
    return position
