"""The port to the page cache: tells whether a read would wait for the disk, and steers what stays cached.

The probe is mincore(2), which also works on overlayfs, tmpfs, FUSE and macOS. RWF_NOWAIT lacks some of those,
copies the bytes, and starts disk reads in the caller's time. cachestat(2) counts pages that are still being
read. A file system with a cache of its own, such as ZFS, always counts as cold.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import mmap
import os
import sys
from typing import Final, Protocol

from logstore.disk.mappings import FileMapping, map_range

_PAGE: Final = os.sysconf("SC_PAGE_SIZE")
_ADVISED_AT_ONCE: Final = 1 << 20
"""Linux cuts longer advice down to the largest request of the device."""
_MAPPED_AT_ONCE: Final = 128 << 20
MAX_MAPPINGS: Final = 64
PIECE: Final = 512 << 10
"""Bytes of one sequential read. The kernel's read-ahead then caches large folios, which cost less CPU."""
BUFFER: Final = 8 << 20
"""Bytes of a buffer for sequential reads. Only the part that was used takes memory."""

_libc = ctypes.PyDLL(None, use_errno=True)  # the calls do not wait, so they keep the GIL
_libc.mincore.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_char_p)
_yield_core = ctypes.CDLL(None).sched_yield  # `os.sched_yield` of Python 3.11 would keep the GIL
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

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes | memoryview:
        """Read a range into the cache, more only if `is_sequential`. For a thread; raises StorageError.

        The result is valid until its `release`.
        """
        del is_sequential
        return file.read_at(position, size)

    def release(self, data: bytes | memoryview) -> None:
        """Let a later `fill` reuse the memory of a result."""

    def drop(self, file: CachedFile, position: int, size: int) -> None:
        """Give up the clean pages of a range. For a thread."""

    def forget(self, file: CachedFile) -> None:
        """Let go of a file before it is closed."""


class SystemCache(PageCache):
    """The page cache of the operating system."""

    def __init__(self) -> None:
        self._mappings: dict[CachedFile, FileMapping] = {}
        """Mapping costs more than probing, so a mapping serves a file's next probes too, in any thread."""
        self._free_buffers: list[mmap.mmap] = []
        """At most as many buffers as threads have read at the same time."""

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
            mapping = map_range(file.fileno(), start - start % _MAPPED_AT_ONCE, end + -end % _MAPPED_AT_ONCE)
            if mapping is None:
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

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes | memoryview:
        """See `PageCache`."""
        if not is_sequential:  # advice prevents the kernel's read-ahead
            for done in range(0, size, _ADVISED_AT_ONCE):
                _advise(file, position + done, min(_ADVISED_AT_ONCE, size - done), "POSIX_FADV_WILLNEED")
        elif size <= BUFFER:
            with contextlib.suppress(OSError):  # the file's own read reports the error
                return self._read_in_pieces(file, position, size)
        return file.read_at(position, size)

    def _read_in_pieces(self, file: CachedFile, position: int, size: int) -> memoryview:
        """Read into a reused buffer, and let waiting threads have the core after each piece."""
        try:
            memory = self._free_buffers.pop()
        except IndexError:
            memory = mmap.mmap(-1, BUFFER, access=mmap.ACCESS_COPY)
        buffer, done = memoryview(memory)[:size], 0
        while count := os.preadv(file.fileno(), [buffer[done : done + PIECE]], position + done):
            done += count
            _yield_core()
        return buffer[:done]

    def release(self, data: bytes | memoryview) -> None:
        """See `PageCache`."""
        if isinstance(data, memoryview) and isinstance(data.obj, mmap.mmap):
            self._free_buffers.append(data.obj)

    def drop(self, file: CachedFile, position: int, size: int) -> None:
        """See `PageCache`."""
        if size > 0:  # 0 would mean the rest of the file
            _advise(file, position - position % _PAGE, size + position % _PAGE, "POSIX_FADV_DONTNEED")


def _advise(file: CachedFile, position: int, size: int, advice: str) -> None:
    if hasattr(os, "posix_fadvise"):
        with contextlib.suppress(OSError):
            os.posix_fadvise(file.fileno(), position, size, getattr(os, advice))
