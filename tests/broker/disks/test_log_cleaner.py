"""The log cleaner on in-memory storage: choosing logs and aborting a cleaning."""

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch, headers, records
from kraft.process.clock import Clock, SystemClock
from kraft.server.broker.disks.log_cleaner import CleanerSettings, LogCleaner
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.offset_checkpoints import OffsetCheckpoints
from kraft.server.stepping.spread import spread
from logstore.checkpoints import CLEANED_OFFSETS, read_offsets
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from logstore.steps import BlockingCall, LogSteps, run
from metadata.delta import MetadataDelta
from metadata.image import ConfigsImage, MetadataImage
from replication.holds import NO_LIMIT
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.background import running
from tests.waiting import PATIENCE

ROOT = "data"
NOW_MS = 1_700_000_000_000
CONFIG = LogConfig(cleanup_policy="compact", segment_bytes=220, file_delete_delay_ms=0)
SETTINGS = CleanerSettings(True, 0.001, 1_000_000, 4096, 1e12)


class CountingClock:
    """A clock that advances 1 ms per read."""

    def __init__(self) -> None:
        self.now = 0.0

    def monotonic(self) -> float:
        self.now += 0.001
        return self.now

    def wall_ms(self) -> int:
        return NOW_MS


class Hosted:
    """A stub of a broker's partitions for the cleaner."""

    def __init__(self) -> None:
        self.partitions: dict[tuple[bytes, int], LocalReplica] = {}

    def __iter__(self) -> Iterator[LocalReplica]:
        return iter(tuple(self.partitions.values()))

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partitions.get(key)


class WatchedCheckpoints(OffsetCheckpoints):
    """Signals the offset checkpoint that ends each cleaning."""

    def cleaned_offset_steps(self, partitions: Iterable[LocalReplica]) -> LogSteps[None]:
        yield from super().cleaned_offset_steps(partitions)
        self.cleaned.set()


class Broker:
    """A broker's logs, and a cleaner for them."""

    def __init__(self, settings: CleanerSettings = SETTINGS, clock: Clock | None = None) -> None:
        self.storage = MemoryStorage(random.Random(1))
        self.storage.make_directory(ROOT)
        self.directories = LogDirectories(self.storage, [ROOT], CountingClock())
        self.checkpoints = WatchedCheckpoints(self.storage, self.directories.states, ())
        self.directories.checkpoints = self.checkpoints
        self.checkpoints.cleaned = asyncio.Event()
        self.hosted = Hosted()
        self.failures: list[BaseException] = []
        self.synced: Callable[[], None] = lambda: None
        self.settings = settings
        self.cleaner = LogCleaner(
            self.hosted,  # type: ignore[arg-type]
            self.directories,
            clock or CountingClock(),
            lambda: self.settings,
            self.sync,
            lambda replica: NO_LIMIT,
            self.failures.append,
        )

    async def sync(self, partitions: Iterable[LocalReplica]) -> None:
        for partition in partitions:
            for part in partition.log.files_to_sync():
                part.sync()
            partition.synced(partition.log.end_offset, 0.0)
        self.synced()

    def host(self, topic: str, count: int = 12, config: LogConfig = CONFIG) -> LocalReplica:
        """A partition with three alternating keys, all committed."""
        topic_id = UUID(int=len(self.hosted.partitions) + 1)
        log, _ = self.directories.open(topic, topic_id, 0, config)
        for number in range(count):
            batch = build_batch([(NOW_MS, b"k%d" % (number % 3), b"%d" % number)])
            log.append_as_leader(batch, 0, NOW_MS)
        outbox = PendingWork(lambda: None, self.directories.checkpoints.log_truncated)
        partition = LocalReplica(
            topic, (topic_id.bytes, 0), log, 1, ReplicationSettings(), outbox, high_watermark=count
        )
        self.hosted.partitions[partition.key] = partition
        return partition

    async def cleaned(self) -> None:
        """Wait for the next cleaning to end."""
        async with asyncio.timeout(PATIENCE):
            await self.checkpoints.cleaned.wait()
        self.checkpoints.cleaned.clear()


def offsets(log: Log) -> list[int]:
    found: list[int] = []
    offset = 0
    while offset < log.end_offset:
        part = log.read(offset, 10_000, up_to=log.end_offset)
        data = part.bytes()
        found += [record.offset for position, _ in headers(data) for record in records(data, position)]
        offset = part.next_offset
    return found


async def test_the_dirtiest_log_comes_first_and_what_is_clean_is_remembered() -> None:
    broker = Broker()
    some = broker.host("some")
    some.log.compaction.cleaned_to = 6
    all_of_it = broker.host("all")
    deleted = broker.host("deleted", config=replace(CONFIG, cleanup_policy="delete"))
    async with running(broker.cleaner.run()):
        await broker.cleaned()
        assert (all_of_it.log.compaction.cleaned_to, some.log.compaction.cleaned_to) == (9, 6)
        some.log.config = replace(CONFIG, min_cleanable_dirty_ratio=0.1)
        await broker.cleaned()
    assert some.log.compaction.cleaned_to == 9
    assert offsets(all_of_it.log) == [6, 7, 8, 9, 10, 11]
    assert offsets(deleted.log) == list(range(12))
    expected = {("all", 0): 9, ("some", 0): 9}
    assert read_offsets(broker.storage, ROOT, CLEANED_OFFSETS) == expected
    again = LogDirectories(broker.storage, [ROOT], CountingClock())
    log, _ = again.open("all", UUID(bytes=all_of_it.key[0]), 0, CONFIG)
    assert log.compaction.cleaned_to == 9
    assert again.open("all", UUID(int=99), 0, CONFIG)[0].compaction.cleaned_to == 0
    assert broker.failures == []


