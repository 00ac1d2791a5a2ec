"""The entries beside a segment: they convict a batch that disagrees, and their own faults convict nothing."""

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch, read_header
from logstore.disk.files import read_whole
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import Log
from logstore.segments.damage import Damage
from logstore.segments.entries import SLOT, Entries
from logstore.segments.segment_files import SegmentFiles
from logstore.steps import run
from tests.rotten_logs import (
    DIRECTORY,
    NOW_MS,
    WITH_ENTRIES,
    Replica,
    readable,
    repair,
    repair_all,
    verify_all,
)

CONFIG = replace(WITH_ENTRIES, segment_bytes=1 << 20)
SEGMENT, ENTRIES = (f"{DIRECTORY}/{0:020}{suffix}" for suffix in (".log", ".entries"))
SIZE = len(build_batch([(NOW_MS, b"k", bytes(40))]))


def put(log, count, epoch=0, value=bytes(40)):
    for _ in range(count):
        log.append_as_leader(build_batch([(NOW_MS, b"k", value)]), epoch, NOW_MS)


def stopped(count=10, **batch):
    replica = Replica(CONFIG)
    put(replica.log, count, **batch)
    replica.close_cleanly()
    return replica


def verified(replica, **keywords):
    log = replica.open(**keywords)
    replica.log = log
    log.integrity.mark_all_unchecked()
    verify_all(log, run)
    return log


def damage_in(log):
    return [(each.start, each.end) for each in log.integrity.ranges]


def entered(log):
    return [entry.header.base_offset for entry in log.view.segments[0].entries.saved_from(0, 1000)]


@pytest.mark.parametrize("batch", [0, 4, 9])
@pytest.mark.parametrize("byte", [7, 11, 15, 16, 70], ids=["offset", "length", "epoch", "magic", "record"])
def test_any_field_of_a_batch_costs_only_that_batch(batch, byte):
    replica = stopped()
    replica.storage.flip_bit(SEGMENT, 8 * (batch * SIZE + byte) + 6)
    log = verified(replica, recovery_point=10)
    assert (damage_in(log), log.end_offset, log.is_barred) == ([(batch, batch + 1)], 10, False)
    assert set(readable(log)) == set(range(10)) - {batch}
    put(log, 1)


@pytest.mark.parametrize("up_to", [4, 10])
def test_a_read_ends_before_damage_that_only_the_medium_has(up_to):
    """The cached batch passes each verification, but may lie behind the last stable offset."""
    log = verified(stopped(500), recovery_point=500, clean=True)
    log.integrity.note_damage(log.view.segments[0], Damage(4, 5, 4 * SIZE, 5 * SIZE))
    found = log.read(0, 1 << 20, up_to=up_to)
    assert (found.size, found.next_offset) == (4 * SIZE, 4)


def test_an_intact_batch_of_another_log_is_damage():
    replica = stopped()
    other = stopped(value=b"x" * 40)
    foreign = other.storage.open(SEGMENT).read_at(3 * SIZE, 2 * SIZE)
    replica.storage.open(SEGMENT).write_at(3 * SIZE, foreign)
    assert damage_in(verified(replica, recovery_point=10)) == [(3, 5)]


@pytest.mark.parametrize("fault", ["missing", "torn", "flipped", "of another partition"])
def test_faulty_entries_are_no_damage(fault):
    replica = stopped()
    storage = replica.storage
    if fault == "missing":
        storage.remove(ENTRIES)
    elif fault == "torn":
        storage.open(ENTRIES).truncate(5 * SLOT + 9)
    elif fault == "flipped":
        storage.flip_bit(ENTRIES, 8 * (3 * SLOT + 7))
    else:
        other = Log.open(storage, "/data/u-0", CONFIG, now_ms=NOW_MS, identity=b"another")
        put(other, 10, value=b"x" * 40)
        other.close(clean=True)
        storage.rename(f"/data/u-0/{0:020}.entries", ENTRIES)
    log = verified(replica, recovery_point=10)
    assert (damage_in(log), log.is_barred, len(readable(log))) == ([], False, 10)


