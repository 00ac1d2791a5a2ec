"""Remembers the logs that recovery has shortened or barred, until the controllers know of them.

Recovery removes the evidence of the damage, and the process may end before its first heartbeat. An empty file
in the log's directory therefore marks the log until the broker is unfenced.
"""

import contextlib
from collections.abc import Callable
from typing import Final
from uuid import UUID

from logstore.disk.storage import Storage, StorageFullError
from logstore.log import Log
from logstore.steps import LogSteps
from metadata.controller.commands.all_commands import ShortenedLog

_MARK: Final = "shortened"


class ShortenedLogs:
    """The shortened logs of one start. All methods raise StorageError."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._untaken: list[ShortenedLog] = []
        self._marked: list[str] = []
        self._is_starting = True

    def mark(self, log: Log, recovery_point: int) -> None:
        """Mark a log that has just lost records. This waits for the disk: call it in a thread."""
        if _has_lost_records(log, recovery_point):
            self.mark_directory(log.directory)

    def mark_directory(self, directory: str) -> None:
        """As `mark`, for a log that is about to lose records."""
        if self._is_starting:
            with contextlib.suppress(StorageFullError):  # a broker with a full disk must start
                self._storage.open(f"{directory}/{_MARK}", create=True).close()
                self._storage.sync_directory(directory)

    def note(self, topic_id: UUID, index: int, log: Log, recovery_point: int) -> None:
        """Note an opened log if this process or an earlier process has shortened the log."""
        mark = f"{log.directory}/{_MARK}"
        if _has_lost_records(log, recovery_point) or self._storage.exists(mark):
            self._untaken.append(ShortenedLog(topic_id, index, not log.size))
            self._marked.append(mark)

    @property
    def marked(self) -> set[str]:
        """The directories of the logs that still have a mark."""
        return {mark.rpartition("/")[0] for mark in self._marked}

    def take(self) -> tuple[ShortenedLog, ...]:
        """The shortened logs that were opened since the last call."""
        shortened = self._untaken
        self._untaken = []
        return tuple(shortened)

    def forget_steps(
        self, guard: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext
    ) -> LogSteps[None]:
        """Remove the marks, once the controllers have ranked the logs. Each removal runs within `guard`."""
        self._is_starting = False
        while self._marked:
            with guard():
                self._storage.remove(self._marked.pop())
            yield None


def _has_lost_records(log: Log, recovery_point: int) -> bool:
    lacks_end = any(damage.end == log.end_offset for damage in log.integrity.ranges)
    return log.recovered is not None or log.end_offset < recovery_point or log.is_barred or lacks_end