async def test_a_topic_that_is_deleted_meanwhile_leaves_nothing() -> None:
    broker = Broker()
    doomed = broker.host("doomed")
    other = broker.host("other", count=9)

    def delete() -> None:
        if broker.hosted.partitions.pop(doomed.key, None) is not None:
            broker.directories.delete(doomed.log)

    broker.synced = delete
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert other.log.compaction.cleaned_to == 6
    broker.directories.deleted.remove()
    assert [name for name in broker.storage.list(ROOT) if name.startswith("doomed")] == []
    assert broker.failures == []


@pytest.mark.parametrize("after", [1, 3, 9, 20])
async def test_a_topic_that_is_deleted_in_the_middle_is_given_up(after: int) -> None:
    broker = Broker()
    doomed = broker.host("doomed")
    await broker.sync([doomed])
    turns = 0

    def by_key(key: tuple[bytes, int]) -> LocalReplica | None:
        nonlocal turns
        turns += 1
        if turns == after + 1 and broker.hosted.partitions.pop(doomed.key, None) is not None:
            broker.directories.delete(doomed.log)
            broker.host("anew")
        return broker.hosted.partitions.get(key)

    broker.hosted.by_key = by_key  # type: ignore[method-assign]
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    broker.directories.deleted.remove()
    names = [name for name in broker.storage.list(f"{ROOT}/anew-0") if name.endswith((".cleaned", ".swap"))]
    assert (names, broker.failures) == ([], [])


async def test_a_follower_that_truncates_is_cleaned_another_time() -> None:
    broker = Broker()
    partition = broker.host("truncated")
    truncations = 0

    def truncate() -> None:
        nonlocal truncations
        truncations += 1
        if truncations == 1:
            asyncio.get_running_loop().call_soon(partition.log.truncate_to, 8)

    broker.synced = truncate
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert (partition.log.end_offset, partition.log.compaction.cleaned_to) == (8, 6)
    assert offsets(partition.log) == [3, 4, 5, 6, 7]
    assert broker.failures == []


async def test_a_log_whose_cleaning_makes_no_progress_blocks_no_other() -> None:
    broker = Broker()
    repaired = broker.host("repaired")
    other = broker.host("other", count=6)
    with repaired.log._content.cleaned_segment(0, 4096):  # as in a repair
        async with running(broker.cleaner.run()):
            await broker.cleaned()
    assert (repaired.log.compaction.cleaned_to, other.log.compaction.cleaned_to) == (0, 3)


async def test_a_log_with_a_damaged_batch_is_left_alone_and_others_are_cleaned() -> None:
    broker = Broker()
    damaged = broker.host("damaged")
    whole = broker.host("whole", count=6)
    damaged.log.config = replace(CONFIG, min_cleanable_dirty_ratio=0.1)
    broker.storage.flip_bit(f"{ROOT}/damaged-0/{0:020d}.log", 8 * 70)
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert (damaged.log.compaction.cleaned_to, whole.log.compaction.cleaned_to) == (0, 3)
    assert damaged.log.failed is None
    assert broker.failures == []


async def test_a_full_disk_is_survived_and_a_failing_one_reported() -> None:
    broker = Broker()
    partition = broker.host("t")
    await broker.sync([partition])
    broker.storage.capacity = broker.storage.used + 10
    tries = 0

    def again() -> None:
        nonlocal tries
        tries += 1
        if tries == 3:
            broker.storage.capacity = None

    broker.synced = again
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert (partition.log.compaction.cleaned_to, tries) == (9, 3)
    other = broker.host("u")
    await broker.sync([other])
    broker.storage.fail_syncs(path=".cleaned")
    async with asyncio.timeout(PATIENCE):
        await broker.cleaner.run()
    (failure,) = broker.failures
    assert ".cleaned" in str(failure)


async def test_others_have_their_turn_while_a_log_is_cleaned() -> None:
    broker = Broker()
    broker.host("large", count=300)
    turns = 0

    async def look() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.get_running_loop().run_in_executor(None, lambda: None)

    other = asyncio.create_task(look())
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    other.cancel()
    # The clock advances 1 ms per step, and a turn is 2 ms.
    assert turns > 100


async def test_the_cleaners_io_is_throttled() -> None:
    slow = Broker(replace(SETTINGS, bytes_per_second=50_000.0), SystemClock())
    slow.host("t", count=60)
    loop = asyncio.get_running_loop()
    began = loop.time()
    async with running(slow.cleaner.run()):
        await slow.cleaned()
    assert loop.time() - began > 0.1