def test_no_entry_outlives_a_truncation():
    replica = stopped()
    log = verified(replica, recovery_point=10)
    log.truncate_to(4)
    put(log, 3, epoch=1, value=b"y" * 40)
    replica.storage.kill()
    log = verified(replica, recovery_point=4)
    assert (damage_in(log), log.end_offset) == ([], 7)


@pytest.mark.parametrize("earlier_save", ["is overtaken", "never runs"])
def test_each_batch_gets_one_entry_in_order(earlier_save):
    replica = Replica(CONFIG)
    log = replica.log
    put(log, 10)
    save = log.view.segments[0].entries.saving(0)
    put(log, 5, epoch=1)  # saves at once
    if earlier_save == "is overtaken":
        save()
    replica.close_cleanly()
    assert entered(replica.open(recovery_point=15)) == list(range(15))


def test_a_failed_save_loses_no_entry(monkeypatch):
    replica = Replica(CONFIG)
    put(replica.log, 10)

    def refuse(path, **_):
        raise StorageFullError(path, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(replica.storage, "open", refuse)
        with pytest.raises(StorageFullError):
            put(replica.log, 1, epoch=1)
    replica.close_cleanly()
    assert entered(replica.open(recovery_point=10)) == list(range(10))


def test_a_move_copies_the_entries_that_an_idle_log_saves_meanwhile():
    replica = Replica(CONFIG)
    put(replica.log, 10)
    replica.storage.make_directory("/other/t-0")
    copy = replica.log.copy_to("/other/t-0")
    run(copy.steps())
    replica.log.sync()
    run(copy.steps())
    assert read_whole(replica.storage, f"/other/t-0/{0:020}.entries") == read_whole(replica.storage, ENTRIES)


def flipped(batch):
    replica = stopped()
    replica.storage.flip_bit(SEGMENT, 8 * (batch * SIZE + 70))
    verified(replica, recovery_point=10)
    return replica


def test_a_repair_never_drops_a_batch_whose_read_has_failed(monkeypatch):
    """The other replica can mend batch 2. Only this replica has batch 7."""
    replica = flipped(2)
    source = flipped(7)
    inode = type(replica.storage.open(SEGMENT))
    read_at = inode.read_at

    def fail_at_batch_7(file, position, size):
        is_hit = file.path == SEGMENT and position < 8 * SIZE and position + size > 7 * SIZE + 70
        if is_hit and file._storage is replica.storage:
            raise StorageError(file.path, "Input/output error")
        return read_at(file, position, size)

    replica.log.integrity.expect_repairs()
    with monkeypatch.context() as patch:
        patch.setattr(inode, "read_at", fail_at_batch_7)
        repair(replica.log, source.log, run)
    assert replica.log.view.has_failed_reads
    repair_all(replica.log, source.log, run)
    assert len(readable(replica.log)) == 10


def test_a_replica_with_entries_follows_the_discard_of_one_without():
    """Without entries, one empty batch takes the place of several lost ones."""
    replica = stopped()
    source = stopped()
    source.storage.remove(ENTRIES)
    for each in (replica, source):
        each.storage.open(SEGMENT).write_at(3 * SIZE, bytes(3 * SIZE))
        verified(each, recovery_point=10)
    assert repair(source.log, [], run, given_up=range(3, 6))
    repair_all(replica.log, source.log, run)
    assert (damage_in(replica.log), replica.log.end_offset) == ([], 10)


@pytest.mark.parametrize(("purged_to", "kept"), [(0, 10), (9, 9)])
def test_a_discard_in_a_compacted_log_takes_copies_that_revive_no_key(purged_to, kept):
    """Without entries, neither replica can mend the other by itself."""
    replica, source = (Replica(replace(CONFIG, cleanup_policy="compact", keeps_entries=False)) for _ in "ab")
    for each, batch in ((replica, 2), (source, 7)):
        put(each.log, 10)
        each.close_cleanly()
        each.storage.flip_bit(SEGMENT, 8 * (batch * SIZE + 70))
        verified(each, recovery_point=10, clean=True).compaction.cleaned_to = 10
    replica.log._content.purges.store(purged_to)
    repair_all(replica.log, source.log, run)
    assert damage_in(replica.log) == [(2, 3)]
    assert repair(replica.log, source.log, run, given_up=range(2, 3))
    assert sum(read_header(each).record_count for each in readable(replica.log).values()) == kept


def test_a_discard_that_takes_a_copy_counts_although_other_damage_remains():
    replica, source = (Replica(replace(CONFIG, cleanup_policy="compact", keeps_entries=False)) for _ in "ab")
    for each, batches in ((replica, (2, 7)), (source, (7,))):
        put(each.log, 10)
        each.close_cleanly()
        for batch in batches:
            each.storage.flip_bit(SEGMENT, 8 * (batch * SIZE + 70))
        verified(each, recovery_point=10, clean=True).compaction.cleaned_to = 10
    replica.log._content.purges.store(0)
    repair_all(replica.log, source.log, run)
    assert damage_in(replica.log) == [(2, 3), (7, 8)]
    assert repair(replica.log, source.log, run, given_up=range(2, 3))
    assert damage_in(replica.log) == [(7, 8)]
    assert read_header(readable(replica.log)[2]).record_count == 1


def test_a_partly_erased_batch_is_repaired_from_a_whole_copy():
    replica = Replica(CONFIG)
    source = Replica(CONFIG)
    for each in (replica, source):
        for _ in range(4):
            each.log.append_as_leader(build_batch([(NOW_MS, b"k", bytes(40))] * 4), 0, NOW_MS)
        each.log.request_start(6)
    run(replica.log.erasure.prepare(6))
    replica.log.sync()
    run(replica.log.erasure.erase(6, 16))
    erased = replica.log.read(6, 1, up_to=16)
    replica.close_cleanly()
    replica.storage.flip_bit(erased.file.path, 8 * (erased.position + erased.size - 2))
    replica.reopen()
    repair_all(replica.log, source.log, run)
    assert damage_in(replica.log) == []


def torn_at(batch):
    """A killed replica, in which an unsynced batch without an entry is bad."""
    replica = Replica(CONFIG)
    put(replica.log, 10)
    replica.storage.kill()
    replica.storage.flip_bit(SEGMENT, 8 * (batch * SIZE + 70))
    return replica, verified(replica)


def test_an_unsynced_hole_bars_the_log_until_a_replica_fills_it():
    (_, log) = torn_at(3)
    (_, source) = torn_at(6)
    assert (log.is_barred, log.torn_at, log.end_offset, log.recovered) == (True, 3, 10, None)
    repair_all(log, source, run)
    assert (log.is_barred, log.torn_at, len(readable(log))) == (False, None, 10)


def test_a_hole_that_no_replica_fills_stays_until_the_log_is_cut():
    (_, log) = torn_at(3)
    (_, source) = torn_at(3)
    repair_all(log, source, run)
    assert (log.is_barred, log.torn_at) == (True, 3)
    log.truncate_to(3)
    run(log.lift_bar())
    assert (log.is_barred, log.end_offset) == (False, 3)


def test_a_bad_last_batch_without_an_entry_is_a_torn_write():
    _, log = torn_at(9)
    assert (log.is_barred, log.end_offset, log.recovered.was_synced) == (False, 9, False)


@pytest.mark.parametrize("has_caught_up", [False, True])
def test_a_copy_does_not_take_the_recovery_point_of_another_disk(has_caught_up):
    replica = Replica(CONFIG)
    log = replica.log
    storage = replica.storage
    target = "other/t-0"

    def put_synced():
        for _ in range(2):  # the entries have the recovery point of the sync before
            put(log, 1)
            log.prepare_periodic_sync()
            for file in log.files_to_sync():
                file.sync()
            log.synced_to(log.end_offset)

    storage.make_directory(target)
    put_synced()
    copy = log.copy_to(target)
    steps = copy.steps()
    if has_caught_up:
        run(steps)
        put_synced()
        copy.catch_up()
    else:
        next(steps)()
        put_synced()
        run(steps)
    entries = Entries(SegmentFiles(storage, target, b""), 0)
    assert entries.stored().recovery_point == 2
