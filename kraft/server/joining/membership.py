"""The file with all that a founded or joined node needs for its next start."""

import errno
import os
from pathlib import Path
from typing import Final

import msgspec

from kraft.credentials.private_files import replace_file
from kraft.process.events import Events
from kraft.server.config import Address, Role
from kraft.server.config.start import MEMBERSHIP_FILE
from kraft.server.joining.errors import JoinError
from kraft.server.transport.handshake import mac
from logstore.identity_files import COPY, copy_of, intact_text
from metadata.records import JoinTokenRecord

_MAX_FILE_BYTES: Final = 1 << 20


class ClusterSecrets(msgspec.Struct, frozen=True):
    """The secrets that each node gets when it joins. The metadata log holds none of them."""

    link_secret: str
    """The default of `cluster.secret`."""
    token_key: bytes
    first_token: bytes
    admin_password: str = ""
    """The first password of the user `admin` in a secure cluster, until it changes."""

    def __repr__(self) -> str:
        return "<secrets of a cluster>"

    def token_secret(self, current: JoinTokenRecord) -> bytes:
        """The secret of the current join token.

        A former node has `token_key`, and reads each salt until the links have a new secret. So a rotated
        token depends on the links' secret too. Otherwise that node could join again, and get the new secret.
        """
        if not current.generation:
            return self.first_token
        return mac(self.token_key, "token", current.salt, self.link_secret.encode())


class MembershipFile(msgspec.Struct, frozen=True):
    """A node's place in its cluster."""

    node_id: int
    cluster_id: str
    secrets: ClusterSecrets
    host: str
    """The host that the node has advertised last."""
    others: tuple[Address, ...] = ()
    """The node listeners of other nodes. Empty only for a founder that has never known another node."""
    is_secure: bool = False
    is_founder: bool = False
    has_served: bool = False
    keeps_defaults: bool = True
    """The default of `secure.defaults.keep`. True in a cluster that a release before 0.6.0 has founded."""
    anchor: tuple[int, int] | None = None
    """The index and term of a committed entry from just after this node joined.

    An only voter without that entry is from an earlier image. A later entry would also stop an only voter
    from a backup, whose nodes are copied one after the other.
    """
    roles: tuple[Role, ...] = tuple(Role)
    restore: dict[str, str] = {}
    """The `restore.*` settings of a first controller, for the brokers that join before the restore begins."""


def read_membership(directory: str) -> MembershipFile | None:
    """The stored membership, or None. Raises JoinError."""
    path = Path(directory, MEMBERSHIP_FILE)
    try:
        text = _read(path)
        copy = _read(Path(f"{path}{COPY}")) if text is None else _read_copy(path)
        intact = intact_text(text, copy, _parse)
        return None if intact is None else _parse(intact)
    except OSError as error:
        raise JoinError(f"cannot read {path}: {error.strerror}. Check its owner and permissions.") from None
    except ValueError:
        raise JoinError(
            f"{path}: is damaged. Remove the file and its {COPY}, and start the node with --join and a "
            "current token. The only node of a cluster starts with --init, and with --secure if it is secure."
        ) from None


def write_membership(directory: str, membership: MembershipFile) -> None:
    """Replace the file, which only its owner may read. Raises OSError."""
    text = msgspec.json.format(msgspec.json.encode(membership)).decode()
    path = Path(directory, MEMBERSHIP_FILE)
    copy = Path(f"{path}{COPY}")
    if path.exists():  # a crash must leave one of the two
        copy.unlink(missing_ok=True)
    replace_file(path, text + "\n")
    copy.unlink(missing_ok=True)


def keep_membership_copy(directory: str) -> None:
    """As `logstore.identity_files.keep_copy`, with files that only their owner may read. Raises OSError."""
    path = Path(directory, MEMBERSHIP_FILE)
    text = _read(path)
    copy = _read_copy(path)
    if not (intact := intact_text(text, copy, _parse)):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))
    if intact != text:
        replace_file(path, intact)
        Events("node").warning("identity.repaired", file=str(path))
    elif copy != copy_of(intact):
        replace_file(Path(f"{path}{COPY}"), copy_of(intact))


def _read(path: Path) -> str | None:
    try:
        with path.open(encoding="utf-8", errors="replace") as file:
            return file.read(_MAX_FILE_BYTES)
    except FileNotFoundError, NotADirectoryError:
        return None


def _read_copy(path: Path) -> str | None:
    try:
        return _read(Path(f"{path}{COPY}"))
    except OSError:
        return None


def _parse(text: str) -> MembershipFile:
    if "\N{REPLACEMENT CHARACTER}" in text:
        raise ValueError("not UTF-8")
    try:
        return msgspec.json.decode(text, type=MembershipFile)
    except msgspec.MsgspecError as error:
        raise ValueError(error) from error
