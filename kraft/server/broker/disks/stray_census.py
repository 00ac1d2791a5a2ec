"""Finds the stray logs on disk, and their sizes. An operator may also remove a stray log by hand."""

import asyncio
import contextlib
import re
from collections.abc import Sequence
from typing import Final, NamedTuple
from uuid import UUID

from kafkawire.private.disks import StrayReason
from kraft.server.broker.disks.stray_logs import STRAY
from kraft.server.stepping.disk_threads import in_disk_thread
from logstore.disk.storage import Storage, StorageError
from metadata.image import TopicsImage

TRUNCATED: Final = ".cut"
ORDERED: Final = "ordered"
"""An empty file in the copy of what an operator has dropped, by a discard or a mirror's truncation."""
_NAME: Final = re.compile(r"(.+?)-([0-9]+)(?:\.([0-9a-f]{32}|unknown)(?:\.[0-9]+)?)?(\.old|\.cut)?" + STRAY)


class StrayLog(NamedTuple):
    """A stray log, as its name describes it. A log that `is_outdated` never returns to its replica."""

    directory: str
    topic: str
    partition: int
    topic_id: UUID | None
    is_outdated: bool
    size: int
    is_ordered: bool = False

    @property
    def is_truncated_copy(self) -> bool:
        """Whether the log has the records that a truncation has removed (see `truncated_records`)."""
        return self.directory.endswith(TRUNCATED + STRAY)

    def reason(self, topics: TopicsImage, node_id: int) -> StrayReason:
        """Why the log is stray. The metadata assign the partition of a `needed` log to this broker."""
        if self.is_outdated:
            return "replaced"
        if self.topic_id is None:
            return "unknown"
        topic = topics.by_id.get(self.topic_id)
        partition = None if topic is None else topic.partition(self.partition)
        if partition is None:
            return "topic deleted"
        return "needed" if node_id in partition.replicas else "replica moved"


class StrayCensus:
    """Lists stray logs. A stray log does not change, so its size is read once."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._known: dict[str, dict[str, StrayLog]] = {}
        self._counting = asyncio.Lock()

    async def take(self, paths: Sequence[str]) -> dict[str, list[StrayLog]]:
        """The stray logs of each log directory. However many ask, a hanging disk holds one thread."""
        async with self._counting:
            return await in_disk_thread(lambda: {path: self.within(path) for path in paths})

    def within(self, path: str) -> list[StrayLog]:
        """The stray logs of a log directory; none if the directory is unreadable. Call it in a thread."""
        known = self._known.get(path, {})
        found = {}
        with contextlib.suppress(StorageError):
            for name in self._storage.list(path):
                if name.endswith(STRAY) and (stray := known.get(name) or self._read(path, name)):
                    found[name] = stray
        self._known[path] = found
        return list(found.values())

    def _read(self, path: str, name: str) -> StrayLog | None:
        parts = _NAME.fullmatch(name)
        directory = f"{path}/{name}"
        if parts is None:
            return None
        try:
            files = list(self._storage.list(directory))
            size = sum(self._size(f"{directory}/{file}") for file in files)
        except StorageError:  # not a directory
            return None
        topic_id = None if parts[3] in (None, "unknown") else UUID(parts[3])
        return StrayLog(
            directory=directory,
            topic=parts[1],
            partition=int(parts[2]),
            topic_id=topic_id,
            is_outdated=parts[4] is not None,
            size=size,
            is_ordered=ORDERED in files,
        )

    def _size(self, path: str) -> int:
        try:
            with contextlib.closing(self._storage.open(path)) as file:
                return file.size()
        except FileNotFoundError, StorageError:
            return 0
