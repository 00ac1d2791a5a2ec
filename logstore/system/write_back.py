"""Flushes a range of a file's dirty pages to disk, where supported (Linux).

A single sync of a large file blocks until all of it is written. Flushing in ranges shows whether the disk
makes progress. Source: sync_file_range(2).
"""

import ctypes
import errno
import os
from typing import Final

from logstore.system.libc import c_function

PIECE: Final = 8 << 20
"""Bytes of one range, which an ordinary disk writes in a tenth of a second."""

_WAIT_BEFORE: Final = 1
_WRITE: Final = 2
_WAIT_BEFORE_WRITE_AND_WAIT_AFTER: Final = 7
_WHOLE_FILE: Final = 0
_NOT_FOR_THIS_FILE: Final = (errno.ENOSYS, errno.EINVAL, errno.ESPIPE, errno.EOPNOTSUPP)

_sync_file_range = c_function("sync_file_range")


def write_back(descriptor: int, position: int, size: int = PIECE) -> None:
    """Write the range at `position` and wait for the disk; does nothing if unsupported.

    Raises OSError, which a later sync does not report again.
    """
    _sync_range(descriptor, position, size, _WAIT_BEFORE_WRITE_AND_WAIT_AFTER)


def begin_write_back(descriptor: int, position: int, size: int) -> None:
    """Queue the range for the disk, so that the disk can work on several ranges at once. Raises OSError."""
    _sync_range(descriptor, position, size, _WRITE)


def check_written(descriptor: int) -> bool:
    """Raise OSError if the kernel has failed to write any of the file's pages. False if unsupported."""
    return _sync_range(descriptor, 0, _WHOLE_FILE, _WAIT_BEFORE)


def _sync_range(descriptor: int, position: int, size: int, flags: int) -> bool:
    """Call sync_file_range(2). False if unsupported; raises OSError."""
    if _sync_file_range is None:
        return False
    if _sync_file_range(descriptor, ctypes.c_int64(position), ctypes.c_int64(size), flags) == 0:
        return True
    code = ctypes.get_errno()
    if code not in _NOT_FOR_THIS_FILE:
        raise OSError(code, os.strerror(code))
    return False
