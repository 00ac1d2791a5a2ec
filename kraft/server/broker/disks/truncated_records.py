"""Keeps a copy of the committed records that a truncation removes, until an operator or an erasure ends it.

The copy is a stray log `topic-partition.<topic id>.cut-stray` with one segment file. The directory has no
file with a topic id, so no release takes it for a replica's log.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from itertools import count
from typing import Final
from uuid import UUID

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.disks.log_names import deleted_name, parent_of, stem_of
from kraft.server.broker.disks.reserve import DiskReserve
from kraft.server.broker.disks.stray_census import ORDERED, TRUNCATED, StrayCensus
from kraft.server.broker.disks.stray_logs import STRAY
from logstore.changes import Change, ChangeKind
from logstore.disk.files import LOG, path_of
from logstore.disk.storage import DirectoryNames, Storage, StorageFullError, Syncable
from logstore.log import Log
from logstore.segments.segment_files import FileSync
from replication.mirrors.rules import due_truncation
from replication.partition import LocalReplica

MAX_BYTES_PER_COPY: Final = 64 << 20
"""The copy is written on the event loop, just before the truncation."""
MAX_BYTES: Final = 1 << 30
MAX_COPIES: Final = 1000
"""The limits of one log directory. Earlier copies never give way."""
_CHUNK: Final = 1 << 20


class TruncatedRecords:
    """The copies in a broker's log directories."""

    def __init__(self, storage: Storage, reserve: DiskReserve) -> None:
        self._storage = storage
        self._reserve = reserve
        self._census = StrayCensus(storage)
        self._events = Events("log")

    def keep(self, replica: LocalReplica, offset: int) -> None:
        """Queue a copy of a log's records from `offset` on, as far as they fit. Raises StorageError."""
        replica.log.changes.submit(self._keep(replica, offset), ChangeKind.BARRIER)

    def _keep(self, replica: LocalReplica, offset: int) -> Change:
        offset = max(offset, replica.log.local_start_offset)
        log, kept_to, directory = replica.log, offset, ""
        sizes = [
            each.size for each in self._census.within(parent_of(log.directory)) if each.is_truncated_copy
        ]
        if len(sizes) < MAX_COPIES:
            room = min(MAX_BYTES_PER_COPY, MAX_BYTES - sum(sizes), self._spare_bytes(log))
            with contextlib.suppress(StorageFullError):
                directory, kept_to = yield from self._write(replica, offset, room)
        self._events.warning(
            "log.records_cut",
            topic=replica.topic,
            partition=replica.index,
            offset=offset,
            end=log.end_offset,
            kept_to=kept_to,
            directory=directory,
        )

    def _spare_bytes(self, log: Log) -> int:
        """The copies leave the disk twice its reserve."""
        _, usable = self._storage.space(parent_of(log.directory))
        return MAX_BYTES if usable < 0 else usable - 2 * self._reserve.volume_of(log.directory).reserve

    def _write(
        self, replica: LocalReplica, offset: int, room: int
    ) -> Generator[Syncable, None, tuple[str, int]]:
        """Returns the copy's directory and end offset. A start removes an unfinished copy."""
        storage, parent = self._storage, parent_of(replica.log.directory)
        stem = stem_of(parent, f"{replica.topic}-{replica.index}", UUID(bytes=replica.key[0]))
        names = (f"{stem}{f'.{number}' if number else ''}{TRUNCATED}{STRAY}" for number in count())
        directory = next(name for name in names if not storage.exists(name))
        unfinished = deleted_name(storage, stem + TRUNCATED)
        try:
            storage.make_directory(unfinished)
            if _is_ordered(replica):
                storage.open(f"{unfinished}/{ORDERED}", create=True).close()
            kept_to = self._copy(replica.log, offset, room, path_of(unfinished, offset, LOG))
            yield FileSync(storage, path_of(unfinished, offset, LOG))
            yield DirectoryNames(storage, unfinished)
            storage.rename(unfinished, directory)
        except StorageFullError:
            storage.remove_directory(unfinished)
            raise
        yield DirectoryNames(storage, parent)
        return directory, kept_to

    def _copy(self, log: Log, offset: int, room: int, path: str) -> int:
        size = 0
        file = self._storage.open(path, create=True)
        with contextlib.closing(file), contextlib.suppress(KafkaError):  # the copy ends at a damaged batch
            while size < room:
                batches = log.read(offset, min(_CHUNK, room - size), up_to=log.end_offset)
                if not 0 < batches.size <= room - size:
                    break
                file.write_at(size, batches.verified())
                size, offset = size + batches.size, batches.next_offset
        return offset


def _is_ordered(replica: LocalReplica) -> bool:
    """Whether the log has yet to obey `kraft mirrors reverse` or `truncate`."""
    mirrored = replica.settings.mirrored
    return (
        mirrored is not None
        and due_truncation(mirrored, replica.index, replica.log, mirrored.cut_epoch) is not None
    )
