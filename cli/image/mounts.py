"""The container's mounts. Every program of the image reads them, so this module imports little."""

import re
from pathlib import Path
from typing import Final, NamedTuple

from kraft.system import posix

NODE_FILES: Final = ("meta.properties", "membership.json", "meta.properties.copy", "membership.json.copy")
"""A directory with one of these files holds a node's data."""
_OF_ENGINE: Final = ("proc", "sys", "dev")
_MOUNT_TABLE: Final = Path("/proc/self/mountinfo")


class Mount(NamedTuple):
    """A mount. `source` is the mounted path within its file system."""

    source: str
    point: Path
    is_tmpfs: bool


def mount_table() -> str:
    """Linux's `mountinfo`, or an empty text."""
    return _MOUNT_TABLE.read_text(errors="surrogateescape") if _MOUNT_TABLE.exists() else ""


def mounts_in(table: str, root: Path) -> list[Mount]:
    """The mounts of a `mount_table` that lie below `root`."""
    mounts = []
    for line in table.splitlines():
        source, point = (_unescaped(field) for field in line.split()[3:5])
        if root in Path(point).parents:
            mounts.append(Mount(source, Path(point), " - tmpfs " in line))
    return mounts


def is_of_engine(point: Path, root: Path) -> bool:
    """Whether a mount is one of those that every container has."""
    return point.relative_to(root).parts[0] in _OF_ENGINE


def is_read_only(path: Path) -> bool:
    """Whether a path lies on a read-only mount."""
    return bool(posix.os.statvfs(path).f_flag & posix.os.ST_RDONLY)


def _unescaped(field: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field)
