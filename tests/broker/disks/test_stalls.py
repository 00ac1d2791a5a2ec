"""Only a single hanging disk operation counts as a stall; other delays do not."""

import asyncio
import threading
import time
from collections.abc import Iterator
from queue import SimpleQueue

import pytest

from kraft.process.clock import SystemClock
from kraft.server.broker.disks.stalls import DiskWork, StallDetector
from kraft.server.broker.disks.watched_loads import WatchedLoads
from kraft.server.stepping.disk_threads import running_jobs
from kraft.server.stepping.loading import start_load
from kraft.server.stepping.spread import spread
from logstore.segments.loads import DiskLoad, Loads
from logstore.steps import BlockingCall, BlockingRead
from tests.waiting import until

THRESHOLD = 3.0
COOLDOWN = 10.0
TICK = 0.1


class Watched:
    """A detector, its reported stalls, and the event loop's CPU seconds."""

    def __init__(self) -> None:
        self.now = 100.0
        self.computed = 0.0
        self.stalls: list[float] = []
        self.detector = StallDetector(THRESHOLD, COOLDOWN, self.note, lambda: self.computed)
        self.detector.tick(self.now)

    def note(self, seconds: float, directory: str) -> None:
        self.stalls.append(seconds)

    @property
    def in_cooldown(self) -> bool:
        return self.detector.in_cooldown(self.now)

    def ticks(self, seconds: float) -> Iterator[None]:
        """Advance time, checking for stalls at each tick."""
        for _ in range(round(seconds / TICK)):
            self.now += TICK
            self.detector.tick(self.now)
            yield

    def wait(self, seconds: float) -> None:
        for _ in self.ticks(seconds):
            pass


def worked(work: DiskWork, operations: int) -> None:
    for _ in range(operations):
        work.progressed()


def test_thousands_of_short_operations_are_no_stall() -> None:
    watched = Watched()
    work = watched.detector.begin()
    for _ in watched.ticks(60.0):
        worked(work, 30)
    watched.detector.end(work)
    assert (watched.stalls, watched.in_cooldown) == ([], False)


def test_an_operation_that_hangs_is_noticed_while_it_does() -> None:
    watched = Watched()
    work = watched.detector.begin()
    worked(work, 5)
    watched.wait(THRESHOLD)
    assert not watched.in_cooldown
    watched.wait(3 * TICK)
    assert watched.in_cooldown
    watched.wait(60.0)
    assert len(watched.stalls) == 1
    worked(work, 1)
    watched.detector.end(work)
    watched.wait(COOLDOWN + TICK)
    assert not watched.in_cooldown


def test_one_thread_may_hang_while_another_works() -> None:
    watched = Watched()
    hanging = watched.detector.begin()
    busy = watched.detector.begin()
    for _ in watched.ticks(THRESHOLD + 3 * TICK):
        worked(busy, 1)
    assert watched.in_cooldown
    watched.detector.end(hanging)


def test_a_process_that_was_paused_does_not_blame_its_disk() -> None:
    watched = Watched()
    watched.detector.begin()
    watched.now += 1000.0
    watched.detector.tick(watched.now)
    assert not watched.in_cooldown


def test_a_long_write_on_the_event_loop_is_a_stall_but_computation_is_not() -> None:
    watched = Watched()
    began = watched.now
    watched.now += THRESHOLD + 1.0
    watched.computed += 1.5
    watched.detector.measured(began, watched.now)
    assert not watched.in_cooldown
    watched.detector.tick(watched.now)
    began = watched.now
    watched.now += THRESHOLD + 1.0
    watched.computed += 0.5
    watched.detector.measured(began, watched.now)
    assert (watched.stalls, watched.in_cooldown) == ([THRESHOLD + 0.5], True)


async def test_a_load_that_hangs_is_a_stall_until_it_ends() -> None:
    stalls: list[str] = []
    detector = StallDetector(2.0, 3.0, lambda _, directory: stalls.append(directory), float)
    is_free = threading.Event()
    is_over = asyncio.Event()
    loads = Loads()
    loads.observers = [WatchedLoads(detector).begin]
    start_load(DiskLoad(loads, "data/t-0/0.log", 0, is_free.wait), is_over.set)
    for now in range(4):
        detector.tick(now)
    is_free.set()
    await is_over.wait()
    for now in range(4, 10):
        detector.tick(now)
    assert (stalls, detector.in_cooldown(9)) == (["data"], False)


@pytest.mark.skipif(not hasattr(time, "pthread_getcpuclockid"), reason="needs the clocks of threads")
@pytest.mark.parametrize("kind", [BlockingCall, BlockingRead])
async def test_a_long_step_is_a_stall_only_while_its_thread_hangs(kind: type[BlockingCall[None]]) -> None:
    watched = Watched()
    loop = asyncio.get_running_loop()
    operated = asyncio.Semaphore(0)
    watched.detector = StallDetector(THRESHOLD, COOLDOWN, watched.note, float, running_jobs)
    disk: SimpleQueue[bool] = SimpleQueue()

    def work() -> None:
        while disk.get():
            loop.call_soon_threadsafe(operated.release)

    def has_stalled() -> bool:
        watched.wait(THRESHOLD)
        return watched.in_cooldown

    task = asyncio.create_task(spread([kind(work)], SystemClock()))
    try:
        for _ in range(10):
            disk.put(True)
            await operated.acquire()
            watched.wait(THRESHOLD / 2)
        assert watched.stalls == []
        await until(has_stalled)
    finally:
        disk.put(False)
    await task
    assert not running_jobs()


async def test_neither_a_stop_nor_the_exit_waits_for_a_hanging_read() -> None:
    is_free = threading.Event()
    is_loaded = asyncio.Event()
    threads = []

    def read() -> None:
        threads.append(threading.current_thread())
        is_free.wait()

    start_load(DiskLoad(Loads(), "data/t-0/0.log", 0, read), is_loaded.set)
    task = asyncio.create_task(spread([BlockingRead(read)], SystemClock()))
    try:
        await until(lambda: len(threads) == 2)
        task.cancel()
        await until(task.done)
    finally:
        is_free.set()
    await is_loaded.wait()
    assert all(each.daemon for each in threads)


@pytest.mark.parametrize("has_started", [False, True])
def test_a_late_check_is_a_sign_of_a_slow_disk_only_after_the_start(has_started: bool) -> None:
    detector = StallDetector(THRESHOLD, COOLDOWN, pytest.fail, lambda: 0.0, has_started=lambda: has_started)
    detector.tick(100.0)
    detector.tick(102.0)
    assert (detector.slow_until > 102.0) is has_started


@pytest.mark.parametrize(
    ("waits", "slow_for"), [([0.125], 25), ([2.0], 400), ([60.0], 600), ([2.0, 0.125], 400)]
)
def test_a_disk_counts_as_slow_for_a_multiple_of_its_wait(waits: list[float], slow_for: float) -> None:
    detector = StallDetector(THRESHOLD, COOLDOWN, lambda *_: None, lambda: 0.0)
    for wait in waits:
        detector.measured(100.0 - wait, 100.0)
    assert detector.slow_until == 100.0 + slow_for


@pytest.mark.parametrize(("seconds", "is_slow"), [(THRESHOLD / 2, False), (THRESHOLD + 3 * TICK, True)])
def test_a_wait_in_a_thread_makes_a_disk_slow_only_if_it_is_a_stall(seconds: float, is_slow: bool) -> None:
    watched = Watched()
    work = watched.detector.begin()
    watched.wait(seconds)
    watched.detector.end(work)
    assert (watched.detector.slow_until > watched.now) is is_slow
