"""Tells whose a data directory is. Logs are Apache Kafka's unless the directory has a mark of a node.

Both programs use the same names and formats, and scripts edit or remove `meta.properties`. So the absence of
Kafka's habits proves nothing. Only contents that Kafka never writes count:

| mark | in the directories of |
| --- | --- |
| `first.release` in `meta.properties` | every node of a cluster from level 4 on |
| `meta.properties.copy` | every node of a cluster from level 15 on |
| `cluster.properties` | brokers, from format 2 on |
| `*.topic-id` in a log | brokers, from format 3 on |
| a checksum in `quorum-state` | controllers, in every format |
| a metadata log that begins at offset 1, without `partition.metadata` | controllers before their first vote |
| a node's `meta.properties`, and a line end after the id in a `partition.metadata` | brokers of format 1 |

The last mark needs both halves, since a script or an editor can produce either.
"""

import os
import re
from collections.abc import Iterator
from enum import Enum, auto
from pathlib import Path
from typing import Final

from kraft.server.data_directories import FormatError
from kraft.system import files
from logstore.checkpoints import META_PROPERTIES
from logstore.identity_files import COPY

_LEVEL: Final = b"\nfirst.release="
_OWN_FILES: Final = frozenset({META_PROPERTIES + COPY, "cluster.properties"})
_FIRST_META: Final = re.compile(rb"cluster\.id=.+\ndirectory\.id=.+\nnode\.id=[0-9]+\nversion=1\n")
_LOG_FOLDER: Final = re.compile(r".+-[0-9]+(\.[0-9a-f]{32}-\w+)?")
_SEGMENT: Final = re.compile(r"[0-9]+\.log")


class Owner(Enum):
    """The program that has run in a directory."""

    NODE = auto()
    KAFKA = auto()


def owner_of(directory: str) -> Owner | None:
    """None for a directory without marks and logs. Raises FormatError if a failed read leaves the owner open.

    An unreadable `meta.properties` gives None too. The node reads that file again before any change, and then
    stops, or goes on without the failed directory.
    """
    try:
        meta = _content(Path(directory, META_PROPERTIES))
    except OSError, ValueError:
        return None
    try:
        return Owner.NODE if _LEVEL in meta else _owner_by_files(Path(directory), meta)
    except OSError as error:
        raise FormatError(f"{error.filename or directory}: {error.strerror}") from error


def _owner_by_files(directory: Path, meta: bytes) -> Owner | None:
    names = _names_in(directory)
    if not _OWN_FILES.isdisjoint(names):
        return Owner.NODE
    journal = directory / "__cluster_metadata-0"
    if b'"checksum"' in _content(journal / "quorum-state"):
        return Owner.NODE
    if files.exists(journal / f"{1:020}.log") and not files.exists(journal / "partition.metadata"):
        return Owner.NODE
    is_like_own = _FIRST_META.fullmatch(meta) is not None
    has_logs = False
    for path in _files_of_logs(directory, names):
        if path.suffix == ".topic-id":
            return Owner.NODE
        if is_like_own and path.name == "partition.metadata" and _content(path).endswith(b"\n"):
            return Owner.NODE
        if not has_logs and _SEGMENT.fullmatch(path.name):
            # A controller that is killed in its first start leaves an empty segment, and no mark yet.
            has_logs = not is_like_own or path.stat().st_size > 0
    return Owner.KAFKA if has_logs else None


def _files_of_logs(directory: Path, names: list[str]) -> Iterator[Path]:
    for folder in (directory / name for name in names if _LOG_FOLDER.fullmatch(name)):
        yield from (folder / name for name in _names_in(folder))


def _names_in(folder: Path) -> list[str]:
    try:
        return os.listdir(folder)
    except FileNotFoundError, NotADirectoryError:
        return []


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
