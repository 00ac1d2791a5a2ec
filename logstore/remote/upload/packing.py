"""Places extents in new objects.

An object stays for as long as any of its extents is needed. So a large remote segment has its own object.
The index pages of a round live long, and share an object without records. All small extents of a round share
another object, which saves requests. Most of them are soon merged, and repacking later moves the rest out.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

import msgspec
from crc32c import crc32c

from logstore.remote.extents import Extent

LARGE_BYTES: Final = 512 << 10
"""The size from which a remote segment has its own object, and is not merged any more."""
SHARED_BYTES: Final = 8 << 20
"""The size at which a shared object is closed."""


class NewObject(msgspec.Struct):
    """An object that is yet to be uploaded. Its content is its `parts`, back to back."""

    name: str
    parts: list[bytes] = []
    size: int = 0

    def add(self, data: bytes, checksum: int | None = None) -> Extent:
        """Append bytes, whose CRC-32C may be known."""
        extent = Extent(self.name, self.size, len(data), crc32c(data) if checksum is None else checksum)
        self.parts.append(data)
        self.size += len(data)
        return extent

    def take_content(self) -> bytes:
        """Join the parts, and free them. A single part is not copied."""
        parts = self.parts
        self.parts = []
        return b"".join(parts)


class Packer:
    """The new objects of one round. The caller takes the `closed` objects, and uploads them."""

    def __init__(self, new_name: Callable[[], str]) -> None:
        self._new_name = new_name
        self._open: dict[str, NewObject] = {}
        self.closed: deque[NewObject] = deque()

    def add_segment(self, batches: bytes, checksum: int, aborted: bytes) -> tuple[Extent, Extent | None]:
        """Place a remote segment and its transaction index in one object."""
        target = self._target_for(batches)
        return target.add(batches, checksum), target.add(aborted) if aborted else None

    def add_snapshot(self, data: bytes) -> Extent:
        """Place a layer of the state of a partition's producers."""
        return self._target_for(data).add(data)

    def add_page(self, data: bytes) -> Extent:
        """Place an index page."""
        return self._shared("pages").add(data)

    def close_all(self) -> None:
        """Close the shared objects."""
        self.closed.extend(self._open.values())
        self._open.clear()

    def own_object(self) -> NewObject:
        """A new object that nothing else shares. Fill the object before the closed objects are taken."""
        own = NewObject(self._new_name())
        self.closed.append(own)
        return own

    def _target_for(self, data: bytes) -> NewObject:
        return self.own_object() if len(data) >= LARGE_BYTES else self._shared("records")

    def _shared(self, kind: str) -> NewObject:
        if kind in self._open and self._open[kind].size >= SHARED_BYTES:
            self.closed.append(self._open.pop(kind))
        if kind not in self._open:
            self._open[kind] = NewObject(self._new_name())
        return self._open[kind]
