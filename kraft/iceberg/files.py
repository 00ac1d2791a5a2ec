"""The files of one table. A name has the version that the file was written for, a token and the size."""

import io
import os
from collections.abc import Collection
from typing import Any, Protocol

from kafkawire.private.iceberg import TableFileName


class MissingFileError(Exception):
    """A table's file is not in the bucket, or is damaged."""


class Files(Protocol):
    """A table's folder. The calls block, so they run outside the event loop."""

    def put(self, name: str, data: bytes) -> None:
        """Store a file durably."""

    def get(self, name: str, position: int, size: int) -> bytes:
        """A range of a file. Raises MissingFileError."""


class OwnedFiles(Files, Protocol):
    """The folder as its writer has it. Only the backup's expiry deletes files."""

    def names(self) -> Collection[str]:
        """The names of all files that have their full size."""


def store_new(files: Files, version: int, suffix: str, data: bytes) -> str:
    """Store a file under a name that is never used again, and return the name."""
    name = str(TableFileName(version, os.urandom(8).hex(), len(data), suffix))
    files.put(name, data)
    return name


def size_of(name: str) -> int:
    """The bytes of a file."""
    parsed = TableFileName.parse(name)
    if parsed is None:
        raise MissingFileError(f"{name[:100]!r} is not the name of a table's file")
    return parsed.size


def read_whole(files: Files, name: str) -> bytes:
    """All bytes of a file. Raises MissingFileError."""
    data = files.get(name, 0, size_of(name))
    if len(data) != size_of(name):
        raise MissingFileError(f"{name} is shorter than it was written")
    return data


class RangeFile(io.RawIOBase):
    """Reads a file by ranges, so that a Parquet reader fetches only its columns."""

    def __init__(self, files: Files, name: str) -> None:
        self._files = files
        self._name = name
        self._size = size_of(name)
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size)[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        size = min(len(buffer), self._size - self._position)
        data = self._files.get(self._name, self._position, size) if size > 0 else b""
        memoryview(buffer)[: len(data)] = data
        self._position += len(data)
        return len(data)
