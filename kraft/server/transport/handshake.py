"""Mutual authentication: two nodes prove that they hold the cluster's secret.

Before the link there is only HTTP with bodies of at most `Limits.handshake_bytes`, all of them CBOR lists. C
dials, S accepts; H is HMAC-SHA256 under the key before the semicolon, over parts that each carry their
length.

    1. C → S  POST /kraft/hello   [version, cluster id, C's node id, C's role, S's node id, nonce C]
       S → C                      [cluster id, S's node id, nonce S, S's incarnation]
    2. C → S  POST /kraft/proof   [nonce S, H(secret; "client", transcript)]
       S → C                      [session id, H(secret; "server", transcript, session id)]
    3. C → S  GET /kraft/link     the upgrade to `frames`, signed as below

The transcript is everything that both lines of step 1 say, as each side knows it, so ids and role are what
the other side claims *and* proves. Neither nonce is chosen by one side alone, so no proof can be used twice.
The labels "client" and "server" prevent the reflection of a proof. The client proves first: a server tells
strangers its ids and nothing that depends on the secret. A challenge is used up by the first proof that names
it, right or wrong.

Each process draws an incarnation when it starts. The incarnation distinguishes a restored copy from its
original, which has the same ids and secret. C's incarnation stands behind its role: "broker/7f3a…". If C
sends no incarnation, S omits its own.

Both sides then hold the session key H(secret; "session", transcript). Step 3 carries

    Authorization: Kraft <session id>.0.<H(session key; "request", path, 0, "")>

A session opens one link, and ends with that link.

The handshake neither encrypts an established connection nor protects it against tampering. Both require TLS,
which `security` adds below the handshake.
"""

import hashlib
import hmac
import re
import secrets
from collections import OrderedDict
from collections.abc import AsyncIterable, Callable
from typing import Any, Final

import cbor2
import msgspec

from kafkawire.aliases import Buffer
from kraft.server.transport.errors import AuthenticationError, PeerUnavailable, ProtocolError
from kraft.server.transport.limits import Limits
from kraft.server.transport.messages import decode_value
from kraft.server.transport.security import SECRET_ONLY, LinkSecurity

VERSION: Final = 1
NONCE_SIZE: Final = 32
SESSION_ID_SIZE: Final = 16
MAX_ROLE: Final = 64
MAX_CLUSTER_ID: Final = 128
ANY_NODE: Final = -1
"""Placeholder for a bootstrap server's id. The server states its id and proves it as usual."""

HELLO_PATH: Final = "/kraft/hello"
PROOF_PATH: Final = "/kraft/proof"
LINK_PATH: Final = "/kraft/link"
SCHEME: Final = "Kraft "
AUTHORIZATION: Final = re.compile(SCHEME + r"([0-9a-f]{32})\.0\.([0-9a-f]{64})")
RELEASE_HEADER: Final = "X-Kraft-Version"
"""The server's version in its response to step 2; see `releases`."""
FRAMES_HEADER: Final = "X-Kraft-Frames"
"""The server's offer of `frames`, in its response to step 2."""
REST_HEADER: Final = "X-Kraft-Rest"
"""The server's offer to let the link rest; see `keepalive`."""
FRAMES_QUERY: Final = "frames"
"""The query parameter of step 3 by which the client accepts the offer."""
FRAMES_VERSION: Final = "1"

SAME_SECRET: Final = "Give all nodes the same cluster.secret."


class Identity(msgspec.Struct, frozen=True):
    """A node's claimed identity."""

    node_id: int
    cluster_id: str
    role: str = "node"
    incarnation: str = ""
    """Identifies the process, in hexadecimal; empty if unknown."""

    @property
    def signature(self) -> str:
        """Role and incarnation in wire format."""
        return f"{self.role}/{self.incarnation}" if self.incarnation else self.role

    def may_be(self, incarnation: str) -> bool:
        """Whether the incarnation matches. An unknown incarnation matches any other."""
        return not self.incarnation or not incarnation or self.incarnation == incarnation

    def __str__(self) -> str:
        return f"node {self.node_id} of cluster {self.cluster_id!r}"


def mac(key: bytes, label: str, *parts: Buffer) -> bytes:
    """HMAC-SHA256 over label and parts, each length-prefixed to keep the encoding unambiguous."""
    digest = hmac.new(key, digestmod=hashlib.sha256)
    for part in (label.encode(), *parts):
        digest.update(len(part).to_bytes(8, "big"))
        digest.update(part)
    return digest.digest()


