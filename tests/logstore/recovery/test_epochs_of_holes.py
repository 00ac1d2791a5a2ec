"""What a hole does to the leader epochs that recovery derives, and to the proof that a repair demands."""

from __future__ import annotations

import pytest

from kafkawire.records import build_batch, read_header, stamp
from logstore.checkpoints import LEADER_EPOCHS
from logstore.epochs import EpochCache, EpochStart
from logstore.recovery.repair import Wanted
from logstore.recovery.state import EpochsOfBatches
from logstore.segments.damage import Damage
from logstore.segments.walk import Batch, LogFacts
from tests.rotten_logs import DIRECTORY, NOW_MS, Replica, append, verify_all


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
    size, (path,) = replica.log.size // len(epochs), replica.segments()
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
