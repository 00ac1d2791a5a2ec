"""Operations on a large segment read only a small part, since they block all other requests."""

import random
from typing import Any

import pytest

from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from logstore.steps import run
from logstore.time_search import TimestampOffset

DIRECTORY = "/data/t-0"
NOW_MS = 1_700_000_000_000
COUNT = 9000
FEW = 60
"""Number of 8 KiB reads; the whole segment takes 130."""


class CountingStorage(MemoryStorage):
    """Counts reads of record batches, and syncs."""

    reads = 0
    syncs = 0

    def sync(self, path: str, inode: Any) -> None:
        """See `MemoryStorage`."""
        super().sync(path, inode)
        self.syncs += 1

    def sync_directory(self, directory: str) -> None:
        """See `Storage`."""
        self.syncs += 1

    def read_failure(self, path: str) -> None:
        """See `MemoryStorage`."""
        self.reads += path.endswith(".log")


def filled(storage: MemoryStorage, *, same_time: bool = False) -> Log:
    log = Log.open(storage, DIRECTORY, LogConfig(), now_ms=NOW_MS)
    for number in range(COUNT):
        batch = build_batch(
            [(NOW_MS + (number // (COUNT - 10) if same_time else number), None, b"x" * 40)],
            producer_id=number % 3,
            producer_epoch=0,
            base_sequence=number // 3,
        )
        log.append_as_leader(batch, 1, NOW_MS)
    return log


@pytest.fixture
def storage() -> CountingStorage:
    return CountingStorage(random.Random(1))


@pytest.mark.parametrize("start", [0, 100])
def test_the_max_timestamp_of_committed_records_needs_few_reads(storage: CountingStorage, start: int) -> None:
    log = filled(storage)
    log.request_start(start)
    storage.reads = 0
    last = COUNT - 2
    assert run(log.max_timestamp(COUNT - 1)) == TimestampOffset(NOW_MS + last, last, 1)
    assert run(log.max_timestamp(COUNT)) == TimestampOffset(NOW_MS + last + 1, last + 1, 1)
    assert storage.reads < FEW


def test_a_search_behind_many_equal_timestamps_needs_few_reads(storage: CountingStorage) -> None:
    log = filled(storage, same_time=True)
    storage.reads = 0
    assert run(log.offset_for_time(NOW_MS + 1, up_to=COUNT)) == TimestampOffset(NOW_MS + 1, COUNT - 10, 1)
    assert storage.reads < FEW


@pytest.mark.parametrize("killed", [False, True])
def test_a_truncation_rebuilds_the_producers_with_few_reads(storage: CountingStorage, killed: bool) -> None:
    log = filled(storage)
    if killed:
        storage.kill()
        log = Log.open(storage, DIRECTORY, LogConfig(), now_ms=NOW_MS)
    for end in (COUNT - 3, COUNT - 1500):
        storage.reads = 0
        log.truncate_to(end)
        assert storage.reads < FEW
        for producer in range(3):
            state = log.producers.get(producer)
            assert state is not None
            numbers = range(producer, end, 3)
            assert [batch.last_offset for batch in state.batches] == list(numbers[-5:])
            assert state.last_sequence == len(numbers) - 1


def test_there_are_never_many_snapshots(storage: CountingStorage) -> None:
    filled(storage)
    names = [name for name in storage.list(DIRECTORY) if name.endswith(".snapshot")]
    assert len(names) <= 3


def test_a_truncation_within_the_last_segment_syncs_once(storage: CountingStorage) -> None:
    """After a leader dies, a follower truncates many logs in sequence."""
    log = filled(storage)
    log.assign_epoch(2)
    log.append_as_leader(build_batch([(NOW_MS, None, b"x")]), 2, NOW_MS)
    storage.syncs = 0
    log.truncate_to(COUNT)
    assert log.latest_epoch == 1
    assert storage.syncs == 1


@pytest.mark.parametrize("killed", [False, True])
@pytest.mark.parametrize("depth", [0, 6100])
def test_a_truncation_replays_few_batches_without_producer_ids(
    storage: CountingStorage, killed: bool, depth: int
) -> None:
    log = Log.open(storage, DIRECTORY, LogConfig(), now_ms=NOW_MS)
    record = NOW_MS, None, b"x" * 40
    plain = build_batch([record])
    for _ in range(2 * COUNT):
        log.append_as_leader(plain, 1, NOW_MS)
    log.append_as_leader(build_batch([record], producer_id=1, producer_epoch=0, base_sequence=0), 1, NOW_MS)
    if killed:
        storage.kill()
        log = Log.open(storage, DIRECTORY, LogConfig(), now_ms=NOW_MS)
    storage.reads = 0
    log.truncate_to(2 * COUNT - depth)
    assert storage.reads < FEW + depth // 100, "no more is replayed than removed"
    assert log.producers.get(1) is None
