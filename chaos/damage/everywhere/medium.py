"""A disk whose medium can differ from its page cache."""

from typing import Any

from chaos.damage.storage import DamageableStorage
from chaos.simulation.virtual_time import Randomness
from logstore.disk.page_cache import CachedFile, PageCache


class RottingStorage(DamageableStorage):
    """Ordinary reads get the cached bytes, until `evict`. Only `PageCache.read_medium` sees the rot."""

    def __init__(self, rng: Randomness) -> None:
        super().__init__(rng)
        self.cache = _Cache(self)
        self._rot: dict[object, dict[int, int]] = {}
        """By inode and position, the bytes of the medium that differ from the cache."""

    def is_synced(self, path: str) -> bool:
        """Whether the medium has got all writes of a file."""
        return not self._files[path].changes

    def rot_medium(self, path: str, content: bytes) -> None:
        """Give a synced file other content of the same size, on the medium only."""
        inode = self._files[path]
        pairs = enumerate(zip(inode.content, content, strict=True))
        self._rot[inode] = {position: new for position, (old, new) in pairs if old != new}

    def on_medium(self, path: str) -> bytes:
        """The bytes of a file after an eviction."""
        inode = self._files[path]
        content = bytearray(inode.content)
        for position, value in self._rot.get(inode, {}).items():
            content[position] = value
        return bytes(content)

    def evict(self) -> None:
        """Empty the page cache."""
        for path, inode in self._files.items():
            if inode in self._rot:
                inode.content[:] = self.on_medium(path)
        self._rot.clear()

    def overwrite(self, path: str, content: bytes) -> None:
        super().overwrite(path, content)
        self._rot.pop(self._files[path], None)

    def write(self, path: str, inode: Any, position: int, data: bytes) -> None:
        super().write(path, inode, position, data)
        self._forget_rot(inode, range(position, position + len(data)))

    def truncate(self, path: str, inode: Any, size: int) -> None:
        removed = range(size, len(inode.content))
        super().truncate(path, inode, size)
        self._forget_rot(inode, removed)

    def _forget_rot(self, inode: object, positions: range) -> None:
        if rot := self._rot.get(inode):
            self._rot[inode] = {
                position: value for position, value in rot.items() if position not in positions
            }


class _Cache(PageCache):
    def __init__(self, storage: RottingStorage) -> None:
        self._storage = storage

    def read_medium(self, file: CachedFile, position: int, size: int) -> bytes:
        cached = file.read_at(position, size)
        storage = self._storage
        is_named = storage.exists(file.path) and storage.content(file.path).startswith(cached, position)
        return storage.on_medium(file.path)[position : position + size] if is_named else cached
