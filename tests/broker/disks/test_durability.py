"""Background syncs and retention while replicas are added and removed."""

import asyncio
import contextlib
import logging
import random
import threading
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice, pairwise
from typing import Any
from uuid import UUID

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.deleted_logs import Deleted, DeletedLogs
from kraft.server.broker.disks.dirty_ranges import DirtyRange
from kraft.server.broker.disks.durability import (
    SEGMENTS_AT_ONCE,
    Durability,
    DurabilitySettings,
    SparedRecords,
)
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_syncs import LOGS_PER_SYNC, LogSyncs
from kraft.server.broker.disks.stalls import StallDetector
from logstore.checkpoints import RECOVERY_POINTS, read_offsets
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.steps import run
from metadata.image import EMPTY_IMAGE
from replication.fetches.fetcher import ReplicaFetcher
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.waiting import until

ROOT = "data"
CONFIG = LogConfig(segment_bytes=220, retention_ms=0, file_delete_delay_ms=0)
NEVER = 1_000.0
STALL = 3.0
TIMEOUT = 10.0


class Hosted:
    """A broker's partitions.

    Partitions in `leaving` vanish just before they are visited, like a topic deleted between two passes.
    """

    def __init__(self, directories: LogDirectories) -> None:
        self.partitions: dict[tuple[bytes, int], LocalReplica] = {}
        self.leaving: list[LocalReplica] = []
        self.image = EMPTY_IMAGE
        self.has_unopened_logs = False
        self._directories = directories

    def __iter__(self) -> Iterator[LocalReplica]:
        for partition in tuple(self.partitions.values()):
            if partition in self.leaving:
                self.leave(partition)
            yield partition

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partitions.get(key)

    def leave(self, partition: LocalReplica) -> None:
        del self.partitions[partition.key]
        self._directories.delete(partition.log)

    def synced(self, ends: dict[LocalReplica, int], now: float) -> list[ReplicaFetcher]:
        for partition, end in ends.items():
            if self.by_key(partition.key) is partition:
                partition.synced(end, now)
        return []


class Notified:
    """A `Watcher` that lists its notices."""

    def __init__(self) -> None:
        self.partitions: list[LocalReplica] = []

    def notify(self, partition: LocalReplica) -> None:
        self.partitions.append(partition)


class PausedRemovals(DeletedLogs):
    """Blocks the removal of deleted logs until released."""

    def remove(self, deleted: Iterable[Deleted] | None = None) -> None:
        self.loop.call_soon_threadsafe(self.removing.set)
        assert self.may_remove.wait(TIMEOUT)
        super().remove(deleted)


class SlowStorage(MemoryStorage):
    """Blocks syncs under `slow` until released, and signals when a sync is waiting."""

    def __init__(self, asked: Callable[[], object], slow: str = ROOT) -> None:
        super().__init__(random.Random(1))
        self.may_sync = threading.Event()
        self._asked = asked
        self._slow = slow

    def sync(self, path: str, inode: Any) -> None:
        if path.startswith(self._slow):
            if not self.may_sync.is_set():
                self._asked()
            assert self.may_sync.wait(TIMEOUT)
        super().sync(path, inode)


