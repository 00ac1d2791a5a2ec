"""The port to the page cache: tells whether a read would wait for the disk, and steers what stays cached.

The probe is mincore(2), which also works on overlayfs, tmpfs, FUSE and macOS. RWF_NOWAIT lacks some of those,
copies the bytes, and starts disk reads in the caller's time. cachestat(2) counts pages that are still being
read. A file system with a cache of its own, such as ZFS, always counts as cold.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import sys
from typing import Final, Protocol

_PAGE: Final = os.sysconf("SC_PAGE_SIZE")
_ADVISED_AT_ONCE: Final = 1 << 20
"""Linux cuts longer advice down to the largest request of the device."""
_MAPPED_AT_ONCE: Final = 128 << 20
MAX_MAPPINGS: Final = 64

_libc = ctypes.PyDLL(None, use_errno=True)  # the calls do not wait, so they keep the GIL
_libc.mmap.restype = ctypes.c_void_p
_libc.mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_int64)
_libc.mincore.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_char_p)
_libc.munmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t)
_FAILED: Final = ctypes.c_void_p(-1).value
_PROT_READ: Final = 1
_MAP_SHARED: Final = 1
_LOWEST_BIT: Final = bytes(each & 1 for each in range(256))

_OPENAT2: Final = ctypes.c_long(437)
_AT_FDCWD: Final = ctypes.c_long(-100)
_RESOLVE_CACHED: Final = 0x20
_OPEN_HOW: Final = (ctypes.c_uint64 * 3)(getattr(os, "O_PATH", 0) | os.O_CLOEXEC, 0, _RESOLVE_CACHED)


class CachedFile(Protocol):
    """The part of a `File` that a cache needs."""

    @property
    def path(self) -> str: ...

    def fileno(self) -> int: ...

    def read_at(self, position: int, size: int) -> bytes: ...


class PageCache:
    """A cache that has everything, as a storage in memory does."""

    def has_name(self, path: str) -> bool:
        """Whether the file opens without the disk."""
        del path
        return True

    def has(self, file: CachedFile, position: int, size: int) -> bool:
        """Whether the whole range can be read without the disk. Pages past the file's end may be missing."""
        del file, position, size
        return True

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes:
        """Read a range into the cache, more only if `is_sequential`. For a thread; raises StorageError."""
        del is_sequential
        return file.read_at(position, size)

    def drop(self, file: CachedFile, position: int, size: int) -> None:
        """Give up the clean pages of a range. For a thread."""

    def forget(self, file: CachedFile) -> None:
        """Let go of a file before it is closed."""


class _Mapping:
    """The addresses by which mincore(2) asks about a range of a file. They take no memory."""

    __slots__ = ("address", "end", "start")

    def __init__(self, file: CachedFile, start: int, end: int) -> None:
        self.start, self.end = start - start % _MAPPED_AT_ONCE, end + -end % _MAPPED_AT_ONCE
        size = self.end - self.start
        self.address = _libc.mmap(None, size, _PROT_READ, _MAP_SHARED, file.fileno(), self.start)

    def __del__(self) -> None:
        if self.address != _FAILED:
            _libc.munmap(self.address, self.end - self.start)


class SystemCache(PageCache):
    """The page cache of the operating system."""

    def __init__(self) -> None:
        self._mappings: dict[CachedFile, _Mapping] = {}
        """Mapping costs more than probing, so a mapping serves a file's next probes too, in any thread."""

    def has_name(self, path: str) -> bool:
        """See `PageCache`. Only Linux 5.12 and later can tell; elsewhere every name counts as cached."""
        if sys.platform != "linux":
            return True
        size = ctypes.c_size_t(ctypes.sizeof(_OPEN_HOW))
        descriptor = _libc.syscall(_OPENAT2, _AT_FDCWD, os.fsencode(path), _OPEN_HOW, size)
        if descriptor < 0:
            return ctypes.get_errno() != errno.EAGAIN
        os.close(descriptor)
        return True

    def has(self, file: CachedFile, position: int, size: int) -> bool:
        """See `PageCache`."""
        if size <= 0:
            return True
        start, end, mapping = position - position % _PAGE, position + size, self._mappings.get(file)
        if mapping is None or start < mapping.start or mapping.end < end:
            mapping = _Mapping(file, start, end)
            if mapping.address == _FAILED:
                return False
            if len(self._mappings) >= MAX_MAPPINGS:
                self._mappings.clear()
            self._mappings[file] = mapping
        pages = (ctypes.c_char * -((start - end) // _PAGE))()
        has_failed = _libc.mincore(mapping.address + start - mapping.start, end - start, pages)
        return not has_failed and 0 not in pages.raw.translate(_LOWEST_BIT)

    def forget(self, file: CachedFile) -> None:
        """See `PageCache`. A mapping would keep a deleted file's blocks."""
        self._mappings.pop(file, None)

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes:
        """See `PageCache`. Advice prevents the kernel's read-ahead, whose large folios cost less CPU."""
        for done in () if is_sequential else range(0, size, _ADVISED_AT_ONCE):
            _advise(file, position + done, min(_ADVISED_AT_ONCE, size - done), "POSIX_FADV_WILLNEED")
        return file.read_at(position, size)

    def drop(self, file: CachedFile, position: int, size: int) -> None:
        """See `PageCache`."""
        if size > 0:  # 0 would mean the rest of the file
            _advise(file, position - position % _PAGE, size + position % _PAGE, "POSIX_FADV_DONTNEED")


def _advise(file: CachedFile, position: int, size: int, advice: str) -> None:
    if hasattr(os, "posix_fadvise"):
        with contextlib.suppress(OSError):
            os.posix_fadvise(file.fileno(), position, size, getattr(os, advice))
