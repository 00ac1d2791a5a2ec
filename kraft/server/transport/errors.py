"""Errors between nodes. They come from the peer or the environment, never from a local bug."""


class PeerError(Exception):
    """A call to another node did not succeed. Whether it took effect there is unknown."""


class PeerUnavailable(PeerError):  # noqa: N818 - it names a state of the peer
    """There is no link to the peer, or the link was lost before the reply arrived."""


class PeerTimeout(PeerError):  # noqa: N818 - as TimeoutError's short form
    """The peer is connected and did not answer in time."""


class AuthenticationError(PeerError):
    """The peer's secret, cluster id or node id does not match, or its release is too old."""


class NotPermittedError(AuthenticationError):
    """The peer has accepted this node's secret, and has refused the link for its certificate or its ACLs."""


class ProtocolError(PeerError):
    """The peer violated the protocol. The connection is closed."""
