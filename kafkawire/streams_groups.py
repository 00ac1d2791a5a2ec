"""The refusal of StreamsGroupHeartbeat (KIP-1071).

A Streams application sends nothing to a broker that does not advertise this request, so the broker could not
tell its operator about the application. As Kafka without streams groups does, the broker therefore advertises
the request, and answers UNSUPPORTED_VERSION.
"""

import struct
from typing import Final

from kafkawire.codec.primitives import compact_nullable
from kafkawire.errors import ErrorCode

STREAMS_GROUP_HEARTBEAT: Final = 88
"""The API key. Only version 0 is advertised."""


def refused_streams_heartbeat(correlation_id: int, message: str) -> bytes:
    """The frame of a response in version 0, whose other fields have their defaults."""
    payload = b"".join(
        (
            struct.pack(">iBih", correlation_id, 0, 0, ErrorCode.UNSUPPORTED_VERSION),  # no tags or throttle
            compact_nullable(message),
            compact_nullable(""),  # the member id
            bytes(16),  # the member epoch, and three settings
            bytes(4),  # null for the status, and for three lists of tasks
            bytes(6),  # the epoch of the endpoints, null for their partitions, and no tags
        )
    )
    return struct.pack(">i", len(payload)) + payload
