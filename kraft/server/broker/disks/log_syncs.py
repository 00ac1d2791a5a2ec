"""Syncs logs in threads.

Logs whose acknowledgements wait for a sync have their own lane in each log directory, and never queue behind
background syncs or another disk. That lane runs several syncs at a time, and the background lane one.
The periodic round has threads of its own. Only a stop syncs a whole volume, which also waits for the bytes of
other programs.

After a failed sync the page cache cannot be trusted, so the log directory goes offline until a restart
(Rebello et al., ATC'20).

The kernel reports a failed write once. A write-back, or the sync within a queued change, may take that report
from a sync of the same log. So a sync counts only after those have succeeded.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import batched
from typing import Any, NamedTuple

from kraft.process.clock import Clock
from kraft.server.broker.disks.change_runner import ChangeRunner
from kraft.server.broker.disks.dirty_ranges import DirtyRange
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.broker.disks.stalls import DiskWork, StallDetector
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.stepping.log_waits import until_ready
from kraft.system.shielding import shielded
from logstore.busy import Busy
from logstore.disk.dirty_pages import DirtyPages
from logstore.disk.storage import StorageError, Syncable
from logstore.segments.segment_files import FileSync
from replication.fetches.fetcher import ReplicaFetcher
from replication.partition import LocalReplica
from replication.replicas import Replicas

LOGS_PER_SYNC = 32
"""Logs per sync. Preparing a log takes up to 0.2 ms of the event loop."""
LOGS_PER_AWAITED_SYNC = 8
"""Logs per sync where acknowledgements wait: the first log's requests also wait for the last log."""
AWAITED_SYNCS_AT_ONCE = 16
"""The threads that sync such logs in one log directory."""
LOGS_FOR_VOLUME_SYNC = 64
"""From this many unsynced logs in a directory on, a stop syncs the whole volume."""
ROUND_THREADS = 8
"""The most threads of the periodic round in one log directory."""
LOGS_PER_ROUND_THREAD = 200
"""Logs for which the round takes a further thread. A few large logs would only slow each other down."""
WRITE_BACK_STEP = 2 << 20
"""Bytes after which a write-back shows its progress, so that a slow disk does not seem to hang."""


class SyncLane(NamedTuple):
    """The syncs that wait for each other: those of one log directory, and of the same urgency."""

    path: str
    is_awaited: bool
    """Whether acknowledgements wait for the sync."""

    @property
    def width(self) -> int:
        """The syncs that may run at a time."""
        return AWAITED_SYNCS_AT_ONCE if self.is_awaited else 1

    @property
    def logs_per_sync(self) -> int:
        """The most logs that one thread syncs in a row."""
        return LOGS_PER_AWAITED_SYNC if self.is_awaited else LOGS_PER_SYNC


class _RunningSync(NamedTuple):
    """A sync that has yet to count. Its thread may have finished, and a write-back may still hold it up."""

    logs: frozenset[LocalReplica]
    has_ended: asyncio.Event


def lane_of(replica: LocalReplica) -> SyncLane:
    """The lane of a log's next sync."""
    return SyncLane(parent_of(replica.log.directory), replica.awaits_syncs)


