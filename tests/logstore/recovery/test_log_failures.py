"""Full disks, I/O errors and failed syncs: acknowledged writes stay, and other writes leave no trace."""

import random
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import Log
from tests.example_counts import scaled

OpenLog = Callable[..., Log]
NOW_MS = 1_700_000_000_000
DIRECTORY = "/data/t-0"


def batch(size: int = 40) -> bytes:
    return build_batch([(NOW_MS, None, b"x" * size)])


def sync(log: Log) -> None:
    end = log.end_offset
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(end)


# Disk full, EIO.


def test_an_append_to_a_full_disk_leaves_no_trace(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log()
    log.append_as_leader(batch(), 1, NOW_MS)
    before = log.size
    memory.capacity = memory.used + 50
    with pytest.raises(StorageFullError):
        log.append_as_leader(batch(), 1, NOW_MS)
    assert (log.end_offset, log.size, log.failed) == (1, before, None)
    assert memory.open(f"{DIRECTORY}/{0:020d}.log").size() == before
    memory.capacity = None
    assert log.append_as_leader(batch(), 1, NOW_MS).first_offset == 1
    assert log.read(0, 10_000, up_to=2).verify()


def test_an_append_that_cannot_be_undone_fails_the_log(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log()
    log.append_as_leader(batch(), 1, NOW_MS)
    memory.fail_writes(2, path=".log")
    with pytest.raises(StorageError):
        log.append_as_leader(batch(), 1, NOW_MS)
    assert log.failed is not None
    for change in (
        lambda: log.append_as_leader(batch(), 1, NOW_MS),
        lambda: log.append_as_follower(build_batch([(1, None, b"x")], base_offset=1)),
        lambda: log.truncate_to(0),
        lambda: log.reset_to(5),
        lambda: log.assign_epoch(9),
        lambda: log.apply_retention(NOW_MS, 1),
        lambda: log.request_start(1),
    ):
        with pytest.raises(StorageError):
            change()
    assert log.end_offset == 1
    assert log.read(0, 10_000, up_to=1).verify(), "a failed log can still be read"
    log.close()
    assert open_log().end_offset == 1


@pytest.mark.parametrize("suffix", [".snapshot", ".index", ".timeindex"])
def test_a_segment_stays_active_after_a_failed_roll(
    memory: MemoryStorage, open_log: OpenLog, suffix: str
) -> None:
    log = open_log(segment_bytes=250)
    for _ in range(2):
        log.append_as_leader(batch(), 1, NOW_MS)
    memory.fail_writes(1, path=suffix)
    with pytest.raises(StorageError):
        log.append_as_leader(batch(), 1, NOW_MS)
    assert (log.end_offset, log.segment_count, log.failed) == (2, 1, None)
    assert log.append_as_leader(batch(), 1, NOW_MS).first_offset == 2
    assert log.segment_count == 2
    assert [log.read(offset, 1, up_to=3).next_offset for offset in range(3)] == [1, 2, 3]


def test_an_epoch_that_could_not_be_stored_is_stored_with_the_next_sync(
    memory: MemoryStorage, open_log: OpenLog
) -> None:
    log = open_log()
    log.append_as_leader(batch(), 1, NOW_MS)
    log.append_as_leader(batch(), 3, NOW_MS)
    memory.fail_writes(1, path="leader-epoch")
    with pytest.raises(StorageError):
        log.files_to_sync()
    sync(log)
    log.close()
    log = open_log(clean=True, recovery_point=2)
    assert log.latest_epoch == 3
    assert log.end_offset_for_epoch(1) == (1, 1)


def test_unsaved_epochs_are_rebuilt_from_the_batches(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log()
    log.append_as_leader(batch(), 1, NOW_MS)
    sync(log)
    log.append_as_leader(batch(), 3, NOW_MS)
    log.assign_epoch(4)
    memory.kill()
    log = open_log(recovery_point=1)
    assert log.end_offset_for_epoch(1) == (1, 1)
    assert log.end_offset_for_epoch(3) == (3, 2)
    assert log.latest_epoch == 3


def test_a_follower_keeps_whole_batches_when_the_disk_is_full(
    memory: MemoryStorage, open_log: OpenLog
) -> None:
    log = open_log(segment_bytes=250)
    data = b"".join(build_batch([(NOW_MS, None, b"x" * 40)], base_offset=n, leader_epoch=1) for n in range(6))
    memory.capacity = memory.used + 500
    with pytest.raises(StorageFullError):
        log.append_as_follower(data)
    kept = log.end_offset
    assert 0 < kept < 6
    memory.capacity = None
    log.append_as_follower(data[kept * len(data) // 6 :])
    assert log.end_offset == 6
    assert all(log.read(offset, 1, up_to=6).next_offset == offset + 1 for offset in range(6))


def test_a_failed_truncation_fails_the_log(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log()
    for _ in range(3):
        log.append_as_leader(batch(), 1, NOW_MS)
    memory.fail_writes(1, path=".log")
    with pytest.raises(StorageError):
        log.truncate_to(1)
    assert log.failed is not None


@settings(max_examples=scaled(100), deadline=None)
@given(st.lists(st.tuples(st.integers(0, 300), st.integers(0, 8)), min_size=1, max_size=25), st.integers())
def test_nothing_acknowledged_is_lost_on_a_disk_that_fails_at_random(
    appends: list[tuple[int, int]], seed: int
) -> None:
    storage = MemoryStorage(random.Random(seed))
    config = LogConfig(segment_bytes=700, index_interval_bytes=100)
    log = Log.open(storage, DIRECTORY, config, now_ms=NOW_MS)
    acknowledged: list[bytes] = []
    for size, failures in appends:
        if failures > 4:
            storage.fail_writes(failures - 4)
        value = b"%d" % len(acknowledged) + b"x" * size
        data = bytearray(build_batch([(NOW_MS, None, value)]))
        try:
            done = log.append_as_leader(data, 1, NOW_MS)
        except StorageError:
            storage.fail_writes(0)
            if log.failed is not None:
                log.close()
                log = Log.open(storage, DIRECTORY, config, now_ms=NOW_MS)
                if log.end_offset > len(acknowledged):
                    acknowledged.append(bytes(data))  # the batch reached the disk whole and may stay
        else:
            storage.fail_writes(0)
            assert done.first_offset == len(acknowledged)
            acknowledged.append(bytes(data))
        assert log.end_offset == len(acknowledged)
    for number, data in enumerate(acknowledged):
        assert log.read(number, 1, up_to=len(acknowledged)).bytes() == data


# A failed sync.


def test_a_recovery_after_a_failed_sync_keeps_the_records_of_earlier_syncs(
    memory: MemoryStorage, open_log: OpenLog
) -> None:
    log = open_log()
    log.append_as_leader(batch(), 1, NOW_MS)
    sync(log)
    log.append_as_leader(batch(), 1, NOW_MS)
    memory.fail_syncs(path=".log")
    with pytest.raises(StorageError) as failure:
        sync(log)
    log.fail(str(failure.value))
    assert log.recovery_point == 1
    with pytest.raises(StorageError):
        log.append_as_leader(batch(), 1, NOW_MS)
    log.close()
    memory.crash()
    log = open_log(recovery_point=1)
    assert log.end_offset in (1, 2)
    assert log.read(0, 9999, up_to=log.end_offset).verify()


# Guarantees of a sync.


def test_a_running_sync_does_not_cover_records_appended_after_a_truncation(open_log: OpenLog) -> None:
    log = open_log()
    for _ in range(10):
        log.append_as_leader(batch(), 1, NOW_MS)
    files = log.files_to_sync()
    log.truncate_to(4)
    for _ in range(6):
        log.append_as_leader(batch(), 2, NOW_MS)
    for file in files:
        file.sync()
    log.synced_to(10)
    assert log.recovery_point == 4
    sync(log)
    assert log.recovery_point == 10
    with pytest.raises(ValueError):
        log.synced_to(10)


def test_a_sync_covers_only_the_records_from_before_its_start(open_log: OpenLog) -> None:
    log = open_log()
    log.append_as_leader(batch(), 1, NOW_MS)
    log.files_to_sync()
    log.append_as_leader(batch(), 1, NOW_MS)
    log.synced_to(1)
    assert log.recovery_point == 1


def test_written_segments_wait_for_their_sync(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log(segment_bytes=250)
    sync(log)
    assert not log.prepare_periodic_sync()
    assert len(log.files_to_sync()) == 1, "the segment itself: neither names nor epochs have changed"
    log.synced_to(0)
    for _ in range(5):
        log.append_as_leader(batch(), 1, NOW_MS)
    assert log.prepare_periodic_sync()
    assert log.segment_count == 3
    # Each roll writes two indexes and a snapshot.
    segments = 3
    small_files = 2 * 3
    epochs_and_directory = 2
    assert len(log.files_to_sync()) == segments + small_files + epochs_and_directory
    log.synced_to(5)
    assert not log.prepare_periodic_sync()
    assert log.recovery_point == 5


def test_a_closed_log_refuses_appends(open_log: OpenLog) -> None:
    log = open_log()
    log.close()
    with pytest.raises(StorageError):
        log.append_as_leader(batch(), 1, NOW_MS)