class WatchedStorage(MemoryStorage):
    """Signals when a deleted segment's file is removed."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(random.Random(1))
        self.removed = asyncio.Event()
        self._loop = loop

    def remove(self, path: str) -> None:
        existed = self.exists(path)  # a rename removes its target first
        super().remove(path)
        if existed and path.endswith(".deleted"):
            self._loop.call_soon_threadsafe(self.removed.set)


class Broker:
    """A broker's logs with their sync and retention tasks."""

    def __init__(
        self,
        storage: MemoryStorage | None = None,
        removal: float = NEVER,
        checkpoints: float = NEVER,
        retention: float = 0.0,
    ) -> None:
        self.storage = storage or MemoryStorage(random.Random(1))
        self.storage.make_directory(ROOT)
        self.directories = LogDirectories(self.storage, [ROOT], SystemClock())
        self.deleted = PausedRemovals(self.storage, SystemClock())
        self.directories.deleted = self.deleted
        self.deleted.loop = asyncio.get_running_loop()
        self.deleted.removing = asyncio.Event()
        self.deleted.may_remove = threading.Event()
        self.hosted = Hosted(self.directories)
        self.failures: list[BaseException] = []
        self.stalls = StallDetector(STALL, NEVER, lambda *_: None, lambda: 0.0)
        self.spared = SparedRecords({})
        self.durability = Durability(
            self.hosted,  # type: ignore[arg-type]
            self.directories,
            SystemClock(),
            LogSyncs(self.hosted, self.directories, SystemClock(), self.stalls, lambda _: None, self.failed),  # type: ignore[arg-type]
            DurabilitySettings(NEVER, checkpoints, retention, removal),
            self.find_spared,
            self.retain_tiered,
            self.failed,
        )

    async def find_spared(self) -> SparedRecords:
        return self.spared

    async def retain_tiered(self, spared: SparedRecords) -> None:
        """This broker has no bucket."""

    def failed(self, failure: BaseException) -> None:
        self.failures.append(failure)
        self.deleted.removing.set()

    def host(self, topic: str, number: int, *, awaited: bool = False) -> LocalReplica:
        """Add a partition whose records are all past retention. Its acknowledgements may wait for syncs."""
        topic_id = UUID(int=number)
        log, _ = self.directories.open(topic, topic_id, 0, CONFIG)
        for _ in range(9):
            log.append_as_leader(build_batch([(1_000, None, b"x" * 60)]), 0, 1_000)
        outbox = PendingWork(lambda: None, self.directories.checkpoints.log_truncated)
        settings = ReplicationSettings(sync_before_acknowledging=awaited)
        partition = LocalReplica(topic, (topic_id.bytes, 0), log, 1, settings, outbox, high_watermark=9)
        self.hosted.partitions[partition.key] = partition
        return partition


@contextlib.asynccontextmanager
async def running(broker: Broker) -> AsyncIterator[None]:
    task = asyncio.create_task(broker.durability.run())
    try:
        async with asyncio.timeout(TIMEOUT):
            yield
    finally:
        broker.deleted.may_remove.set()
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


async def test_retention_leaves_a_log_alone_that_was_deleted_meanwhile() -> None:
    broker = Broker()
    here = broker.host("here", 1)
    gone = broker.host("gone", 2)
    broker.hosted.leaving.append(gone)
    async with running(broker):
        await broker.deleted.removing.wait()
    assert broker.failures == []
    assert (here.log.start_offset, gone.log.start_offset) == (9, 0)


async def test_many_segments_are_deleted_a_few_at_a_time() -> None:
    broker = Broker()
    log = broker.host("here", 1).log
    for _ in range(100):
        log.append_as_leader(build_batch([(1_000, None, b"x" * 60)]), 0, 1_000)
    (partition,) = broker.hosted.partitions.values()
    partition.high_watermark = log.end_offset
    counts = [log.segment_count]
    async with running(broker):
        while log.start_offset < log.end_offset:
            await asyncio.sleep(0)
            counts.append(log.segment_count)
    assert counts[0] > 3 * SEGMENTS_AT_ONCE
    assert max(before - after for before, after in pairwise(counts)) <= SEGMENTS_AT_ONCE
    assert broker.failures == []


async def test_deleted_segments_do_not_wait_for_the_next_retention_check() -> None:
    """Other work that delays retention, such as removing a deleted topic, does not delay the segments."""
    storage = WatchedStorage(asyncio.get_running_loop())
    broker = Broker(storage, removal=0.001)
    here = broker.host("here", 1)
    async with running(broker):
        await storage.removed.wait()
        assert (here.log.start_offset, broker.deleted.may_remove.is_set()) == (9, False)
    assert broker.failures == []


