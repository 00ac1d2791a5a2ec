"""Requests for one log share a sync, and different logs do not wait for each other."""

import asyncio

import pytest

from kraft.server.broker.disks.sync_queue import SyncQueue
from tests.waiting import until

WIDTH = 3
LOGS_PER_SYNC = 2


class Disk:
    """Each sync lasts until the test ends it."""

    def __init__(self):
        self.seconds = 0.01
        self.begun = []
        self.running = []
        self.queue = SyncQueue(
            self.sync, width=WIDTH, logs_per_sync=LOGS_PER_SYNC, sync_seconds=lambda: self.seconds
        )

    async def sync(self, logs):
        self.begun.append(list(logs))
        self.running.append(asyncio.Event())
        await self.running[-1].wait()

    async def until_begun(self, count):
        await until(lambda: len(self.begun) >= count)


@pytest.fixture
async def disk():
    disk = Disk()
    working = asyncio.create_task(disk.queue.run())
    await until(lambda: len(disk.queue._idle_workers) == WIDTH)
    yield disk
    working.cancel()
    await asyncio.wait([working])


async def test_requests_during_a_sync_share_the_next_sync_and_delay_no_other_log(disk):
    disk.queue.add("a")
    await disk.until_begun(1)
    for log in ("a", "a", "b", "a"):
        disk.queue.add(log)
    await disk.until_begun(2)
    assert disk.begun == [["a"], ["b"]]
    for sync in disk.running:
        sync.set()
    await disk.until_begun(3)
    disk.running[-1].set()
    await until(lambda: len(disk.queue._idle_workers) == WIDTH)
    assert disk.begun == [["a"], ["b"], ["a"]]


@pytest.mark.parametrize(("seconds", "syncs"), [(0.01, [["a"], ["b"]]), (0.0001, [["a", "b"]])])
async def test_logs_share_a_thread_only_on_a_fast_disk(disk, seconds, syncs):
    disk.seconds = seconds
    disk.queue.add("a")
    disk.queue.add("b")
    await disk.until_begun(len(syncs))
    assert disk.begun == syncs


async def test_logs_beyond_the_limits_wait_in_order(disk):
    for log in range(9):
        disk.queue.add(log)
    await disk.until_begun(WIDTH)
    assert disk.begun == [[0, 1], [2, 3], [4, 5]]
    disk.running[1].set()
    await disk.until_begun(WIDTH + 1)
    assert disk.begun[WIDTH:] == [[6, 7]]
