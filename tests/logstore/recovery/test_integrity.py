"""Bit rot in synced data is never served, and is repaired from another replica."""

import itertools
import random
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch, headers, stamp
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from logstore.recovery.repair import RepairAborted, Wanted
from logstore.steps import guarded
from tests.counted_calls import calls_of
from tests.rotten_logs import (
    COMPACTED,
    COUNT,
    DIRECTORY,
    NOW_MS,
    SMALL,
    WITH_ENTRIES,
    DoAll,
    Replica,
    answer,
    append,
    batches_of,
    clean_all,
    filled,
    repair,
    rot,
    verify_all,
)


@pytest.mark.parametrize("config", [SMALL, WITH_ENTRIES])
@given(data=st.data())
def test_no_flipped_bit_is_read_and_each_is_repaired(
    do_all: DoAll, config: LogConfig, data: st.DataObject
) -> None:
    rotten, healthy = filled(config, config)
    wanted = batches_of(healthy.log)
    aborted = rotten.log.aborted_transactions(0, rotten.log.end_offset)
    rotten.close_cleanly()
    path = data.draw(st.sampled_from(rotten.segments()))
    size = rotten.storage.open(path).size()
    bit = data.draw(st.integers(0, 8 * size - 1))
    rotten.storage.flip_bit(path, bit)
    rotten.reopen()
    log = rotten.log
    assert log.recovered is None
    if data.draw(st.booleans(), label="read first"):
        with pytest.raises(KafkaError) as refused:
            assert batches_of(log) == wanted, "a corrupt batch was served"
        assert refused.value.code == ErrorCode.CORRUPT_MESSAGE
    else:
        verify_all(log, do_all)
    assert len(log.integrity.damaged) == 1
    repair(log, healthy.log, do_all)
    verify_all(log, do_all)
    assert not log.integrity.damaged
    assert not log.integrity.unchecked
    assert batches_of(log) == wanted
    assert log.aborted_transactions(0, log.end_offset) == aborted
    rotten.close_cleanly()
    rotten.reopen()
    assert batches_of(rotten.log) == wanted
    assert not [name for name in rotten.storage.list(DIRECTORY) if name.endswith((".cleaned", ".swap"))]


def test_a_damaged_active_segment_is_rolled_before_its_repair(do_all: DoAll) -> None:
    config = LogConfig(index_interval_bytes=150)
    rotten, healthy = filled(config, config)
    rot(rotten, rotten.segments()[0], 70)
    log = rotten.log
    verify_all(log, do_all)
    append(log, COUNT, 3)
    repair(log, healthy.log, do_all)
    assert log.segment_count == 2
    assert batches_of(log)[:-1] == batches_of(healthy.log)


def test_a_source_that_is_damaged_as_well_repairs_nothing(do_all: DoAll) -> None:
    rotten, other = filled(SMALL, SMALL)
    for replica in (rotten, other):
        rot(replica, replica.segments()[0], 70)
    verify_all(rotten.log, do_all)
    assert not repair(rotten.log, other.log, do_all)
    damaged = other.storage.open(other.segments()[0])
    for step in rotten.log.repair_segment(0, 1000):
        if isinstance(step, Wanted):
            assert not step.offer(damaged.read_at(0, damaged.size()))
        elif step is not None:
            step()
    assert rotten.log.integrity.damaged
    assert not [name for name in rotten.storage.list(DIRECTORY) if name.endswith(".cleaned")]


