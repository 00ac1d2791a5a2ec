"""Chooses a replica's log when several log directories have a log of its partition.

A directory that was offline or unmounted may return with a stale log. The metadata decide: a replica's copy
counts only in the directories to which the copy is tied (see `reported_logs`).
"""

import contextlib
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from kraft.server.broker.disks.directory_states import AmbiguousLogError
from kraft.server.broker.disks.partition_metadata import TopicIds
from logstore.disk.files import LOG, path_of
from logstore.disk.storage import Storage
from logstore.recovery.summary import LogSummary

MOVED_IN: Final = "moved-in"
"""An empty file in a log that has moved to this directory, until its old copy is durably deleted."""


class FoundLog(NamedTuple):
    """A log of an earlier process: its log directory, its topic id, and its summary if that counts."""

    parent: str
    ids: TopicIds
    summary: LogSummary | None = None


def choose_log(storage: Storage, name: str, logs: Sequence[FoundLog], tied: Collection[str]) -> FoundLog:
    """The log that counts, or any log if none does. Raises StorageError if several with records count."""
    counting = [log for log in logs if log.parent in tied]
    used = [log for log in counting or logs if not _is_unused(storage, f"{log.parent}/{name}")]
    if len(used) > 1:
        used = [log for log in used if storage.exists(f"{log.parent}/{name}/{MOVED_IN}")] or used
    if counting and len(used) > 1:
        raise ambiguous(name, used[0].parent, used[1].parent)
    return (used or counting or logs)[0]


def ambiguous(name: str, one: str, other: str) -> AmbiguousLogError:
    """The error for the log `name` in two log directories."""
    return AmbiguousLogError(f"{other}/{name}", f"this partition is also in {one}; move one copy elsewhere")


def _is_unused(storage: Storage, directory: str) -> bool:
    """Whether a log never had a record, as after a failure during its creation."""
    first = path_of(directory, 0, LOG)
    segments = [f"{directory}/{name}" for name in storage.list(directory) if name.endswith(LOG)]
    if segments != [first]:
        return not segments
    with contextlib.closing(storage.open(first)) as file:
        return not file.size()
