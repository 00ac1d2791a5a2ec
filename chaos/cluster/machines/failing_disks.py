"""A simulated machine with several disks, each of which can fail."""

from collections.abc import Sequence
from typing import Any

from chaos.simulation.disk import PowerLossStorage
from chaos.simulation.virtual_time import Randomness
from logstore.disk.memory import MemoryFile
from logstore.disk.storage import StorageError

DISKS = ("disk-1", "disk-2")
"""The log directories of a broker with several disks."""


class FailingStorage(PowerLossStorage):
    """A storage in which a top-level directory can fail, and return with its content.

    Existing files stay readable, as from the page cache. The checks of a history read them.
    """

    def __init__(self, rng: Randomness) -> None:
        super().__init__(rng)
        self.failing: str | None = None
        self._changes_left = 0
        self._is_listable = True

    def fail(self, directory: str, *, after: int = 0, is_listable: bool = False) -> None:
        """Let `directory` fail after that many changes. A listable directory has turned read-only."""
        self.failing = directory
        self._changes_left = after
        self._is_listable = is_listable

    def mend(self) -> None:
        """End the failure."""
        self.failing = None

    def replace(self) -> None:
        self.mend()
        super().replace()

    def _check(self, path: str, *, changes: bool = True) -> None:
        if self.failing is None or path.partition("/")[0] != self.failing:
            return
        if self._changes_left > 0:
            self._changes_left -= changes
        elif changes or not self._is_listable:
            raise StorageError(path, "Input/output error")

    def write(self, path: str, inode: Any, position: int, data: bytes) -> None:
        self._check(path)
        super().write(path, inode, position, data)

    def truncate(self, path: str, inode: Any, size: int) -> None:
        self._check(path)
        super().truncate(path, inode, size)

    def sync(self, path: str, inode: Any) -> None:
        self._check(path)
        super().sync(path, inode)

    def sync_directory(self, directory: str) -> None:
        self._check(directory)
        super().sync_directory(directory)

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        if create and not self.exists(path):
            self._check(path)
        return super().open(path, create=create)

    def make_directory(self, directory: str) -> bool:
        if not self.exists(directory):
            self._check(directory)
        return super().make_directory(directory)

    def rename(self, old: str, new: str) -> None:
        self._check(old)
        failing = self.failing
        self.failing = None  # the rename of a directory is one change
        try:
            super().rename(old, new)
        finally:
            self.failing = failing

    def remove(self, path: str) -> None:
        self._check(path)
        super().remove(path)

    def list(self, directory: str) -> Sequence[str]:
        self._check(directory, changes=False)
        return super().list(directory)

    def read_text(self, path: str) -> str | None:
        self._check(path, changes=False)
        return super().read_text(path)
