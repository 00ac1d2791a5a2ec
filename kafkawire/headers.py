"""The header in front of every request.

Header version 1 ends with the client id. Version 2, for flexible requests, adds tagged fields. The
client id is a plain nullable string even in version 2, so that a broker can read the header of an unknown
version (KIP-511).
"""

from struct import Struct
from typing import Final, NamedTuple

from kafkawire.apis import DECLARED_APIS
from kafkawire.codec.primitives import invalid, plain_nullable, skip_tags

_FIXED: Final = Struct(">hhih")
"""API key, version, correlation id, and the length of the client id."""
_FIXED_SIZE: Final = _FIXED.size
_UP_TO_CLIENT_ID: Final = Struct(">hhi")
_NO_CLIENT_ID: Final = -1

# The first flexible version by API key. APIs without flexible versions get a value above int16.
_NEVER: Final = 32_768
_FLEXIBLE_FROM: Final = {
    key: _NEVER if api.flexible_from is None else api.flexible_from for key, api in DECLARED_APIS.items()
}
_MAX_VERSION: Final = {key: api.max_version for key, api in DECLARED_APIS.items()}


class RequestHeader(NamedTuple):
    """A request header. `body` is the body's position in the frame."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None
    body: int


def parse_request_header(frame: memoryview) -> RequestHeader:
    """Parse the request header in `frame` (the payload, without its size).

    For an unknown API or version, only the fields common to all versions are read, and `body` points to their
    end. Raises KafkaError(INVALID_REQUEST) if the frame is too short or has an invalid length. As in Kafka, a
    client id with invalid UTF-8 is accepted, and its bad bytes are replaced.
    """
    size = len(frame)
    if size < _FIXED_SIZE:
        raise invalid(f"a request header takes {_FIXED_SIZE} bytes, not {size}")
    key, version, correlation_id, length = _FIXED.unpack_from(frame)
    position = _FIXED_SIZE
    client_id = None
    if length >= 0:
        position += length
        if position > size:
            raise invalid(f"a client id of {length} bytes does not fit")
        client_id = str(frame[_FIXED_SIZE:position], "utf-8", "replace")
    elif length != _NO_CLIENT_ID:
        raise invalid(f"a client id cannot have {length} bytes")
    ends_with_tags = version >= _FLEXIBLE_FROM.get(key, _NEVER) and version <= _MAX_VERSION[key]
    if ends_with_tags:
        # Hardly any client tags its header: one zero byte is the common case.
        if position < size and frame[position] == 0:
            position += 1
        else:
            try:
                position = skip_tags(frame, position)
            except IndexError:
                raise invalid("the request header is incomplete") from None
    return tuple.__new__(RequestHeader, (key, version, correlation_id, client_id, position))


def encode_request_header(
    api_key: int, api_version: int, correlation_id: int, client_id: str | None
) -> bytes:
    """The header of a request in the version that the API table asks for."""
    header = _UP_TO_CLIENT_ID.pack(api_key, api_version, correlation_id) + plain_nullable(client_id)
    return header + b"\x00" if api_version >= _FLEXIBLE_FROM[api_key] else header
