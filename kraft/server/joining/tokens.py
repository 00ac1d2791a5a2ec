"""The join token: one line that a shell needs no quotes for.

    kraft-join/1/10.0.0.1:9093,10.0.0.2:9093/<cluster id>/<security>/<generation>/<secret>

The security is `plain`, or `tls-` and the SHA-256 of the authority's certificate. The generation counts the
rotations. A token that was made before its cluster has the generation `new`, and `tls` without a hash.
"""

import re
import secrets
from collections.abc import Iterable, Sequence
from typing import Final
from urllib.parse import quote, unquote

import msgspec

from kafkawire.codec.text_files import decode_ascii_format
from kraft.process.random_ids import random_id
from kraft.server.config import Address
from kraft.server.config.network import DEFAULT_NODE_PORT
from kraft.server.config.values import parse_items, parse_servers
from kraft.server.joining.errors import JoinError

TOKEN_FILE: Final = "join-token"
PREFIX: Final = "kraft-join/"
SECRET_BYTES: Final = 32
MAX_ADDRESSES: Final = 16

_MAX_FILE_BYTES: Final = 1 << 16
_FORM: Final = re.compile(
    PREFIX + r"1/([^/]+)/([^/]+)/(plain|tls)(?:-([0-9a-f]{64}))?/(new|[0-9]{1,9})/([0-9a-f]{64})"
)
_COPY: Final = f"Copy the file {TOKEN_FILE} from the data directory of a running node."


class JoinToken(msgspec.Struct, frozen=True):
    """Lets a node find a cluster and be admitted. The token's secret does not open the nodes' links."""

    addresses: tuple[Address, ...]
    cluster_id: str
    secret: bytes
    generation: int = 0
    is_secure: bool = False
    authority: str = ""
    """The fingerprint of the authority of a secure cluster, unless the token `may_found`."""
    may_found: bool = False
    """Whether the token was made before its cluster."""
    is_declared: bool = False
    """Whether the token was derived from `join.secret`. Only the advice in messages differs."""

    def __repr__(self) -> str:
        return f"<join token of {self.cluster_id}>"

    @property
    def text(self) -> str:
        """The token with its secret."""
        security = "-".join(filter(None, ("tls" if self.is_secure else "plain", self.authority)))
        addresses = ",".join(map(str, self.addresses))
        generation = "new" if self.may_found else self.generation
        return (
            f"{PREFIX}1/{addresses}/{quote(self.cluster_id, '')}/{security}/{generation}/{self.secret.hex()}"
        )


def founding_token(addresses: Sequence[Address], *, is_secure: bool) -> JoinToken:
    """The token of a cluster that the node at the first address will found."""
    secret = secrets.token_bytes(SECRET_BYTES)
    return JoinToken(tuple(addresses), random_id(), secret, is_secure=is_secure, may_found=True)


def parse_nodes(text: str) -> tuple[Address, ...]:
    """The first nodes of a cluster, from a list of `host[:port]`. Raises ValueError."""
    items = parse_items(text)
    with_ports = (item if ":" in item.rpartition("]")[2] else f"{item}:{DEFAULT_NODE_PORT}" for item in items)
    addresses = parse_servers(",".join(with_ports))
    if not 0 < len(addresses) <= MAX_ADDRESSES or any(
        address.is_wildcard or " " in address.host for address in addresses
    ):
        raise ValueError(
            f"a token must list 1 to {MAX_ADDRESSES} nodes, at addresses that the nodes can reach"
        )
    return addresses


def parse_token(text: str, origin: str) -> JoinToken:
    """Parse a token, in which blanks and line ends may stand anywhere. Raises JoinError without the text."""
    text = "".join(text.replace("\ufeff", "").split()).strip("'\"")
    if not text.startswith(PREFIX):
        raise JoinError(f"{origin}: {'is not a join token' if text else 'is empty'}. {_COPY}")
    if re.match(rf"{PREFIX}(?!1/)[0-9]+/", text):
        raise JoinError(f"{origin}: the join token comes from a later release. Upgrade this node.")
    found = _FORM.fullmatch(text)
    try:
        addresses = parse_servers(found[1]) if found else ()
    except ValueError:
        addresses = ()
    if found is None or not 0 < len(addresses) <= MAX_ADDRESSES:
        raise JoinError(f"{origin}: the join token is incomplete or damaged. {_COPY}")
    _, cluster_id, security, authority, generation, secret = found.groups("")
    return JoinToken(
        addresses=addresses,
        cluster_id=unquote(cluster_id),
        secret=bytes.fromhex(secret),
        generation=0 if generation == "new" else int(generation),
        is_secure=security == "tls",
        authority=authority,
        may_found=generation == "new",
    )


def read_token(path: str) -> JoinToken:
    """The token in a file. Raises JoinError."""
    if PREFIX + "1/" in path:
        raise JoinError("--join takes the name of a file. Put the token's text into KRAFT_JOIN instead.")
    try:
        with open(path, "rb") as file:
            return parse_token(decode_ascii_format(file.read(_MAX_FILE_BYTES)), path)
    except FileNotFoundError as error:
        raise JoinError(f"cannot read {path}: {error.strerror}. {_COPY}") from None
    except OSError as error:
        raise JoinError(
            f"cannot read {path}: {error.strerror}. Check the path and its permissions."
        ) from None


def naming(own: Address, nodes: Iterable[Address]) -> tuple[Address, ...]:
    """The addresses for a token of the node at `own`, which may be the only node that admits others."""
    addresses = tuple(dict.fromkeys(nodes))[:MAX_ADDRESSES]
    return addresses if own in addresses else (*addresses[: MAX_ADDRESSES - 1], own)
