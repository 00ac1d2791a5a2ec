"""The files that a service's container would see, as far as its mounts and its scripts provide them."""

from __future__ import annotations

import posixpath
import shutil
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from cli.dev.compose.file.service import Mount, Service, container_path

_LARGEST_FILE: Final = 1 << 20
_MOST_FILES: Final = 1000
"""Of one folder."""


class WrittenFile(NamedTuple):
    """A text that a script writes to a file. The text is None if only a run could tell it."""

    path: str
    text: str | None
    is_appended: bool


class CopiedFiles(NamedTuple):
    """The files that a script copies or links. The last part of `origin` may be a pattern."""

    origin: str
    target: str


def mount_of(service: Service, path: str) -> Mount:
    """The origin of a container's path, by the innermost mount. The origin may not exist."""
    inside = container_path(path)
    targets = [each for each in service.mounts if f"{inside}/".startswith(each.rstrip("/") + "/")]
    if not targets:
        return None
    target = max(targets, key=len)
    mount = service.mounts[target]
    if isinstance(mount, Path):
        return mount / posixpath.relpath(inside, target)
    return mount if inside == target else None


def content_of(service: Service, path: str) -> bytes | None:
    """The content of a small mounted file, or None."""
    mount = mount_of(service, path)
    try:
        if isinstance(mount, Path) and mount.is_file() and mount.stat().st_size <= _LARGEST_FILE:
            return mount.read_bytes()
    except (OSError, ValueError):
        return None
    return mount.encode() if isinstance(mount, str) else None


class ContainerFiles:
    """A private folder that stands for the container's `/`, and gets copies of the files that a node needs.

    Copies keep a node away from the project's files. With links, a mount inside a mounted folder would be
    created in the project.
    """

    def __init__(
        self, service: Service, root: Path, written: Sequence[WrittenFile | CopiedFiles] = ()
    ) -> None:
        self.root = root
        self._service = service
        self._written: dict[str, bytes | None] = {}
        for each in written:
            if isinstance(each, WrittenFile):
                self._write(container_path(each.path), each.text, is_appended=each.is_appended)
            else:
                self._write_copies(container_path(each.origin), each.target)
        shutil.rmtree(root, ignore_errors=True)
        root.mkdir(0o700, parents=True)

    def _write(self, path: str, text: str | None, *, is_appended: bool) -> None:
        before = self._written.get(path, content_of(self._service, path) or b"") if is_appended else b""
        self._written[path] = None if text is None or before is None else before + text.encode()

    def _write_copies(self, origin: str, target: str) -> None:
        """A missing file is skipped, since scripts often try several places."""
        paths = list(islice(self._paths_in(posixpath.dirname(origin)), _MOST_FILES))
        is_folder = target.endswith("/") or "." not in posixpath.basename(target)
        for path in (each for each in paths if fnmatchcase(each, origin)):
            if (content := self._content(path)) is not None:
                copy = f"{target}/{posixpath.basename(path)}" if is_folder else target
                self._written[container_path(copy)] = content

    def _content(self, path: str) -> bytes | None:
        return self._written.get(container_path(path), content_of(self._service, path))

    def copy(self, path: str) -> Path | None:
        """Copy a file of the container, and return the copy. None if no mount provides the file."""
        if (content := self._content(path)) is None:
            return None
        copy = self.root / container_path(path).lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(content)
        return copy

    def copy_folder(self, folder: str) -> None:
        """Copy the files that lie directly in a folder of the container."""
        for path in islice(self._paths_in(container_path(folder)), _MOST_FILES):
            self.copy(path)

    def _paths_in(self, folder: str) -> Iterator[str]:
        yield from (
            each for each in (*self._service.mounts, *self._written) if posixpath.dirname(each) == folder
        )
        if isinstance(mount := mount_of(self._service, folder), Path) and mount.is_dir():
            yield from (posixpath.join(folder, each.name) for each in mount.iterdir())

    def inside(self, text: str) -> str:
        """The text, with the paths of copies as the container knows them."""
        return text.replace(str(self.root), "")

    def absence(self, path: str) -> str:
        """The reason why `copy` has found no file, with the remedy."""
        if isinstance(mount := mount_of(self._service, path), Path):
            return f"{path} is mounted from {mount}, which is not a readable file. Create the file first."
        return f"{path} is not mounted from this machine, and dev runs no command. Mount the file."
