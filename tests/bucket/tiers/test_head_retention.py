"""Retention of a remote head with 2,000 segments of ten offsets and 100 bytes, one for each millisecond."""

import pytest
from msgspec.structs import replace

from logstore.epochs import EpochStart
from logstore.remote.extents import Extent, read_with
from logstore.remote.head_retention import retained_start
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, folded
from tests.bucket.tiers.logs import TIERED
from tests.rotten_logs import Replica, append

HEAD_END = 15_005
NOW_MS = 2000


def expire(*, start=0, limit=20_000, finished_end=0, has_times=True, remote_bytes=None, gap=0, **config):
    pages = []
    reads = []

    def add(page):
        pages.append(page)
        return Extent("pages", len(pages) - 1, len(page), 0)

    def read(extent):
        reads.append(extent)
        return pages[extent.position]

    unread = Extent("segment", 1 << 30, 100, 0)
    leaves = [
        Span(10 * at + gap, 10 * at + 10, 100, at if has_times else -1, at, unread) for at in range(2000)
    ]
    epochs = tuple(EpochStart(epoch, 3 * epoch) for epoch in range(9))
    log = Replica(TIERED).log
    (log.begin_at_remote_end(RemoteLog(start, HEAD_END, epochs=epochs), None))
    append(log, 0, 8)
    log.remote = RemoteLog(0, 20_000, folded(leaves, add), epochs)
    size = -1 if remote_bytes is None else log.size + remote_bytes
    log.config = replace(TIERED, **{"retention_ms": -1, "retention_bytes": size, **config})
    found = read_with(read, retained_start(log, limit, NOW_MS, finished_end))
    assert len(reads) <= 6
    return found


@pytest.mark.parametrize("has_times", [True, False])
@pytest.mark.parametrize(
    ("age", "start"), [(-1, 0), (2**63 - 1, 0), (2000, 0), (1999, 10), (700, 13_000), (0, HEAD_END)]
)
def test_segments_expire_by_age(age, start, has_times):
    """KAFKA-17995: an age beyond the Unix time."""
    assert expire(retention_ms=age, has_times=has_times) == start


@pytest.mark.parametrize(
    ("size", "start"), [(150_000, 0), (149_901, 0), (149_900, 10), (1000, 14_900), (1, 14_990), (0, HEAD_END)]
)
def test_each_byte_counts_once(size, start):
    """KAFKA-16511, 16890, 15479: segments that overlap the disk's, and segments with several epochs."""
    assert expire(remote_bytes=size) == start


@pytest.mark.parametrize(("age", "start"), [(2000, 0), (1999, 10), (1968, 320), (0, HEAD_END)])
def test_a_gap_of_compaction_expires_only_with_the_next_segment(age, start):
    assert expire(retention_ms=age, gap=7) == start


def test_deleted_records_do_not_count_before_the_next_catalog():
    assert expire(start=5005, remote_bytes=100_000) == 5005
    assert expire(start=5005, remote_bytes=99_900) == 5010


def test_holds_and_unfinished_tasks_stay():
    keeping = {"retention_ms": 0, "retention_keep_unfinished_tasks": True, "finished_end": 77}
    assert expire(**keeping) == 77
    assert expire(**keeping, remote_bytes=1000) == 14_900
    assert expire(retention_ms=0, remote_bytes=0, limit=55) == 55
    assert expire(retention_ms=0, cleanup_policy="") == 0
