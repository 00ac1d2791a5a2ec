"""The log scrubber: which brokers it asks for corrupt batches, and how often."""

import asyncio
import contextlib
import itertools
import math
import random
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks import log_scrubber
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_scrubber import MAX_RETRY_AFTER, RETRY_AFTER, LogScrubber, ScrubberSettings
from kraft.server.broker.disks.set_aside_copies import SetAsideCopies
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from logstore.recovery.repair import RepairAborted
from metadata.image import PartitionImage
from replication.fetches.fetch_messages import ReplicaHealth
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.background import running
from tests.waiting import until

NOW_MS = 1_700_000_000_000
KEY = (bytes(15) + b"\x01", 0)
US = 1
OTHER = 2
THIRD = 3


def without_strays() -> SetAsideCopies:
    storage = MemoryStorage(random.Random(0))
    storage.make_directory("/data")
    return SetAsideCopies(LogDirectories(storage, ["/data"], SystemClock()))


class Clock:
    """A clock that advances one second per read."""

    def __init__(self) -> None:
        self.now = 0.0

    def monotonic(self) -> float:
        self.now += 1.0
        return self.now

    def wall_ms(self) -> int:
        return NOW_MS


class Refusing:
    """A broker that rejects every request and records the request times."""

    is_down = False

    def __init__(self, clock: Clock, enough: int) -> None:
        self._clock = clock
        self._enough = enough
        self.asked: list[float] = []
        self.done = asyncio.Event()

    async def call(self, _method: str, _value: Any, *, timeout: float) -> Any:
        self.asked.append(self._clock.now)
        if len(self.asked) == self._enough:
            self.done.set()
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"not within {timeout} seconds, nor later")


class Topics(NamedTuple):
    """Metadata in which all partitions look the same."""

    each: PartitionImage

    def partition(self, _name: str, _index: int) -> PartitionImage:
        return self.each


class DamagedBroker:
    """The replicas and the metadata of a broker with one damaged log."""

    def __init__(self) -> None:
        storage = MemoryStorage(random.Random(1))
        log = Log.open(storage, "data/t-0", LogConfig(segment_bytes=300), now_ms=NOW_MS)
        for _ in range(4):
            log.append_as_leader(build_batch([(NOW_MS, None, b"x" * 40)]), 0, NOW_MS)
        storage.flip_bit(f"data/t-0/{0:020d}.log", 8 * 80)
        log.integrity.mark_all_unchecked()
        self.partition = LocalReplica(
            "t", KEY, log, US, ReplicationSettings(), PendingWork(lambda: None), high_watermark=4
        )
        replicas = (US, OTHER, THIRD)
        self.image = SimpleNamespace(topics=Topics(PartitionImage(replicas, replicas, US, 0, 0)))
        self.barred_winners = {}

    def __iter__(self) -> Iterator[LocalReplica]:
        return iter((self.partition,))

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partition if key == KEY else None

    def report_health(self, partition: LocalReplica, health: int, _now: float) -> None:
        partition.health = health

    def resume_unbarred(self, partition: LocalReplica) -> None:
        assert partition not in self.barred_winners


class RoundClock(Clock):
    """A clock that only the test advances. The number of reads depends on the speed of the disk threads."""

    def monotonic(self) -> float:
        return self.now


async def test_refused_repairs_back_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_scrubber, "POLL_INTERVAL", 0.0)
    clock = RoundClock()

    class OneSecondPerRound(DamagedBroker):
        def __iter__(self) -> Iterator[LocalReplica]:
            clock.now += not scrubber._repairing.locked()  # an attempt waits for disk threads
            return super().__iter__()

    peers = {OTHER: Refusing(clock, 8), THIRD: Refusing(clock, 8)}
    here: Any = OneSecondPerRound()
    peer_of: Any = peers.get
    failures: list[BaseException] = []
    settings = ScrubberSettings(interval=math.inf, bytes_per_second=math.inf)
    scrubber = LogScrubber(
        here, here, peer_of, clock, settings, lambda _: None, failures.append, without_strays()
    )
    async with asyncio.timeout(10), running(scrubber.run()):
        for peer in peers.values():
            await peer.done.wait()
    times = peers[OTHER].asked
    waits = [after - before for before, after in itertools.pairwise(times)]
    assert waits == sorted(waits)
    assert waits[0] >= RETRY_AFTER
    assert MAX_RETRY_AFTER <= waits[-1] < 2 * MAX_RETRY_AFTER
    assert not failures
    assert here.partition.health == ReplicaHealth.BEYOND_REPAIR


