"""Returns the free pages of glibc's heap to the operating system.

glibc shrinks its heap only at the top. A wave of TLS connections, each with a large buffer, therefore leaves
free memory between live blocks. Later allocations touch ever more of those pages, so the node's resident
memory rises although its live data does not. Sources: malloc_trim(3), mallinfo(3).
"""

import ctypes
import sys
from typing import Final

MUCH_FREE_HEAP: Final = 16 << 20
"""Free bytes from which the heap is trimmed. Trimming splits the huge pages that hold the startup heap."""


class _HeapFigures(ctypes.Structure):
    """`struct mallinfo2`. Only its ninth field, `fordblks`, is of interest."""

    _fields_ = (("before", ctypes.c_size_t * 8), ("free", ctypes.c_size_t), ("after", ctypes.c_size_t))


def release_free_heap() -> bool:
    """Trim the heap if much of it is free, and return whether memory was released. Needs glibc 2.33."""
    if sys.platform != "linux":
        return False
    library = ctypes.CDLL(None)
    if not hasattr(library, "mallinfo2"):
        return False
    library.mallinfo2.restype = _HeapFigures
    return library.mallinfo2().free >= MUCH_FREE_HEAP and bool(library.malloc_trim(ctypes.c_size_t(0)))
