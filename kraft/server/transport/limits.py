"""Every limit between two nodes, in one value."""

import msgspec

KIB = 1 << 10
MIB = 1 << 20
INT_MAX = (1 << 31) - 1
"""The largest request of a client, and the largest record batch, that a configuration can allow."""

WITHOUT_PARTS = 4 + 80 * MIB
"""The message limit of a peer without an incarnation, such as a controller in a takeover."""


class Limits(msgspec.Struct, frozen=True):
    """The limits of a link. Sizes are bytes, times are seconds.

    Both sides of a link are expected to have the same limits.
    """

    max_header: int = INT_MAX
    """Limit of a message's CBOR header, which may hold a forwarded client request."""

    max_payload: int = INT_MAX
    """Limit of the record batches after the header. A single batch may reach it."""

    whole: int = MIB + 64 * KIB
    """Larger calls and replies are split into parts. A usual 1 MiB replica fetch is not split."""

    part: int = 256 * KIB
    """The size of one part. Other messages may be sent between parts."""

    max_frame: int = 16 * MIB
    """Limit of a frame. Notifications and stream items must fit."""

    outgoing_bytes: int = 64 * MIB
    """Limit of a link's queued bytes. Sending while the queue exceeds it closes the link."""

    stream_window: int = 1 * MIB
    """Limit of a stream's unconsumed bytes; one item may exceed it. Each item counts 512 extra."""

    calls_per_link: int = 4096
    """Maximum pending calls, streams and channels of a peer on one link. Exceeding it closes the link."""

    handshake_bytes: int = 1024
    """Limit of a handshake body. Nothing else is read from an unauthenticated peer."""

    handshake_seconds: float = 30.0
    """Timeout for a caller's next handshake step. Callers of a crowded port are evicted sooner."""

    pending_handshakes: int = 1024
    """Limit of challenges and sessions that await their next step. The oldest is evicted."""

    anonymous_connections: int = 1024
    """Limit on unauthenticated connections, such as health checks; at most 1/16 of the open-file limit.

    A new connection evicts the oldest.
    """

    tls_connections: int = 128
    """Lowers `anonymous_connections` on a port with TLS, where each connection holds 256 KiB of buffer."""

    arriving_connections: int = 64
    """Limit on connections before their first byte or in their TLS handshake. The oldest is evicted."""

    dead_after: float = 3.0
    """Silence after which a link is closed. Any received byte ends the silence, even within a message."""

    def whole_for(self, incarnation: str) -> int:
        """`whole` for a peer. A peer without an incarnation gets no parts."""
        return self.whole if incarnation else WITHOUT_PARTS

    def frame_for(self, incarnation: str) -> int:
        """`max_frame` for messages from a peer with this incarnation."""
        return self.max_frame if incarnation else max(self.max_frame, WITHOUT_PARTS)

    @property
    def max_message(self) -> int:
        """Limit of a reassembled message: size, header and payload."""
        return 4 + self.max_header + self.max_payload


DEFAULT_LIMITS = Limits()
