"""Keeps deleted logs until their files may be removed."""

import math
from collections.abc import Iterable

from kraft.process.clock import Clock
from kraft.server.broker.disks.log_names import parent_of
from logstore.disk.storage import Storage
from logstore.log import Log

Deleted = tuple[Log | None, str | None]
"""A deleted log (None if an earlier process deleted it), and its remaining directory, if any."""


class DeletedLogs:
    """The deleted logs of a broker's log directories."""

    def __init__(self, storage: Storage, clock: Clock) -> None:
        self._storage = storage
        self._clock = clock
        self._due: dict[Deleted, float] = {}

    def add(self, log: Log | None, directory: str | None, delay_ms: int = 0) -> None:
        """Close the log and remove the directory after `delay_ms`, the log's `file.delete.delay.ms`."""
        self._due[log, directory] = self._clock.monotonic() + delay_ms / 1000

    def drop(self, path: str) -> None:
        """Remove nothing from a log directory that has gone offline."""
        self._due = {
            (log, None if remains and parent_of(remains) == path else remains): due
            for (log, remains), due in self._due.items()
        }

    def take(self, due_by: float = math.inf) -> list[Deleted]:
        """Take the deleted logs for `remove`; with `due_by` (monotonic seconds), only due logs.

        Their files stay open for running syncs and fetches. Remove them only after earlier syncs end.
        """
        deleted = [log for log, due in self._due.items() if due <= due_by]
        for log in deleted:
            del self._due[log]
        return deleted

    def remove(self, deleted: Iterable[Deleted] | None = None) -> None:
        """Remove the given deleted logs, by default all. This is slow: call it in a thread."""
        for log, directory in self.take() if deleted is None else deleted:
            if log is not None:
                log.close(clean=False)
            if directory is not None:
                self._storage.remove_directory(directory)
