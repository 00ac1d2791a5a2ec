"""The port to the page cache: tells whether a read would wait for the disk, and steers what stays cached.

The probe is mincore(2), which also works on overlayfs, tmpfs, FUSE and macOS. RWF_NOWAIT lacks some of those,
copies the bytes, and starts disk reads in the caller's time. cachestat(2) counts pages that are still being
read. A file system with a cache of its own, such as ZFS, always counts as cold.
"""

import contextlib
import errno
import mmap
import os
from typing import Final, Protocol

from logstore.disk.errors import storage_error
from logstore.system.cached_pages import (
    CAN_PROBE,
    advise,
    are_pages_cached,
    is_name_cached,
    read_into,
    yield_core,
)
from logstore.system.direct_reads import open_uncached
from logstore.system.mappings import FileMapping, map_range

_PAGE: Final = mmap.PAGESIZE
_ADVISED_AT_ONCE: Final = 1 << 20
"""Linux shortens longer advice to the largest request of the device."""
_MAPPED_AT_ONCE: Final = 128 << 20
MAX_MAPPINGS: Final = 64
PIECE: Final = 512 << 10
"""Bytes of one sequential read. The kernel's read-ahead then caches large folios, which cost less CPU."""
BUFFER: Final = 8 << 20
"""Bytes of a buffer for sequential reads. Only the part that was used takes memory."""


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

    def read_medium(self, file: CachedFile, position: int, size: int) -> bytes:
        """Read a range as the medium has it, and leave the cache as it is. For a thread; raises StorageError.

        The result is shorter at the end of the file. Unsynced bytes of the range are written out first.
        """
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
        """See `PageCache`."""
        return is_name_cached(path)

    def has(self, file: CachedFile, position: int, size: int) -> bool:
        """See `PageCache`."""
        if size <= 0:
            return True
        start = position - position % _PAGE
        end = position + size
        mapping = self._mappings.get(file)
        if mapping is None or start < mapping.start or mapping.end < end:
            mapping = map_range(file.fileno(), start - start % _MAPPED_AT_ONCE, end + -end % _MAPPED_AT_ONCE)
            if mapping is None:
                return False
            if len(self._mappings) >= MAX_MAPPINGS:
                self._mappings.clear()
            self._mappings[file] = mapping
        return are_pages_cached(mapping.address + start - mapping.start, end - start)

    def forget(self, file: CachedFile) -> None:
        """See `PageCache`. A mapping would keep a deleted file's blocks."""
        self._mappings.pop(file, None)

    def fill(self, file: CachedFile, position: int, size: int, *, is_sequential: bool) -> bytes | memoryview:
        """See `PageCache`."""
        if not is_sequential:  # advice prevents the kernel's read-ahead
            for done in range(0, size, _ADVISED_AT_ONCE):
                advise(
                    file.fileno(), position + done, min(_ADVISED_AT_ONCE, size - done), "POSIX_FADV_WILLNEED"
                )
        elif size <= BUFFER:
            with contextlib.suppress(OSError):  # the file's own read reports the error
                return self._read_in_pieces(file, position, size)
        return file.read_at(position, size)

    def _read_in_pieces(self, file: CachedFile, position: int, size: int) -> memoryview:
        """Read into a reused buffer, and let waiting threads have the core after each piece."""
        buffer = self._take_buffer()[:size]
        done = 0
        while count := read_into(file.fileno(), buffer[done : done + PIECE], position + done):
            done += count
            yield_core()
        return buffer[:done]

    def _take_buffer(self) -> memoryview:
        """A buffer that begins at a page, until its `release`."""
        try:
            return memoryview(self._free_buffers.pop())
        except IndexError:
            return memoryview(mmap.mmap(-1, BUFFER, access=mmap.ACCESS_COPY))

    def read_medium(self, file: CachedFile, position: int, size: int) -> bytes:
        """See `PageCache`. Without direct I/O, only the pages that are not cached come from the medium."""
        try:
            if (descriptor := open_uncached(file.fileno(), file.path)) is not None:
                try:
                    return self._read_directly(descriptor, position, size)
                finally:
                    os.close(descriptor)
        except OSError as error:
            if error.errno != errno.EINVAL:  # a file system may refuse direct I/O only at the read
                raise storage_error(error, file.path) from error
        if self.has(file, position, size):
            return file.read_at(position, size)
        data = bytes(self.fill(file, position, size, is_sequential=False))
        self.drop(file, position, len(data))
        return data

    def _read_directly(self, descriptor: int, position: int, size: int) -> bytes:
        """Read whole pages, as direct I/O demands. An append to the file waits for at most one piece."""
        buffer = self._take_buffer()
        pieces = []
        end = position + size
        start = position - position % _PAGE
        try:
            while start < end:
                count = read_into(descriptor, buffer[: min(PIECE, end + -end % _PAGE - start)], start)
                pieces.append(bytes(buffer[max(position - start, 0) : min(count, end - start)]))
                if count == 0 or count % _PAGE:  # the end of the file
                    break
                start += count
        finally:
            self.release(buffer)
        return b"".join(pieces)

    def release(self, data: bytes | memoryview) -> None:
        """See `PageCache`."""
        if isinstance(data, memoryview) and isinstance(data.obj, mmap.mmap):
            self._free_buffers.append(data.obj)

    def drop(self, file: CachedFile, position: int, size: int) -> None:
        """See `PageCache`."""
        if size > 0:  # 0 would mean the rest of the file
            advise(file.fileno(), position - position % _PAGE, size + position % _PAGE, "POSIX_FADV_DONTNEED")


def system_cache() -> PageCache:
    """The page cache of this machine. On Windows, which cannot be asked, every byte counts as cached."""
    return SystemCache() if CAN_PROBE else PageCache()
