"""What a hole does to the leader epochs that recovery derives, and to the proof that a repair demands."""

import contextlib
import random

import pytest

from kafkawire.records import build_batch, read_header, stamp
from logstore.checkpoints import LEADER_EPOCHS, read_epochs
from logstore.disk.files import read_whole
from logstore.disk.memory import MemoryStorage
from logstore.epochs import EpochCache, EpochStart
from logstore.recovery.repair import Wanted
from logstore.recovery.state import EpochsOfBatches
from logstore.segments.damage import Damage
from logstore.segments.walk import Batch, LogFacts
from tests.rotten_logs import (
    COMPACTED,
    DIRECTORY,
    NOW_MS,
    SMALL,
    Replica,
    answer,
    append,
    batches_of,
    filled,
    rot,
    verify_all,
)


def derived(log: str, saved: str = "", *, start: int = 0, synced: int = 100) -> tuple[str, bool]:
    """The epoch of each offset, and whether that is a guess. A digit is a batch's epoch, and `?` a hole."""
    known = EpochCache(EpochStart(int(each), saved.index(each)) for each in sorted(set(saved)))
    found = EpochsOfBatches(EpochCache(), LogFacts(known, False, start, synced), 0)
    for offset, epoch in enumerate(log):
        if epoch == "?":
            found.note(Damage(offset, offset + 1, 0, 0))
        else:
            batch = bytearray(build_batch([(NOW_MS, None, b"value")]))
            stamp(batch, 0, offset, int(epoch))
            found.note(Batch(0, read_header(batch), None, bytes(batch), False))
    return "".join(str(found.epochs.epoch_at(offset)) for offset in range(len(log))), found.epochs.is_guessed


def test_the_checkpoint_counts_for_a_hole_only_below_the_recovery_point() -> None:
    assert derived("0???", "0123", synced=3) == ("0122", False)


def test_the_checkpoint_does_not_overrule_the_batches_behind_a_hole() -> None:
    assert derived("0?11", "0112") == ("0111", False)


@pytest.mark.parametrize(("start", "is_guessed"), [(1, True), (2, False), (3, False)])
def test_a_hole_of_deleted_records_hides_no_epoch(start: int, is_guessed: bool) -> None:
    assert derived("0?11", start=start) == ("0011", is_guessed)


@pytest.mark.parametrize("epochs", ["00022", "01122"])
def test_only_a_source_with_the_epoch_behind_a_hole_may_fill_it(do_all, epochs: str) -> None:
    """A deposed leader of the epoch before the hole has other records at the hole's offsets."""
    replica = Replica()
    for epoch in epochs:
        append(replica.log, 0, int(epoch))
    size = replica.log.size // len(epochs)
    (path,) = replica.segments()
    replica.close_cleanly()
    replica.storage.flip_bit(path, 8 * (2 * size + 70))
    replica.storage.remove(f"{DIRECTORY}/{LEADER_EPOCHS}")
    log = replica.open(recovery_point=len(epochs))
    verify_all(log, do_all)

    proofs = set()
    for step in log.repair_segment(0, 1000):
        if isinstance(step, Wanted):
            proofs.add(step.proof)
        else:
            do_all([step])
    assert proofs == {(3, 2)}


def test_an_unsynced_segment_cannot_begin_with_a_lower_epoch() -> None:
    """No checksum covers a batch's epoch."""
    replica = Replica()
    for _ in range(8):
        append(replica.log, 0, 3)
    second = replica.log.view.segments[1].base_offset
    replica.storage.kill()
    epoch = replica.storage.open(replica.segments()[1])
    epoch.write_at(12, (2).to_bytes(4))
    assert replica.open().end_offset == second


def test_the_placeholder_of_deleted_records_keeps_their_epoch(do_all) -> None:
    """A power loss may undo the deletion, and recovery then derives the epochs from the batches."""
    replica = Replica()
    while replica.log.segment_count < 2:
        append(replica.log, 0, 3)
    append(replica.log, 0, 4)
    rot(replica, replica.segments()[0], 70)
    log = replica.log
    verify_all(log, do_all)
    log.request_start(log.end_offset - 1)
    do_all(log.repair_segment(0, 1000))
    placeholder = read_header(read_whole(replica.storage, replica.segments()[0]))
    assert (placeholder.record_count, placeholder.partition_leader_epoch) == (0, 3)


