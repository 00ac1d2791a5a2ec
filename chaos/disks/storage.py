"""A simulated disk behind a small page cache."""

from collections.abc import Sequence
from typing import Any, Final

from chaos.cluster.machines.loops import ProcessLoop
from chaos.simulation.disk import PowerLossStorage
from chaos.simulation.virtual_time import Randomness
from logstore.disk.dirty_pages import DirtyPages
from logstore.disk.files import LOG
from logstore.disk.storage import File

THROTTLE: Final = 64 * 1024
"""Dirty bytes from which a kernel would put the event loop to sleep."""


class CachedStorage(PowerLossStorage):
    """Counts the dirty bytes of segments. `most_dirty` is their highest sum so far."""

    def __init__(self, rng: Randomness) -> None:
        super().__init__(rng)
        self._dirty: dict[str, int] = {}
        self._hang: tuple[ProcessLoop, float] | None = None
        self.most_dirty = 0

    def hang_next_write(self, loop: ProcessLoop, seconds: float) -> None:
        """Let the next append hold the event loop."""
        self._hang = loop, seconds

    @property
    def awaits_write(self) -> bool:
        """Whether the write that is to hang has yet to come."""
        return self._hang is not None

    def clean(self) -> None:
        """Forget the dirty bytes, as after a quiet while."""
        self._dirty.clear()
        self.most_dirty = 0

    def write(self, path: str, inode: Any, position: int, data: bytes) -> None:
        super().write(path, inode, position, data)
        if path.endswith(LOG):
            self._dirty[path] = self._dirty.get(path, 0) + len(data)
            self.most_dirty = max(self.most_dirty, sum(self._dirty.values()))
            if self._hang is not None:
                (loop, seconds) = self._hang
                self._hang = None
                loop.work(seconds)

    def sync(self, path: str, inode: Any) -> None:
        super().sync(path, inode)
        self._dirty.pop(path, None)

    def write_back(self, file: File, position: int, size: int, *, wait: bool) -> None:
        if wait and file.path in self._dirty:
            self._dirty[file.path] = min(self._dirty[file.path], max(0, file.size() - position - size))

    def dirty_pages(self) -> Sequence[DirtyPages]:
        return [DirtyPages(sum(self._dirty.values()), THROTTLE)]
