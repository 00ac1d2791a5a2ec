"""Positioned reads and writes, syncs and sizes of files. All functions raise OSError."""

import errno
import os
import sys
from collections.abc import Callable
from typing import Final

from kafkawire.aliases import Buffer

if sys.platform == "win32":
    BINARY: Final = os.O_BINARY
    """The flag of `os.open` that prevents the translation of line ends."""

    def pread(descriptor: int, size: int, position: int, /) -> bytes:
        """Read at a position. Only one thread at a time may use the descriptor."""
        os.lseek(descriptor, position, os.SEEK_SET)
        return os.read(descriptor, size)

    def pwrite(descriptor: int, data: Buffer, position: int, /) -> int:
        """Write at a position. Only one thread at a time may use the descriptor."""
        os.lseek(descriptor, position, os.SEEK_SET)
        return os.write(descriptor, data)

    def sync_all(descriptor: int) -> None:
        """Bring a file's content and attributes to the drive."""
        os.fsync(descriptor)

    def sync_names(directory: str) -> None:
        """Do nothing: Windows opens no directory for a sync. NTFS journals changes of names in order."""

    def descriptor_limit() -> int:
        """The descriptors that the C runtime has."""
        return 8192

    def volume_space(directory: str) -> tuple[int, int]:
        """The total and the usable bytes of a directory's volume."""
        import shutil

        usage = shutil.disk_usage(directory)
        return usage.total, usage.free

    def changed_ns(status: os.stat_result) -> int:
        """The time of a file's last change. Here `st_ctime` is the time of the creation."""
        return status.st_mtime_ns

else:
    import fcntl

    BINARY: Final = 0
    pread: Final = os.pread
    pwrite: Final = os.pwrite

    def sync_all(descriptor: int) -> None:
        """Bring a file's content and attributes to the drive. On macOS, `fsync` ends at the drive's cache."""
        if (full_sync := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
            try:
                fcntl.fcntl(descriptor, full_sync)
                return
            except OSError as error:
                if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # as on a network volume
                    raise
        os.fsync(descriptor)

    def sync_names(directory: str) -> None:
        """Make the entries of a directory durable."""
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            sync_all(descriptor)
        finally:
            os.close(descriptor)

    def descriptor_limit() -> int:
        """The descriptors that this process may have open; -1 without a limit."""
        return os.sysconf("SC_OPEN_MAX")

    def volume_space(directory: str) -> tuple[int, int]:
        """The total and the usable bytes of a directory's volume."""
        status = os.statvfs(directory)
        return status.f_blocks * status.f_frsize, status.f_bavail * status.f_frsize

    def changed_ns(status: os.stat_result) -> int:
        """The time of a file's last change, which no program can set."""
        return status.st_ctime_ns


sync_data: Final[Callable[[int], None]] = getattr(os, "fdatasync", sync_all)
"""Brings a file's content to the drive. Only Linux can leave out the attributes."""


def preallocate(descriptor: int, position: int, size: int) -> bool:
    """Allocate blocks without writing them; False where the system cannot."""
    if (allocate := getattr(os, "posix_fallocate", None)) is None:
        return False
    try:
        allocate(descriptor, position, size)
    except OSError as error:
        if error.errno in (errno.EOPNOTSUPP, errno.EINVAL):
            return False
        raise
    return True
