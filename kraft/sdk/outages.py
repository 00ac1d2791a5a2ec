"""Reports a repeated failure: at its beginning, once a minute, and at its end."""

import logging
import threading
from collections.abc import Callable

from kraft.client.retries import Backoff
from kraft.system.steady_clock import steady_time

_REMINDER_INTERVAL = 60.0
"""Seconds between the warnings of one outage."""


class OutageLog:
    """The failures of one activity. Threads may share the log.

    `problem` begins each warning, and `recovery` is the line after the outage. `clock` gives seconds.
    """

    def __init__(
        self, logger: logging.Logger, problem: str, recovery: str, clock: Callable[[], float] = steady_time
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
            had_failed = self._warned_at is not None
            self._warned_at = None
        if had_failed:
            self._logger.info("%s", self._recovery)


class OutageWait:
    """The wait of a handler for something that it needs. The log and the client's health name the wait.

    `warnings` are those of the client's `Vitals`. The owner calls `end` after a success, and when it closes.
    """

    def __init__(self, logger: logging.Logger, warnings: dict[object, str], problem: str) -> None:
        self._log = OutageLog(logger, problem, f"{problem} no longer")
        self._warnings = warnings
        self._problem = problem
        self._backoff = Backoff()

    async def pause(self, error: BaseException) -> None:
        """Note a failed attempt, and sleep for at most a second."""
        self._log.failed(error)
        self._warnings[self] = f"{self._problem}: {error}"
        await self._backoff.pause()

    def end(self) -> None:
        """End the wait, if there is one."""
        if self._warnings.pop(self, None) is not None:
            self._log.succeeded()
            self._backoff.reset()
