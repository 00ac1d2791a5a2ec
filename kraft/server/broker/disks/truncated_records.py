"""Keeps a copy of the records that a truncation, a recovery or a discard removes, if they may be committed.

The copy is a stray log `topic-partition.<topic id>.cut-stray` with one segment file. The directory has no
file with a topic id, so no release takes it for a replica's log. An operator or an erasure ends the copy.
"""

import contextlib
from collections.abc import Generator, Iterator
from itertools import chain, count, islice
from typing import Final
from uuid import UUID

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.records import headers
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
from logstore.segments.walk import Batch
from replication.mirrors.rules import due_truncation
from replication.partition import LocalReplica

MAX_BYTES_PER_COPY: Final = 64 << 20
"""The copy is written on the event loop, just before the truncation."""
MAX_BYTES: Final = 1 << 30
MAX_COPIES: Final = 1000
"""The limits of one log directory. Earlier copies never give way."""
_CHUNK: Final = 1 << 20

_Records = Iterator[tuple[Buffer, int]]
"""Batches, each with its end offset."""


class TruncatedRecords:
    """The copies in a broker's log directories."""

    def __init__(self, storage: Storage, reserve: DiskReserve) -> None:
        self._storage = storage
        self._reserve = reserve
        self._census = StrayCensus(storage)
        self._events = Events("log")

    def keep(self, replica: LocalReplica, offset: int) -> None:
        """Queue a copy of a log's records from `offset` on, as far as they fit. Raises StorageError."""
        replica.log.changes.submit(self._keeping(replica, offset), ChangeKind.BARRIER)

    def _keeping(self, replica: LocalReplica, offset: int) -> Change:
        log = replica.log
        offsets = range(max(offset, log.local_start_offset), log.end_offset)
        rest = _intact_records(log, offsets.start)
        topic_id = UUID(bytes=replica.key[0])
        yield from self._keep(log.directory, topic_id, offsets, rest, is_ordered=_is_ordered(replica))

    def keep_recovered(self, directory: str, topic_id: UUID, offsets: range, rest: Iterator[Batch]) -> None:
        """Copy the batches that a recovery is about to cut, in its thread. Raises StorageError."""
        _run_here(self._keep(directory, topic_id, offsets, ((batch.data, batch.end) for batch in rest)))

    def keep_discarded(self, directory: str, topic_id: UUID, offsets: range, rest: _Records) -> None:
        """Copy what an operator's discard is about to drop, in a thread. Raises StorageError.

        Only the disk limits such a copy.
        """
        if first := list(islice(rest, 1)):
            room = self._spare_bytes(directory)
            pieces = chain(first, rest)
            _run_here(self._keep_within(room, directory, topic_id, offsets, pieces, is_ordered=True))

    def _keep(
        self, log: str, topic_id: UUID, offsets: range, rest: _Records, *, is_ordered: bool = False
    ) -> Iterator[Syncable]:
        sizes = [stray.size for stray in self._census.within(parent_of(log)) if stray.is_truncated_copy]
        room = None
        if len(sizes) < MAX_COPIES:
            room = min(MAX_BYTES_PER_COPY, MAX_BYTES - sum(sizes), self._spare_bytes(log))
        yield from self._keep_within(room, log, topic_id, offsets, rest, is_ordered)

    def _keep_within(
        self, room: int | None, log: str, topic_id: UUID, offsets: range, rest: _Records, is_ordered: bool
    ) -> Iterator[Syncable]:
        kept_to = offsets.start
        directory = ""
        if room is not None:
            with contextlib.suppress(StorageFullError):
                directory, kept_to = yield from self._write(log, topic_id, kept_to, rest, room, is_ordered)
        topic, _, partition = log.rpartition("/")[2].rpartition("-")
        self._events.warning(
            "log.records_cut",
            topic=topic,
            partition=int(partition),
            offset=offsets.start,
            end=max(offsets.stop, kept_to),
            kept_to=kept_to,
            directory=directory,
        )

    def _spare_bytes(self, log: str) -> int:
        """The copies leave the disk twice its reserve."""
        _, usable = self._storage.space(parent_of(log))
        return MAX_BYTES if usable < 0 else usable - 2 * self._reserve.volume_of(log).reserve

    def _write(
        self, log: str, topic_id: UUID, offset: int, rest: _Records, room: int, is_ordered: bool
    ) -> Generator[Syncable, None, tuple[str, int]]:
        """Returns the copy's directory and end offset. A start removes an unfinished copy."""
        storage = self._storage
        parent = parent_of(log)
        stem = stem_of(parent, log.rpartition("/")[2], topic_id)
        names = (f"{stem}{f'.{number}' if number else ''}{TRUNCATED}{STRAY}" for number in count())
        directory = next(name for name in names if not storage.exists(name))
        unfinished = deleted_name(storage, stem + TRUNCATED)
        try:
            storage.make_directory(unfinished)
            if is_ordered:
                storage.open(f"{unfinished}/{ORDERED}", create=True).close()
            kept_to = self._copy(rest, offset, room, path_of(unfinished, offset, LOG))
            yield FileSync(storage, path_of(unfinished, offset, LOG))
            yield DirectoryNames(storage, unfinished)
            storage.rename(unfinished, directory)
        except StorageFullError:
            storage.remove_directory(unfinished)
            raise
        yield DirectoryNames(storage, parent)
        return directory, kept_to

    def _copy(self, rest: _Records, offset: int, room: int, path: str) -> int:
        size = 0
        with contextlib.closing(self._storage.open(path, create=True)) as file:
            for batches, end in rest:
                if len(batches) > room - size:
                    break
                file.write_at(size, batches)
                size = size + len(batches)
                offset = end
        return offset


def _run_here(jobs: Iterator[Syncable]) -> None:
    for job in jobs:
        job.sync()


def _intact_records(log: Log, offset: int) -> _Records:
    """The copy passes over located damage, and ends at any other."""
    while offset < log.end_offset:
        try:
            batches = log.read(offset, _CHUNK, up_to=log.end_offset)
            if not batches.size:
                return
            data = batches.verified()
        except KafkaError:
            damage = log.integrity.next_damage(offset)
            if damage is None or not damage.is_located:
                return
            offset = damage.end
        else:
            yield from ((data[at : at + header.size], header.next_offset) for at, header in headers(data))
            offset = batches.next_offset


def _is_ordered(replica: LocalReplica) -> bool:
    """Whether the log has yet to obey `kraft mirrors reverse` or `truncate`."""
    mirrored = replica.settings.mirrored
    return (
        mirrored is not None
        and due_truncation(mirrored, replica.index, replica.log, mirrored.cut_epoch) is not None
    )