@pytest.mark.parametrize("change", ["truncate", "retain"])
def test_a_truncation_or_retention_aborts_a_repair(do_all: DoAll, change: str) -> None:
    rotten, healthy = filled(SMALL, SMALL)
    rot(rotten, rotten.segments()[0], 70)
    log = rotten.log
    verify_all(log, do_all)

    def change_once_it_writes() -> None:
        if not rotten.storage.exists(rotten.segments()[0] + ".cleaned"):
            return
        if change == "truncate":
            log.truncate_to(COUNT // 2)
        else:
            log.request_start(COUNT // 2)
            log.apply_retention(NOW_MS, log.end_offset)

    with pytest.raises(RepairAborted):
        answer(
            log.repair_segment(0, 1000),
            [healthy.log],
            lambda steps: do_all(guarded(steps, change_once_it_writes)),
        )
    assert not [name for name in rotten.storage.list(DIRECTORY) if name.endswith(".cleaned")]


def test_a_compacted_log_also_replaces_the_segments_before_the_damage(do_all: DoAll) -> None:
    rotten, healthy = filled(COMPACTED, COMPACTED)
    healthy.close_cleanly()
    healthy.reopen()
    do_all(healthy.log.compaction.clean(healthy.log.end_offset, NOW_MS, memory=1 << 20))
    assert len(batches_of(healthy.log)) < len(batches_of(rotten.log))
    rot(rotten, rotten.segments()[2], 70)
    log = rotten.log
    verify_all(log, do_all)
    (base_offset,) = log.integrity.damaged
    replaced = log.integrity.damaged[base_offset]
    repair(log, healthy.log, do_all)
    assert not log.integrity.damaged
    for data in batches_of(log):
        ((_, header),) = headers(data)
        if header.base_offset <= replaced:
            assert data in batches_of(healthy.log), "an older record of a key would become its newest record"
    do_all(log.compaction.clean(log.end_offset, NOW_MS, memory=1 << 20))


def test_the_whole_log_can_be_verified_again(do_all: DoAll) -> None:
    (replica,) = filled(SMALL)
    assert not replica.log.integrity.unchecked, "this process has verified the batches that it wrote"
    replica.storage.flip_bit(replica.segments()[0], 8 * 70)
    replica.log.integrity.mark_all_unchecked()
    verify_all(replica.log, do_all)
    assert list(replica.log.integrity.damaged) == [0]


def with_gaps(do_all: DoAll) -> Replica:
    """A compacted log that another process has written."""
    (replica,) = filled(COMPACTED)
    replica.close_cleanly()
    replica.reopen()
    do_all(replica.log.compaction.clean(replica.log.end_offset, NOW_MS, memory=1 << 20))
    replica.close_cleanly()
    replica.reopen()
    return replica


def test_a_read_over_a_gap_does_not_disturb_a_scrub(do_all: DoAll) -> None:
    log = with_gaps(do_all).log
    for step in log.integrity.scrub(100):
        if step is not None:
            step()
        for offset in range(log.end_offset):
            assert log.read(offset, 400, up_to=log.end_offset).size
    verify_all(log, do_all)
    assert not log.integrity.damaged
    assert not log.integrity.unchecked


def test_a_read_over_a_gap_verifies_only_nearby_batches() -> None:
    """Scanning a whole segment would block all other requests."""
    leader = Replica()
    follower = Replica(LogConfig(index_interval_bytes=150))
    for number in range(400):
        append(leader.log, 4 * number, 0)
    given = batches_of(leader.log)
    follower.log.append_as_follower(b"".join(given[:200] + given[201:]))
    follower.close_cleanly()
    follower.reopen()
    log = follower.log
    assert calls_of(lambda: log.read(200, 400, up_to=log.end_offset)) < len(given)
    found = log.read(200, 400, up_to=log.end_offset)
    assert next(headers(found.bytes()))[1].base_offset == 201


@pytest.mark.parametrize("was_scrubbed", [False, True])
def test_a_damaged_batch_at_the_end_of_a_segment_is_not_passed_over(
    do_all: DoAll, was_scrubbed: bool
) -> None:
    """The next segment is verified, and the gap before it looks like compaction."""
    (replica,) = filled(LogConfig(segment_bytes=600))  # the batch has no index entry
    first, second = (int(path[-24:-4]) for path in replica.segments()[:2])
    last = replica.log.read(second - 1, 400, up_to=second)
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[0], 8 * (last.position + 7) + 5)  # offset 4 becomes 0
    replica.reopen()
    log = replica.log
    if was_scrubbed:
        verify_all(log, do_all)
    with pytest.raises(KafkaError, match="damaged"):
        log.read(second - 1, 400, up_to=log.end_offset)
    assert list(log.integrity.damaged) == [first]


@pytest.mark.parametrize("taken", range(2, 6))
def test_a_segment_may_be_compacted_away_while_it_is_scrubbed(do_all: DoAll, taken: int) -> None:
    """A segment closed in the meantime is not a disk failure."""
    (replica,) = filled(COMPACTED)
    replica.close_cleanly()
    replica.reopen()
    log = replica.log
    steps = iter(log.integrity.scrub(100))
    for step in itertools.islice(steps, taken):
        if step is not None:
            step()
    do_all(log.compaction.clean(log.end_offset, NOW_MS, memory=1 << 20))
    for later in range(2):
        log.delete_expired_files(NOW_MS + later * log.config.file_delete_delay_ms)
    do_all(steps)
    verify_all(log, do_all)
    assert not log.integrity.damaged
    assert not log.integrity.unchecked


def test_a_scrub_continues_while_retention_deletes_segments_before_it(do_all: DoAll) -> None:
    (replica,) = filled(SMALL)
    replica.close_cleanly()
    replica.reopen()
    log = replica.log
    do_all(log.integrity.scrub(100))
    steps = iter(log.integrity.scrub(100))
    for step in itertools.islice(steps, 3):
        if step is not None:
            step()
    unverified = len(log.integrity.unchecked)
    log.request_start(log.read(0, 10_000, up_to=log.end_offset).next_offset)
    assert log.apply_retention(NOW_MS, log.end_offset) == 1
    do_all(steps)
    assert len(log.integrity.unchecked) == unverified - 1


def test_a_segment_truncated_meanwhile_is_scrubbed_from_the_start(do_all: DoAll) -> None:
    config = LogConfig(index_interval_bytes=150)
    (replica,) = filled(config)
    replica.close_cleanly()
    replica.reopen()
    log = replica.log
    steps = iter(log.integrity.scrub(100))
    for step in itertools.islice(steps, COUNT):
        if step is not None:
            step()
    log.truncate_to(COUNT // 4)
    for _ in range(COUNT):
        log.append_as_leader(build_batch([(NOW_MS, None, b"y" * 7)] * 3), 3, NOW_MS)
    do_all(steps)
    verify_all(log, do_all)
    assert not log.integrity.damaged
    assert not log.integrity.unchecked


@pytest.mark.parametrize("number", [0, 1])
def test_a_repair_that_restores_aborted_records_also_restores_their_index_entries(
    do_all: DoAll, number: int
) -> None:
    """The repair brings the aborted records back from another replica."""
    rotten, healthy = filled(COMPACTED, COMPACTED)
    clean_all(rotten, do_all)
    wanted = healthy.log.aborted_transactions(0, healthy.log.end_offset)
    assert len(rotten.log.aborted_transactions(0, rotten.log.end_offset)) < len(wanted)
    cleaned_to = rotten.log.compaction.cleaned_to
    rot(rotten, rotten.segments()[number], 70)
    log = rotten.log
    log.compaction.cleaned_to = cleaned_to
    verify_all(log, do_all)
    assert log.integrity.damaged
    repair(log, healthy.log, do_all)
    assert log.aborted_transactions(0, log.end_offset) == wanted
    assert [data for data in batches_of(log) if data in batches_of(healthy.log)] == batches_of(healthy.log)


def test_a_compacted_log_keeps_no_own_batch_from_before_the_damage(do_all: DoAll) -> None:
    """The other replica has purged the damaged tombstone of a record in such a batch."""
    replicas = [Replica(COMPACTED), Replica(COMPACTED)]
    for replica in replicas:
        for number in range(12):
            key = b"gone" if number < 2 else b"%d" % number
            batch = build_batch([(NOW_MS, key, None if number == 1 else b"v" * 20)])
            replica.log.append_as_leader(batch, 0, NOW_MS)
    rotten, healthy = replicas
    clean_all(healthy, do_all)
    assert not any(b"gone" in data for data in batches_of(healthy.log))
    rot(rotten, rotten.segments()[0], rotten.log.read(1, 1, up_to=2).position + 65)
    verify_all(rotten.log, do_all)
    repair(rotten.log, healthy.log, do_all)
    assert not any(b"gone" in data for data in batches_of(rotten.log))


@pytest.mark.parametrize("config", [COMPACTED, SMALL])
@pytest.mark.parametrize("tombstone", [11, 22])
def test_a_repair_brings_no_key_back_whose_tombstone_was_purged_before_the_log_was_copied(
    do_all: DoAll, config: LogConfig, tombstone: int
) -> None:
    """The copy has never been cleaned itself. The later tombstone's place is in its active segment."""
    leader = Replica(COMPACTED)
    healthy = Replica(COMPACTED)
    rotten = Replica(config)
    for number in range(30):
        key = b"gone" if number in (0, tombstone) else b"%d" % number
        batch = build_batch([(NOW_MS, key, None if number == tombstone else b"v" * 20)])
        for replica in (leader, healthy):
            replica.log.append_as_leader(batch, 0, NOW_MS)
    clean_all(leader, do_all)
    rotten.log.compaction.adopt_purges(leader.log.compaction.purged_to)
    rotten.log.append_as_follower(b"".join(batches_of(leader.log)[:22]))
    assert rotten.log.end_offset > tombstone == rotten.log.compaction.purged_to - 1
    rot(rotten, rotten.segments()[0], 200)
    verify_all(rotten.log, do_all)
    repair(rotten.log, healthy.log, do_all)
    assert sum(b"gone" in data for data in batches_of(rotten.log)) == 2, "the value and its tombstone"


def test_an_unfinished_copy_of_a_purged_log_is_not_repaired(do_all: DoAll) -> None:
    """The source may have values whose tombstones the rest of the copy lacks."""
    rotten, healthy = filled(COMPACTED, COMPACTED)
    rotten.log.compaction.adopt_purges(rotten.log.end_offset + 1)
    rot(rotten, rotten.segments()[0], 70)
    verify_all(rotten.log, do_all)
    with pytest.raises(RepairAborted, match="copied"):
        repair(rotten.log, healthy.log, do_all)


def test_a_repaired_segment_reaches_the_next_segment(do_all: DoAll) -> None:
    """Recovery would treat a gap as unwritten data and drop everything after it."""
    rotten, healthy = filled(COMPACTED, COMPACTED)
    rot(rotten, rotten.segments()[0], 70)
    verify_all(rotten.log, do_all)
    for step in rotten.log.replace_compacted(1000):
        if isinstance(step, Wanted):
            assert step.offer(b"")
            rest = batches_of(healthy.log)[step.up_to :]
        elif step is not None:
            step()
    assert batches_of(rotten.log)[-len(rest) :] == rest
    rotten.log.close(clean=False)
    opened = Log.open(rotten.storage, DIRECTORY, SMALL, now_ms=NOW_MS)
    assert (opened.end_offset, opened.recovered) == (healthy.log.end_offset, None)


def test_a_repair_refuses_a_batch_of_another_leader_epoch(do_all: DoAll) -> None:
    rotten = filled(SMALL)[0]
    other = Replica()
    for number in range(COUNT):
        append(other.log, number, 5)
    rot(rotten, rotten.segments()[0], 70)
    verify_all(rotten.log, do_all)
    assert not repair(rotten.log, other.log, do_all)


def test_a_range_too_large_for_one_segment_is_not_repaired(do_all: DoAll) -> None:
    replica = Replica(COMPACTED)
    for number in range(24):
        data = bytearray(build_batch([(NOW_MS, b"k", b"v" * 20)]))
        stamp(data, 0, number // 6 * 2**30 + number, 0)
        replica.log.append_as_follower(data)
    rot(replica, replica.segments()[-2], 70)
    verify_all(replica.log, do_all)
    assert replica.log.integrity.damaged
    with pytest.raises(RepairAborted, match="too many offsets"):
        repair(replica.log, replica.log, do_all)


def test_a_replica_that_began_at_its_leaders_start_offset_repairs_one_segment(
    open_log: Callable[..., Log], do_all: DoAll
) -> None:
    """Copying all earlier segments too, as for a compacted log, fails above 2 GiB."""
    log = open_log(segment_bytes=100)
    log.reset_to(100)
    for _ in range(4):
        log.append_as_leader(build_batch([(NOW_MS, None, b"")]), 1, NOW_MS)
    log.read(102, 1, up_to=103).file.write_at(0, bytes(61))
    log.integrity.unreadable(102)
    verify_all(log, do_all)
    assert not log.view.is_compacted
    for step in log.repair_segment(102, 1000):
        if isinstance(step, Wanted):
            break
        if step is not None:
            step()
    assert (step.offset, step.up_to) == (102, 103)


def test_a_read_after_a_restart_verifies_a_bounded_number_of_batches() -> None:
    replica = Replica(LogConfig())
    batch = build_batch([(NOW_MS, None, b"x")])
    for _ in range(1000):
        replica.log.append_as_leader(batch, 0, NOW_MS)
    wanted = batches_of(replica.log)
    replica.close_cleanly()
    replica.reopen()
    assert 1 < replica.log.read(0, 1 << 20, up_to=1000).next_offset < 500
    assert batches_of(replica.log) == wanted


@pytest.mark.parametrize("seed", range(5))
def test_a_sequential_reader_gets_all_batches_that_fit_its_limits(seed: int) -> None:
    rng = random.Random(seed)
    log = Log.open(
        MemoryStorage(rng), "t-0", LogConfig(segment_bytes=50_000, index_interval_bytes=500), now_ms=1
    )
    batches = [build_batch([(1, None, bytes(rng.choice((1, 100, 900))))]) for _ in range(300)]
    for batch in batches:
        log.append_as_leader(batch, 0, 1)
    log.integrity.end_freshness()
    ends = {segment.next_offset for segment in log.view.segments}
    offset = 0
    while offset < len(batches):
        max_bytes = rng.randrange(6000)
        up_to = min(offset + rng.randint(1, 30), len(batches))
        end = offset + 1
        size = len(batches[offset])
        while end < up_to and end not in ends and size + len(batches[end]) <= max_bytes:
            size = size + len(batches[end])
            end = end + 1
        found = log.read(offset, max_bytes, up_to=up_to)
        assert (found.next_offset, found.size) == (end, size)
        offset = end
