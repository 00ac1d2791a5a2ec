"""A flipped bit never prevents opening a log, and loses nothing that another replica has."""

from __future__ import annotations

import pytest

from kafkawire.records import headers
from logstore.config import LogConfig
from logstore.log import Log
from tests.example_counts import stride
from tests.rotten_logs import (
    COMPACTED,
    DIRECTORY,
    NOW_MS,
    SMALL,
    DoAll,
    Replica,
    batches_of,
    filled,
    repair,
    verify_all,
)

HEADER = 61


def batch_position(replica: Replica, path: str, place: str) -> int:
    """The position of a segment's first, middle or last batch."""
    file = replica.storage.open(path)
    starts = [position for position, _ in headers(file.read_at(0, file.size()))]
    return {"first": starts[0], "middle": starts[len(starts) // 2], "last": starts[-1]}[place]


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("place", ["first", "middle", "last"])
@pytest.mark.parametrize("segment", [1, -1])
def test_a_flipped_bit_in_any_byte_of_a_header_is_repaired(
    do_all: DoAll, segment: int, place: str, clean: bool
) -> None:
    (healthy,) = filled(SMALL)
    wanted, end = batches_of(healthy.log), healthy.log.end_offset
    producers = {state.producer_id: state.last_sequence for state in healthy.log.producers}
    for byte in range(0, HEADER + 1, stride()):
        (replica,) = filled(SMALL)
        path = replica.segments()[segment]
        replica.close_cleanly()
        replica.storage.flip_bit(path, 8 * (batch_position(replica, path, place) + byte) + byte % 8)
        replica.log = log = replica.open(clean=clean, recovery_point=end)
        assert (log.start_offset, log.end_offset, log.recovered) == (0, end, None), byte
        assert log.apply_retention(NOW_MS, end) == 0
        verify_all(log, do_all)
        while log.integrity.damaged:
            repair(log, healthy.log, do_all)
            verify_all(log, do_all)
        assert batches_of(log) == wanted, byte
        assert {state.producer_id: state.last_sequence for state in log.producers} == producers, byte


@pytest.mark.parametrize("config", [SMALL, LogConfig()])
@pytest.mark.parametrize("place", ["middle", "last"])
def test_a_flipped_base_offset_never_lengthens_a_log_that_was_not_synced(
    config: LogConfig, place: str
) -> None:
    """The longest log is elected, and the intact replicas would then store the batch a second time."""
    (healthy,) = filled(config)
    wanted = batches_of(healthy.log)
    for bit in range(64):
        (replica,) = filled(config)
        path = replica.segments()[-1]
        replica.log.close(clean=False)
        replica.storage.flip_bit(path, 8 * batch_position(replica, path, place) + bit)
        log = replica.open()
        assert log.end_offset < healthy.log.end_offset, bit
        log.append_as_follower(b"".join(wanted[log.end_offset :]))
        assert batches_of(log) == wanted, bit


@pytest.mark.parametrize(("config", "kept"), [(COMPACTED, [0, 1, 4]), (SMALL, [0, 2, 4])])
def test_a_last_batch_may_follow_a_gap_in_a_log_that_is_or_was_compacted(
    config: LogConfig, kept: list[int]
) -> None:
    (leader,) = filled(config)
    wanted = [batches_of(leader.log)[number] for number in kept]
    follower = Replica(config)
    follower.log.append_as_follower(b"".join(wanted))
    follower.log.close(clean=False)
    assert batches_of(follower.open()) == wanted


@pytest.mark.parametrize("config", [SMALL, COMPACTED])
@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("kind", [".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint"])
def test_a_flipped_bit_in_an_index_snapshot_or_checkpoint_loses_no_record(
    kind: str, clean: bool, config: object
) -> None:
    (healthy,) = filled(config)  # type: ignore[arg-type]
    wanted, end = batches_of(healthy.log), healthy.log.end_offset
    names = [name for name in healthy.storage.list(DIRECTORY) if name.endswith(kind)]
    for name in names[-2:]:
        size = healthy.storage.open(f"{DIRECTORY}/{name}").size()
        for byte in range(0, size, stride()):
            (replica,) = filled(config)  # type: ignore[arg-type]
            replica.close_cleanly()
            replica.storage.flip_bit(f"{DIRECTORY}/{name}", 8 * byte + byte % 8)
            log = replica.open(clean=clean, recovery_point=end)
            assert (log.end_offset, log.recovered) == (end, None), (name, byte)
            assert log.apply_retention(NOW_MS, end) == 0
            assert [batch[16:] for batch in batches_of(log)] == [batch[16:] for batch in wanted], (name, byte)


EPOCHS = [(0, 0), (1, 8), (2, 17)]


def epochs_of(log: Log) -> list[tuple[int, int]]:
    """Each leader epoch with its first offset."""
    found: dict[int, int] = {}
    for offset in range(log.end_offset):
        found.setdefault(log.epoch_at(offset), offset)
    return list(found.items())


@pytest.mark.parametrize("config", [SMALL, COMPACTED, LogConfig()])
@pytest.mark.parametrize("clean", [True, False])
def test_a_corrupt_epoch_checkpoint_is_corrected_from_the_batches(
    do_all: DoAll, clean: bool, config: LogConfig
) -> None:
    (healthy,) = filled(config)
    wanted, end = batches_of(healthy.log), healthy.log.end_offset
    assert epochs_of(healthy.log) == EPOCHS
    path = f"{DIRECTORY}/leader-epoch-checkpoint"
    for number, wrong in [
        (1, "3 8"),
        (1, "1 3"),
        (1, "1 10"),
        (2, "2 10"),
        (2, "2 19"),
        (2, "66 17"),
    ]:
        entries = ["0 0", "1 8", "2 17"]
        entries[number] = wrong
        (replica,) = filled(config)
        replica.close_cleanly()
        replica.storage.write_text_atomically(path, "\n".join(["0", "3", *entries, ""]))
        replica.log = log = replica.open(clean=clean, recovery_point=end)
        assert (log.end_offset, log.recovered) == (end, None), wrong
        verify_all(log, do_all)
        assert not log.integrity.damaged, wrong
        assert batches_of(log) == wanted, wrong
        assert epochs_of(log) == EPOCHS, wrong
        replica.close_cleanly()
        assert epochs_of(replica.open(clean=True, recovery_point=end)) == EPOCHS, wrong


@pytest.mark.parametrize("clean", [True, False])
def test_one_changed_epoch_in_a_batch_does_not_mislead_a_log_without_checkpoint(
    do_all: DoAll, clean: bool
) -> None:
    (healthy,) = filled(SMALL)
    wanted, end = batches_of(healthy.log), healthy.log.end_offset
    for segment in range(len(healthy.segments()) - 1):
        (replica,) = filled(SMALL)
        path = replica.segments()[segment]
        replica.close_cleanly()
        replica.storage.remove(f"{DIRECTORY}/leader-epoch-checkpoint")
        replica.storage.flip_bit(path, 8 * (batch_position(replica, path, "middle") + 14))
        replica.log = log = replica.open(clean=clean, recovery_point=end)
        verify_all(log, do_all)
        assert [epoch for epoch, _ in epochs_of(log)] == [0, 1, 2]
        for (_, found), (_, right) in zip(epochs_of(log), EPOCHS, strict=True):
            assert right - 1 <= found <= right, "the changed batch may count with its neighbour"
        assert [batch[16:] for batch in batches_of(log)] == [batch[16:] for batch in wanted]
