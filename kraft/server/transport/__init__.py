"""Node-to-node calls, streams, channels and notifications over one HTTP port (aiohttp, CBOR).

`Peer` is the client, `NodeServer` the server, and `Link` the server's view of a client. `handshake` describes
authentication, `frames` and `messages` the wire format.
"""

from kraft.server.transport.client.client import Peer, PeerOptions
from kraft.server.transport.errors import (
    AuthenticationError,
    PeerError,
    PeerTimeout,
    PeerUnavailable,
    ProtocolError,
)
from kraft.server.transport.limits import DEFAULT_LIMITS, Limits
from kraft.server.transport.messages import Attachment, CallReply, CallResult, FileSlice
from kraft.server.transport.server.link import Link
from kraft.server.transport.server.server import NodeServer

__all__ = [
    "DEFAULT_LIMITS",
    "Attachment",
    "AuthenticationError",
    "CallReply",
    "CallResult",
    "FileSlice",
    "Limits",
    "Link",
    "NodeServer",
    "Peer",
    "PeerError",
    "PeerOptions",
    "PeerTimeout",
    "PeerUnavailable",
    "ProtocolError",
]
