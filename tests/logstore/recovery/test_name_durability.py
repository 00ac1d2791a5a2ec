"""Strict POSIX durability of names.

A create, rename or unlink is durable only after a sync of its directory, not of a file.
"""

import contextlib

import pytest

from chaos.simulation.disk import PowerLossError, PowerLossStorage
from kafkawire.errors import KafkaError
from kafkawire.records import build_batch, headers
from logstore.config import LogConfig
from logstore.log import Log
from tests.power_losses import disk_with

DIRECTORY = "data/t-0"
NOW_MS = 1_700_000_000_000
CONFIG = LogConfig(segment_bytes=400)
each_seed = pytest.mark.parametrize("seed", range(6))


def open_log(storage: PowerLossStorage, *, recovery_point: int = 0, clean: bool = False) -> Log:
    return Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS, recovery_point=recovery_point, clean=clean)


def append(log: Log, epoch: int, count: int = 1) -> None:
    for _ in range(count):
        log.append_as_leader(build_batch([(NOW_MS, b"k", b"x" * 60)]), epoch, NOW_MS)


def sync(log: Log) -> None:
    end = log.end_offset
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(end)


def offsets(log: Log) -> list[int]:
    found = []
    offset = log.start_offset
    while offset < log.end_offset:
        for _, header in headers(log.read(offset, 1000, up_to=log.end_offset).bytes()):
            found.append(header.base_offset)
            offset = header.next_offset
    return found


def lose_power_in_a_truncation(operations: int, seed: int) -> tuple[Log, bool]:
    """Truncate a multi-segment log into its first segment, losing power after the given operations.

    Returns the recovered log and whether the truncation finished.
    """
    storage = disk_with(DIRECTORY, seed)
    log = open_log(storage)
    append(log, 1, 14)
    sync(log)
    synced = log.recovery_point
    storage.lose_power_after(operations)
    try:
        log.truncate_to(1)
    except PowerLossError:
        has_finished = False
    else:
        has_finished = True
        synced = log.recovery_point
    storage.crash()
    return open_log(storage, recovery_point=synced), has_finished


@each_seed
def test_a_truncation_over_several_segments_leaves_no_hole(seed: int) -> None:
    for operations in range(100):
        log, has_finished = lose_power_in_a_truncation(operations, seed)
        assert offsets(log) == list(range(log.end_offset))
        if has_finished:
            assert log.end_offset == 1
            return
    pytest.fail("the truncation never finished")


@pytest.mark.parametrize("keeps_names", [False, True])
@each_seed
def test_a_power_loss_in_a_truncation_behind_a_corrupt_batch_hides_no_offset(
    keeps_names: bool, seed: int
) -> None:
    for operations in range(100):
        storage = disk_with(DIRECTORY, seed)
        log = Log.open(storage, DIRECTORY, LogConfig(segment_bytes=700), now_ms=NOW_MS)
        append(log, 1, 14)
        found = log.read(2, 1, up_to=3)
        found.file.write_at(found.position, bytes(found.size))
        sync(log)
        storage.lose_power_after(operations)
        has_finished = False
        with contextlib.suppress(PowerLossError):
            log.truncate_to(3)
            has_finished = True
        if keeps_names:
            storage.settle_names()
        storage.crash()
        log = open_log(storage, recovery_point=3 if has_finished else 14)
        assert log.end_offset >= 3
        assert log.read(1, 1, up_to=3).next_offset == 2
        with pytest.raises(KafkaError):
            log.read(2, 1, up_to=log.end_offset)
        if has_finished:
            assert log.end_offset == 3
            return
    pytest.fail("the truncation never finished")


@each_seed
def test_a_clean_stop_keeps_the_epochs(seed: int) -> None:
    storage = disk_with(DIRECTORY, seed)
    log = open_log(storage)
    append(log, 1)
    sync(log)
    log.close()
    log = open_log(storage, recovery_point=1, clean=True)
    append(log, 1)
    sync(log)
    append(log, 2)
    sync(log)
    log.close()
    storage.crash()
    log = open_log(storage, recovery_point=3, clean=True)
    assert log.end_offset == 3
    assert log.latest_epoch == 2
    assert log.end_offset_for_epoch(1) == (1, 2)