async def test_a_log_that_was_removed_while_its_sync_waited_is_not_synced() -> None:
    broker = Broker()
    here = broker.host("here", 1)
    gone = broker.host("gone", 2)
    async with running(broker):
        await broker.deleted.removing.wait()
        syncing = asyncio.create_task(broker.durability.syncs.sync([here, gone]))
        await asyncio.wait({syncing}, timeout=0)
        broker.hosted.leave(gone)
        broker.deleted.may_remove.set()
        await syncing
    assert here.log.recovery_point == here.log.end_offset
    assert not broker.storage.exists(f"{ROOT}/gone-0")


async def test_a_sync_that_fails_while_the_broker_stops_is_a_failure_all_the_same() -> None:
    """A second sync would succeed, and the logs would be closed as if fully durable."""
    loop = asyncio.get_running_loop()
    asked = asyncio.Event()
    storage = SlowStorage(lambda: loop.call_soon_threadsafe(asked.set))
    broker = Broker(storage)
    storage.may_sync.set()
    partition = broker.host("here", 1)
    storage.may_sync.clear()
    storage.fail_syncs()
    async with asyncio.timeout(TIMEOUT):
        syncing = asyncio.create_task(broker.durability.syncs.sync([partition]))
        await asked.wait()
        syncing.cancel()
        await asyncio.wait({syncing}, timeout=0)
        assert not syncing.done()
        storage.may_sync.set()
        await asyncio.wait({syncing})
    assert syncing.cancelled()
    assert [type(failure) for failure in broker.failures] == [StorageError]
    assert partition.log.recovery_point == 0


async def test_a_log_whose_acknowledgements_wait_does_not_queue_behind_others() -> None:
    loop = asyncio.get_running_loop()
    asked = asyncio.Event()
    storage = SlowStorage(lambda: loop.call_soon_threadsafe(asked.set), f"{ROOT}/idle")
    broker = Broker(storage)
    others = [broker.host(f"idle{number}", number) for number in range(2 * LOGS_PER_SYNC)]
    awaited = broker.host("awaited", 1000, awaited=True)
    async with asyncio.timeout(TIMEOUT):
        syncing = asyncio.create_task(broker.durability.syncs.sync(others))
        await asked.wait()
        await broker.durability.syncs.sync([awaited])
        assert awaited.log.recovery_point == awaited.log.end_offset
        assert all(each.log.recovery_point == 0 for each in others)
        storage.may_sync.set()
        await syncing
    assert all(each.log.recovery_point == each.log.end_offset for each in others)


async def test_a_log_is_synced_by_one_thread_at_a_time() -> None:
    """This also holds if acknowledgements start to require syncs during a running sync."""
    loop = asyncio.get_running_loop()
    asked = asyncio.Event()
    storage = SlowStorage(lambda: loop.call_soon_threadsafe(asked.set))
    broker = Broker(storage)
    partition = broker.host("t", 1)
    async with asyncio.timeout(TIMEOUT):
        first = asyncio.create_task(broker.durability.syncs.sync([partition]))
        await asked.wait()
        partition.configure(ReplicationSettings(sync_before_acknowledging=True))
        second = asyncio.create_task(broker.durability.syncs.sync([partition]))
        await asyncio.wait({second}, timeout=0)
        assert len(partition.log._content.durability._syncs) == 1
        storage.may_sync.set()
        await asyncio.gather(first, second)
    assert partition.log.recovery_point == partition.log.end_offset


async def test_syncs_do_not_wait_for_the_threads_that_resolve_names() -> None:
    loop = asyncio.get_running_loop()
    broker = Broker()
    resolved = threading.Event()
    partition = broker.host("here", 1, awaited=True)
    loop.set_default_executor(ThreadPoolExecutor(1))
    lookup = loop.run_in_executor(None, resolved.wait, TIMEOUT)
    await broker.durability.syncs.sync([partition])
    resolved.set()
    assert await lookup, "the lookup timed out before the sync ran"
    assert partition.log.recovery_point == 9


