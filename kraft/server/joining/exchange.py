"""The messages of joining: one HTTP request and its response, both encrypted. Plain calls, no I/O.

A joining node has no certificate yet, so the exchange does not rely on TLS. A asks and B answers. Each draws
an X25519 key for this exchange alone. S is the token's secret, H is `handshake.mac`, and seal is
ChaCha20-Poly1305 under a key that is used once.

    A → B  POST /kraft/join  [version, cluster id, generation, A's key,
                              seal(H(S; "question", A's key); question)]
    B → A  200               [B's key, seal(H(S; "answer", A's key, B's key, shared key); answer)]
           403               [B's cluster id, B's generation], if B cannot open the question

Only a holder of S can ask or answer, and only A can read the answer. So a replayed question gains nothing.
A recorded answer stays unreadable even if S becomes known later.
"""

import hashlib
import re
import ssl
from typing import Final

import cbor2
import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from kraft.credentials.shared_authority import Authority, Version
from kraft.server.config import Address
from kraft.server.joining.membership import ClusterSecrets
from kraft.server.joining.tokens import JoinToken
from kraft.server.transport.errors import ProtocolError
from kraft.server.transport.handshake import mac
from kraft.server.transport.messages import decode_value

JOIN_PATH: Final = "/kraft/join"
AUTHORITY_PATH: Final = "/kraft/authority"
"""Where members compare their authorities. S is then a secret that only members have."""
VERSION: Final = 1
MAX_QUESTION_BYTES: Final = 4096
MAX_ANSWER_BYTES: Final = 1 << 18
_NONCE: Final = bytes(12)


class Application(msgspec.Struct, frozen=True):
    """A node asks to be admitted. `attempt` is random, and tells this process from any other."""

    address: Address
    attempt: str
    node_id: int | None = None
    has_data: bool = False
    is_only_controller: bool = False


class Comparison(msgspec.Struct, frozen=True):
    """A member at `address` names the version of its authority, and asks for another member's."""

    address: Address
    version: Version


class Question(msgspec.Struct, frozen=True):
    """An application. Without one, the question only asks who listens."""

    application: Application | None = None
    comparison: Comparison | None = None


def fingerprints(trusted: str) -> list[str]:
    """The SHA-256 of each certificate in a trust store. Raises ValueError."""
    blocks = re.findall(f"{ssl.PEM_HEADER}.*?{ssl.PEM_FOOTER}", trusted, re.DOTALL)
    return [hashlib.sha256(ssl.PEM_cert_to_DER_cert(block)).hexdigest() for block in blocks]


class Granted(msgspec.Struct, frozen=True, tag=True):
    """The applicant is admitted."""

    node_id: int
    secrets: ClusterSecrets
    nodes: tuple[Address, ...]
    authority: Authority | None = None
    keeps_defaults: bool = True
    restore: dict[str, str] = {}
    """The settings of a restore that waits for a broker."""


class Refused(msgspec.Struct, frozen=True, tag=True):
    """The applicant is not admitted. `reason` has the next step."""

    reason: str
    is_unreachable: bool = False
    """Whether the applicant's address does not lead to the applicant."""


class Deferred(msgspec.Struct, frozen=True, tag=True):
    """A member cannot decide now."""

    reason: str


class Waiting(msgspec.Struct, frozen=True, tag=True):
    """The answering node is an applicant itself."""

    attempt: str


class Standing(msgspec.Struct, frozen=True, tag=True):
    """A member's answer to a `Comparison`."""

    version: Version
    obstacle: str = ""
    """The reason why the next step of a rollover would disconnect this member."""
    is_due: bool = False
    """Whether the time of the next step has come, by this member's clock."""
    authority: Authority | None = None
    """Only for a member with an earlier version."""


Answer = Granted | Refused | Deferred | Waiting | Standing


class _Reply(msgspec.Struct, frozen=True):
    answer: Answer


class OtherTokenError(Exception):
    """The question was not made with this node's token."""


