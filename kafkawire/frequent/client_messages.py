"""Encodes requests and decodes responses for clients.

The table lists the frequent APIs, which have their own types in this package. Other APIs use the
classes from `messages.request_class` and `messages.response_class`.
"""

from collections.abc import Callable, Mapping
from functools import cache, partial
from importlib import import_module
from typing import Any

from kafkawire.apis import DECLARED_APIS, ApiKey
from kafkawire.codec.primitives import skip_tags

_Encoder = Callable[[int, int, Any, str | None], bytes]
_Decoder = Callable[[int, memoryview], Any]

_FREQUENT: Mapping[int, tuple[str, str, str]] = {
    ApiKey.PRODUCE: ("produce_client", "encode_produce_request", "decode_produce_response"),
    ApiKey.FETCH: ("fetch_client", "encode_fetch_request", "decode_fetch_response"),
    ApiKey.METADATA: ("metadata_client", "encode_metadata_request", "decode_metadata_response"),
    ApiKey.OFFSET_COMMIT: ("group_client", "encode_offset_commit_request", "decode_offset_commit_response"),
    ApiKey.HEARTBEAT: ("group_client", "encode_heartbeat_request", "decode_heartbeat_response"),
    ApiKey.API_VERSIONS: ("client_versions", "encode_versions_request", "decode_versions_response"),
    ApiKey.END_TXN: ("transaction_client", "encode_end_txn_request", "decode_end_txn_response"),
    ApiKey.TXN_OFFSET_COMMIT: (
        "transaction_client",
        "encode_txn_offsets_request",
        "decode_txn_offsets_response",
    ),
}
"""Module, encoder and decoder of each frequent API."""
_THROTTLE_TIME_FIRST: Mapping[int, int] = {
    ApiKey.METADATA: 3,
    ApiKey.OFFSET_COMMIT: 3,
    ApiKey.HEARTBEAT: 1,
    ApiKey.END_TXN: 0,
    ApiKey.TXN_OFFSET_COMMIT: 0,
}
"""The versions from which responses begin with the throttle time, if their decoded types lack that time."""


@cache
def _codec(key: int) -> tuple[_Encoder, _Decoder]:
    """Load an API's codec on first use, so that a client connects without the cost of the others."""
    if key not in _FREQUENT:
        from kafkawire import messages

        return partial(messages.encode_request, key), partial(messages.decode_response, key)
    name, encoder, decoder = _FREQUENT[key]
    module = import_module(f"kafkawire.frequent.{name}")
    return getattr(module, encoder), getattr(module, decoder)


def encode_client_request(
    key: int, version: int, correlation_id: int, request: Any, client_id: str | None
) -> bytes:
    """Encode the whole request frame."""
    encode, _ = _codec(key)
    return encode(version, correlation_id, request, client_id)


def decode_client_response(key: int, version: int, payload: memoryview) -> Any:
    """Decode a response. The result does not reference the payload, which may be overwritten.

    Raises KafkaError(INVALID_REQUEST) for malformed bytes.
    """
    _, decode = _codec(key)
    return decode(version, memoryview(bytes(payload)) if key in _FREQUENT else payload)


def throttle_ms_of(key: int, version: int, payload: memoryview, response: object) -> int:
    """The time for which the broker mutes the connection after the `response` in this payload (KIP-219)."""
    since = _THROTTLE_TIME_FIRST.get(key)
    if since is None or version < since:
        return getattr(response, "throttle_ms", 0) or getattr(response, "throttle_time_ms", 0)
    position = skip_tags(payload, 4) if DECLARED_APIS[key].is_flexible(version) else 4
    return int.from_bytes(payload[position : position + 4], "big", signed=True)