class LogSyncs:
    """Syncs logs on demand. `on_synced` is called with the fetchers that can continue."""

    def __init__(
        self,
        replicas: Replicas,
        directories: LogDirectories,
        clock: Clock,
        stalls: StallDetector,
        on_synced: Callable[[ReplicaFetcher], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._replicas = replicas
        self._directories = directories
        self._clock = clock
        self._stalls = stalls
        self._on_synced = on_synced
        self._on_failure = on_failure
        self._lanes: dict[SyncLane, asyncio.Semaphore] = {}
        self._sync_seconds: dict[str, float] = {}
        self._in_flight: dict[asyncio.Future[None], _RunningSync] = {}
        self._failure_takers: dict[asyncio.Future[Any], set[str]] = {}
        """The running and the failed write-backs and syncs of changes, with the directories of their logs."""
        self.changes = ChangeRunner(replicas, directories, stalls, self._sync_for_change, on_failure)
        """Runs the logs' queued changes."""

    async def _sync_for_change(self, file: Syncable, log_directory: str) -> None:
        await self._beside_syncs(partial(_sync_all, [file]), {log_directory})

    async def sync(self, partitions: Iterable[LocalReplica]) -> None:
        """Sync these logs at least up to their current ends, or take them offline. Raises StorageError."""
        by_lane: dict[SyncLane, list[LocalReplica]] = defaultdict(list)
        for replica in partitions:
            by_lane[lane_of(replica)].append(replica)
        for lane, logs in sorted(by_lane.items(), key=lambda lane_replicas: not lane_replicas[0].is_awaited):
            for first in range(0, len(logs), lane.logs_per_sync):
                await self.sync_in_lane(lane, logs[first : first + lane.logs_per_sync])

    async def sync_in_lane(self, lane: SyncLane, logs: Sequence[LocalReplica]) -> None:
        """Sync a few logs together, once the lane has room. Raises StorageError."""
        if lane not in self._lanes:
            self._lanes[lane] = asyncio.Semaphore(lane.width)
        async with self._lanes[lane]:
            await self._sync_by_directory(logs)

    async def sync_many(self, partitions: Iterable[LocalReplica]) -> None:
        """As `sync`, for the periodic round, which takes no room in a lane. Raises its errors in a group."""
        by_directory: dict[str, list[LocalReplica]] = defaultdict(list)
        for replica in partitions:
            by_directory[parent_of(replica.log.directory)].append(replica)
        async with asyncio.TaskGroup() as group:
            for logs in by_directory.values():
                shares = _shares_of_round(logs)
                for _ in range(min(ROUND_THREADS, math.ceil(len(logs) / LOGS_PER_ROUND_THREAD))):
                    group.create_task(self._sync_in_turn(shares))

    async def _sync_in_turn(self, shares: Iterator[Sequence[LocalReplica]]) -> None:
        for logs in shares:
            await self._sync_by_directory(logs)

    async def sync_for_stop(self) -> None:
        """Sync every changed log, and leave none busy. No other sync may run. Raises StorageError."""
        await self.changes.until_idle()
        states = self._directories.states
        unsynced = [replica for replica in self._replicas if replica.log.needs_sync]
        for path in states.online:
            here = [replica for replica in unsynced if parent_of(replica.log.directory) == path]
            if len(here) < LOGS_FOR_VOLUME_SYNC:
                await self.sync(here)
            elif path in states.online:
                await self._sync_by_directory(here, volume=path)
        await self.changes.until_idle()

    async def write_back(self, ranges: Sequence[DirtyRange]) -> Sequence[DirtyPages] | None:
        """Write ranges to their disk, and return the dirty pages that are left. None after a failure."""
        steps = [
            (file.for_write_back(), position, min(WRITE_BACK_STEP, end - position))
            for file, start, end in ranges
            for position in range(start, end, WRITE_BACK_STEP)
        ]
        try:
            logs = {parent_of(dirty.file.path) for dirty in ranges}
            return await self._beside_syncs(partial(self._write_back, steps), logs)
        except StorageError as error:
            self._on_failure(error)
            return None

    async def _beside_syncs[T](self, write: Callable[[DiskWork], T], logs: set[str]) -> T:
        """Run work in a thread that may take the report of a failed write in these logs' directories."""
        work = self._stalls.begin(parent_of(next(iter(logs), "")))
        writing = in_disk_thread(partial(write, work), counts_progress=True)
        self._failure_takers[writing] = logs
        try:
            await self._await_sync(writing)
        finally:
            self._stalls.end(work)
        del self._failure_takers[writing]
        return writing.result()

    def _write_back(self, steps: Sequence[tuple[FileSync, int, int]], work: DiskWork) -> Sequence[DirtyPages]:
        """Queue all steps, then wait for each. Runs in a thread."""
        for wait in (False, True):
            for file, position, size in steps:
                file.write_back(position, size, wait=wait)
                work.progressed()
        return self._directories.dirty_pages()

    async def until_synced(self) -> None:
        """Wait for the running syncs."""
        if self._in_flight:
            await asyncio.wait(tuple(self._in_flight))

    async def _sync_by_directory(self, partitions: Sequence[LocalReplica], volume: str | None = None) -> None:
        """Sync the logs of one directory at a time, so that a failure leaves the other logs alone.

        A busy log comes again after its wait, and does not delay the others.
        """
        states = self._directories.states
        while partitions:
            # A log may have changed its lane while it was being synced.
            while running := [
                sync for sync in self._in_flight.values() if not sync.logs.isdisjoint(partitions)
            ]:
                await running[0].has_ended.wait()
            path = parent_of(partitions[0].log.directory)
            here = [replica for replica in partitions if parent_of(replica.log.directory) == path]
            elsewhere = [replica for replica in partitions if parent_of(replica.log.directory) != path]
            waits: dict[LocalReplica, Busy] = {}
            if path in states.online:
                with states.tolerating():
                    await self._sync(here, waits, volume)
            for busy in waits.values():
                await until_ready(busy)
            partitions = [*waits, *elsewhere]

    async def _sync(
        self, partitions: Sequence[LocalReplica], waits: dict[LocalReplica, Busy], volume: str | None
    ) -> None:
        """Sync logs of one directory together. The busy logs are left out, and added to `waits`."""
        ends: dict[LocalReplica, int] = {}
        log_files: list[Syncable] = []
        for partition in filter(self._exists, partitions):
            answer = partition.log.files_to_sync()
            if isinstance(answer, Busy):
                waits[partition] = answer
            else:
                ends[partition] = partition.log.end_offset
                log_files += answer
        if not ends:
            return
        files = (
            self._directories.placement.take_unsynced_directories(replica.log for replica in ends) + log_files
        )
        path = parent_of(next(iter(ends)).log.directory)
        if volume is None:
            work = self._stalls.begin(path)
            syncing = in_disk_thread(partial(self._sync_timed, path, files, work), counts_progress=True)
            syncing.add_done_callback(lambda _: self._stalls.end(work))  # a write-back shows its own progress
        else:  # other programs decide its size, so it never counts as a stall
            syncing = in_disk_thread(partial(self._sync_volume, volume, files), counts_progress=True)
        self._in_flight[syncing] = _RunningSync(frozenset(ends), asyncio.Event())
        try:
            await self._await_sync(syncing)
            for writing, logs in tuple(self._failure_takers.items()):
                if any(replica.log.directory in logs for replica in ends):
                    await self._await_sync(writing)
        finally:
            self._in_flight.pop(syncing).has_ended.set()
        for fetcher in self._replicas.synced(ends, self._clock.monotonic()):
            self._on_synced(fetcher)

    def sync_seconds(self, path: str) -> float:
        """The time that the latest sync in a log directory took for each file."""
        return self._sync_seconds.get(path, 0.0)

    def _sync_timed(self, path: str, files: Sequence[Syncable], work: DiskWork) -> None:
        """Runs in a thread."""
        began = self._clock.monotonic()
        _sync_all(files, work)
        self._sync_seconds[path] = (self._clock.monotonic() - began) / len(files)

    def _sync_volume(self, path: str, files: Sequence[Syncable]) -> None:
        """Sync the files one by one only if the volume's sync has missed any. Runs in a thread."""
        covers = self._directories.sync_volume(path)
        if covers is None or not all(file.is_covered(covers) for file in files if isinstance(file, FileSync)):
            _sync_all(files, DiskWork())

    async def _await_sync(self, syncing: asyncio.Future[Any]) -> None:
        """Wait for a sync, even when cancelled.

        A stopping broker must learn of a failure, because a repeated sync would falsely succeed.
        """
        try:
            await shielded(syncing)
        except asyncio.CancelledError:
            await asyncio.wait((syncing,))
            if (failure := syncing.exception()) is not None:
                self._on_failure(failure)
            raise

    def _exists(self, partition: LocalReplica) -> bool:
        """Whether the replica still exists. After a deletion, another log may have its directory."""
        return self._replicas.by_key(partition.key) is partition


def _shares_of_round(logs: Sequence[LocalReplica]) -> Iterator[Sequence[LocalReplica]]:
    """The logs that a thread syncs in a row. No acknowledgement is to wait for the sync of another log."""
    awaited = [replica for replica in logs if replica.awaits_syncs]
    others = [replica for replica in logs if not replica.awaits_syncs]
    yield from batched(awaited, 1, strict=False)
    yield from batched(others, LOGS_PER_AWAITED_SYNC, strict=False)


def _sync_all(files: Iterable[Syncable], work: DiskWork) -> None:
    for file in files:
        if isinstance(file, FileSync):
            for _ in file.steps():
                work.progressed()
        else:
            file.sync()
        work.progressed()