async def test_the_loop_goes_on_while_a_checkpoint_is_synced() -> None:
    loop = asyncio.get_running_loop()
    asked = asyncio.Event()
    storage = SlowStorage(lambda: loop.call_soon_threadsafe(asked.set), f"{ROOT}/{RECOVERY_POINTS}")
    broker = Broker(storage, checkpoints=0.001, retention=NEVER)
    broker.host("here", 1)
    async with running(broker):
        await asked.wait()
        storage.may_sync.set()
    assert broker.failures == []


@pytest.mark.parametrize("steps_before", range(4))
async def test_a_truncation_overrides_a_checkpoint_in_progress(steps_before: int) -> None:
    broker = Broker()
    partition = broker.host("here", 1)
    await broker.durability.syncs.sync([partition])
    steps = broker.directories.checkpoints.recovery_point_steps([partition])
    for step in islice(steps, steps_before):
        step()
    partition.log.truncate_to(4)
    broker.directories.checkpoints.log_truncated(partition)
    run(steps)
    assert read_offsets(broker.storage, ROOT, RECOVERY_POINTS) == {("here", 0): 4}


@pytest.mark.parametrize("change", ["truncated", "recreated"])
async def test_a_checkpoint_that_is_collected_in_steps_vouches_for_no_later_records(change: str) -> None:
    broker = Broker()
    partition = broker.host("here", 1)
    await broker.durability.syncs.sync([partition])
    steps = broker.directories.checkpoints.recovery_point_steps([partition] * 3000)
    assert next(steps) is None
    if change == "truncated":
        partition.log.truncate_to(4)
        broker.directories.checkpoints.log_truncated(partition)
    else:
        broker.hosted.leave(partition)
        partition = broker.host("here", 2)
    run(steps)
    written = read_offsets(broker.storage, ROOT, RECOVERY_POINTS) or {}
    assert written.get(("here", 0), 0) <= partition.log.recovery_point < 9


async def test_a_deleted_topic_does_not_wait_for_the_next_retention_check() -> None:
    broker = Broker(removal=0.001, retention=NEVER)
    broker.hosted.leave(broker.host("gone", 1))
    async with running(broker):
        await broker.deleted.removing.wait()


async def test_many_syncs_that_take_long_together_are_no_stall() -> None:
    class OneSecondEach(MemoryStorage):
        now = 0.0

        def sync(self, path: str, inode: Any) -> None:
            self.now += 1
            broker.stalls.tick(self.now)
            super().sync(path, inode)

    storage = OneSecondEach(random.Random(1))
    broker = Broker(storage)
    await broker.durability.syncs.sync([broker.host("here", 1)])
    assert storage.now > 2 * STALL
    assert not broker.stalls.in_cooldown(storage.now)


async def test_a_log_that_grows_as_fast_as_retention_deletes_starves_no_other() -> None:
    broker = Broker()
    busy = broker.host("busy", 1)
    quiet = broker.host("quiet", 2)
    async with running(broker):
        for _ in range(50):
            busy.log.append_as_leader(build_batch([(1_000, None, b"x" * 60)]), 0, 1_000)
            busy.high_watermark = busy.log.end_offset
            await asyncio.sleep(0)
        assert quiet.log.start_offset == 9


@pytest.mark.parametrize(("is_complete", "start"), [(True, 9), (False, 0)])
async def test_retention_spares_the_records_of_dead_letters(is_complete: bool, start: int) -> None:
    broker = Broker()
    queue = broker.host("queue", 1)
    other = broker.host("other", 2)
    broker.hosted.leave(broker.host("gone", 3))
    broker.spared = SparedRecords({queue.key: 0}, is_complete)
    async with running(broker):
        await broker.deleted.removing.wait()
    assert (queue.log.start_offset, other.log.start_offset, broker.failures) == (0, start, [])


