"""The hand-written codec for Fetch, versions 4 to 18.

A response is a list of parts. A partition's records appear as the caller's payload object, so that the
server can send them straight from the file.

Source: `FetchRequest.json` and `FetchResponse.json` of Kafka 4.2. Version 5 adds log start offsets, 7 fetch
sessions (KIP-227), 9 leader epochs (KIP-320), 11 racks (KIP-392); 12 is flexible. Version 13 uses topic ids
(KIP-516), 15 moves the replica id into a tagged field (KIP-903), 16 adds leader addresses (KIP-951). Versions
14, 17 and 18 concern tiered storage and followers.
"""

from kafkawire.frequent.fetch_request import (
    MAX_PARTITIONS,
    FetchPartition,
    FetchRequest,
    decode_fetch_request,
    decode_fetch_request_in_steps,
)
from kafkawire.frequent.fetch_response import (
    FetchResult,
    Payload,
    encode_fetch_response,
    encode_fetch_response_in_steps,
)

__all__ = [
    "MAX_PARTITIONS",
    "FetchPartition",
    "FetchRequest",
    "FetchResult",
    "Payload",
    "decode_fetch_request",
    "decode_fetch_request_in_steps",
    "encode_fetch_response",
    "encode_fetch_response_in_steps",
]
