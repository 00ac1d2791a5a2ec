"""A missing file that the manifest lists is damage. A stop during any change is not taken for damage."""

import contextlib
import itertools
import random
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from chaos.simulation.disk import PowerLossError, PowerLossStorage
from kafkawire.errors import KafkaError
from kafkawire.records import headers
from logstore.checkpoints import LEADER_EPOCHS
from logstore.config import LogConfig
from logstore.disk.files import read_whole, write_whole
from logstore.log import Log
from logstore.manifest import MANIFEST, ListedSegment, Listing, Manifest, marked_first, read_manifest
from logstore.rolling import roll
from logstore.steps import run
from tests.example_counts import stride
from tests.power_losses import disk_with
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
    clean_all,
    filled,
    repair,
    repair_all,
    verify_all,
)

LISTED = replace(SMALL, keeps_manifest=True)
LISTED_COMPACTED = replace(COMPACTED, keeps_manifest=True)
MANIFEST_PATH = f"{DIRECTORY}/{MANIFEST}"
LATER_MS = NOW_MS + 2 * SMALL.retention_ms
either_policy = pytest.mark.parametrize(
    "config",
    [LISTED, LISTED_COMPACTED, WITH_ENTRIES, replace(WITH_ENTRIES, cleanup_policy="compact")],
    ids=["delete", "compact", "delete with entries", "compact with entries"],
)


def bases(log: Log) -> list[int]:
    return [segment.base_offset for segment in log.view.segments]


def sync(log: Log) -> None:
    log.prepare_periodic_sync()
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)


def stop(replica: Replica, how: str) -> Callable[[], Log]:
    """Stop a replica, and return the function that opens its log again."""
    if how == "clean":
        replica.close_cleanly()
    elif how == "killed after a sync":
        sync(replica.log)
    recovery_point = replica.log.recovery_point
    replica.storage.kill()
    return lambda: replica.open(clean=how == "clean", recovery_point=recovery_point)


def losses(replica: Replica) -> list[tuple[list[str], int | None]]:
    """Each way to lose data: some files, and their remaining size. None means that they are removed."""
    storage = replica.storage
    paths = [f"{DIRECTORY}/{name}" for name in storage.list(DIRECTORY)]
    found: list[tuple[list[str], int | None]] = [([path], size) for path in paths for size in (None, 0)]
    for path in replica.segments():
        found += [([path], at) for at, _ in list(headers(read_whole(storage, path) or b""))[-1:]]
        found.append(([name for name in paths if name.startswith(path.removesuffix("log"))], None))
    for kind in (".log", ".txn", ".snapshot", "index"):
        found.append(([name for name in paths if kind in name.rpartition("/")[2]], None))
    return [*found, (replica.segments()[:2], None), (replica.segments()[-2:], None)]


def assert_serves_nothing_wrong(log: Log, healthy: Log) -> None:
    """Check that each read either fails, or gives the healthy log's batch."""
    assert log.start_offset == healthy.start_offset
    for offset in range(log.start_offset, log.last_stable_offset(log.end_offset)):
        with contextlib.suppress(KafkaError):
            got, expected = (source.read(offset, 1, up_to=log.end_offset) for source in (log, healthy))
            assert got.bytes() == expected.bytes()
            header = next(headers(got.bytes()))[1]
            if header.is_transactional and not header.is_control:
                assert log.aborted_transactions(offset, got.next_offset)  # all transactions were aborted


@either_policy
@pytest.mark.parametrize("how", ["clean", "killed after a sync"])
def test_no_lost_file_goes_unnoticed(do_all: DoAll, config: LogConfig, how: str) -> None:
    for number in itertools.count(step=stride()):
        harmed, healthy = filled(config, config)
        start = stop(harmed, how)
        end = healthy.log.end_offset
        if number >= len(losses(harmed)):
            break
        paths, size = losses(harmed)[number]
        for path in paths:
            if size is None:
                harmed.storage.remove(path)
            else:
                harmed.storage.open(path).truncate(size)
        log = start()
        assert_serves_nothing_wrong(log, healthy.log)
        if log.end_offset < end:  # the broker compares the end with its recovery point
            assert healthy.segments()[-1] in paths
            continue
        repair_all(log, healthy.log, do_all)
        assert not log.integrity.is_suspect, (paths, size)
        assert batches_of(log) == batches_of(healthy.log)
        assert log.aborted_transactions(0, end) == healthy.log.aborted_transactions(0, end), (paths, size)


