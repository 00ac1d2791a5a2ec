"""A simulated disk with Windows' rules for files, as one process sees the disk. Wine enforces only some.

- An open file can be neither renamed, replaced nor removed. Nor can a folder that has an open file.
- A rename replaces no folder.
- A virus scanner holds a file after its creation or a write, and so refuses some operations for a moment.
- Names ignore case.
- A name may not be a device's, end in a dot or a space, or have one of the characters `<>:"|?*`.

Source: Microsoft's "Naming Files, Paths, and Namespaces", and the pages of MoveFileEx and DeleteFile.
"""

import contextlib
import errno
import re
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from chaos.simulation.virtual_time import Randomness
from kafkawire.aliases import Buffer
from logstore.disk.dirty_pages import DirtyPages
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import File, Stamp, StorageError

SCANNED_SHARE: Final = 0.1
"""The share of the changed files that the scanner holds after their close."""
LONGEST_SCAN: Final = 0.5
"""Seconds. Only `WindowsDisk.pause` lets that time pass, so a scan outlasts any number of quick attempts."""

_ILLEGAL: Final = re.compile(r'(?i)^(con|prn|aux|nul|com[0-9]|lpt[0-9])(\.|$)|[. ]$|[<>:"|?*]')


class BrokenRuleError(Exception):
    """A node has done what Windows refuses for good. No node catches this error."""


class _Handle:
    """See `File`."""

    def __init__(self, file: File, closed: Callable[[bool], None], *, is_new: bool) -> None:
        self.path = file.path
        self.read_at = file.read_at
        self.size = file.size
        self.sync = file.sync
        self._file = file
        self._closed: Callable[[bool], None] | None = closed
        self._is_changed = is_new

    def write_at(self, position: int, data: Buffer) -> None:
        self._is_changed = True
        self._file.write_at(position, data)

    def truncate(self, size: int) -> None:
        self._is_changed = True
        self._file.truncate(size)

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        closed = self._closed
        self._closed = None
        if closed is not None:
            self._file.close()
            closed(self._is_changed)


class WindowsDisk:
    """See `Storage`. The files lie in `memory`. The object fails after the crash of its process."""

    reserves_device_names = True

    def __init__(self, memory: MemoryStorage, rng: Randomness) -> None:
        self.cache = memory.cache
        self._memory = memory
        self._rng = rng
        self._lifetime = memory.lifetime
        self._handles: Counter[str] = Counter()
        self._scans: dict[str, float] = {}
        """The seconds that are left of each scan."""

    def pause(self, seconds: float) -> None:
        """Let the scanner go on."""
        self._scans = {path: left - seconds for path, left in self._scans.items() if left > seconds}

    def _stored(self, path: str) -> str:
        """The path in the case in which the disk has it, as far as the path exists."""
        if self._lifetime != self._memory.lifetime:
            raise StorageError(path, "the process has ended")
        if self._memory.exists(path):
            return path
        parent, _, name = path.rpartition("/")
        parent = self._stored(parent)
        lower = name.lower()
        name = next(
            (sibling for sibling in MemoryStorage.list(self._memory, parent) if sibling.lower() == lower),
            name,
        )
        return f"{parent}/{name}" if parent else name

    def _creatable(self, path: str) -> str:
        if any(map(_ILLEGAL.search, path.split("/"))):
            raise BrokenRuleError(f"{path} is no name that Windows allows")
        return self._stored(path)

    def _check_closed(self, path: str) -> None:
        below = f"{path}/"
        for held in self._handles:
            if held == path or held.startswith(below):
                raise BrokenRuleError(f"{path} is renamed, replaced or removed while {held} is open")
        if any(held == path or held.startswith(below) for held in self._scans):
            raise StorageError(path, "Access is denied") from PermissionError(errno.EACCES, "scanned")

    def _check_writable(self, path: str) -> None:
        if path in self._scans:
            raise StorageError(path, "Permission denied") from PermissionError(errno.EACCES, "scanned")

    def open(self, path: str, *, create: bool = False) -> File:
        stored = self._creatable(path) if create else self._stored(path)
        self._check_writable(stored)
        is_new = not self._memory.exists(stored)
        file = self._memory.open(stored, create=create)
        self._handles[stored] += 1

        def closed(is_changed: bool) -> None:
            self._handles[stored] -= 1
            if not self._handles[stored]:
                del self._handles[stored]
                if is_changed and self._rng.random() < SCANNED_SHARE:
                    self._scans[stored] = self._rng.uniform(0, LONGEST_SCAN)

        return _Handle(file, closed, is_new=is_new)

    def exists(self, path: str) -> bool:
        return self._memory.exists(self._stored(path))

    def stamp(self, path: str) -> Stamp | None:
        return self._memory.stamp(self._stored(path))

    def modified_ms(self, path: str) -> int | None:
        return self._memory.modified_ms(self._stored(path))

    def list(self, directory: str) -> Sequence[str]:
        return self._memory.list(self._stored(directory))

    def make_directory(self, directory: str) -> bool:
        return self._memory.make_directory(self._creatable(directory))

    def remove(self, path: str) -> None:
        stored = self._stored(path)
        self._check_closed(stored)
        self._memory.remove(stored)

    def remove_directory(self, directory: str) -> None:
        stored = self._stored(directory)
        self._check_closed(stored)
        self._memory.remove_directory(stored)

    def rename(self, old: str, new: str) -> None:
        source = self._stored(old)
        target = self._creatable(new)
        self._check_closed(source)
        self._check_closed(target)
        if self._memory.is_directory(target):
            raise StorageError(old, "Cannot create a file when that file already exists")
        self._memory.rename(source, target)

    def read_text(self, path: str) -> str | None:
        return self._memory.read_text(self._stored(path))

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        stored = self._creatable(path)
        self._check_closed(stored)
        self._memory.write_text_atomically(stored, text, durable=durable)

    def sync_directory(self, directory: str) -> None:
        self._memory.sync_directory(self._stored(directory))

    def sync_volume(self, directory: str) -> None:
        """See `Storage`."""

    def write_back(self, file: File, position: int, size: int, *, wait: bool) -> None:
        """See `Storage`."""

    def new_lock(self) -> contextlib.AbstractContextManager[object]:
        return contextlib.nullcontext()

    def dirty_pages(self) -> Sequence[DirtyPages]:
        return ()

    def space(self, directory: str) -> tuple[int, int]:
        return self._memory.space(directory)

    def allocate(self, path: str, size: int) -> None:
        stored = self._creatable(path)
        self._check_writable(stored)
        self._memory.allocate(stored, size)
