"""Damage does not move the end of a truncation.

A follower stays electable while it truncates. With a shorter log it could win an election, and the other
replicas would then drop committed records.
"""

from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.log import Log
from logstore.segments.segment_files import SegmentFile
from tests.power_losses import disk_with
from tests.rotten_logs import DIRECTORY, NOW_MS, DoAll, Replica, batches_of, filled, repair_all, verify_all

CONFIG = LogConfig(segment_bytes=1100, index_interval_bytes=250, checksums_epochs=True)
either_format = pytest.mark.parametrize("keeps_entries", [False, True])
FLIPPED_BITS = {
    "lower or higher offset": 8 * 7 + 1,
    "much higher offset": 8 * 6,
    "length": 8 * 11 + 2,
    "magic": 8 * 16,
    "last offset delta": 8 * 26 + 3,
    "record": 8 * 70,
}


def synced_pair(*, restarts: bool, keeps_entries: bool = False) -> tuple[Replica, Replica]:
    """Two equal logs. After a restart, the first log has no positions of batches in memory."""
    harmed, healthy = filled(replace(CONFIG, keeps_entries=keeps_entries), CONFIG)
    harmed.close_cleanly()
    harmed.reopen()
    if not restarts:
        batches = batches_of(harmed.log)
        harmed.log.reset_to(0)
        harmed.log.append_as_follower(b"".join(batches))
    harmed.log.sync()
    harmed.log.integrity.expect_repairs()
    return harmed, healthy


def place_of(log: Log, offset: int) -> tuple[str, int]:
    found = log.read(offset, 1, up_to=log.end_offset)
    return found.file.path, found.position


def numbered(offset: int, *, count: int = 1, epoch: int = 0) -> bytes:
    return build_batch([(NOW_MS, b"k", b"x" * 30)] * count, base_offset=offset, leader_epoch=epoch)


def copied(batches: list[bytes], policy: str = "delete", seed: int = 0) -> Replica:
    replica = Replica(LogConfig(cleanup_policy=policy), disk_with(DIRECTORY, seed))
    replica.log.append_as_follower(b"".join(batches))
    replica.log.sync()
    return replica


def flip(replica: Replica, offset: int, field: str) -> None:
    path, position = place_of(replica.log, offset)
    replica.storage.flip_bit(path, 8 * position + FLIPPED_BITS[field])


def check_repair(harmed: Replica, healthy: Replica, end: int, do_all: DoAll, then: str) -> None:
    """The log ends at `end`, takes the leader's further batches, and equals the leader's after a repair."""
    assert harmed.log.end_offset == end
    if then == "stop":
        harmed.close_cleanly()
        harmed.reopen()
    elif then == "kill":
        harmed.log = harmed.open(clean=False, recovery_point=end)
    log = harmed.log
    whole = batches_of(healthy.log)
    assert log.end_offset == end
    log.append_as_follower(b"".join(whole[end:]))
    log.integrity.mark_all_unchecked()
    repair_all(log, healthy.log, do_all)
    assert batches_of(log) == whole
    assert log.aborted_transactions(0, len(whole)) == healthy.log.aborted_transactions(0, len(whole))
    assert [log.epoch_at(offset) for offset in range(end)] == [healthy.log.epoch_at(n) for n in range(end)]


@pytest.mark.parametrize("then", ["go on", "stop", "kill"])
@pytest.mark.parametrize("field", FLIPPED_BITS)
@pytest.mark.parametrize("restarts", [False, True])
@either_format
def test_a_truncation_keeps_the_offsets_of_a_corrupt_batch(
    do_all: DoAll, keeps_entries: bool, restarts: bool, field: str, then: str
) -> None:
    for end, corrupt in [(n, n - distance) for n in (4, 15, 25) for distance in (3, 2, 1, 0)]:
        harmed, healthy = synced_pair(restarts=restarts, keeps_entries=keeps_entries)
        path, position = place_of(healthy.log, corrupt)
        harmed.storage.flip_bit(path, 8 * position + FLIPPED_BITS[field])
        harmed.log.truncate_to(end)
        check_repair(harmed, healthy, end, do_all, then)