@either_policy
@pytest.mark.parametrize("how", ["clean", "killed after a sync", "killed"])
@pytest.mark.parametrize("log_start", [0, 2, 6])
def test_a_lost_start_is_a_hole_until_its_repair(
    do_all: DoAll, config: LogConfig, how: str, log_start: int
) -> None:
    harmed, healthy = filled(config, config)
    for replica in (harmed, healthy):
        replica.log.request_start(log_start)
    start = stop(harmed, how)
    for path in harmed.segments()[:2]:
        harmed.storage.remove(path)
    for _ in range(2):
        harmed.storage.kill()
        log = start()
        assert (log.start_offset, log.end_offset) == (log_start, healthy.log.end_offset)
        assert log.integrity.damaged
    repair_all(log, healthy.log, do_all)
    assert batches_of(log) == batches_of(healthy.log)


@pytest.mark.parametrize("is_lost", [True, False])
@pytest.mark.parametrize("deleted", [0, 2])
def test_lost_first_segments_differ_from_retention_without_manifest_and_epochs(
    do_all: DoAll, deleted: int, is_lost: bool
) -> None:
    harmed, healthy = filled(LISTED, LISTED)
    for replica in (harmed, healthy):
        replica.log.apply_retention(LATER_MS, bases(replica.log)[deleted])
    start = stop(harmed, "killed after a sync")
    lost_segments = harmed.segments()[:3] if is_lost else []
    for path in (MANIFEST_PATH, f"{DIRECTORY}/{LEADER_EPOCHS}", *lost_segments):
        harmed.storage.remove(path)
    log = start()
    assert (log.start_offset, bool(log.integrity.damaged)) == (healthy.log.start_offset, is_lost)
    if is_lost:
        repair(log, healthy.log, do_all)
    assert batches_of(log) == batches_of(healthy.log)
    assert log.epoch_starts(0, log.end_offset, 9) == healthy.log.epoch_starts(0, log.end_offset, 9)


def test_the_epochs_that_a_repair_has_restored_survive_a_kill(do_all: DoAll) -> None:
    harmed, healthy = filled(LISTED, LISTED)
    start = stop(harmed, "killed after a sync")
    for path in (f"{DIRECTORY}/{LEADER_EPOCHS}", *harmed.segments()[:3]):
        harmed.storage.remove(path)
    repair_all(start(), healthy.log, do_all)
    log = start()
    assert log.epoch_starts(0, log.end_offset, 9) == healthy.log.epoch_starts(0, log.end_offset, 9)


def test_retention_from_before_the_level_raises_no_alarm_after_a_kill() -> None:
    (replica,) = filled(SMALL)
    assert replica.log.apply_retention(LATER_MS, bases(replica.log)[2])
    replica.config = LISTED
    assert not stop(replica, "killed")().integrity.damaged


def test_a_shortened_active_file_keeps_the_epochs_of_its_synced_batches() -> None:
    harmed, healthy = filled(*[replace(LISTED, segment_bytes=2**20)] * 2)
    start = stop(harmed, "clean")
    harmed.storage.open(harmed.segments()[0]).truncate(30)
    log = start()
    assert log.epoch_starts(0, log.end_offset, 9) == healthy.log.epoch_starts(0, log.end_offset, 9)


def test_an_exact_checkpoint_shows_a_lost_start_without_a_manifest() -> None:
    (replica,) = filled(SMALL)
    replica.close_cleanly()
    replica.storage.remove(replica.segments()[0])
    log = replica.open(clean=True, recovery_point=replica.log.end_offset, start_is_exact=True)
    assert (log.start_offset, log.integrity.damaged) == (0, {0: 0})


@pytest.mark.parametrize("lost", [1, 9])
def test_lost_last_segments_are_reported_without_a_recovery_point(lost: int) -> None:
    (replica,) = filled(LISTED)
    start = stop(replica, "killed")
    for path in replica.segments()[-lost:]:
        replica.storage.remove(path)
    log = start()
    assert log.recovered == (log.end_offset, 0, False)
    assert start().recovered is None


