"""Every limit between two nodes, in one value."""

from __future__ import annotations

import msgspec

KIB = 1 << 10
MIB = 1 << 20
INT_MAX = (1 << 31) - 1
"""The largest request of a client, and the largest record batch, that a configuration can allow."""

WITHOUT_PARTS = 4 + 80 * MIB
"""The largest message of releases before 0.2. They send and take it whole, and have no incarnation."""


class Limits(msgspec.Struct, frozen=True):
    """Sizes are bytes, times are seconds. Both sides of a connection are expected to run with the same
    limits.
    """

    max_header: int = INT_MAX
    """The CBOR header of one message: as large as the request of a client that it carries on."""

    max_payload: int = INT_MAX
    """The raw bytes after the header: record batches, of which a single one may be as large."""

    whole: int = MIB + 64 * KIB
    """A larger call or reply goes in parts. A usual replica fetch is answered with a MiB, and goes whole."""

    part: int = 256 * KIB
    """The bytes of a large message that travel at once, before others have their turn."""

    max_frame: int = 16 * MIB
    """One WebSocket message, or the request of a bulk call. Notifications and items of streams fit in."""

    outgoing_bytes: int = 64 * MIB
    """Bytes that wait to be written on one link. A message that finds more than this waiting closes the link.
    """

    stream_window: int = 1 * MIB
    """Bytes of one stream that its consumer has not taken yet; one item may lie beyond. Each item counts 512
    more.
    """

    calls_per_link: int = 4096
    """Calls and streams that one peer may have unanswered on one link; one more closes the link."""

    bulk_connections: int = 4
    """HTTP connections that one peer opens to another for bulk calls, beside the link."""

    handshake_bytes: int = 1024
    """The body of a handshake request or answer; nothing else is read from a side that is not authenticated.
    """

    handshake_seconds: float = 5.0
    """From a connection's first byte, or a challenge, to what has to follow."""

    pending_handshakes: int = 1024
    """Challenges and sessions that wait for their next step. The oldest gives way to a new one."""

    anonymous_connections: int = 1024
    """Connections that have not authenticated, such as health checks; at most a sixteenth of the open-file
    limit. The oldest is closed for a new one."""

    dead_after: float = 3.0
    """Silence after which a link is closed. Bytes that arrive are a sign of life, whole messages or not."""

    def whole_for(self, incarnation: str) -> int:
        """`whole` for a peer with this incarnation; the empty one is that of a release without parts."""
        return self.whole if incarnation else WITHOUT_PARTS

    def frame_for(self, incarnation: str) -> int:
        """`max_frame` for what comes from such a peer."""
        return self.max_frame if incarnation else max(self.max_frame, WITHOUT_PARTS)

    @property
    def max_message(self) -> int:
        """A message of any kind, with its parts put together: size, header and payload."""
        return 4 + self.max_header + self.max_payload


DEFAULT_LIMITS = Limits()