class Transcript(msgspec.Struct, frozen=True):
    """One side's record of step 1."""

    client: Identity
    server: Identity
    client_nonce: bytes
    server_nonce: bytes

    def _encoded(self) -> bytes:
        client = self.client
        server = self.server
        return cbor2.dumps(
            [
                VERSION,
                client.cluster_id,
                client.node_id,
                client.signature,
                self.client_nonce,
                server.cluster_id,
                server.node_id,
                self.server_nonce,
                *((server.incarnation,) if server.incarnation else ()),
            ]
        )

    def client_proof(self, secret: bytes) -> bytes:
        """The proof that the client holds the secret."""
        return mac(secret, "client", self._encoded())

    def server_proof(self, secret: bytes, session_id: bytes) -> bytes:
        """The proof that the server holds the secret."""
        return mac(secret, "server", self._encoded(), session_id)

    def session_key(self, secret: bytes) -> bytes:
        """The session key, which is never transmitted."""
        return mac(secret, "session", self._encoded())


def _link_proof(session_key: bytes) -> bytes:
    return mac(session_key, "request", LINK_PATH.encode(), bytes(8), b"")


class PeerSession(msgspec.Struct):
    """The server's side of one client's session."""

    id: bytes
    key: bytes
    client: Identity
    secret: bytes = b""
    """The secret that the client has proven."""


class ServerHandshake:
    """The server's side of the handshake: plain calls, no I/O; `now` is monotonic seconds."""

    def __init__(
        self,
        identity: Identity,
        secret: bytes,
        limits: Limits,
        random_bytes: Callable[[int], bytes] = secrets.token_bytes,
        security: LinkSecurity = SECRET_ONLY,
    ) -> None:
        self._identity = identity
        self._secrets = (*security.secrets(secret), *security.further_secrets())
        self._limits = limits
        self._random_bytes = random_bytes
        self._challenges: OrderedDict[bytes, tuple[float, Transcript]] = OrderedDict()
        self._waiting: OrderedDict[bytes, tuple[float, PeerSession]] = OrderedDict()

    def hello(self, body: bytes, now: float) -> tuple[bytes, AuthenticationError | None]:
        """Answer step 1. Returns the response, and any mismatch with the client's expectation.

        The response always names this node, so that the client can report the mismatch. Raises ProtocolError
        for an invalid body.
        """
        client, expected, client_nonce = _parse_hello(body)
        mine = self._identity
        server_nonce = self._random_bytes(NONCE_SIZE)
        incarnation = mine.incarnation if client.incarnation else ""
        optional = (incarnation,) if incarnation else ()
        challenge = cbor2.dumps([mine.cluster_id, mine.node_id, server_nonce, *optional])
        if client.cluster_id != mine.cluster_id or expected not in {mine.node_id, ANY_NODE}:
            wanted = f"looks for node {expected} of its cluster and found {mine}"
            return challenge, AuthenticationError(f"{client} {wanted}. {_advice(client, mine)}")
        server = Identity(mine.node_id, mine.cluster_id, "", incarnation)
        transcript = Transcript(client, server, client_nonce, server_nonce)
        self._keep(self._challenges, server_nonce, transcript, now)
        return challenge, None

    def prove(self, body: bytes, now: float) -> bytes:
        """Answer step 2; the session waits for its link. Raises AuthenticationError, ProtocolError."""
        match decode_value(body):
            case [bytes(server_nonce), bytes(proof)]:
                pass
            case _:
                raise ProtocolError("a proof that is not [nonce, proof]")
        deadline, transcript = self._challenges.pop(server_nonce, (now, None))
        if transcript is None or now > deadline:
            raise AuthenticationError("a proof for a challenge that does not exist, was used or has expired")
        proven = (
            candidate
            for candidate in self._secrets
            if hmac.compare_digest(transcript.client_proof(candidate), proof)
        )
        if (secret := next(proven, None)) is None:
            raise AuthenticationError(
                f"{transcript.client} does not hold this cluster's secret. {SAME_SECRET}"
            )
        session_id = self._random_bytes(SESSION_ID_SIZE)
        session = PeerSession(session_id, transcript.session_key(secret), transcript.client, secret=secret)
        self._keep(self._waiting, session_id, session, now)
        return cbor2.dumps([session_id, transcript.server_proof(secret, session_id)])

    def open(self, authorization: str, now: float) -> PeerSession:
        """Step 3: return the session that this signed request opens. Raises AuthenticationError."""
        found = AUTHORIZATION.fullmatch(authorization)
        if found is None:
            raise AuthenticationError("a request without a valid Authorization header")
        session_id, proof = map(bytes.fromhex, found.groups())
        deadline, session = self._waiting.get(session_id, (now, None))
        if session is None or now > deadline:
            raise AuthenticationError("a link for a session that does not exist, has a link or has expired")
        if not hmac.compare_digest(_link_proof(session.key), proof):
            raise AuthenticationError(f"{session.client}: a request whose signature is wrong")
        del self._waiting[session_id]
        return session

    def _keep(
        self,
        table: OrderedDict[bytes, tuple[float, Any]],
        key: bytes,
        value: Transcript | PeerSession,
        now: float,
    ) -> None:
        """Store an entry until its deadline. Evict expired entries and entries over the limit."""
        table[key] = (now + self._limits.handshake_seconds, value)
        while table:
            deadline, _ = next(iter(table.values()))
            if deadline >= now and len(table) <= self._limits.pending_handshakes:
                break
            table.popitem(last=False)