@pytest.mark.parametrize("lost", [0, 1])
def test_a_hole_expires_only_with_a_later_segment(lost: int) -> None:
    (replica,) = filled(LISTED)
    start = stop(replica, "clean")
    third = bases(replica.log)[2]
    replica.storage.remove(replica.segments()[lost])
    log = start()
    log.config = replace(LISTED, retention_ms=0)
    assert log.apply_retention(NOW_MS + lost + 5, log.end_offset) == lost
    assert log.apply_retention(LATER_MS, log.end_offset, at_most=1) == 2
    assert log.start_offset >= third
    assert not log.integrity.damaged


def test_deleted_records_do_not_return_after_a_kill() -> None:
    (replica,) = filled(LISTED)
    replica.log.request_start(7)
    assert stop(replica, "killed")().start_offset == 7


@pytest.mark.parametrize("seed", range(8))
def test_deleted_records_do_not_return_after_a_power_loss_of_a_log_that_syncs(seed: int) -> None:
    (replica,) = filled(replace(LISTED, flush_messages=1), storage=disk_with(DIRECTORY, seed))
    sync(replica.log)
    replica.log.request_start(7)
    replica.storage.crash()
    assert replica.open().start_offset == 7


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize(
    "change", [lambda log: roll(log._content), lambda log: log.compaction.adopt_purges(9)]
)
def test_no_later_manifest_lets_deleted_records_return(seed: int, change: Callable[[Log], None]) -> None:
    (replica,) = filled(replace(LISTED, flush_messages=1), storage=disk_with(DIRECTORY, seed))
    sync(replica.log)
    replica.log.request_start(7)
    change(replica.log)
    replica.storage.crash()
    assert replica.open().start_offset == 7


def test_a_lost_purge_mark_returns(do_all: DoAll) -> None:
    (replica,) = filled(LISTED_COMPACTED)
    clean_all(replica, do_all)
    purged_to = replica.log.compaction.purged_to
    start = stop(replica, "clean")
    replica.storage.remove(f"{DIRECTORY}/{purged_to:020}.purged")
    assert start().compaction.purged_to == purged_to > 0


def test_a_purge_mark_that_an_open_log_loses_does_not_fail_the_log() -> None:
    (replica,) = filled(LISTED_COMPACTED)
    replica.log.compaction.adopt_purges(3)
    replica.storage.remove(f"{DIRECTORY}/{3:020}.purged")
    replica.log.compaction.adopt_purges(5)
    assert replica.storage.exists(f"{DIRECTORY}/{5:020}.purged")


def test_a_flipped_manifest_is_written_anew() -> None:
    (replica,) = filled(LISTED)
    start = stop(replica, "clean")
    manifest = read_whole(replica.storage, MANIFEST_PATH) or b""
    for bit in range(0, 8 * len(manifest), 7):
        replica.storage.flip_bit(MANIFEST_PATH, bit)
        log = start()
        assert (log.start_offset, log.recovered, log.integrity.damaged) == (0, None, {})
        assert read_whole(replica.storage, MANIFEST_PATH) == manifest


def grow(log: Log) -> None:
    for number in range(10):
        append(log, 4 * number, 3)


def clean(log: Log) -> None:
    with contextlib.closing(log.compaction.clean(log.end_offset, NOW_MS, memory=1 << 20)) as steps:
        run(steps)


CHANGES: dict[str, Callable[[Log], object]] = {
    "roll": grow,
    "retention": lambda log: log.apply_retention(LATER_MS, 15),
    "retention of all": lambda log: log.apply_retention(LATER_MS, log.end_offset),
    "deletion": lambda log: (log.request_start(12), log.apply_retention(NOW_MS, log.end_offset)),
    "truncation": lambda log: (log.truncate_to(7), grow(log)),
    "truncation below the start": lambda log: (log.request_start(12), log.truncate_to(7)),
    "copy anew": lambda log: (log.apply_retention(LATER_MS, 15), log.reset_to(0), grow(log)),
    "copy from later": lambda log: (log.reset_to(100), grow(log)),
    "cleaning": clean,
}
either_change = pytest.mark.parametrize("change", CHANGES)
BOTH = replace(LISTED, cleanup_policy="compact,delete")


