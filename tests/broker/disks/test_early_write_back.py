"""Ranges are written near the kernel's throttle, and only heavy writers wait. See also `chaos.disks`."""

import random

import pytest

from kraft.server.broker.disks import disk_waits
from kraft.server.broker.disks.dirty_ranges import MOST_BYTES, DirtyRanges
from kraft.server.broker.disks.disk_waits import LARGEST_SHARE, DiskWaits
from logstore.disk.dirty_pages import DirtyPages
from logstore.disk.memory import MemoryStorage
from logstore.segments.segment_files import SegmentFiles
from logstore.system.write_back import PIECE

FIRST, SECOND = map(SegmentFiles(MemoryStorage(random.Random(0)), "").open, ("first", "second"))


@pytest.mark.parametrize(
    ("own", "dirty", "writes", "waits"),
    [
        (9, 9, False, False),
        (10, 10, True, False),
        (20, 20, True, True),
        (30, 1, False, False),
        (1, 39, True, False),
    ],
)
def test_the_tightest_limit_decides(own: int, dirty: int, writes: bool, waits: bool) -> None:
    behind: set[str] = set()
    ranges = DirtyRanges("data", behind)
    ranges.add(FIRST, 0, own * PIECE)
    ranges.measured([DirtyPages(0, 1 << 40), DirtyPages(dirty * PIECE, 40 * PIECE)])
    assert (ranges.has_grown.is_set(), bool(ranges.take()), bool(behind)) == (writes, writes, waits)


def test_ranges_are_bounded_and_leave_oldest_first() -> None:
    ranges = DirtyRanges("data", set())
    ranges.add(FIRST, 100, 900)
    ranges.add(SECOND, 0, MOST_BYTES)
    ranges.add(FIRST, 50, 80)  # after a truncation
    ranges.measured([])
    assert ranges.take() == [(FIRST, 50, 80), (SECOND, 0, PIECE - 30)]
    assert ranges.take() == []


def test_deleted_segments_leave_the_ranges_and_make_no_room() -> None:
    files = SegmentFiles(MemoryStorage(random.Random(0)), "")
    ranges = DirtyRanges("data", set())
    ranges.add(FIRST, 0, PIECE)
    ranges.measured([DirtyPages(0, 400 * PIECE)])  # room for 100 pieces more
    for number in range(99):
        file = files.open(f"deleted-{number}")
        ranges.add(file, 0, PIECE)
        file.close()
    assert ranges.size < 10 * PIECE
    assert ranges.take() == []
    ranges.add(SECOND, 0, PIECE)
    assert ranges.take() == [(FIRST, 0, PIECE)]


async def test_only_a_heavy_writer_to_the_slow_disk_waits() -> None:
    waits = DiskWaits()
    waits.behind.add("slow")
    wait = waits.charge("heavy", LARGEST_SHARE + 1, "slow")
    assert wait is not None
    for _ in range(3):
        assert waits.charge("light", LARGEST_SHARE, "slow") is None
        assert waits.charge("elsewhere", PIECE, "fast") is None
        waits.next_round()
    assert not wait.done()
    waits.behind.clear()
    waits.next_round()
    assert wait.done()


async def test_a_wait_for_a_hanging_disk_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_waits, "LONGEST_WAIT", 0)
    waits = DiskWaits()
    waits.behind.add("slow")
    cancelled = waits.charge("first", PIECE)
    wait = waits.charge("second", PIECE)
    assert cancelled is not None
    assert wait is not None
    cancelled.cancel()
    await wait
