"""The files that a service's container would see, as far as its mounts and its scripts provide them."""

import hashlib
import os
import posixpath
import shutil
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from cli.dev.compose.file.service import Mount, Service, container_path
from kraft.server.config import ConfigError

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
    is_certain: bool = True


def mount_point(service: Service, path: str) -> str | None:
    """The innermost mount that covers a container's path."""
    inside = container_path(path)
    points = (mount for mount in service.mounts if f"{inside}/".startswith(mount.rstrip("/") + "/"))
    return max(points, key=len, default=None)


def mount_of(service: Service, path: str) -> Mount:
    """The origin of a container's path, by the innermost mount. The origin may not exist."""
    if (target := mount_point(service, path)) is None:
        return None
    inside = container_path(path)
    mount = service.mounts[target]
    if isinstance(mount, Path):
        return mount / posixpath.relpath(inside, target)
    return mount if inside == target else None


def content_of(service: Service, path: str) -> bytes | None:
    """The content of a small mounted file, or None. In a container, no link leads out of its mount."""
    mount = mount_of(service, path)
    top = service.mounts.get(mount_point(service, path) or "")
    if not isinstance(mount, Path) or not isinstance(top, Path):
        return mount.encode() if isinstance(mount, str) else None
    try:
        is_inside = mount.resolve().is_relative_to(top.resolve())
        is_small_file = is_inside and mount.is_file() and mount.stat().st_size <= _LARGEST_FILE
        return mount.read_bytes() if is_small_file else None
    except OSError, ValueError, RuntimeError:
        return None


def absence(service: Service, path: str) -> str:
    """The reason why a file has no content, with the remedy."""
    if isinstance(mount := mount_of(service, path), Path):
        return f"{path} is mounted from {mount}, which is not a readable file. Create the file first."
    return f"{path} is not mounted from this machine, and dev runs no command. Mount the file."


class ContainerFiles:
    """A private folder that stands for the container's `/`, and gets copies of the files that a node needs.

    Copies keep a node away from the project's files. With links, a mount inside a mounted folder would be
    created in the project.
    """

    def __init__(
        self, service: Service, directory: Path, written: Sequence[WrittenFile | CopiedFiles] = ()
    ) -> None:
        self.root = directory / f"{service.name}.files"
        self._volumes = directory / "dev.volumes"
        self._absent: dict[str, str] = {}
        """The paths that led to no file, with the setting that names each."""
        self._service = service
        self._written: dict[str, bytes | None] = {}
        for file in written:
            if isinstance(file, WrittenFile):
                self._write(container_path(file.path), file.text, is_appended=file.is_appended)
            else:
                self._write_copies(file)
        shutil.rmtree(self.root, ignore_errors=True)
        self.root.mkdir(0o700, parents=True)
        (self.root / "etc/kafka/secrets").mkdir(parents=True)

    def _write(self, path: str, text: str | None, *, is_appended: bool) -> None:
        before = self._written.get(path, content_of(self._service, path) or b"") if is_appended else b""
        self._written[path] = None if text is None or before is None else before + text.encode()

    def _write_copies(self, copied: CopiedFiles) -> None:
        """Scripts often try several places, so a file that nothing mounts is skipped under a condition."""
        origin = container_path(copied.origin)
        target = copied.target
        paths = islice(self._paths_in(posixpath.dirname(origin)), _MOST_FILES)
        found = [path for path in paths if fnmatchcase(path, origin)]
        if not found and (copied.is_certain or mount_point(self._service, origin) in self._service.origins):
            found = [origin]
        is_folder = target.endswith("/") or "." not in posixpath.basename(target)
        for path in found:
            copy = f"{target}/{posixpath.basename(path)}" if is_folder else target
            self._written[container_path(copy)] = self._content(path) if copied.is_certain else None

    def unknown(self) -> list[str]:
        """The files that a script writes, and whose content only a run could tell."""
        return [path for path, content in self._written.items() if content is None]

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

    def locate(self, path: str, origin: str) -> Path:
        """The copy of a file that a setting names, or the place below `root` where the file is missing."""
        inside = container_path(posixpath.join(self._service.directory, self.inside(path)))
        if self.copy(inside) is None:
            self._absent[inside] = origin
        return self.root / inside.lstrip("/")

    def derive(self, original: Path, text: str) -> Path:
        """Write a changed version of a file."""
        changed = self.root / f"{original.name}.dev"
        changed.write_text(text, encoding="utf-8")
        return changed

    def volume(self, path: str) -> Path:
        """The place of a folder to which the container writes. Services that share its mount share it."""
        point = mount_point(self._service, path) or "/"
        origin = self._service.origins.get(point) or f"of {self._service.name}"
        place = os.path.abspath(origin) if isinstance(origin, Path) else origin
        name = hashlib.sha256(place.encode(errors="replace")).hexdigest()[:16]
        return self._volumes / name / posixpath.relpath(container_path(path), point)

    def copy_folder(self, folder: str) -> None:
        """Copy the files that lie directly in a folder of the container."""
        for path in islice(self._paths_in(container_path(folder)), _MOST_FILES):
            self.copy(path)

    def _paths_in(self, folder: str) -> Iterator[str]:
        yield from (
            path for path in (*self._service.mounts, *self._written) if posixpath.dirname(path) == folder
        )
        if isinstance(mount := mount_of(self._service, folder), Path) and mount.is_dir():
            yield from (posixpath.join(folder, file.name) for file in mount.iterdir())

    def inside(self, text: str) -> str:
        """The text, with the paths of copies as the container knows them."""
        return text.replace(str(self.root), "")

    def explained(self, error: Exception) -> list[str]:
        """The mistakes of an error, in the container's terms. A missing file gets a mount's remedy."""
        mistakes = error.mistakes if isinstance(error, ConfigError) else [str(error)]
        return list(dict.fromkeys(map(self._explained, mistakes)))

    def _explained(self, mistake: str) -> str:
        for path in sorted(self._absent, key=len, reverse=True):
            if (place := self.root / path.lstrip("/")).as_posix() in mistake and not place.exists():
                return f"{self._absent[path]}: {absence(self._service, path)}"
        return self.inside(mistake)