@either_change
@pytest.mark.parametrize("loses_power", [False, True])
@pytest.mark.parametrize("keeps_entries", [False, True])
def test_a_stop_at_any_operation_raises_no_alarm(
    do_all: DoAll, change: str, loses_power: bool, keeps_entries: bool
) -> None:
    for operations in itertools.count(step=stride()):
        storage = disk_with(DIRECTORY, operations)
        is_done = False
        (replica,) = filled(replace(BOTH, keeps_entries=keeps_entries), storage=storage)
        sync(replica.log)
        storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            CHANGES[change](replica.log)
            is_done = True
        if loses_power:
            storage.crash()
        else:
            storage.kill()
        log = replica.open(recovery_point=replica.log.recovery_point)
        if loses_power and log.torn_at is not None:
            log.truncate_to(log.torn_at)
        verify_all(log, do_all)
        assert not log.integrity.is_suspect, operations
        # A kill between a segment's first batch and its entry leaves a batch that looks damaged. Its append
        # has not returned, and recovery sets only that batch aside.
        is_only_unfinished = log.recovered is None or (
            keeps_entries and change == "roll" and log.recovered.offset == replica.log.end_offset
        )
        assert loses_power or is_only_unfinished, operations
        if is_done:
            break
    assert operations > 5


@either_change
def test_an_older_manifest_raises_no_alarm_after_a_clean_stop(do_all: DoAll, change: str) -> None:
    (replica,) = filled(BOTH)
    older = read_whole(replica.storage, MANIFEST_PATH) or b""
    CHANGES[change](replica.log)
    batches = batches_of(replica.log)
    log_start = replica.log.start_offset
    end = replica.log.end_offset
    replica.close_cleanly()
    write_whole(replica.storage, MANIFEST_PATH, older)
    log = replica.open(clean=True, recovery_point=end, log_start=log_start)
    verify_all(log, do_all)
    assert (log.integrity.damaged, log.recovered, batches_of(log)) == ({}, None, batches)


def test_a_log_begins_its_manifest_at_the_feature_level_and_keeps_it_current() -> None:
    (replica,) = filled(SMALL)
    log = replica.log
    sync(log)
    assert not replica.storage.exists(MANIFEST_PATH)
    log.config = LISTED
    assert log.prepare_periodic_sync()
    sync(log)
    assert replica.storage.exists(MANIFEST_PATH)
    assert not log.prepare_periodic_sync()
    log = stop(replica, "clean")()  # without the level, as under controllers that were restored
    log.apply_retention(LATER_MS, 15)
    assert replica.open().integrity.damaged == {}


def test_retention_on_a_full_disk_leaves_no_outdated_manifest() -> None:
    (replica,) = filled(LISTED)
    replica.storage.capacity = 0
    assert replica.log.apply_retention(LATER_MS, 15)
    replica.storage.capacity = None
    log = stop(replica, "killed")()
    assert (log.start_offset, log.integrity.damaged) == (replica.log.start_offset, {})


def test_a_move_copies_the_manifest_and_repeats_files_that_the_copy_loses() -> None:
    (replica,) = filled(LISTED)
    storage = replica.storage
    future = "/other/t-0"
    storage.make_directory(future)
    copy = replica.log.copy_to(future)
    run(copy.steps())
    storage.open(f"{future}/{0:020}.log").truncate(10)
    for name in storage.list(future):
        if not name.startswith(f"{0:020}"):
            storage.remove(f"{future}/{name}")
    run(copy.steps())
    assert MANIFEST in storage.list(future)
    for name in storage.list(DIRECTORY):
        assert read_whole(storage, f"{future}/{name}") == read_whole(storage, f"{DIRECTORY}/{name}")