async def test_the_cleaner_can_be_switched_off() -> None:
    broker = Broker(replace(SETTINGS, enabled=False))
    partition = broker.host("t")
    async with asyncio.timeout(PATIENCE):
        await broker.cleaner.run()
    assert offsets(partition.log) == list(range(12))


CRAWLING = replace(SETTINGS, bytes_per_second=1.0)


def once_cleaning(broker: Broker, change: Callable[[], object]) -> None:
    """Make a change right after the first cleaning has begun."""

    def begun() -> None:
        broker.synced = lambda: None
        asyncio.get_running_loop().call_soon(change)

    broker.synced = begun


async def test_a_raised_throttle_reaches_the_running_cleaning() -> None:
    broker = Broker(CRAWLING)
    partition = broker.host("t")
    once_cleaning(broker, lambda: setattr(broker, "settings", SETTINGS))
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert partition.log.compaction.cleaned_to == 9


async def test_a_raised_throttle_shortens_the_running_wait() -> None:
    rates = iter([1.0, 1e12])
    async with asyncio.timeout(PATIENCE):
        await spread([BlockingCall(lambda: None, 1_000_000)], SystemClock(), lambda: next(rates))
    assert list(rates) == []


async def test_a_throttled_cleaning_ends_when_its_topic_is_no_longer_compacted() -> None:
    broker = Broker(CRAWLING)
    partition = broker.host("t")
    other = broker.host("other", count=6)
    following = asyncio.Event()

    def change() -> None:
        partition.log.config = replace(CONFIG, cleanup_policy="delete")
        broker.synced = following.set

    once_cleaning(broker, change)
    async with asyncio.timeout(PATIENCE), running(broker.cleaner.run()):
        await following.wait()
    assert (offsets(partition.log), other.log.recovery_point) == (list(range(12)), 6)


async def test_a_raised_compaction_lag_protects_records_from_the_running_cleaning() -> None:
    broker = Broker()
    partition = broker.host("t")
    broker.host("other", count=6)
    lagging = replace(CONFIG, min_compaction_lag_ms=1000)
    once_cleaning(broker, lambda: setattr(partition.log, "config", lagging))
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert offsets(partition.log) == list(range(12))


async def test_a_running_cleaning_starts_again_with_a_new_key_memory() -> None:
    broker = Broker(replace(SETTINGS, memory=1, backoff=3600.0))
    partition = broker.host("t")
    once_cleaning(broker, lambda: setattr(broker, "settings", replace(SETTINGS, backoff=3600.0)))
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert partition.log.compaction.cleaned_to == 9


async def test_a_shortened_backoff_ends_the_running_pause() -> None:
    broker = Broker(replace(SETTINGS, backoff=3600.0))
    async with running(broker.cleaner.run()):
        await asyncio.sleep(0)  # the cleaner finds no log
        partition = broker.host("t")
        broker.settings = SETTINGS
        broker.cleaner.metadata_changed(MetadataDelta(MetadataImage(), MetadataImage(configs=ConfigsImage())))
        await broker.cleaned()
    assert partition.log.compaction.cleaned_to == 9


async def test_a_log_that_is_always_the_dirtiest_starves_no_other() -> None:
    broker = Broker()
    busy = broker.host("busy")
    quiet = broker.host("quiet")
    quiet.log.compaction.cleaned_to = 6
    quiet.log.config = replace(CONFIG, min_cleanable_dirty_ratio=0.1)

    def write() -> None:
        for _ in range(30):
            busy.log.append_as_leader(build_batch([(NOW_MS, b"k0", b"v")]), 0, NOW_MS)
        busy.high_watermark = busy.log.end_offset

    broker.synced = write
    async with running(broker.cleaner.run()):
        for _ in range(3):
            await broker.cleaned()
    assert quiet.log.compaction.cleaned_to == 9


async def test_an_uncleanable_log_is_cleaned_again_once_its_damage_is_deleted() -> None:
    broker = Broker()
    damaged = broker.host("damaged")
    broker.host("whole", count=6)
    broker.storage.flip_bit(f"{ROOT}/damaged-0/{0:020d}.log", 8 * 70)
    async with running(broker.cleaner.run()):
        await broker.cleaned()
        while damaged.log.integrity.needs_scrub:
            run(damaged.log.integrity.scrub(4096))
        damaged.log.request_start(3)
        damaged.log.apply_retention(NOW_MS, 12)
        await broker.cleaned()
    assert damaged.log.compaction.cleaned_to == 9


async def test_nothing_is_cleaned_while_the_clock_is_in_doubt(monkeypatch: pytest.MonkeyPatch) -> None:
    broker = Broker()
    log = broker.host("held").log
    broker.directories.expiry.limit_ms = NOW_MS
    rests = asyncio.Event()
    back_off = broker.cleaner._back_off
    monkeypatch.setattr(broker.cleaner, "_back_off", lambda: rests.set() or back_off())
    async with running(broker.cleaner.run()):
        await rests.wait()
        assert log.compaction.cleaned_to == 0
        broker.directories.expiry.limit_ms = None
        await broker.cleaned()
