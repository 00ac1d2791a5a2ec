"""The authority of a `--secure` cluster, of which each node has a copy in its folder of certificates.

Each step of a rollover gives the copy a later version in `rollover.json`. Nodes adopt the latest version that
they find, so a step in one folder reaches all. The version is written last: an interrupted step is repeated.
"""

import secrets
from datetime import timedelta
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from kraft.credentials.private_files import PUBLIC, replace_file

if TYPE_CHECKING:
    from kraft.credentials.certificate_folder import CertificateFolder

PROGRESS_FILE: Final = "rollover.json"

Step = Literal["issue", "retire"]
_FOLLOWING: Final[dict[str, Step | None]] = {"trust": "issue", "issue": "retire", "retire": None}


class Version(NamedTuple):
    """The number of steps so far. `command` is random, and decides between two commands at the same time."""

    steps: int = 0
    command: str = ""


class RolloverProgress(msgspec.Struct, frozen=True):
    """The version of a copy, and the step that the nodes will take by themselves."""

    version: Version = Version()
    next_step: Step | None = None
    due: int = 0
    """The earliest time of the next step, in seconds since 1970."""
    wait: int = 0
    """Seconds between two steps."""


class Authority(msgspec.Struct, frozen=True):
    """The texts of `ca.pem`, `ca.key` and `next-ca.key`, as they travel between nodes."""

    trusted: str
    key: str
    next_key: str = ""
    progress: RolloverProgress = RolloverProgress()

    def __repr__(self) -> str:
        return "<authority>"


class SharedAuthority:
    """One node's copy. The caller locks the folder. Methods raise as those of the folder do."""

    def __init__(self, folder: CertificateFolder) -> None:
        self._folder = folder
        self._path = folder.path / PROGRESS_FILE

    def progress(self) -> RolloverProgress:
        """A copy without a readable file has the first version, and so yields to any other."""
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=RolloverProgress)
        except FileNotFoundError, msgspec.MsgspecError, UnicodeError:
            return RolloverProgress()

    def export(self) -> Authority:
        """The copy, for another node."""
        folder = self._folder
        trusted, key = (path.read_text("utf-8") for path in (folder.trust_store, folder.authority_key))
        next_key = folder.next_key.read_text("utf-8") if folder.next_key.exists() else ""
        return Authority(trusted, key, next_key, self.progress())

    def adopt(self, authority: Authority) -> None:
        """Replace the copy by another node's."""
        folder = self._folder
        folder.create()
        replace_file(folder.authority_key, authority.key)
        replace_file(folder.trust_store, authority.trusted, PUBLIC)
        if authority.next_key:
            replace_file(folder.next_key, authority.next_key)
        else:
            folder.next_key.unlink(missing_ok=True)
        if authority.progress != self.progress():
            self._write(authority.progress)

    def note_command(self, step: str, wait: timedelta | None = None) -> RolloverProgress:
        """Record a step that a command has taken. With a `wait`, the nodes take the remaining steps.

        They also do so if they were to take this step.
        """
        before = self.progress()
        seconds = before.wait if wait is None else int(wait.total_seconds())
        return self._write(
            RolloverProgress(
                Version(before.version.steps + 1, secrets.token_hex(8)),
                None if wait is None and before.next_step is None else _FOLLOWING[step],
                int(self._folder.now.timestamp()) + seconds,
                seconds,
            )
        )

    def take_next_step(self) -> None:
        """Take the planned step. Nodes that do so at the same time get the same copy."""
        before = self.progress()
        assert before.next_step is not None
        if before.next_step == "retire":
            self._folder.trust_only_issuer()
        elif self._folder.next_key.exists():
            self._folder.use_next_authority()
        version = before.version._replace(steps=before.version.steps + 1)
        following = _FOLLOWING[before.next_step]
        self._write(replace(before, version=version, next_step=following, due=before.due + before.wait))

    def _write(self, progress: RolloverProgress) -> RolloverProgress:
        replace_file(self._path, msgspec.json.encode(progress).decode() + "\n", PUBLIC)
        return progress
