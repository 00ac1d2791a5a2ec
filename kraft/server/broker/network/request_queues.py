"""Chooses the queue in which a connection waits for its turn, by the kind of its next request."""

from typing import Final

from kafkawire.apis import ApiKey
from kraft.server.stepping.fair_shares import RequestQueue

URGENT_APIS: Final = frozenset(
    {
        ApiKey.API_VERSIONS,
        ApiKey.SASL_HANDSHAKE,
        ApiKey.SASL_AUTHENTICATE,
        ApiKey.METADATA,
        ApiKey.FIND_COORDINATOR,
        ApiKey.JOIN_GROUP,
        ApiKey.SYNC_GROUP,
        ApiKey.HEARTBEAT,
        ApiKey.LEAVE_GROUP,
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        ApiKey.SHARE_GROUP_HEARTBEAT,
    }
)
"""The requests by which clients log in, find leaders and coordinators, and keep their membership."""
RECORD_APIS: Final = frozenset({ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE})
FEW_BYTES: Final = 2048


def queue_of(api_key: int, waiting_bytes: int) -> RequestQueue:
    """The queue of a connection with `waiting_bytes` of requests, of which the first has this key."""
    if api_key in URGENT_APIS:
        return RequestQueue.URGENT
    if api_key not in RECORD_APIS:
        return RequestQueue.OTHER
    return RequestQueue.FEW_RECORDS if waiting_bytes <= FEW_BYTES else RequestQueue.RECORDS
