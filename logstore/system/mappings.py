"""Mappings of files that nobody reads. They take addresses, and no memory.

mincore(2) asks the page cache by a mapping's addresses. A mapping also *pins* a file's inode in the kernel's
memory, as a descriptor does. Linux reports a failed write to the next sync, also through a descriptor that is
opened later, but only while it has the inode in memory. Source: errseq_t, since 4.17.
"""

import ctypes
import weakref
from typing import Final

from logstore.system.libc import c_function

MOST_PINS: Final = 50_000
"""Linux allows 65,530 mappings by default, and the interpreter needs some."""

_map = c_function("mmap", keeps_gil=True)
_unmap = c_function("munmap")  # may free a removed file, which waits for the disk
if _map is not None:
    _map.restype = ctypes.c_void_p
    _map.argtypes = (ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_int64)
    _unmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t)
_FAILED: Final = ctypes.c_void_p(-1).value
_PROT_READ: Final = 1
_MAP_SHARED: Final = 1


class FileMapping:
    """The bytes from `start` to `end` of a file. The mapping ends with the last reference to this object."""

    __slots__ = ("__weakref__", "address", "end", "start")

    def __init__(self, address: int, start: int, end: int) -> None:
        self.address = address
        self.start = start
        self.end = end

    def __del__(self) -> None:
        _unmap(self.address, self.end - self.start)


def map_range(descriptor: int, start: int, end: int) -> FileMapping | None:
    """Map a range that starts at a page. None if no further mapping is possible."""
    if _map is None:
        return None
    address = _map(None, end - start, _PROT_READ, _MAP_SHARED, descriptor, start)
    return None if address == _FAILED else FileMapping(address, start, end)


_pins: weakref.WeakSet[FileMapping] = weakref.WeakSet()


def pin(descriptor: int) -> FileMapping | None:
    """Pin an open file. None if no further mapping is possible."""
    made = map_range(descriptor, 0, 1) if len(_pins) < MOST_PINS else None
    if made is not None:
        _pins.add(made)
    return made
