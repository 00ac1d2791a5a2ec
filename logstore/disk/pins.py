"""Keeps a file's inode in the kernel's memory, without a descriptor.

Linux reports a failed write to the next sync, also through a descriptor that is opened later, but only while
it has the inode in memory. A mapping holds the inode as a descriptor does. Source: errseq_t, since 4.17.
"""

from __future__ import annotations

import ctypes
import weakref
from typing import Final

MOST_PINS: Final = 50_000
"""Linux allows 65,530 mappings by default, and the interpreter needs some."""

_libc = ctypes.CDLL(None)
_libc.mmap.restype = ctypes.c_void_p
_FAILED: Final = ctypes.c_void_p(-1).value
_LENGTH: Final = ctypes.c_size_t(1)
_PROT_NONE: Final = 0
_MAP_SHARED: Final = 1


class Pin:
    """A mapping that nobody reads. The mapping ends with the last reference to this object."""

    __slots__ = ("__weakref__", "_address")

    def __init__(self, address: int) -> None:
        self._address = address

    def __del__(self) -> None:
        _libc.munmap(ctypes.c_void_p(self._address), _LENGTH)


_pins: weakref.WeakSet[Pin] = weakref.WeakSet()


def pin(descriptor: int) -> Pin | None:
    """Pin an open file. None if no further mapping is possible."""
    if len(_pins) >= MOST_PINS:
        return None
    address = _libc.mmap(None, _LENGTH, _PROT_NONE, _MAP_SHARED, descriptor, ctypes.c_int64(0))
    if address == _FAILED:
        return None
    made = Pin(address)
    _pins.add(made)
    return made