def _advice(sought: Identity, found: Identity) -> str:
    """The remedy when an address leads to an unexpected node."""
    if sought.cluster_id == found.cluster_id:
        return "Check controller.quorum.voters and advertised.node.listener."
    return (
        f"{SAME_SECRET} Without cluster.id, a node derives the id from the secret at its first start, "
        "and keeps it in meta.properties."
    )


def _parse_hello(body: bytes) -> tuple[Identity, int, bytes]:
    """The client's identity, the node id that it expects, and its nonce. Raises ProtocolError."""
    match decode_value(body):
        case [int(version), *_] if version != VERSION:
            raise ProtocolError(f"handshake version {version}, and this node speaks {VERSION}")
        case [int(), str(cluster_id), int(node_id), str(role), int(expected), bytes(nonce)]:
            if len(nonce) == NONCE_SIZE and len(role) <= MAX_ROLE and len(cluster_id) <= MAX_CLUSTER_ID:
                role, _, incarnation = role.partition("/")
                return Identity(node_id, cluster_id, role, incarnation), expected, nonce
    raise ProtocolError("a hello that is not [version, cluster id, node id, role, node id, nonce]")


class ClientHandshake:
    """The client's side of the handshake: plain calls, no I/O."""

    def __init__(
        self,
        identity: Identity,
        secret: bytes,
        peer_id: int,
        random_bytes: Callable[[int], bytes] = secrets.token_bytes,
        peer_incarnation: str = "",
    ) -> None:
        self._identity = identity
        self._secret = secret
        self._peer_id = peer_id
        self._peer_incarnation = peer_incarnation
        self._nonce = random_bytes(NONCE_SIZE)

    def hello(self) -> bytes:
        """The body of step 1."""
        mine = self._identity
        return cbor2.dumps(
            [VERSION, mine.cluster_id, mine.node_id, mine.signature, self._peer_id, self._nonce]
        )

    def challenged(self, body: bytes) -> tuple[Transcript, bytes]:
        """Read the response to step 1; return the transcript and the body of step 2.

        Raises AuthenticationError, ProtocolError, or PeerUnavailable for an unexpected incarnation.
        """
        match decode_value(body):
            case [str(cluster_id), int(node_id), bytes(nonce)] if len(nonce) == NONCE_SIZE:
                found = Identity(node_id, cluster_id, "")
            case [str(cluster_id), int(node_id), bytes(nonce), str(process)] if len(nonce) == NONCE_SIZE:
                found = Identity(node_id, cluster_id, "", process)
            case _:
                raise ProtocolError("a challenge that is not [cluster id, node id, nonce, incarnation]")
        peer_id = found.node_id if self._peer_id == ANY_NODE else self._peer_id
        expected = Identity(peer_id, self._identity.cluster_id, "", found.incarnation)
        if found != expected:
            raise AuthenticationError(
                f"{self._identity} expects {expected} there and found {found}. {_advice(expected, found)}"
            )
        if not found.may_be(self._peer_incarnation):
            # The peer has restarted and its registration is still unknown here, or it is a restored copy.
            raise PeerUnavailable(f"{found} runs there as another process than the one that is registered")
        transcript = Transcript(self._identity, found, self._nonce, nonce)
        return transcript, cbor2.dumps([nonce, transcript.client_proof(self._secret)])

    def accepted(self, transcript: Transcript, body: bytes) -> str:
        """Read the response to step 2; return the Authorization header of step 3.

        Raises AuthenticationError, ProtocolError.
        """
        match decode_value(body):
            case [bytes(session_id), bytes(proof)] if len(session_id) == SESSION_ID_SIZE:
                pass
            case _:
                raise ProtocolError("a response to a proof that is not [session id, proof]")
        if not hmac.compare_digest(transcript.server_proof(self._secret, session_id), proof):
            raise AuthenticationError(
                f"{transcript.server} does not hold this cluster's secret. {SAME_SECRET}"
            )
        return f"{SCHEME}{session_id.hex()}.0.{_link_proof(transcript.session_key(self._secret)).hex()}"


async def read_at_most(chunks: AsyncIterable[bytes], limit: int) -> bytes:
    """The whole body of an HTTP message; ProtocolError as soon as it is larger than `limit` bytes."""
    body = bytearray()
    async for chunk in chunks:
        body += chunk
        if len(body) > limit:
            raise ProtocolError(f"a body larger than {limit} bytes")
    return bytes(body)
