"""Collects the garbage of the console's process by time.

Python collects after a number of new objects, whatever their size. A failed TLS connection is some dozens of
objects in a reference cycle, and holds a quarter of a megabyte. By their number alone, hundreds of such
connections would pile up before the first collection.
"""

import asyncio
import gc
import time
from typing import Final

SHORTEST_PAUSE: Final = 5.0
"""Seconds between two collections."""
CORE_SHARE: Final = 0.002
"""The share of a core that the collections may take. The samples of a large cluster lengthen the pause."""


async def collect_garbage() -> None:
    """Collect all generations again and again, until cancelled."""
    pause = SHORTEST_PAUSE
    while True:
        await asyncio.sleep(pause)
        began = time.thread_time()
        gc.collect()
        pause = max(SHORTEST_PAUSE, (time.thread_time() - began) / CORE_SHARE)