class Asking:
    """A's side of one exchange."""

    def __init__(self, token: JoinToken, question: Question) -> None:
        self._token = token
        self._key = X25519PrivateKey.generate()
        self._public = self._key.public_key().public_bytes_raw()
        sealed = _seal(mac(token.secret, "question", self._public), question)
        self.request = cbor2.dumps([VERSION, token.cluster_id, token.generation, self._public, sealed])

    def answer(self, body: bytes) -> Answer:
        """Read a response of status 200. Raises ProtocolError."""
        match decode_value(body):
            case [bytes(public), bytes(sealed)]:
                key = mac(self._token.secret, "answer", self._public, public, _shared(self._key, public))
                if (reply := _open(key, sealed, _Reply)) is not None:
                    return reply.answer
        raise ProtocolError("an answer that does not prove the token")

    def mismatch(self, body: bytes, address: Address) -> Refused | Deferred:
        """Read a response of status 403, which proves nothing. Raises ProtocolError."""
        ours = self._token
        again = "Copy the file join-token from a running node again."
        match decode_value(body):
            case [str(cluster_id), int(generation)] if ours.is_declared:
                return Refused(_declaration_mismatch(ours, address, cluster_id, generation))
            case [str(cluster_id), int()] if cluster_id != ours.cluster_id:
                return Refused(
                    f"the join token is for cluster {ours.cluster_id}, and {address} belongs to cluster "
                    f"{cluster_id[:64]!a}. Use the token of that cluster."
                )
            case [str(), int(generation)] if generation > ours.generation:
                return Refused(f"the join token was rotated. {again}")
            case [str(), int(generation)] if generation < ours.generation:
                return Deferred("knows only an earlier token")
            case [str(), int()]:
                return Refused(f"the secret of the join token is wrong. {again}")
        raise ProtocolError("a refusal that is not [cluster id, generation]")


def _declaration_mismatch(ours: JoinToken, address: Address, cluster_id: str, generation: int) -> str:
    if cluster_id != ours.cluster_id:
        return (
            f"this node's settings are for cluster {ours.cluster_id}, and {address} belongs to cluster "
            f"{cluster_id[:64]!a}. Give all nodes the same join.secret and cluster.id."
        )
    if generation:
        return (
            "the join token was rotated, so nodes can no longer join with join.secret. "
            "Give the token of a running node."
        )
    return f"{address} has a different join.secret. Give all nodes the same secret, and restart them."


class Answering:
    """B's side of one exchange. The constructor raises OtherTokenError or ProtocolError."""

    def __init__(self, token: JoinToken, request: bytes) -> None:
        match decode_value(request):
            case [int(version), str(cluster_id), int(generation), bytes(public), bytes(sealed)] if (
                version == VERSION
            ):
                pass
            case _:
                raise ProtocolError(f"not a request to join of version {VERSION}")
        question = _open(mac(token.secret, "question", public), sealed, Question)
        if question is None or (cluster_id, generation) != (token.cluster_id, token.generation):
            raise OtherTokenError
        self.question = question
        self._secret = token.secret
        self._theirs = public

    def response(self, answer: Answer) -> bytes:
        """The body of status 200. Raises ProtocolError."""
        own = X25519PrivateKey.generate()
        public = own.public_key().public_bytes_raw()
        key = mac(self._secret, "answer", self._theirs, public, _shared(own, self._theirs))
        return cbor2.dumps([public, _seal(key, _Reply(answer))])


def mismatch_response(token: JoinToken) -> bytes:
    """The body of status 403."""
    return cbor2.dumps([token.cluster_id, token.generation])


def _shared(own: X25519PrivateKey, theirs: bytes) -> bytes:
    try:
        return own.exchange(X25519PublicKey.from_public_bytes(theirs))
    except ValueError:
        raise ProtocolError("an invalid X25519 key") from None


def _seal(key: bytes, value: msgspec.Struct) -> bytes:
    return ChaCha20Poly1305(key).encrypt(_NONCE, msgspec.json.encode(value), None)


def _open[T](key: bytes, sealed: bytes, expected: type[T]) -> T | None:
    """The sealed value, or None if another key has sealed it."""
    try:
        return msgspec.json.decode(ChaCha20Poly1305(key).decrypt(_NONCE, sealed, None), type=expected)
    except InvalidTag:
        return None
    except msgspec.MsgspecError:
        raise ProtocolError("a join message that this release cannot read") from None
