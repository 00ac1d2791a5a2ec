"""The SCRAM users with which a cluster begins (KIP-900): a file in each controller's metadata directory.

The first active controller copies its file into the empty metadata log. Later the file has no effect.
"""

import hashlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from kafkawire.access.scram_keys import DIGESTS, MAX_ITERATIONS, MIN_ITERATIONS, SALT_BYTES, derive_keys
from kraft.system import files

INITIAL_USERS: Final = "initial-users.json"
MAX_USERS: Final = 1000
LONGEST_NAME: Final = 255
LONGEST_SALT: Final = 1024
"""With these limits all users fit into the first proposal."""


class InitialUser(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One credential, without the password. Raises ValueError for a credential that cannot be stored."""

    name: str
    mechanism: str
    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int

    def __post_init__(self) -> None:
        check_credential(self.name, self.mechanism, self.iterations)
        if not 0 < len(self.salt) <= LONGEST_SALT:
            raise ValueError(f"a salt must have 1 to {LONGEST_SALT} bytes")
        if {len(self.stored_key), len(self.server_key)} != {hashlib.new(DIGESTS[self.mechanism]).digest_size}:
            raise ValueError(f"the keys do not match {self.mechanism}")

    def __repr__(self) -> str:
        return f"InitialUser({self.name!r}, {self.mechanism})"


def check_credential(name: str, mechanism: str, iterations: int) -> None:
    """Raise ValueError unless a credential may have these values."""
    if mechanism not in DIGESTS:
        raise ValueError(f"the mechanism must be {' or '.join(DIGESTS)}")
    if not 0 < len(name) <= LONGEST_NAME or not name.isprintable():
        raise ValueError(f"a name must have 1 to {LONGEST_NAME} printable characters")
    if not MIN_ITERATIONS <= iterations <= MAX_ITERATIONS:
        raise ValueError(f"iterations must be {MIN_ITERATIONS} to {MAX_ITERATIONS}")


def initial_user(
    name: str,
    password: str,
    mechanism: str = "SCRAM-SHA-512",
    iterations: int = MIN_ITERATIONS,
    salt: bytes | None = None,
) -> InitialUser:
    """Derive a credential from a password. Raises ValueError."""
    check_credential(name, mechanism, iterations)
    if not password:
        raise ValueError("the password is empty")
    salt = os.urandom(SALT_BYTES) if salt is None else salt
    keys = derive_keys(mechanism, password.encode(errors="surrogateescape"), salt, iterations)
    return InitialUser(name, mechanism, salt, *keys, iterations)


def write_initial_users(metadata_dir: str | Path, users: Iterable[InitialUser]) -> None:
    """Write the file, which only its owner may read. Raises OSError, and ValueError for too many users."""
    listed = _limited(list(users))
    path = Path(metadata_dir, INITIAL_USERS)
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".tmp")
    draft.unlink(missing_ok=True)
    with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, files.PRIVATE), "wb") as file:
        files.set_mode(file.fileno(), files.PRIVATE)
        file.write(msgspec.json.format(msgspec.json.encode(listed)) + b"\n")
        file.flush()
        files.sync_file(file.fileno())
    files.replace(draft, path)


def parse_initial_users(text: str) -> list[InitialUser]:
    """The users in the text of the file. Raises ValueError."""
    try:
        return _limited(msgspec.json.decode(text.removeprefix("\ufeff"), type=list[InitialUser]))
    except msgspec.MsgspecError as error:
        raise ValueError(str(error)) from None


def _limited(users: list[InitialUser]) -> list[InitialUser]:
    if len(users) > MAX_USERS:
        raise ValueError(f"a new cluster can start with at most {MAX_USERS} credentials")
    return users
