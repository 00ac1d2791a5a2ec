"""Logs a repeated failure at its beginning, once a minute, and at its end."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable

_REMINDER_INTERVAL = 60.0
"""Seconds between the warnings of one outage."""


class OutageLog:
    """The failures of one activity. Threads may share the log.

    `problem` begins each warning, and `recovery` is the line after the outage. `clock` gives seconds.
    """

    def __init__(
        self, logger: logging.Logger, problem: str, recovery: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._logger = logger
        self._problem = problem
        self._recovery = recovery
        self._clock = clock
        self._lock = threading.Lock()
        self._warned_at: float | None = None

    def failed(self, error: BaseException) -> None:
        """Note a failed attempt."""
        with self._lock:
            now = self._clock()
            if self._warned_at is not None and now - self._warned_at < _REMINDER_INTERVAL:
                return
            self._warned_at = now
        reason = " ".join(str(error).split()) or type(error).__name__
        self._logger.warning("%s: %s", self._problem, reason)

    def succeeded(self) -> None:
        """Note a successful attempt."""
        with self._lock:
            had_failed, self._warned_at = self._warned_at is not None, None
        if had_failed:
            self._logger.info("%s", self._recovery)
