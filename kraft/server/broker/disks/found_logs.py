"""Chooses a replica's log when several log directories have a log of its partition.

A directory that was offline or unmounted may return with a stale log. The metadata decide: a replica's copy
counts only in the directories to which the copy is tied (see `reported_logs`).
"""

import contextlib
import re
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from kafkawire.aliases import PartitionName
from kraft.server.broker.disks.directory_states import AmbiguousLogError
from kraft.server.broker.disks.log_names import stem_of
from kraft.server.broker.disks.partition_metadata import TopicIds, has_topic_id
from logstore.disk.files import LOG, path_of
from logstore.disk.storage import Storage
from logstore.recovery.summary import LogSummary

MOVED_IN: Final = "moved-in"
"""An empty file in a log that has moved to this directory, until its old copy is durably deleted."""
_PUT_AWAY: Final = re.compile(r"(.+-[0-9]+)\.[0-9a-f]{32}(?:\.[0-9]+)?-(?:delete|stray)")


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


def without_trace(storage: Storage, paths: Sequence[str], absent: list[PartitionName]) -> list[PartitionName]:
    """Those of the `absent` logs for which no folder accounts. Raises StorageError.

    A checkpoint outlasts a log that the broker has deleted or set aside. Segments without any file of a
    topic id are used as they are.
    """
    traces = set()
    for path in paths if absent else ():
        for name in storage.list(path):
            if parts := _PUT_AWAY.fullmatch(name):
                traces.add(f"{path}/{parts[1]}")

    def has_trace(path: str, topic: str, index: int) -> bool:
        directory = f"{path}/{topic}-{index}"
        if stem_of(path, f"{topic}-{index}", None).removesuffix(".unknown") in traces:
            return True
        has_segments = storage.exists(directory) and any(
            name.endswith(LOG) for name in storage.list(directory)
        )
        return has_segments and not has_topic_id(storage, directory)

    return [key for key in absent if not any(has_trace(path, *key) for path in paths)]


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