def test_the_placeholder_of_a_compacted_range_has_the_epoch_of_its_own_offset(do_all) -> None:
    replica = Replica(COMPACTED)
    while replica.log.segment_count < 2:
        append(replica.log, 0, replica.log.end_offset)
    rot(replica, replica.segments()[0], 70)
    log = replica.log
    verify_all(log, do_all)
    for step in log.replace_compacted(1000):
        if isinstance(step, Wanted):
            assert step.offer(b"")
        else:
            do_all([step])
    headers = [read_header(batch) for batch in batches_of(log)]
    assert [each.partition_leader_epoch for each in headers] == [log.end_offset - 2, log.end_offset - 1]


def test_the_placeholder_of_deleted_records_ends_with_its_segment(do_all) -> None:
    (replica,) = filled(SMALL)
    rot(replica, replica.segments()[0], 70)
    log = replica.log
    end = replica.log.view.segments[1].base_offset
    verify_all(log, do_all)
    log.request_start(end)
    assert answer(log.repair_segment(0, 1000), [], do_all)
    placeholder = read_header(read_whole(replica.storage, replica.segments()[0]))
    assert (placeholder.next_offset, placeholder.partition_leader_epoch) == (end, 0)


def test_a_batch_of_the_latest_epoch_needs_no_checkpoint() -> None:
    """Recovery cuts the log at an unsynced hole before an unexplained batch."""
    found = EpochsOfBatches(EpochCache([EpochStart(3, 0)]), LogFacts(EpochCache(), False, 0), 5)
    assert [found.is_unexplained(5, epoch) for epoch in (3, 4)] == [False, True]


@pytest.mark.parametrize("seed", range(10))
def test_the_epochs_that_recovery_has_rebuilt_survive_a_power_loss(seed: int) -> None:
    (replica,) = filled(SMALL, storage=MemoryStorage(random.Random(seed)))
    replica.close_cleanly()
    replica.storage.remove(f"{DIRECTORY}/{LEADER_EPOCHS}")
    replica.reopen()
    replica.storage.crash()
    assert read_epochs(replica.storage, DIRECTORY) == replica.log.view.epochs


def test_a_compacted_range_is_wanted_only_from_the_log_start_on(do_all) -> None:
    (replica,) = filled(COMPACTED)
    rot(replica, replica.segments()[0], 400)
    verify_all(replica.log, do_all)
    replica.log.request_start(2)
    with contextlib.closing(replica.log.replace_compacted(1000)) as steps:
        for step in steps:
            if isinstance(step, Wanted):
                break
            do_all([step])
    assert step.offset == 2


def with_hole(epochs: str, hole: int, *, keeps_checkpoint: bool) -> Replica:
    """A log with one record of each epoch, and without entries. The batch at `hole` is corrupt."""
    replica = Replica()
    for epoch in epochs:
        append(replica.log, 0, int(epoch))
    size = replica.log.size // len(epochs)
    (path,) = replica.segments()
    replica.close_cleanly()
    replica.storage.flip_bit(path, 8 * (hole * size + 70))
    if not keeps_checkpoint:
        replica.storage.remove(f"{DIRECTORY}/{LEADER_EPOCHS}")
    replica.log = replica.open(recovery_point=len(epochs))
    return replica


def test_a_hole_that_is_given_up_keeps_its_own_epoch(do_all) -> None:
    log = with_hole("01233", 2, keeps_checkpoint=True).log
    verify_all(log, do_all)
    assert answer(log.repair_segment(0, 1000, range(2, 3)), [], do_all)
    assert [read_header(batch).partition_leader_epoch for batch in batches_of(log)] == [0, 1, 2, 3, 3]


def test_no_truncation_lifts_the_bar_of_guessed_epochs() -> None:
    log = with_hole("01233", 2, keeps_checkpoint=False).log
    log.truncate_to(1)
    assert log.is_barred


def test_a_checkpoint_with_a_checksum_outweighs_a_batch() -> None:
    """No checksum covers the epoch of a batch."""
    (replica,) = filled(SMALL)
    epochs = replica.log.view.epochs
    rot(replica, replica.segments()[0], 15)
    assert replica.log.view.epochs == epochs


def test_a_failed_read_right_behind_known_damage_is_damage_too(do_all) -> None:
    log = with_hole("00000", 2, keeps_checkpoint=True).log
    verify_all(log, do_all)
    log.integrity.unreadable(3)
    assert [offset for each in log.integrity.ranges for offset in range(each.start, each.end)] == [2, 3]
