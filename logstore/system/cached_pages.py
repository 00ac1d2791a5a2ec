"""The system's calls for the page cache. `logstore.disk.page_cache` says why these calls were chosen."""

import contextlib
import ctypes
import errno
import mmap
import os
import sys
from typing import Final

from logstore.system.libc import c_function

_mincore = c_function("mincore", keeps_gil=True)
_syscall = c_function("syscall", keeps_gil=True)
yield_core = c_function("sched_yield")

CAN_PROBE: Final = _mincore is not None
"""Whether the system tells which pages are cached. Without that, nothing else in this module may be used."""
if CAN_PROBE:
    _mincore.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_char_p)

_LOWEST_BIT: Final = bytes(byte & 1 for byte in range(256))
_OPENAT2: Final = ctypes.c_long(437)
_AT_FDCWD: Final = ctypes.c_long(-100)
_RESOLVE_CACHED: Final = 0x20
_OPEN_FLAGS: Final = getattr(os, "O_PATH", 0) | getattr(os, "O_CLOEXEC", 0)
_OPEN_HOW: Final = (ctypes.c_uint64 * 3)(_OPEN_FLAGS, 0, _RESOLVE_CACHED)


def is_name_cached(path: str) -> bool:
    """Whether a file opens without the disk. Only Linux 5.12 and later can tell; elsewhere always true."""
    if sys.platform != "linux":
        return True
    size = ctypes.c_size_t(ctypes.sizeof(_OPEN_HOW))
    descriptor = _syscall(_OPENAT2, _AT_FDCWD, os.fsencode(path), _OPEN_HOW, size)
    if descriptor < 0:
        return ctypes.get_errno() != errno.EAGAIN
    os.close(descriptor)
    return True


def are_pages_cached(address: int, size: int) -> bool:
    """Whether the cache has all pages of a mapped range, which starts at a page."""
    pages = (ctypes.c_char * -(-size // mmap.PAGESIZE))()
    has_failed = _mincore(address, size, pages)
    return not has_failed and 0 not in pages.raw.translate(_LOWEST_BIT)


def read_into(descriptor: int, buffer: memoryview, position: int) -> int:
    """Read at a position, and return the number of bytes. Raises OSError."""
    if sys.platform == "win32":
        raise OSError(errno.ENOSYS, "Windows has no preadv")
    return os.preadv(descriptor, [buffer], position)


def advise(descriptor: int, position: int, size: int, advice: str) -> None:
    """Give advice such as "POSIX_FADV_WILLNEED" about a range. macOS takes no advice."""
    if (give := getattr(os, "posix_fadvise", None)) is not None:
        with contextlib.suppress(OSError):
            give(descriptor, position, size, getattr(os, advice))
