"""Keeps the index pages that were read last. An extent's bytes never change."""

from collections import OrderedDict
from typing import Final

from kafkawire.aliases import Buffer
from logstore.remote.extents import Extent

MAX_BYTES = 8 << 20
LARGEST_PAGE: Final = 64 << 10
_ENTRY_BYTES: Final = 400


class PageCache:
    """Evicts the least recently used page. `size` includes the memory of the entries themselves."""

    def __init__(self) -> None:
        self.size = 0
        self._pages: OrderedDict[Extent, bytes] = OrderedDict()

    def get(self, extent: Extent) -> Buffer | None:
        """The extent's bytes, if they are kept."""
        if extent in self._pages:
            self._pages.move_to_end(extent)
        return self._pages.get(extent)

    def keep(self, extent: Extent, data: Buffer) -> None:
        """Keep verified bytes, unless they are too many for a page."""
        if len(data) > LARGEST_PAGE or extent in self._pages:
            return
        self._pages[extent] = bytes(data)
        self.size += len(data) + _ENTRY_BYTES
        while self.size > MAX_BYTES:
            self.size -= len(self._pages.popitem(last=False)[1]) + _ENTRY_BYTES
