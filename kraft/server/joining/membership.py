"""The file with all that a founded or joined node needs for its next start."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from kraft.credentials.private_files import replace_file
from kraft.server.config import Address
from kraft.server.config.start import MEMBERSHIP_FILE
from kraft.server.joining.errors import JoinError
from kraft.server.transport.handshake import mac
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


def read_membership(directory: str) -> MembershipFile | None:
    """The stored membership, or None. Raises JoinError."""
    path = Path(directory, MEMBERSHIP_FILE)
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(_MAX_FILE_BYTES), type=MembershipFile)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        raise JoinError(f"cannot read {path}: {error.strerror}. Check its owner and permissions.") from None
    except (msgspec.MsgspecError, UnicodeError):
        raise JoinError(
            f"{path}: is damaged. Remove the file, and start the node with --join and a current token. "
            "The only node of a cluster starts with --init, and with --secure if it is secure."
        ) from None


def write_membership(directory: str, membership: MembershipFile) -> None:
    """Replace the file, which only its owner may read. Raises OSError."""
    text = msgspec.json.format(msgspec.json.encode(membership)).decode()
    replace_file(Path(directory, MEMBERSHIP_FILE), text + "\n")