async def test_the_search_among_thousands_of_logs_takes_several_turns() -> None:
    visits = itertools.count()

    class Many(DamagedBroker):
        def __iter__(self) -> Iterator[LocalReplica]:
            while next(visits) < 5000:
                yield self.partition

    here: Any = Many()
    settings = ScrubberSettings(interval=math.inf, bytes_per_second=math.inf)
    scrubber = LogScrubber(
        here, here, lambda _: None, Clock(), settings, lambda _: None, lambda _: None, without_strays()
    )
    async with running(scrubber.run()):
        await asyncio.sleep(0)
        assert 0 < next(visits) <= 2000


class ManyLogs(DamagedBroker):
    """A broker with many logs of one batch, which counts the looks at them."""

    def __init__(self, count: int, *, are_inherited: bool) -> None:
        super().__init__()
        storage = MemoryStorage(random.Random(1))
        self.looks = 0
        self.logs: dict[tuple[bytes, int], LocalReplica] = {}
        for index in range(count):
            log = Log.open(storage, f"data/u-{index}", LogConfig(), now_ms=NOW_MS)
            log.append_as_leader(build_batch([(NOW_MS, None, b"x")]), 0, NOW_MS)
            if are_inherited:
                log.close()
                log = Log.open(storage, f"data/u-{index}", LogConfig(), now_ms=NOW_MS, clean=True)
            key = bytes(16), index
            self.logs[key] = LocalReplica("u", key, log, US, ReplicationSettings(), PendingWork(lambda: None))

    def __iter__(self) -> Iterator[LocalReplica]:
        return iter(self.logs.values())

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        self.looks += 1
        return self.logs.get(key)


@pytest.mark.parametrize("count", [10, 300])
async def test_a_survey_looks_only_at_the_logs_that_have_called(count: int) -> None:
    here = ManyLogs(count, are_inherited=False)
    clock = RoundClock()
    scrubber = scrubber_of(here, Refusing(clock, 1), clock)
    for replica in here:
        scrubber.replica_added(replica)

    async def looks() -> int:
        here.looks = 0
        await scrubber._survey()
        return here.looks

    assert [await looks() >= count for _ in range(2)] == [True, True], "the first batches age"
    assert await looks() == 0
    written = here.logs[bytes(16), 3]
    written.update(PartitionImage((US,), (US,), US, 0, 0), lambda _: 0, 0.0)
    written.append(build_batch([(NOW_MS, None, b"y")]), 1, 0.0, NOW_MS)
    for _ in range(2):
        written.tick(0.0)
    assert written.log.integrity.is_fresh(1)
    assert [await looks() > 0 for _ in range(3)] == [True, True, False]
    assert not written.log.integrity.is_fresh(1)


async def test_a_long_backlog_lets_the_start_and_doubted_logs_go_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(log_scrubber, "POLL_INTERVAL", 0.001)
    monkeypatch.setattr(log_scrubber, "BACKLOG_PAUSE", 0.0)
    count = log_scrubber.LONG_BACKLOG + 5
    clock = RoundClock()
    here = ManyLogs(count, are_inherited=True)

    async def unverified() -> int:
        return sum(each.log.integrity.needs_scrub for each in here)

    async with running(scrubber_of(here, Refusing(clock, 1), clock).run()):
        await asyncio.sleep(0)
        here.logs[bytes(16), count - 1].log.integrity.mark_all_unchecked()
        await until(unverified, lambda left: left < count)
        assert [each.index for each in here if not each.log.integrity.needs_scrub] == [count - 1]
        clock.now += log_scrubber.SETTLING_TIME
        await until(unverified, lambda left: left == 0)


