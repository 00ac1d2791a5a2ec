"""Simulates a power loss in a real folder, for code that uses the operating system's files directly."""

import os
import shutil
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from chaos.simulation.disk import PowerLossError
from logstore.disk import storage
from logstore.system import volume_sync


class RealDisk:
    """Remembers the state of each file and directory below `root` at its last sync. Needs Linux.

    What exists at the beginning is durable. The power fails at the sync after `syncs_left` further syncs.
    """

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        self._root = root
        self.syncs_left: int | None = None
        self._bytes: dict[int, bytes] = {}
        self._names: dict[int, dict[str, os.stat_result]] = {}
        self._held: dict[int, int] = {}
        """A descriptor for each known inode, so that no new file gets its number."""
        self.settle()
        patch.setattr(os, "fsync", self._sync)
        patch.setattr(storage, "sync_data", self._sync)
        patch.setattr(volume_sync, "sync_file_system", self._sync_volume)

    def settle(self) -> None:
        """Make everything durable."""
        for path in (self._root, *self._root.rglob("*")):
            self._remember(str(path))

    def lose_power(self, keeps_names: Callable[[Path], bool] = lambda _: False) -> None:
        """Undo everything that is not synced, except for the names in the directories that `keeps_names`."""
        for path in (self._root, *self._root.rglob("*")):
            if path.is_dir() and keeps_names(path):
                self._remember(str(path))
        for path in self._root.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        self._restore(self._root, self._root.stat().st_ino, {})
        self.close()
        self.syncs_left = None
        self.settle()

    def close(self) -> None:
        for descriptor in self._held.values():
            os.close(descriptor)
        self._held = {}
        self._bytes = {}
        self._names = {}

    def _count(self) -> None:
        if self.syncs_left is not None:
            self.syncs_left -= 1
            if self.syncs_left < 0:
                raise PowerLossError

    def _sync(self, descriptor: int) -> None:
        self._count()
        self._remember(f"/proc/self/fd/{descriptor}")

    def _sync_volume(self, directory: str) -> int:
        self._count()
        self.settle()
        return os.stat(directory).st_dev

    def _remember(self, path: str) -> None:
        status = self._hold(path)
        if stat.S_ISDIR(status.st_mode):
            self._names[status.st_ino] = {name: self._hold(f"{path}/{name}") for name in os.listdir(path)}
        else:
            self._bytes[status.st_ino] = Path(path).read_bytes()

    def _hold(self, path: str) -> os.stat_result:
        status = os.stat(path)
        if status.st_ino not in self._held:
            self._held[status.st_ino] = os.open(path, os.O_PATH)
        return status

    def _restore(self, folder: Path, inode: int, restored: dict[int, Path]) -> None:
        for name, status in self._names.get(inode, {}).items():
            path = folder / name
            if stat.S_ISDIR(status.st_mode):
                path.mkdir()
                self._restore(path, status.st_ino, restored)
            elif status.st_ino in restored:
                path.hardlink_to(restored[status.st_ino])
            else:
                path.write_bytes(self._bytes.get(status.st_ino, b""))
                restored[status.st_ino] = path
            path.chmod(stat.S_IMODE(status.st_mode))
