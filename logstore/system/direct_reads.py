"""Opens a file a second time, for reads that bypass the page cache."""

import errno
import os
import sys


def open_uncached(descriptor: int, path: str) -> int | None:
    """A new descriptor of an open file, whose reads go to the medium. None where there is no such thing.

    The flag belongs to the open file, so a duplicate would also change the reads and writes of other threads.
    Raises OSError if the disk fails.
    """
    try:
        return _reopen(descriptor, path)
    except OSError as error:
        if error.errno == errno.EIO:
            raise
        return None


def _reopen(descriptor: int, path: str) -> int | None:
    if sys.platform == "linux":  # this name follows a file that is renamed or unlinked
        return os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY | os.O_DIRECT)
    elif sys.platform == "darwin":  # noqa: RET505 - mypy skips only the branches of other systems
        import fcntl

        if not hasattr(fcntl, "F_NOCACHE"):
            return None
        is_usable = False
        second = os.open(path, os.O_RDONLY)
        try:
            fcntl.fcntl(second, fcntl.F_NOCACHE, 1)
            is_usable = os.path.sameopenfile(descriptor, second)
        finally:
            if not is_usable:
                os.close(second)
        return second if is_usable else None
    else:
        return None