class TwoLogs(DamagedBroker):
    """A broker with another log before the damaged log. Both are unverified."""

    def __init__(self) -> None:
        super().__init__()
        self.storage = MemoryStorage(random.Random(1))
        log = Log.open(self.storage, "data/u-0", LogConfig(segment_bytes=300), now_ms=NOW_MS)
        for _ in range(40):
            log.append_as_leader(build_batch([(NOW_MS, None, b"x" * 40)]), 0, NOW_MS)
        log.integrity.mark_all_unchecked()
        key = (bytes(16), 0)
        self.first = LocalReplica(
            "t", key, log, US, ReplicationSettings(), PendingWork(lambda: None), high_watermark=40
        )

    def __iter__(self) -> Iterator[LocalReplica]:
        return iter((self.first, self.partition))

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.first if key == self.first.key else super().by_key(key)


def scrubber_of(here: Any, peer: Refusing, clock: Clock, bytes_per_second: float = math.inf) -> LogScrubber:
    peer_of: Any = {OTHER: peer}.get
    settings = ScrubberSettings(interval=math.inf, bytes_per_second=bytes_per_second)
    return LogScrubber(here, here, peer_of, clock, settings, lambda _: None, lambda _: None, without_strays())


async def test_a_long_log_does_not_hold_up_the_verification_of_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(log_scrubber, "POLL_INTERVAL", 0.0)
    here = TwoLogs()
    clock = Clock()
    peer = Refusing(clock, 1)
    async with asyncio.timeout(10), running(scrubber_of(here, peer, clock).run()):
        await peer.done.wait()  # the damage of the second log was found
        assert here.first.log.integrity.needs_scrub


async def test_a_repair_does_not_wait_for_a_throttled_verification() -> None:
    here = TwoLogs()
    clock = Clock()
    peer = Refusing(clock, 1)
    async with asyncio.timeout(10), running(scrubber_of(here, peer, clock, 0.001).run()):
        await asyncio.sleep(0)  # the verification begins
        with pytest.raises(KafkaError):
            here.partition.log.read(0, 1, up_to=4)
        await peer.done.wait()
    assert here.first.log.integrity.needs_scrub


async def test_a_log_whose_repairs_are_slow_and_fail_starves_no_other() -> None:
    here = TwoLogs()
    clock = Clock()
    here.storage.flip_bit(f"data/u-0/{0:020d}.log", 8 * 80)
    asked: list[bytes] = []

    class Slow(Refusing):
        async def call(self, method: str, value: Any, *, timeout: float) -> Any:
            asked.append(value[0])
            clock.now += 2 * MAX_RETRY_AFTER
            with contextlib.suppress(KafkaError):
                await super().call(method, value, timeout=timeout)
            raise RepairAborted("the log has changed")

    for partition in here:
        with pytest.raises(KafkaError):
            partition.log.read(0, 1, up_to=4)
    peer = Slow(clock, 2)
    async with asyncio.timeout(10), running(scrubber_of(here, peer, clock).run()):
        await peer.done.wait()
    assert asked[:2] == [here.first.key[0], KEY[0]]


async def test_a_log_without_sources_recovers_from_failed_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_scrubber, "POLL_INTERVAL", 0.0)
    has_recovered = asyncio.Event()

    class Recovering(DamagedBroker):
        def report_health(self, partition: LocalReplica, health: int, now: float) -> None:
            super().report_health(partition, health, now)
            storage.fail_reads(0)
            if health == ReplicaHealth.INTACT:
                has_recovered.set()

    here: Any = Recovering()
    storage = here.partition.log._content.segments.files.storage
    storage.flip_bit(f"data/t-0/{0:020d}.log", 8 * 80)  # intact again
    storage.fail_reads(1000, path=".log")
    settings = ScrubberSettings(interval=math.inf, bytes_per_second=math.inf)
    scrubber = LogScrubber(
        here, here, lambda _: None, Clock(), settings, lambda _: None, pytest.fail, without_strays()
    )
    async with asyncio.timeout(10), running(scrubber.run()):
        await has_recovered.wait()
    assert not here.partition.log.integrity.damaged