@pytest.mark.parametrize("then", ["go on", "stop", "kill"])
@pytest.mark.parametrize("is_known", [False, True])
@pytest.mark.parametrize("extra_bytes", [0, 70])
@pytest.mark.parametrize("missing_from", [10, 13, 14])
@either_format
def test_a_truncation_keeps_the_offsets_of_a_hole(
    do_all: DoAll, keeps_entries: bool, missing_from: int, extra_bytes: int, is_known: bool, then: str
) -> None:
    harmed, healthy = synced_pair(restarts=True, keeps_entries=keeps_entries)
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
    assert harmed.log.read(2, 1, up_to=3).bytes() == batches_of(healthy.log)[2]


def test_a_truncation_behind_damage_removes_the_whole_batch_of_its_offset() -> None:
    replica = copied([numbered(offset, count=3) for offset in (0, 3, 6, 9)])
    flip(replica, 0, "magic")
    replica.log.truncate_to(7)
    assert replica.log.end_offset == 6


@pytest.mark.parametrize("offset", [3, 4, 6])
def test_a_log_that_need_not_keep_holes_ends_at_its_last_intact_batch(offset: int) -> None:
    """The offset may lie inside a lost batch, where no fetch could continue."""
    batches = [numbered(base, count=3) for base in (0, 3, 6)]
    replica = copied(batches)
    log = replica.log
    (path, position) = place_of(replica.log, 3)
    replica.storage.open(path).truncate(position)
    log.truncate_to(offset, keeps_holes=False)
    log.append_as_follower(b"".join(batches[1:]))
    assert batches_of(log) == batches


def test_a_gap_of_compaction_is_no_damage_to_a_truncation(do_all: DoAll) -> None:
    log = copied([numbered(offset) for offset in (0, 1, 5, 9)], "compact").log
    for offset, end in [(8, 6), (5, 2)]:
        log.truncate_to(offset)
        verify_all(log, do_all)
        assert (log.end_offset, log.integrity.damaged) == (end, {})


@pytest.mark.parametrize("is_damaged", [False, True])
def test_the_reads_of_a_truncation_do_not_grow_with_the_gaps(
    monkeypatch: pytest.MonkeyPatch, is_damaged: bool
) -> None:
    """An intact segment is read only near the offset, and a damaged one about once."""
    sizes = []
    read_at = SegmentFile.read_at

    def counted(*arguments: Any) -> bytes:
        sizes.append(len(data := read_at(*arguments)))
        return data

    monkeypatch.setattr(SegmentFile, "read_at", counted)
    for count in (500, 2000):
        replica = copied([numbered(2 * number) for number in range(count)], "compact")
        size = replica.log.size
        last = 2 * count - 2
        if is_damaged:
            flip(replica, last - 2, "record")
        sizes.clear()
        replica.log.truncate_to(last)
        assert sum(sizes) < 30_000 + 2 * size * is_damaged


@pytest.mark.parametrize("field", ["magic", "record"])
@pytest.mark.parametrize("offset", [8, 9, 10])
def test_a_batch_between_a_gap_and_damage_stays(offset: int, field: str) -> None:
    replica = copied([numbered(base) for base in (0, 1, 5, 9, 10)], "compact")
    flip(replica, 9, field)
    replica.log.truncate_to(offset)
    assert replica.log.end_offset == offset
    assert replica.log.read(5, 1, up_to=offset).bytes() == numbered(5)


@pytest.mark.parametrize("wrong", range(12))
def test_a_wrong_offset_beside_damage_does_not_pass_for_a_gap(wrong: int) -> None:
    replica = copied([numbered(base, count=2) for base in range(0, 14, 2)])
    path, position = place_of(replica.log, 4)
    flip(replica, 6, "magic")
    replica.storage.open(path).write_at(position, wrong.to_bytes(8))
    replica.log.truncate_to(8)
    assert replica.log.end_offset == 8


def test_an_epoch_within_a_hole_survives_a_power_loss() -> None:
    for seed in range(10):
        replica = copied([numbered(offset, epoch=max(0, offset - 3)) for offset in range(8)], seed=seed)
        flip(replica, 4, "magic")
        replica.log.truncate_to(5)
        replica.storage.crash()
        log = replica.open(clean=False, recovery_point=5)
        assert (log.end_offset, log.epoch_at(4)) == (5, 1)


def test_a_truncation_that_leaves_a_hole_needs_no_room() -> None:
    replica = copied([numbered(offset) for offset in range(8)])
    flip(replica, 4, "magic")
    replica.storage.capacity = replica.storage.used
    replica.log.truncate_to(5)
    assert (replica.log.end_offset, replica.log.failed) == (5, None)
