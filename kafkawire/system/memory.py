"""Returns the pages of anonymous memory to the system."""

import mmap
import sys


def discard_pages(memory: mmap.mmap, start: int, size: int) -> None:
    """Free a range whose content is no longer needed. Windows frees the pages only with the mapping."""
    if sys.platform != "win32":
        memory.madvise(mmap.MADV_DONTNEED, start, size)
