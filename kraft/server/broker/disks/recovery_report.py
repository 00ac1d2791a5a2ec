"""Logs the recovery of a broker's logs after an unclean stop, which delays the start."""

from collections.abc import Callable

from kraft.process.events import Events

PROGRESS_INTERVAL = 2.0
"""Seconds between two lines of progress."""


class RecoveryReport:
    """The recovery of `logs` logs; silent for 0. `now` returns monotonic seconds."""

    def __init__(self, logs: int, now: Callable[[], float]) -> None:
        self._logs = logs
        self._now = now
        self._began: float | None = None
        self._logged_at = 0.0
        self._events = Events("log")

    def begin(self) -> None:
        """Note that the broker begins to open its logs."""
        if self._logs and self._began is None:
            self._began = self._now()
            self._logged_at = self._began
            reason = "the broker stopped uncleanly, so it verifies the records that were not synced"
            self._events.info("logs.recovering", logs=self._logs, reason=reason)

    def advance(self, left: int) -> None:
        """Note that `left` of the logs are neither open nor set aside."""
        if not self._logs or self._began is None:
            return
        now = self._now()
        if not left:
            self._events.info("logs.recovered", logs=self._logs, seconds=round(now - self._began, 3))
            self._logs = 0
        elif now - self._logged_at >= PROGRESS_INTERVAL:
            self._logged_at = now
            self._events.info("logs.recovery_progress", done=self._logs - left, logs=self._logs)
