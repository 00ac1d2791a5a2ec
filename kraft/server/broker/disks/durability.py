"""Decides when logs are synced, checkpointed and retained.

Records are appended to the page cache, which survives a crash of the process. `log_syncs` flushes the records
to disk.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Protocol

import msgspec

from kafkawire.aliases import TopicIdPartition
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.disks.deleted_logs import Deleted
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_syncs import LogSyncs, SyncLane, lane_of
from kraft.server.broker.disks.sync_queue import SyncQueue
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.budgets import LOGS_PER_INTERVAL, LOGS_PER_STEP
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.stepping.loading import when_at_hand
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.pace import in_turns
from kraft.server.stepping.spread import spread
from logstore.busy import Busy
from logstore.disk.storage import StorageError
from logstore.segments.deletion import ExpiredFile
from logstore.segments.loads import Load
from logstore.timers import FIRST_EXPIRY_CHECK
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.replicas import Replicas
from replication.restore_grace import has_grace

REMOVE_EVERY = 5.0
"""Seconds between checks for deleted segments whose `file.delete.delay.ms` has expired."""
FREEING_PAUSES = (0.5, 10.0)
"""The shortest and the longest pause between two rounds of deletion on a nearly full disk, in seconds."""
FREEING_SHARE = 0.05
"""The share of time that those rounds may take."""
SEGMENTS_AT_ONCE = 8
"""Segments that retention deletes in one step. Each takes 0.6 ms, or more on a busy disk."""


class DurabilitySettings(msgspec.Struct, frozen=True):
    """Seconds between two checkpoints of each kind, retention checks, file removals and producer expiries."""

    high_watermarks: float
    recovery_points: float
    retention: float
    removal: float = REMOVE_EVERY
    producers: float = 600.0


class UnfinishedTasks(Protocol):
    """The progress of the share groups, as it was before a round of retention."""

    def finished_end(self, partition: LocalReplica) -> int:
        """The offset below which each share group has finished all records; 0 if that is unknown."""

    def note_deletion(self, partition: LocalReplica, offsets: range) -> None:
        """Report the unfinished tasks among the offsets that retention has deleted."""


class SparedRecords(msgspec.Struct, frozen=True):
    """The offsets from which retention spares each log, because dead letters wait."""

    offsets: Mapping[TopicIdPartition, int]
    is_complete: bool = True
    """False if other logs may have such records too. Retention then waits, except on a nearly full disk."""
    tasks: UnfinishedTasks | None = None


class Durability(Part):
    """Runs a broker's background syncs, checkpoints and deletions."""

    runs_from = Stage.STARTED

    def __init__(
        self,
        replicas: Replicas,
        directories: LogDirectories,
        clock: Clock,
        syncs: LogSyncs,
        settings: DurabilitySettings,
        find_spared: Callable[[], Awaitable[SparedRecords]],
        retain_tiered: Callable[[SparedRecords], Awaitable[None]],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._replicas = replicas
        self._directories = directories
        self._clock = clock
        self._settings = settings
        self._on_failure = on_failure
        self.syncs = syncs
        lanes = [SyncLane(path, is_awaited) for path in directories.paths for is_awaited in (True, False)]
        self._queues = {
            lane: SyncQueue(
                partial(syncs.sync_in_lane, lane),
                width=lane.width,
                logs_per_sync=lane.logs_per_sync,
                sync_seconds=partial(syncs.sync_seconds, lane.path),
            )
            for lane in lanes
        }
        self._space_changed = asyncio.Event()
        self._checkpointing = asyncio.Lock()
        self._events = Events("log")
        self._find_spared = find_spared
        """Asked before each round of retention."""
        self._retain_tiered = retain_tiered
        """The tiered topics' share of each round of retention."""

    @property
    def _outbox(self) -> PendingWork[LocalReplica]:
        return self._replicas.outbox

    def wake(self) -> None:
        """Check for logs that need a sync."""
        unsynced = self._outbox.unsynced
        for partition in unsynced:
            self._queues[lane_of(partition)].add(partition)
        unsynced.clear()

    async def run(self) -> None:
        """Run until cancelled, or until a disk fails that the broker cannot do without."""
        try:
            async with asyncio.TaskGroup() as group:
                for queue in self._queues.values():
                    group.create_task(queue.run())
                group.create_task(self._often(self._settings.high_watermarks, self._checkpoint_watermarks))
                group.create_task(self._every(self._settings.recovery_points, self._sync_written_logs))
                group.create_task(self._expiring(self._settings.retention, self._retain))
                group.create_task(self._often(self._settings.removal, self._remove_expired_files))
                group.create_task(self._expiring(self._settings.producers, self._expire_producers))
                group.create_task(self._free_space())
        except* StorageError as failures:
            self._on_failure(_first_of(failures))

    async def sync_for_stop(self) -> None:
        """See `LogSyncs`."""
        await self.syncs.sync_for_stop()

    def _exists(self, partition: LocalReplica) -> bool:
        """Whether the replica still exists. After a deletion, another log may have its directory."""
        return self._replicas.by_key(partition.key) is partition

    async def _every(self, interval: float, work: Callable[[], Awaitable[None]]) -> None:
        while True:
            await asyncio.sleep(interval)
            with self._directories.states.tolerating():
                await work()

    async def _expiring(self, interval: float, work: Callable[[], Awaitable[None]]) -> None:
        """Like `_every`, for an expiry. A broker that starts with logs also checks soon after its start.

        Otherwise a broker that restarts more often than `interval` would never expire anything.
        """
        if self._directories.log_count and interval > FIRST_EXPIRY_CHECK:
            await asyncio.sleep(FIRST_EXPIRY_CHECK)
            while self._replicas.has_unopened_logs:  # noqa: ASYNC110 - the check would miss these logs
                await asyncio.sleep(FIRST_EXPIRY_CHECK)
            with self._directories.states.tolerating():
                await work()
        await self._every(interval, work)

    async def _often(self, interval: float, work: Callable[[], Awaitable[None]]) -> None:
        """Like `_every`, for a round over all logs whose cost must not grow with their number."""
        while True:
            await asyncio.sleep(interval * max(1.0, self._directories.log_count / LOGS_PER_INTERVAL))
            with self._directories.states.tolerating():
                await work()

    async def _checkpoint_watermarks(self) -> None:
        await spread(self._directories.checkpoints.high_watermark_steps(self._replicas), self._clock)

    async def _sync_written_logs(self) -> None:
        """Sync all written logs, so that a recovery takes only the last round's bytes for a torn write."""
        written = [
            partition
            async for partition in in_turns(self._replicas, self._clock)
            if self._exists(partition) and partition.log.prepare_periodic_sync()
        ]
        for partition in written:
            if (busy := partition.log.busy()) is not None:  # the entries are being written
                await until_ready(busy)
        await self.syncs.sync_many(written)
        await self.write_checkpoints()

    async def write_checkpoints(self) -> None:
        """Checkpoint the recovery points and the log start offsets. Raises StorageError."""
        async with self._checkpointing:
            await spread(self._directories.checkpoints.recovery_point_steps(self._replicas), self._clock)

    async def _expire_producers(self) -> None:
        now_ms = self._directories.expiry.now_ms()
        async for partition in in_turns(self._replicas, self._clock):
            partition.log.expire_producers(now_ms)

    def disk_space_changed(self) -> None:
        """Look again whether a disk is nearly full."""
        self._space_changed.set()

    async def _free_space(self) -> None:
        """While a disk is nearly full, apply retention and remove deleted files without waiting."""
        reserve = self._directories.reserve
        changed = self._space_changed
        states = self._directories.states
        (shortest, longest) = FREEING_PAUSES
        while True:
            while not any(
                volume.is_tight and volume.path not in states.offline for volume in reserve.volumes.values()
            ):
                changed.clear()
                await changed.wait()
            began = self._clock.monotonic()
            with states.tolerating():
                await self._retain()
                await self._remove_expired_files()
            await asyncio.sleep(
                min(max((self._clock.monotonic() - began) / FREEING_SHARE, shortest), longest)
            )

    def _is_urgent(self, partition: LocalReplica) -> bool:
        return self._directories.reserve.volume_of(partition.log.directory).is_tight

    def _deletable_end(self, partition: LocalReplica, spared: SparedRecords) -> int:
        end = partition.deletable_end()
        if not spared.is_complete and not self._is_urgent(partition):
            return min(end, partition.log.start_offset)
        return min(end, spared.offsets.get(partition.key, end))

    def _delete_some(self, partition: LocalReplica, spared: SparedRecords, now_ms: int) -> int | Busy:
        """Delete the segments of one step, and return their number."""
        log = partition.log
        tasks = spared.tasks
        start = log.requested_start
        count = log.apply_retention(
            now_ms,
            self._deletable_end(partition, spared),
            at_most=SEGMENTS_AT_ONCE,
            urgently=self._is_urgent(partition),
            finished_end=0 if tasks is None else tasks.finished_end(partition),
            by_age=self._is_urgent(partition) or not has_grace(self._replicas.image, partition, now_ms),
        )
        if start < log.requested_start and tasks is not None:
            tasks.note_deletion(partition, range(start, log.requested_start))
        return count

    def _delete_at_hand(
        self, partition: LocalReplica, spared: SparedRecords, now_ms: int
    ) -> int | Busy | Load:
        """Retention confirms a segment's age from a batch, which is seldom cached."""
        delete = partial(self._delete_some, partition, spared, now_ms)
        return partition.log.loads.attempt("retention", delete) if self._exists(partition) else 0

    async def _retain(self) -> None:
        spared = await self._find_spared()
        now_ms = self._directories.expiry.now_ms()
        async for partition in in_turns(self._replicas, self._clock):
            if not self._exists(partition):
                continue
            partition.log.producers.forget_replicated(partition.high_watermark)
            delete = partial(self._delete_at_hand, partition, spared, now_ms)
            deleted = await remove_segments(partition, delete)
            if deleted and partition.settings.has_bucket:
                partition.notify_watchers()  # a follower cannot expire what the next catalog lacks
            if deleted:
                self._events.info(
                    "log.retained",
                    topic=partition.topic,
                    partition=partition.index,
                    segments=deleted,
                    start=partition.log.start_offset,
                )
        await self._remove_logs(self._directories.deleted.take())
        await self._retain_tiered(spared)

    async def _remove_logs(self, gone: list[Deleted]) -> None:
        await self.syncs.until_synced()  # an earlier sync may still use the files
        await in_disk_thread(partial(self._directories.deleted.remove, gone))

    async def _remove_expired_files(self) -> None:
        """Remove the files of deleted segments and logs, in a thread: freeing a large file is slow."""
        now_ms = self._clock.wall_ms()
        expired: list[ExpiredFile] = []
        for number, partition in enumerate(self._replicas, 1):
            expired += partition.log.take_expired_files(now_ms, urgently=self._is_urgent(partition))
            if number % LOGS_PER_STEP == 0:
                await asyncio.sleep(0)
        if expired:
            await self.syncs.until_synced()
            await in_disk_thread(partial(_remove_all, expired))
        if gone := self._directories.deleted.take(self._clock.monotonic()):
            await self._remove_logs(gone)


async def remove_segments(replica: LocalReplica, remove_some: Callable[[], int | Busy | Load]) -> int:
    """Call `remove_some` until it removes no segment, and return the sum. Raises StorageError.

    Segments that are written meanwhile wait for the next round, or other logs might wait for ever.
    """
    removed = 0
    present = replica.log.segment_count
    while removed < present:
        count: int = await when_at_hand(remove_some)
        if not count:
            break
        removed += count
        await asyncio.sleep(0)
    return removed


def _first_of(failure: BaseException) -> BaseException:
    """The first exception of nested groups."""
    while isinstance(failure, BaseExceptionGroup):
        failure = failure.exceptions[0]
    return failure


def _remove_all(files: Iterable[ExpiredFile]) -> None:
    for file in files:
        file.remove()
