"""Damage does not move the end of a truncation.

A follower stays electable while it truncates. With a shorter log it could win an election, and the other
replicas would then drop committed records.
"""

from __future__ import annotations

import pytest

from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.log import Log
from tests.rotten_logs import NOW_MS, DoAll, Replica, batches_of, filled, repair, verify_all

CONFIG = LogConfig(segment_bytes=1100, index_interval_bytes=250)
FLIPPED_BITS = {
    "lower or higher offset": 8 * 7 + 1,
    "much higher offset": 8 * 6,
    "length": 8 * 11 + 2,
    "magic": 8 * 16,
    "last offset delta": 8 * 26 + 3,
    "record": 8 * 70,
}


def synced_pair(*, restarts: bool) -> tuple[Replica, Replica]:
    """Two equal logs. After a restart, the first log has no positions of batches in memory."""
    harmed, healthy = filled(CONFIG, CONFIG)
    harmed.close_cleanly()
    harmed.reopen()
    if not restarts:
        batches = batches_of(harmed.log)
        harmed.log.reset_to(0)
        harmed.log.append_as_follower(b"".join(batches))
    sync(harmed.log)
    harmed.log.integrity.expect_repairs()
    return harmed, healthy


def sync(log: Log) -> None:
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)


def place_of(log: Log, offset: int) -> tuple[str, int]:
    found = log.read(offset, 1, up_to=log.end_offset)
    return found.file.path, found.position


def check_repair(harmed: Replica, healthy: Replica, end: int, do_all: DoAll, then: str) -> None:
    """The log ends at `end`, takes the leader's further batches, and equals the leader's after a repair."""
    assert harmed.log.end_offset == end
    if then == "stop":
        harmed.close_cleanly()
        harmed.reopen()
    elif then == "kill":
        harmed.log = harmed.open(clean=False, recovery_point=end)
    log, whole = harmed.log, batches_of(healthy.log)
    assert log.end_offset == end
    log.append_as_follower(b"".join(whole[end:]))
    log.integrity.mark_all_unverified()
    verify_all(log, do_all)
    if log.integrity.damaged:
        do_all(log.prepare_repair())
        repair(log, healthy.log, do_all)
    assert batches_of(log) == whole
    assert log.aborted_transactions(0, len(whole)) == healthy.log.aborted_transactions(0, len(whole))
    assert [log.epoch_at(offset) for offset in range(end)] == [healthy.log.epoch_at(n) for n in range(end)]


@pytest.mark.parametrize("then", ["go on", "stop", "kill"])
@pytest.mark.parametrize("field", FLIPPED_BITS)
@pytest.mark.parametrize("restarts", [False, True])
def test_a_truncation_keeps_the_offsets_of_a_corrupt_batch(
    do_all: DoAll, restarts: bool, field: str, then: str
) -> None:
    for end, corrupt in [(n, n - distance) for n in (4, 15, 25) for distance in (3, 2, 1, 0)]:
        harmed, healthy = synced_pair(restarts=restarts)
        path, position = place_of(healthy.log, corrupt)
        harmed.storage.flip_bit(path, 8 * position + FLIPPED_BITS[field])
        harmed.log.truncate_to(end)
        check_repair(harmed, healthy, end, do_all, then)


@pytest.mark.parametrize("then", ["go on", "stop", "kill"])
@pytest.mark.parametrize("is_known", [False, True])
@pytest.mark.parametrize("extra_bytes", [0, 70])
@pytest.mark.parametrize("missing_from", [10, 13, 14])
def test_a_truncation_keeps_the_offsets_of_a_hole(
    do_all: DoAll, missing_from: int, extra_bytes: int, is_known: bool, then: str
) -> None:
    harmed, healthy = synced_pair(restarts=True)
    path, position = place_of(healthy.log, missing_from)
    assert path == place_of(healthy.log, 15)[0]
    harmed.storage.open(path).truncate(position + extra_bytes)
    if is_known:
        harmed.close_cleanly()
        harmed.reopen()
    harmed.log.truncate_to(15)
    check_repair(harmed, healthy, 15, do_all, then)


@pytest.mark.parametrize("field", ["much higher offset", "length", "magic"])
def test_a_truncation_keeps_the_intact_batches_behind_damage(field: str) -> None:
    """They may be the last good copies."""
    harmed, healthy = synced_pair(restarts=True)
    path, position = place_of(healthy.log, 1)
    harmed.storage.flip_bit(path, 8 * position + FLIPPED_BITS[field])
    harmed.log.truncate_to(3)
    assert harmed.log.integrity.salvage(2).bytes() == batches_of(healthy.log)[2]


@pytest.mark.parametrize("corrupt", [0, 1])
def test_a_truncation_behind_damage_removes_the_whole_batch_of_its_offset(corrupt: int) -> None:
    replica = Replica(LogConfig())
    log = replica.log
    for _ in range(4):
        log.append_as_leader(build_batch([(NOW_MS, None, b"x")] * 3), 0, NOW_MS)
    path, position = place_of(log, 3 * corrupt)
    replica.storage.flip_bit(path, 8 * position + FLIPPED_BITS["magic"])
    log.truncate_to(7)
    assert log.end_offset == 6


@pytest.mark.parametrize("offset", [3, 4, 6])
def test_a_log_that_need_not_keep_holes_ends_at_its_last_intact_batch(offset: int) -> None:
    """The offset may lie inside a lost batch, where no fetch could continue."""
    replica = Replica(LogConfig())
    log = replica.log
    for _ in range(3):
        log.append_as_leader(build_batch([(NOW_MS, None, b"x")] * 3), 0, NOW_MS)
    batches, (path, position) = batches_of(log), place_of(log, 3)
    replica.storage.open(path).truncate(position)
    log.truncate_to(offset, keeps_holes=False)
    log.append_as_follower(b"".join(batches[1:]))
    assert batches_of(log) == batches


def test_a_gap_of_compaction_is_no_damage_to_a_truncation(do_all: DoAll) -> None:
    log = Replica(LogConfig(cleanup_policy="compact")).log
    for offset in (0, 1, 5, 9):
        log.append_as_follower(build_batch([(NOW_MS, b"k", b"x")], base_offset=offset, leader_epoch=0))
    for offset, end in [(8, 6), (5, 2)]:
        log.truncate_to(offset)
        verify_all(log, do_all)
        assert (log.end_offset, log.integrity.damaged) == (end, {})
