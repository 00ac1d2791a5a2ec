"""Encodes requests and decodes responses for clients.

The tables list the frequent APIs, which use this package's hand-written codecs and types. Other APIs use the
classes from `messages.request_class` and `messages.response_class`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from kafkawire import messages
from kafkawire.apis import ApiKey
from kafkawire.frequent.client_versions import decode_versions_response, encode_versions_request
from kafkawire.frequent.fetch_client import decode_fetch_response, encode_fetch_request
from kafkawire.frequent.group_client import (
    decode_heartbeat_response,
    decode_offset_commit_response,
    encode_heartbeat_request,
    encode_offset_commit_request,
)
from kafkawire.frequent.metadata_client import decode_metadata_response, encode_metadata_request
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.frequent.transaction_client import (
    decode_end_txn_response,
    decode_txn_offsets_response,
    encode_end_txn_request,
    encode_txn_offsets_request,
)

_ENCODERS: Mapping[int, Callable[[int, int, Any, str | None], bytes]] = MappingProxyType(
    {
        ApiKey.PRODUCE: encode_produce_request,
        ApiKey.FETCH: encode_fetch_request,
        ApiKey.METADATA: encode_metadata_request,
        ApiKey.OFFSET_COMMIT: encode_offset_commit_request,
        ApiKey.HEARTBEAT: encode_heartbeat_request,
        ApiKey.API_VERSIONS: encode_versions_request,
        ApiKey.END_TXN: encode_end_txn_request,
        ApiKey.TXN_OFFSET_COMMIT: encode_txn_offsets_request,
    }
)
_DECODERS: Mapping[int, Callable[[int, memoryview], Any]] = MappingProxyType(
    {
        ApiKey.PRODUCE: decode_produce_response,
        ApiKey.FETCH: decode_fetch_response,
        ApiKey.METADATA: decode_metadata_response,
        ApiKey.OFFSET_COMMIT: decode_offset_commit_response,
        ApiKey.HEARTBEAT: decode_heartbeat_response,
        ApiKey.API_VERSIONS: decode_versions_response,
        ApiKey.END_TXN: decode_end_txn_response,
        ApiKey.TXN_OFFSET_COMMIT: decode_txn_offsets_response,
    }
)


def encode_client_request(
    key: int, version: int, correlation_id: int, request: Any, client_id: str | None
) -> bytes:
    """Encode the whole request frame."""
    encode = _ENCODERS.get(key)
    if encode is None:
        return messages.encode_request(key, version, correlation_id, request, client_id)
    return encode(version, correlation_id, request, client_id)


def decode_client_response(key: int, version: int, payload: memoryview) -> Any:
    """Decode a response. The result does not reference the payload, which may be overwritten.

    Raises KafkaError(INVALID_REQUEST) for malformed bytes.
    """
    decode = _DECODERS.get(key)
    if decode is None:
        return messages.decode_response(key, version, payload)
    return decode(version, memoryview(bytes(payload)))
