"""The identity that a deployment declares in its settings: a secret, its nodes, and the first credentials.

`join.secret` and `join.nodes` stand for a token that was made before its cluster. Each node derives the same
token, so no command has to run first, and a second installation gets the same cluster id.
"""

import hashlib
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import Final

import msgspec

from kraft.server.config import Address
from kraft.server.config.providers import resolve_references
from kraft.server.config.reader import SettingsReader
from kraft.server.config.start import Start
from kraft.server.config.values import parse_items, parse_secret
from kraft.server.data_directories import id_text
from kraft.server.joining.tokens import SECRET_BYTES, JoinToken, parse_nodes
from metadata.configs.join_keys import (
    ADMIN_PASSWORD,
    AUTHORITY_FILES,
    COPIED_FROM,
    JOIN_NODES,
    JOIN_SECRET,
    JOINING,
    MOVED_FROM,
)

_ID_BYTES: Final = 16
_KEYS: Final = frozenset({"cluster.id", *(key.name for key in JOINING)})


class Declaration(msgspec.Struct, frozen=True):
    """The values of the keys in `metadata.configs.join_keys`, and `cluster.id`. Empty stands for unset."""

    secret: bytes = b""
    nodes: tuple[Address, ...] = ()
    cluster_id: str = ""
    admin_password: str = ""
    authority_files: tuple[Path, ...] = ()
    moved_from: str = ""
    copied_from: str = ""

    def __repr__(self) -> str:
        return "<declared identity>"

    def token(self, *, is_secure: bool) -> JoinToken | None:
        """The token for which the secret and the nodes stand."""
        if not self.secret:
            return None
        cluster_id = self.cluster_id or _derive(self.secret)[0]
        secret = token_secret(self.secret)
        return JoinToken(
            self.nodes, cluster_id, secret, is_secure=is_secure, may_found=True, is_declared=True
        )

    def is_named_by(self, token: JoinToken) -> bool:
        """Whether a token leads to this deployment, and not to the deployment that it was copied from."""
        return not self.nodes or any(
            _is_same_host(a.host, b.host) for a in self.nodes for b in token.addresses
        )


def read_declaration(start: Start) -> Declaration:
    """Raises ConfigError."""
    given = start.given.items()
    reader = SettingsReader(
        {key: setting for key, setting in given if key in _KEYS or "config.providers" in key}
    )
    resolve_references(reader, start.machine.environment)
    declared = Declaration(
        secret=reader.take(JOIN_SECRET, _parse_secret, secret=True) or b"",
        nodes=reader.take(JOIN_NODES, lambda text: parse_nodes(text) if text else ()) or (),
        cluster_id=reader.take("cluster.id", str) or "",
        admin_password=reader.take(ADMIN_PASSWORD, _parse_password, secret=True) or "",
        authority_files=tuple(map(Path, reader.take(AUTHORITY_FILES, parse_items) or ())),
        moved_from=reader.take(MOVED_FROM, str) or "",
        copied_from=reader.take(COPIED_FROM, str) or "",
    )
    reader.finish()
    for key, reason in _contradictions(declared, has_token=start.has_token):
        reader.refuse(key, reason)
    reader.finish()
    return declared


def _contradictions(declared: Declaration, *, has_token: bool) -> Sequence[tuple[str, str]]:
    found = []
    if declared.secret and has_token:
        found.append((JOIN_SECRET, "the node also has a join token. Give only one of the two"))
    elif declared.secret and not declared.nodes:
        found.append((JOIN_SECRET, f"needs the names of the cluster's first nodes. Set {JOIN_NODES}"))
    elif declared.nodes and not (declared.secret or has_token):
        found.append((JOIN_NODES, f"these nodes need a shared secret. Set {JOIN_SECRET}, or give a token"))
    if declared.moved_from and declared.copied_from:
        found.append((COPIED_FROM, f"contradicts {MOVED_FROM}. Remove one of the two"))
    return found


def token_secret(join_secret: bytes) -> bytes:
    """The secret of the first join token of a cluster with this `join.secret`."""
    return _derive(join_secret)[1]


@lru_cache(1)
def _derive(join_secret: bytes) -> tuple[str, bytes]:
    """The cluster id and the token's secret. The id is public, so a slow hash protects the secret."""
    size = _ID_BYTES + SECRET_BYTES
    derived = hashlib.scrypt(join_secret, salt=b"kraft join.secret", n=1 << 14, r=8, p=1, dklen=size)
    cluster_id = id_text(derived[:_ID_BYTES])
    # As in Kafka, the id does not begin like a flag.
    return "A" + cluster_id[1:] if cluster_id.startswith("-") else cluster_id, derived[_ID_BYTES:]


def _is_same_host(one: str, other: str) -> bool:
    """Whether two names are equal, or one lacks only a search domain."""
    shorter, longer = sorted((f"{host.lower().rstrip('.')}." for host in (one, other)), key=len)
    return longer.startswith(shorter)


def _parse_secret(text: str) -> bytes:
    return parse_secret(text).reveal()


def _parse_password(text: str) -> str:
    if not (text and text.isascii() and text.isprintable()):
        raise ValueError(
            "the password must be one line of printable ASCII, which all clients encode the same way"
        )
    return text
