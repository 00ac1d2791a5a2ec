"""The disk traffic, memory and processor time of this process."""

import os
import sys
import time
from pathlib import Path
from typing import Final

if sys.platform == "win32":
    import psutil

    def disk_bytes() -> tuple[int, int]:
        """The bytes that this process has read and written. Windows also counts reads from its cache."""
        counters = psutil.Process().io_counters()
        return counters.read_bytes, counters.write_bytes

    def resident_bytes() -> int:
        """The size of the working set."""
        return int(psutil.Process().memory_info().rss)

else:
    import resource

    _BLOCK: Final = 512
    """Bytes of the blocks that `getrusage` counts."""

    def disk_bytes() -> tuple[int, int]:
        """The bytes that this process has read from disks, and written to disks."""
        usage = resource.getrusage(resource.RUSAGE_SELF)
        return usage.ru_inblock * _BLOCK, usage.ru_oublock * _BLOCK

    def resident_bytes() -> int:
        """The resident memory. Raises OSError without Linux's /proc."""
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * resource.getpagesize()


def runnable_time() -> float:
    """Seconds for which this thread has run or, on Linux, has waited for a core."""
    try:
        descriptor = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
    except OSError:
        return time.thread_time()
    try:
        return time.thread_time() + int(os.read(descriptor, 100).split()[1]) / 1e9
    finally:
        os.close(descriptor)