async def test_a_sync_does_not_count_if_a_write_back_has_taken_its_error() -> None:
    is_synced = threading.Event()

    class Storage(MemoryStorage):
        def sync(self, path: str, inode: Any) -> None:
            super().sync(path, inode)
            is_synced.set()

        def write_back(self, file: Any, *_: int, **__: bool) -> None:
            is_synced.wait()
            raise StorageError(file.path, "Input/output error")

    broker = Broker(Storage(random.Random(1)))
    partition = broker.host("here", 1)
    syncs = broker.durability.syncs
    is_synced.clear()
    writing = asyncio.create_task(
        syncs.write_back([DirtyRange(partition.log.read(8, 1, up_to=9).file, 0, 1)])
    )
    await asyncio.sleep(0)
    with pytest.raises(StorageError):
        await syncs.sync([partition])
    assert (await writing, len(broker.failures), partition.log.recovery_point) == (None, 1, 0)


async def test_a_sync_that_awaits_a_slow_write_back_does_not_count_as_hanging() -> None:
    goes_on = threading.Event()

    class Storage(MemoryStorage):
        def write_back(self, *_: Any, **__: bool) -> None:
            goes_on.wait()

    broker = Broker(Storage(random.Random(1)))
    partition = broker.host("here", 1)
    syncs = broker.durability.syncs
    ranges = [DirtyRange(partition.log.read(8, 1, up_to=9).file, 0, 1)]
    both = asyncio.gather(syncs.write_back(ranges), syncs.sync([partition]))
    try:
        await asyncio.sleep(0)
        await syncs.until_synced()
        assert (len(syncs._stalls._in_flight), partition.log.recovery_point) == (1, 0)
    finally:
        goes_on.set()
        await both


async def test_a_sync_in_another_lane_sleeps_while_the_earlier_sync_awaits_a_write_back() -> None:
    goes_on = threading.Event()

    class Storage(MemoryStorage):
        def write_back(self, *_: Any, **__: bool) -> None:
            goes_on.wait()

    broker = Broker(Storage(random.Random(1)))
    partition = broker.host("here", 1)
    syncs = broker.durability.syncs
    ranges = [DirtyRange(partition.log.read(8, 1, up_to=9).file, 0, 1)]
    both = asyncio.gather(syncs.write_back(ranges), syncs.sync([partition]))
    try:
        await asyncio.sleep(0)
        await syncs.until_synced()
        partition.configure(ReplicationSettings(sync_before_acknowledging=True))
        later = asyncio.create_task(syncs.sync([partition]))
        await asyncio.sleep(0)
        awaited = later._fut_waiter
        for _ in range(10):
            await asyncio.sleep(0)
        assert not awaited.done()
    finally:
        goes_on.set()
        await both
    await later


async def test_a_restarted_broker_does_not_wait_a_whole_interval_for_retention(monkeypatch) -> None:
    monkeypatch.setattr("kraft.server.broker.disks.durability.FIRST_EXPIRY_CHECK", 0.0)
    broker = Broker(retention=NEVER)
    here = broker.host("here", 1)
    async with running(broker):
        await until(lambda: here.log.start_offset, lambda start: start == 9)


async def test_retention_is_logged_and_tells_the_followers_of_a_partition_with_a_bucket(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO)
    broker = Broker()
    plain = broker.host("plain", 1)
    backed_up = broker.host("backed-up", 2)
    backed_up.configure(ReplicationSettings(has_bucket=True))
    watcher = Notified()
    plain.watchers[watcher] = None
    backed_up.watchers[watcher] = None
    async with running(broker):
        await broker.deleted.removing.wait()
    assert watcher.partitions == [backed_up]
    assert caplog.messages.count("log.retained") == 2
