"""The client codec for ApiVersions. Every connection begins with this request, so the codec must be cheap.

Source: `ApiVersionsRequest.json` and `ApiVersionsResponse.json` of Kafka 4.2. Version 3 is flexible, but its
response has a plain header. A broker that does not know the version responds in version 0 (KIP-511). Features
are in tagged fields (KIP-584).
"""

from functools import lru_cache
from struct import Struct
from struct import error as struct_error
from typing import NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.codec.primitives import compact_string, invalid
from kafkawire.codec.reader import FieldReader
from kafkawire.errors import ErrorCode
from kafkawire.headers import encode_request_header

_INT32 = Struct(">i")
_UNSUPPORTED = int(ErrorCode.UNSUPPORTED_VERSION)
_SUPPORTED_FEATURES = 0
_FINALIZED_FEATURES = 2
_METADATA_ID = 10_000


class ApiVersionsRequest(NamedTuple):
    """Identifies the client software."""

    software_name: str
    software_version: str


class ApiVersionsResponse(NamedTuple):
    """A broker's API versions and features.

    `versions` are (API key, first version, last version); `features` are (name, finalized level).
    """

    error_code: int
    versions: tuple[tuple[int, int, int], ...]
    features: tuple[tuple[str, int], ...]


class BrokerVersions(ApiVersionsResponse):
    """A decoded response. Further fields are outside the tuple, because callers unpack three items."""

    supported_features: tuple[tuple[str, int, int], ...] = ()
    """(name, lowest level, highest level)."""
    metadata_id: str | None = None
    """The id of the cluster's metadata log. Only kraft-node states that id."""


def encode_versions_request(
    version: int, correlation_id: int, request: ApiVersionsRequest, client_id: str | None = None
) -> bytes:
    """The whole frame, in version 0 to 5. Version 5 expects no particular cluster or broker."""
    payload = encode_request_header(ApiKey.API_VERSIONS, version, correlation_id, client_id)
    if version >= 3:
        payload += compact_string(request.software_name) + compact_string(request.software_version)
        if version >= 5:
            payload += b"\x00" + _INT32.pack(-1)
        payload += b"\x00"
    return _INT32.pack(len(payload)) + payload


def decode_versions_response(version: int, payload: memoryview) -> BrokerVersions:
    """The response in a frame's payload; raises KafkaError(INVALID_REQUEST) for malformed bytes."""
    return _decode(version, bytes(payload[4:]))


@lru_cache(64)
def _decode(version: int, body: bytes) -> BrokerVersions:
    """Cached, because all brokers of a cluster keep sending the same response."""
    try:
        return _read(version, body)
    except IndexError, struct_error:
        raise invalid("the ApiVersions response is incomplete") from None
    except UnicodeDecodeError:
        raise invalid("a string in the ApiVersions response is not UTF-8") from None


def _read(version: int, body: bytes) -> BrokerVersions:
    reader = FieldReader(memoryview(body), compact=version >= 3)
    error_code = reader.int16()
    if error_code == _UNSUPPORTED and version > 0:
        return _read(0, body)
    versions = []
    for _ in reader.items():
        versions.append((reader.int16(), reader.int16(), reader.int16()))
        reader.tags()
    if version >= 1:
        reader.int32()
    tags = reader.tags()
    finalized = tuple((name, level) for name, level, _ in _features(tags.get(_FINALIZED_FEATURES)))
    response = BrokerVersions(error_code, tuple(versions), finalized)
    response.supported_features = _features(tags.get(_SUPPORTED_FEATURES))
    if _METADATA_ID in tags:
        response.metadata_id = tags[_METADATA_ID].string()
    return response


def _features(reader: FieldReader | None) -> tuple[tuple[str, int, int], ...]:
    if reader is None:
        return ()
    features = []
    for _ in reader.items():
        features.append((reader.string(), reader.int16(), reader.int16()))
        reader.tags()
    return tuple(features)
