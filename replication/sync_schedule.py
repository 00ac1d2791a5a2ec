"""Schedules the syncs that acknowledgements do not wait for: `flush.messages` above 1, and `flush.ms`.

Source: `UnifiedLog.maybeFlush…` and `LogManager.flushDirtyLogs`. Kafka checks `flush.ms` only if
`log.flush.scheduler.interval.ms` is set; this broker checks several times a second.
"""

from typing import Final

from logstore.log import Log

NEVER: Final = 2**63 - 1
"""The default of both keys: only closed segments are synced, and the operating system does the rest."""


class SyncSchedule:
    """The sync schedule of one log."""

    __slots__ = ("_due", "_log", "_requested_to")

    def __init__(self, log: Log) -> None:
        self._log = log
        self._requested_to = log.recovery_point
        """The log end at the last request for a sync. That sync may not have ended yet."""
        self._due: float | None = None

    def reaches_flush_messages(self) -> bool:
        """Whether `flush.messages` records were appended since the last sync.

        The caller requests the sync.
        """
        log = self._log
        flush_messages = log.config.flush_messages
        if flush_messages == NEVER:
            return False
        end = log.end_offset
        if end < self._requested_to:  # the log was truncated
            self._requested_to = 0
        unsynced_records = end - max(self._requested_to, log.recovery_point)
        if unsynced_records < flush_messages:
            return False
        self._requested_to = end
        return True

    @property
    def has_deadline(self) -> bool:
        """Whether the `flush.ms` timer is running."""
        return self._due is not None

    def is_due(self, now: float) -> bool:
        """Whether records have been unsynced for `flush.ms`.

        The caller requests the sync. Call several times a second; `now` is monotonic seconds.
        """
        log = self._log
        interval_ms = log.config.flush_ms
        if interval_ms == NEVER or log.recovery_point >= log.end_offset:
            self._due = None
            return False
        if self._due is None:
            self._due = now + interval_ms / 1000
        if now < self._due:
            return False
        self._due = None
        return True
