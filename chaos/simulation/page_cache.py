"""A page cache that has only what was loaded, and soon forgets that too."""

from chaos.simulation.virtual_time import Randomness
from logstore.disk.page_cache import CachedFile, PageCache

PAGE = 256
"""Bytes. Simulated segments are small."""


class ForgetfulCache(PageCache):
    """With the chance `forgetting`, a load evicts all pages, and with the same chance its own pages."""

    def __init__(self, rng: Randomness, forgetting: float) -> None:
        self._rng = rng
        self._forgetting = forgetting
        self.pages: dict[str, set[int]] = {}

    def has_name(self, path: str) -> bool:
        return path in self.pages

    def has(self, file: CachedFile, position: int, size: int) -> bool:
        return self.pages.get(file.path, set()).issuperset(_pages(position, size))

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes | memoryview:
        data = super().fill(file, position, size, is_sequential=is_sequential)
        if self._rng.random() < self._forgetting:
            self.pages.clear()
        if self._rng.random() >= self._forgetting:
            self.pages.setdefault(file.path, set()).update(_pages(position, size))
        return data

    def drop(self, file: CachedFile, position: int, size: int) -> None:
        self.pages.get(file.path, set()).difference_update(_pages(position, size))


def _pages(position: int, size: int) -> range:
    return range(position // PAGE, -(-(position + size) // PAGE)) if size > 0 else range(0)
