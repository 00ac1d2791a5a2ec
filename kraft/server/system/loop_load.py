"""Tells whether the event loop's core has time to spare."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

BUSY_FROM: Final = 0.5
"""The share of a core from which the loop counts as busy."""
SAMPLE: Final = 0.1
BUSY_FOR: Final = 2.0
"""Seconds. A busy loop saves CPU, which hides the load. So no sample is taken during BUSY_FOR."""


class LoopLoad:
    """Samples the CPU time of the loop's thread, only while somebody asks."""

    def __init__(
        self, now: Callable[[], float], processor_time: Callable[[], float] = time.thread_time
    ) -> None:
        self._now = now
        self._processor_time = processor_time
        self._sample: tuple[float, float] | None = None
        self._busy_until = float("-inf")

    def is_busy(self) -> bool:
        """Whether latency should be traded for CPU. Always true in virtual time, which must repeat."""
        now = self._now()
        if now < self._busy_until or getattr(asyncio.get_running_loop(), "virtual_time", False):
            return True
        if self._sample is None:
            self._sample = now, self._processor_time()
        began, computed = self._sample
        if now - began >= SAMPLE:
            self._sample = None
            if self._processor_time() - computed >= BUSY_FROM * (now - began):
                self._busy_until = now + BUSY_FOR
        return now < self._busy_until
