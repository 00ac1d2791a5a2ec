"""Encodes and decodes the requests and responses that `kafkawire.protocol` declares.

The functions select a message class by API key, so their results are untyped. Each declaration is imported,
and its codec compiled, on first use.
"""

from functools import cache
from importlib import import_module
from struct import Struct
from typing import Any, Final

from kafkawire.aliases import Buffer
from kafkawire.apis import DECLARED_APIS, SERVED_APIS, ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.codec.decoders import decode, decode_in_steps
from kafkawire.codec.encoders import encode, encode_in_steps
from kafkawire.codec.layouts import Layout, layout_of
from kafkawire.codec.primitives import invalid, skip_tags
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.headers import encode_request_header
from kafkawire.steps import Steps

MAX_REQUEST_ITEMS = 100_000
"""Limit of the array items and tagged fields in a request. A decoded item takes up to 100 times its bytes."""

MAX_RESPONSE_ITEMS = 5_000_000
"""Limit of the items in a response. The Metadata response of a large cluster has that many replica ids."""

LONG_REQUEST: Final = 8192
"""Size in bytes from which a request's body is decoded in steps."""

_PIECE = 1024 * 1024
"""Bytes from which a response continues in a new piece, so that no step copies the whole response."""

_INT32 = Struct(">i")
_SIZE_AND_CORRELATION = Struct(">ii")
_UNSUPPORTED_VERSION = Struct(">h").pack(ErrorCode.UNSUPPORTED_VERSION)


def request_class(key: int) -> Any:
    """The class of an API's requests. Raises KeyError for an API that is not in the table."""
    return _message_class(key, "Request")


def response_class(key: int) -> Any:
    """The class of an API's responses. Raises KeyError for an API that is not in the table."""
    return _message_class(key, "Response")


def decode_request(key: int, version: int, body: Buffer) -> Any:
    """Decode the request body that follows a request header.

    Raises only KafkaError: UNSUPPORTED_VERSION for a version outside the API table, INVALID_REQUEST for a
    malformed body or more than MAX_REQUEST_ITEMS items. Trailing bytes are ignored, as in Kafka, because
    librdkafka sends some.
    """
    request = decode(_served_layout(key, version), memoryview(body), MAX_REQUEST_ITEMS)
    request.after_decoding(version)
    return request


def decode_request_in_steps(key: int, version: int, body: memoryview) -> Steps[Message]:
    """Decode like `decode_request`, and yield after every few items."""
    request = yield from decode_in_steps(_served_layout(key, version), body, MAX_REQUEST_ITEMS)
    request.after_decoding(version)
    return request


def encode_response(key: int, version: int, correlation_id: int, response: Message) -> bytes:
    """Encode a whole response frame: size, header and body."""
    response.before_encoding(version)
    body = encode(_layout(key, "Response", version), response)
    return _response_head(key, version, correlation_id, len(body)) + body


def encode_response_in_steps(key: int, version: int, correlation_id: int, response: Message) -> Steps[bytes]:
    """Encode like `encode_response`, and yield after every few items."""
    return b"".join((yield from encode_response_in_pieces(key, version, correlation_id, response)))


def encode_response_in_pieces(
    key: int, version: int, correlation_id: int, response: Message
) -> Steps[list[bytes]]:
    """Encode like `encode_response_in_steps`, but leave a long frame in pieces."""
    response.before_encoding(version)
    pieces = []
    out = bytearray()
    for _ in encode_in_steps(_layout(key, "Response", version), response, out):
        if len(out) >= _PIECE:
            pieces.append(bytes(out))
            out.clear()
        yield
    if out or not pieces:
        pieces.append(bytes(out))
    pieces[0] = _response_head(key, version, correlation_id, sum(map(len, pieces))) + pieces[0]
    return pieces


def encode_request(
    key: int, version: int, correlation_id: int, request: Message, client_id: str | None = None
) -> bytes:
    """Encode a whole request frame: size, header and body."""
    request.before_encoding(version)
    header = encode_request_header(key, version, correlation_id, client_id)
    body = encode(_layout(key, "Request", version), request)
    return _INT32.pack(len(header) + len(body)) + header + body


def decode_response(key: int, version: int, payload: Buffer) -> Any:
    """Decode a response frame without its size. The payload starts with the correlation id.

    Raises KafkaError(INVALID_REQUEST) for malformed bytes.
    """
    view = memoryview(payload)
    try:
        body = view[skip_tags(view, 4) if _has_header_tags(key, version) else 4 :]
    except IndexError:
        raise invalid("the response header is incomplete") from None
    if key == ApiKey.API_VERSIONS and body[:2] == _UNSUPPORTED_VERSION:
        version = 0  # this error is sent in the version that every client can read (KIP-511)
    response = decode(_layout(key, "Response", version), body, MAX_RESPONSE_ITEMS)
    response.after_decoding(version)
    return response


def _has_header_tags(key: int, version: int) -> bool:
    """Whether a response header has tagged fields. The header of ApiVersions never has any (KIP-511)."""
    return DECLARED_APIS[key].is_flexible(version) and key != ApiKey.API_VERSIONS


def _response_head(key: int, version: int, correlation_id: int, body_size: int) -> bytes:
    tags = b"\x00" if _has_header_tags(key, version) else b""
    return _SIZE_AND_CORRELATION.pack(4 + len(tags) + body_size, correlation_id) + tags


def _served_layout(key: int, version: int) -> Layout:
    api = SERVED_APIS.get(key)
    if api is None or not api.accepts(version):
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"API {key} version {version}")
    return _layout(key, "Request", version)


@cache
def _layout(key: int, kind: str, version: int) -> Layout:
    return layout_of(_message_class(key, kind), version, DECLARED_APIS[key].is_flexible(version))


@cache
def _message_class(key: int, kind: str) -> Any:
    api = DECLARED_APIS[key]
    module = import_module(f"kafkawire.protocol.{api.subject}.{api.key.name.lower()}")
    return getattr(module, api.name + kind)
