"""Parses a client's two SCRAM messages (RFC 5802), and the header that OAUTHBEARER shares (RFC 5801).

The parsers raise ValueError with a reason that holds nothing of the message.
"""

import re
from base64 import b64decode
from typing import Final, NamedTuple

MAX_MESSAGE: Final = 8192
"""Bytes of a SCRAM message. The first message stays in memory until the second arrives."""

_NAME: Final = rb"(?:[^\x00=,]|=2C|=3D)++"
_NONCE: Final = rb"[\x21-\x2b\x2d-\x7e]++"
_BASE64: Final = rb"(?:[A-Za-z0-9+/]{4})*+(?:[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{2}==)?"
_EXTENSIONS: Final = rb"(?:,[A-Za-z]++=[^\x00,]++)*+"
# With `y`, a client says that it could bind the channel if the server could.
_HEADER: Final = re.compile(rb"[ny],(?:a=(%s))?," % _NAME)
_FIRST: Final = re.compile(rb"n=(%s),r=(%s)(%s)" % (_NAME, _NONCE, _EXTENSIONS))
_FINAL: Final = re.compile(rb"c=(%s),r=(%s)%s" % (_BASE64, _NONCE, _EXTENSIONS))
_PROOF: Final = re.compile(_BASE64)


class ClientFirst(NamedTuple):
    """The first message. `header` and `bare` are its two halves."""

    header: bytes
    bare: bytes
    acts_as: str
    user: str
    nonce: bytes
    has_token: bool
    """Whether `user` is the id of a delegation token. Other extensions are ignored, as in Kafka."""


class ClientFinal(NamedTuple):
    """The second message. `signed` is all but the proof."""

    signed: bytes
    binding: bytes
    nonce: bytes
    proof: bytes


def split_header(message: bytes) -> tuple[bytes, str]:
    """The GS2 header at the start of the message, and its authorization id."""
    found = _HEADER.match(message)
    if found is None:
        is_binding = message.startswith(b"p=")
        raise ValueError("channel binding is not supported" if is_binding else "malformed first message")
    return found[0], _name(found[1] or b"")


def parse_first(message: bytes) -> ClientFirst:
    """Parse `n,,n=user,r=nonce`."""
    _check_size(message)
    header, acts_as = split_header(message)
    found = _FIRST.fullmatch(message, len(header))
    if found is None:
        raise ValueError("malformed first message")
    extensions = dict(extension.split(b"=", 1) for extension in found[3].split(b",")[1:])
    has_token = extensions.get(b"tokenauth", b"").lower() == b"true"
    return ClientFirst(header, found[0], acts_as, _name(found[1]), found[2], has_token)


def parse_final(message: bytes) -> ClientFinal:
    """Parse `c=biws,r=nonce,p=proof`."""
    _check_size(message)
    signed, _, proof = message.rpartition(b",p=")
    found = _FINAL.fullmatch(signed)
    if found is None or not _PROOF.fullmatch(proof):
        raise ValueError("malformed final message")
    return ClientFinal(signed, b64decode(found[1]), found[2], b64decode(proof))


def _check_size(message: bytes) -> None:
    if len(message) > MAX_MESSAGE:
        raise ValueError(f"a SCRAM message of {len(message)} bytes; at most {MAX_MESSAGE} are allowed")


def _name(escaped: bytes) -> str:
    try:
        return escaped.replace(b"=2C", b",").replace(b"=3D", b"=").decode()
    except UnicodeDecodeError:
        raise ValueError("a name is not UTF-8") from None