@either_policy
@pytest.mark.parametrize("is_removed", [True, False])
def test_a_segment_from_a_backup_gets_its_indexes_again(config: LogConfig, is_removed: bool) -> None:
    (healthy,) = filled(config)
    end = healthy.log.end_offset
    for path in healthy.segments()[:-1]:
        (harmed,) = filled(config)
        harmed.close_cleanly()
        if is_removed:
            harmed.storage.remove(path)
        else:
            harmed.storage.open(path).truncate(0)
        harmed.reopen()
        harmed.close_cleanly()
        write_whole(harmed.storage, path, read_whole(healthy.storage, path) or b"")
        harmed.reopen()
        assert not harmed.log.integrity.damaged
        assert batches_of(harmed.log) == batches_of(healthy.log)
        assert harmed.log.aborted_transactions(0, end) == healthy.log.aborted_transactions(0, end), path


def test_a_search_by_time_does_not_pass_over_a_hole() -> None:
    (harmed,) = filled(LISTED)
    end = harmed.log.end_offset
    missing = bases(harmed.log)[1]
    harmed.close_cleanly()
    harmed.storage.remove(harmed.segments()[1])
    harmed.reopen()
    assert run(harmed.log.offset_for_time(NOW_MS + missing - 1, up_to=end))
    with pytest.raises(KafkaError, match=f"offset {missing} is damaged"):
        run(harmed.log.offset_for_time(NOW_MS + missing, up_to=end))


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("keeps_names", [False, True])
def test_retention_from_before_the_level_is_no_loss_after_a_power_loss(seed: int, keeps_names: bool) -> None:
    """The power loss may take the first manifest and the epochs, and the checkpoint lags."""
    (replica,) = filled(SMALL, storage=disk_with(DIRECTORY, seed))
    sync(replica.log)
    replica.log.apply_retention(LATER_MS, 15)
    replica.config = LISTED
    replica.log.config = LISTED
    replica.log.request_start(replica.log.start_offset + 1)
    if keeps_names:
        replica.storage.settle_names()
    replica.storage.crash()
    log = replica.open(recovery_point=replica.log.recovery_point)
    kept = bases(log) if keeps_names else [each for each in bases(log) if each >= 15]  # others may return
    assert (log.integrity.damaged, kept) == ({}, bases(replica.log))


def test_a_roll_lists_only_the_segment_that_it_closes(monkeypatch) -> None:
    [replica] = filled(LISTED)
    listed = []
    before = len(bases(replica.log))
    with monkeypatch.context() as patch:
        patch.setattr(
            "logstore.manifest.ListedSegment", lambda *its: listed.append(its) or ListedSegment(*its)
        )
        while len(bases(replica.log)) < before + 5:
            append(replica.log, 0, 9)
    assert len(listed) == 5
    assert read_manifest(replica.storage, DIRECTORY) == Listing.of(0, replica.log.view.segments, None, 0)


def test_records_written_after_a_truncation_below_the_log_start_outlast_a_restart() -> None:
    replica = Replica(LISTED)
    for _ in range(4):
        append(replica.log, 0, 0)
    replica.log.request_start(3)
    replica.log.truncate_to(1)
    for _ in range(3):
        append(replica.log, 0, 1)
    written = batches_of(replica.log)
    assert len(written) == 3
    assert batches_of(stop(replica, "killed after a sync")()) == written


def test_the_mark_rises_before_a_log_is_emptied() -> None:
    """Without a manifest, the removed segments would count as lost."""
    for operations in itertools.count():
        (replica,) = filled(LISTED, storage=PowerLossStorage(random.Random(1)))
        before = replica.segments()
        is_done = False
        replica.storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            replica.log.reset_to(100)
            is_done = True
        replica.storage.kill()
        assert replica.segments() == before or marked_first(replica.storage.list(DIRECTORY)) == 100, (
            operations
        )
        if is_done:
            break


@pytest.mark.parametrize("is_stale", [True, False])
def test_a_roll_reuses_only_the_entries_of_the_manifest_before_it(is_stale: bool) -> None:
    (replica,) = filled(LISTED)
    segments = replica.log._content.segments.all
    listing = Listing.of(0, segments[:-1], None, 0)
    manifest = Manifest(replica.storage, replace(listing, active=listing.active - is_stale))
    assert manifest.entries_before_roll(segments) == (() if is_stale else listing.closed)
