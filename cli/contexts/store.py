"""The file of contexts. Only its owner can read the file, and a change replaces the file atomically."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path

import msgspec

from cli.contexts.client_settings import ADDRESS, canonical
from kraft.admin.operations.errors import invalid, not_found
from kraft.system import files


class Colour(StrEnum):
    """The colours that mark a context in a terminal and in the console."""

    RED = "red"
    YELLOW = "yellow"
    GREEN = "green"
    CYAN = "cyan"
    BLUE = "blue"
    MAGENTA = "magenta"


class ClusterContext(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A named cluster. `cluster_id` identifies a protected cluster under any address."""

    name: str
    address: str
    settings: dict[str, str] = {}
    colour: Colour | None = None
    protected: bool = False
    cluster_id: str | None = None

    @property
    def client_settings(self) -> dict[str, str]:
        """The settings and the address, as a Target takes them."""
        return {**canonical(self.settings), ADDRESS: self.address}

    def __repr__(self) -> str:
        return f"<context {self.name}>"  # the settings hold secrets


class ContextFile(msgspec.Struct, forbid_unknown_fields=True):
    """All contexts, and the name of the context that commands use by default."""

    current: str | None = None
    contexts: list[ClusterContext] = []

    @property
    def names(self) -> list[str]:
        """The names of the contexts."""
        return [context.name for context in self.contexts]

    def named(self, name: str) -> ClusterContext:
        """Find a context; raises OperationError with the nearest name."""
        if name not in self.names:
            raise not_found("context", name, self.names, "See `kraft context list`.")
        return self.contexts[self.names.index(name)]

    def put(self, context: ClusterContext) -> None:
        """Add a context, or replace the context of the same name."""
        others = (other for other in self.contexts if other.name != context.name)
        self.contexts = sorted([*others, context], key=lambda other: other.name)


def config_home() -> Path:
    """The user's directory of configurations, by the XDG Base Directory Specification."""
    return Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"))


def contexts_path() -> Path:
    """The path of the file of contexts."""
    return config_home() / "kraft" / "contexts.json"


def load_contexts() -> ContextFile:
    """Read the file, which may be missing. Raises OperationError or OSError."""
    path = contexts_path()
    try:
        if not files.exists(path):
            return ContextFile()
    except PermissionError:  # the home directory of another user, as in a container
        return ContextFile()
    try:
        return msgspec.json.decode(path.read_text("utf-8-sig").strip() or "{}", type=ContextFile)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise invalid(f"{path}: {error}", "Correct or remove the file.") from None


@contextmanager
def editing_contexts() -> Iterator[ContextFile]:
    """Read the file, and write the changes unless the block fails. Other writers wait meanwhile."""
    path = contexts_path().resolve()
    path.parent.mkdir(0o700, parents=True, exist_ok=True)
    draft = path.with_suffix(".new")
    with open(path.with_suffix(".lock"), "wb", opener=_private) as lock:
        files.lock(lock.fileno(), wait=True)
        stored = load_contexts()
        yield stored
        draft.unlink(missing_ok=True)
        with open(draft, "xb", opener=_private) as file:
            files.set_mode(file.fileno(), files.PRIVATE)
            file.write(msgspec.json.format(msgspec.json.encode(stored)) + b"\n")
            file.flush()
            files.sync_file(file.fileno())
        files.replace(draft, path)


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, files.PRIVATE)
