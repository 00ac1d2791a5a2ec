"""A flipped bit never prevents opening a log, and loses nothing that another replica has."""

import pytest

from kafkawire.records import headers
from logstore.config import LogConfig
from logstore.log import Log
from logstore.steps import run
from tests.example_counts import stride
from tests.rotten_logs import (
    COMPACTED,
    DIRECTORY,
    NOW_MS,
    SMALL,
    WITH_ENTRIES,
    DoAll,
    Replica,
    append,
    batches_of,
    filled,
    readable,
    repair_all,
    rot,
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
@pytest.mark.parametrize("config", [SMALL, WITH_ENTRIES])
def test_a_flipped_bit_in_any_byte_of_a_header_is_repaired(
    do_all: DoAll, config: LogConfig, segment: int, place: str, clean: bool
) -> None:
    (healthy,) = filled(SMALL)
    wanted = batches_of(healthy.log)
    end = healthy.log.end_offset
    producers = {state.producer_id: state.last_sequence for state in healthy.log.producers}
    for byte in range(0, HEADER + 1, stride()):
        (replica,) = filled(config)
        path = replica.segments()[segment]
        replica.close_cleanly()
        replica.storage.flip_bit(path, 8 * (batch_position(replica, path, place) + byte) + byte % 8)
        log = replica.open(clean=clean, recovery_point=end)
        replica.log = log
        assert (log.start_offset, log.end_offset, log.recovered) == (0, end, None), byte
        assert log.apply_retention(NOW_MS, end) == 0
        assert not (config.keeps_entries and log.is_barred), byte
        repair_all(log, healthy.log, do_all)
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
    wanted = batches_of(healthy.log)
    end = healthy.log.end_offset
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
    wanted = batches_of(healthy.log)
    end = healthy.log.end_offset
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
        log = replica.open(clean=clean, recovery_point=end)
        replica.log = log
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
    wanted = batches_of(healthy.log)
    end = healthy.log.end_offset
    for segment in range(len(healthy.segments()) - 1):
        (replica,) = filled(SMALL)
        path = replica.segments()[segment]
        replica.close_cleanly()
        replica.storage.remove(f"{DIRECTORY}/leader-epoch-checkpoint")
        replica.storage.flip_bit(path, 8 * (batch_position(replica, path, "middle") + 14))
        log = replica.open(clean=clean, recovery_point=end)
        replica.log = log
        repair_all(log, healthy.log, do_all)
        assert (epochs_of(log), batches_of(log), log.is_barred) == (EPOCHS, wanted, False)


@pytest.mark.parametrize("config", [SMALL, LogConfig(checksums_epochs=True)])
@pytest.mark.parametrize("synced", [0, 5])
def test_recovery_keeps_no_epoch_that_the_next_batch_refutes(config: LogConfig, synced: int) -> None:
    for offset in range(11):
        replica = Replica(config)
        for number in range(12):
            append(replica.log, 0, number // 3)
            if number + 1 == synced:
                replica.log.sync()
        wanted = batches_of(replica.log)
        found = replica.log.read(offset, 1, up_to=12)
        replica.log.close(clean=False)
        replica.storage.flip_bit(found.file.path, 8 * (found.position + 15))
        kept = readable(replica.open(recovery_point=synced))
        others = {each: batch for each, batch in enumerate(wanted) if each != offset}
        assert kept == (others if offset < synced else dict(enumerate(wanted[:offset]))), offset


def test_a_last_epoch_beyond_a_new_leaders_own_is_damage(do_all: DoAll) -> None:
    """Followers would refuse a batch from an epoch that the metadata have not reached."""
    replica = Replica()
    healthy = Replica()
    for epoch in (0, 0, 1 << 20):
        append(replica.log, 0, epoch)
        append(healthy.log, 0, 0)
    replica.log.close(clean=False)
    leader = replica.open()
    leader.assign_epoch(5)
    leader.integrity.end_freshness()
    assert list(readable(leader)) == [0, 1]
    repair_all(leader, healthy.log, do_all)
    assert batches_of(leader) == batches_of(healthy.log)


def test_a_flipped_offset_of_the_last_synced_batch_does_not_pass_for_compaction() -> None:
    (replica,) = filled(COMPACTED)
    path = replica.segments()[-1]
    end = replica.log.end_offset
    rot(replica, path, batch_position(replica, path, "last") + 7)
    assert replica.log.end_offset == end


@pytest.mark.parametrize("batches_per_ms", [1, 3])
def test_no_flipped_bit_of_a_time_index_misleads_a_search(do_all: DoAll, batches_per_ms: int) -> None:
    lowest_bytes = [entry + byte for entry in (0, 12, 24) for byte in (7, 11)]
    for bit in (8 * byte + each for byte in lowest_bytes for each in range(3, 8)):
        replica = Replica(LogConfig(segment_bytes=1000, index_interval_bytes=1))
        for number in range(12):
            append(replica.log, number // batches_per_ms * 6, 0)
        replica.close_cleanly()
        replica.storage.flip_bit(replica.segments()[0].replace(".log", ".timeindex"), bit)
        replica.reopen()
        verify_all(replica.log, do_all)
        for first in reversed(range(0, 12, batches_per_ms)):
            found = run(replica.log.offset_for_time(NOW_MS + first // batches_per_ms * 6, up_to=12))
            assert found is not None
            assert found.offset == first, bit


def test_a_time_index_that_loses_its_end_while_it_is_not_in_memory_is_rebuilt() -> None:
    (replica,) = filled(SMALL)
    times = range(NOW_MS, NOW_MS + 8)
    wanted = [run(replica.log.offset_for_time(time, up_to=8)) for time in times]
    replica.close_cleanly()
    replica.reopen()
    replica.storage.open(replica.segments()[0].replace(".log", ".timeindex")).truncate(12)
    assert [run(replica.log.offset_for_time(time, up_to=8)) for time in times] == wanted


def test_unsynced_batches_refute_a_checkpoint_whose_last_epoch_is_too_high() -> None:
    replica = Replica()
    for epoch in (0, 0, 1, 2, 2):
        append(replica.log, 0, epoch)
    wanted = batches_of(replica.log)
    replica.log.close(clean=False)
    replica.storage.write_text_atomically(f"{DIRECTORY}/leader-epoch-checkpoint", "0\n2\n0 0\n9 2\n")
    assert batches_of(replica.open(recovery_point=3)) == wanted


@pytest.mark.parametrize("config", [SMALL, LogConfig(), LogConfig(index_interval_bytes=1)])
@pytest.mark.parametrize("count", range(1, 6))
def test_nothing_witnesses_the_new_epoch_of_an_unverified_last_batch(config: LogConfig, count: int) -> None:
    replica = Replica(config)
    for epoch in range(count):
        append(replica.log, 0, epoch)
    replica.log.close(clean=False)
    assert replica.open().witnessed_to == count - 1
