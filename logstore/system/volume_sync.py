"""Syncs a whole file system with one call, where that is as safe as a sync of each file.

Thousands of `fdatasync` calls each wait for the journal and for the drive's cache. Source: syncfs(2).
"""

import contextlib
import ctypes
import os
import re
import sys
from typing import Final

_FIRST_KERNEL: Final = (5, 17)
"""Earlier kernels may not report that the journal's commit has failed."""
_FILE_SYSTEMS: Final = ("ext4", "xfs")
"""Others, such as FUSE, may return before the data are durable."""


def sync_file_system(directory: str) -> int | None:
    """Sync the directory's file system, and return its device. None if that is unsupported or has failed.

    The failure may belong to another program's file, so it proves nothing about ours.
    """
    if sys.platform != "linux" or tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < _FIRST_KERNEL:
        return None
    with contextlib.suppress(OSError, AttributeError):
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            device = os.fstat(descriptor).st_dev
            if _kind_of(device) in _FILE_SYSTEMS and ctypes.CDLL(None).syncfs(descriptor) == 0:
                return device
        finally:
            os.close(descriptor)
    return None


def _kind_of(device: int) -> str | None:
    if sys.platform != "linux":
        return None
    number = f"{os.major(device)}:{os.minor(device)}"
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as mounts:
        return next(
            (line.partition(" - ")[2].split()[0] for line in mounts if line.split()[2] == number), None
        )
