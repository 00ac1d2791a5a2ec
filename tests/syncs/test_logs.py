"""What an operation on a log has achieved survives a power loss that takes everything unsynced."""

import contextlib
import itertools
import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from chaos.simulation.disk import PowerLossError
from kafkawire.records import build_batch
from logstore.checkpoints import LEADER_EPOCHS, read_epochs
from logstore.config import LogConfig
from logstore.disk.files import (
    CLEANED,
    ENTRIES,
    LOG,
    OFFSET_INDEX,
    PRODUCER_SNAPSHOT,
    SWAP,
    TIME_INDEX,
    path_of,
    read_whole,
)
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from logstore.manifest import MANIFEST, read_manifest
from logstore.moving import LogCopy
from logstore.producers.producers import ProducerState, RememberedBatch
from logstore.producers.snapshots import encode_snapshot
from logstore.remote.building import LogBuilder
from logstore.remote.remote_log import RemoteLog
from logstore.steps import run
from tests.bucket.tiers.logs import TIERED, epochs_of
from tests.bucket.tiers.test_two_starts import begin_behind_open_transaction, with_open_transaction
from tests.power_losses import either_order, lose_power, unlucky_disk
from tests.rotten_logs import (
    DIRECTORY,
    NOW_MS,
    WITH_ENTRIES,
    Replica,
    append,
    batches_of,
    filled,
    repair,
    rot,
    verify_all,
)
from tests.syncs.real_disk import RealDisk

COMPACTED = replace(WITH_ENTRIES, cleanup_policy="compact")
FLUSHED = replace(WITH_ENTRIES, flush_messages=1)
ONE_SEGMENT = replace(WITH_ENTRIES, segment_bytes=1 << 20)
END = 26


def synced(config: LogConfig = WITH_ENTRIES) -> Replica:
    (replica,) = filled(config, storage=unlucky_disk(DIRECTORY))
    replica.log.sync()
    return replica


def after_power_loss(replica: Replica, keeps_names: bool = False) -> Log:
    lose_power(replica.storage, keeps_names=keeps_names)
    replica.log = replica.open(recovery_point=replica.log.recovery_point)
    return replica.log


def files_of(replica: Replica, *suffixes: str, directory: str = DIRECTORY) -> dict[str, bytes]:
    contents = replica.storage.contents(directory)
    return {path.rpartition("/")[2]: data for path, data in contents.items() if path.endswith(suffixes or "")}


def clean(log: Log) -> None:
    with contextlib.closing(log.compaction.clean(log.end_offset, NOW_MS, memory=1 << 20)) as steps:
        run(steps)


# Syncs and stops.


@either_order
def test_a_sync_covers_all_that_a_start_would_have_to_rebuild(keeps_names: bool) -> None:
    replica = synced()
    suffixes = (LOG, ENTRIES, OFFSET_INDEX, TIME_INDEX, LEADER_EPOCHS, MANIFEST)
    before = files_of(replica, *suffixes)
    lose_power(replica.storage, keeps_names=keeps_names)
    assert files_of(replica, *suffixes) == before


def test_a_clean_stop_leaves_the_indexes_and_epochs_that_the_next_start_trusts() -> None:
    replica = synced(ONE_SEGMENT)
    suffixes = (OFFSET_INDEX, TIME_INDEX, LEADER_EPOCHS, ".txnindex")
    replica.log.assign_epoch(7)
    replica.log.close()
    before = files_of(replica, *suffixes)
    lose_power(replica.storage, keeps_names=True)
    assert files_of(replica, *suffixes) == before


def test_a_transaction_that_was_aborted_between_two_clean_stops_stays_aborted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The offset index has its name from the first stop, and a snapshot spares the start the replay."""
    monkeypatch.setattr("logstore.content.BATCHES_PER_SNAPSHOT", 5)
    replica = Replica(ONE_SEGMENT, unlucky_disk(DIRECTORY))
    batches = batches_of(filled(ONE_SEGMENT)[0].log)
    for part in (batches[:3], batches[3:]):
        for batch in part:
            replica.log.append_as_follower(batch)
        aborted = replica.log.aborted_transactions(0, END)
        replica.storage.sync_volume(DIRECTORY)
        replica.close_cleanly()
        lose_power(replica.storage, keeps_names=not aborted)
        replica.reopen()
    assert replica.log.aborted_transactions(0, END) == aborted != []


def test_rebuilt_indexes_stay() -> None:
    replica = synced()
    path = path_of(DIRECTORY, 0, OFFSET_INDEX)
    replica.close_cleanly()
    intact = read_whole(replica.storage, path)
    replica.storage.remove_for_good(path)
    replica.reopen()
    verify_all(replica.log, run)
    lose_power(replica.storage, keeps_names=True)
    assert read_whole(replica.storage, path) == intact


def test_epochs_that_a_start_has_rebuilt_stay() -> None:
    replica = synced()
    epochs = read_epochs(replica.storage, DIRECTORY)
    replica.storage.remove_for_good(f"{DIRECTORY}/{LEADER_EPOCHS}")
    after_power_loss(replica)
    lose_power(replica.storage)
    assert read_epochs(replica.storage, DIRECTORY) == epochs


# Swaps.


@either_order
def test_the_records_that_a_cleaning_has_removed_do_not_return(keeps_names: bool) -> None:
    """The cleaner's checkpoint would skip them, so they would outlive their tombstones."""
    replica = synced(replace(COMPACTED, segment_bytes=2000))
    dirty = batches_of(replica.log)
    clean(replica.log)
    cleaned = batches_of(replica.log)
    entries = files_of(replica, ENTRIES)
    lose_power(replica.storage, keeps_names=keeps_names)
    assert files_of(replica, ENTRIES) == entries
    assert batches_of(replica.open(recovery_point=END)) == cleaned != dirty


def test_a_swap_that_a_start_has_finished_stays() -> None:
    finished = 0
    for operations in itertools.count():
        replica = synced(replace(COMPACTED, segment_bytes=2000))
        replica.storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            clean(replica.log)
            break
        replica.storage.kill()
        if files_of(replica, LOG + SWAP) and not files_of(replica, CLEANED):
            finished += 1
            cleaned = batches_of(replica.open(recovery_point=END))
            assert batches_of(after_power_loss(replica)) == cleaned
    assert finished


def test_erased_records_do_not_return() -> None:
    replica = synced()
    replica.log.request_start(2)
    run(replica.log.erasure.prepare(2))
    replica.log.sync()
    run(replica.log.erasure.erase(2, END))
    erased = files_of(replica, LOG)
    after_power_loss(replica)
    assert files_of(replica, LOG) == erased


def test_repaired_damage_does_not_return() -> None:
    rotten, healthy = filled(WITH_ENTRIES, WITH_ENTRIES, storage=unlucky_disk(DIRECTORY))
    rot(rotten, rotten.segments()[1], 70)
    verify_all(rotten.log, run)
    assert repair(rotten.log, healthy.log, run)
    log = after_power_loss(rotten)
    verify_all(log, run)
    assert (log.integrity.damaged, batches_of(log)) == ({}, batches_of(healthy.log))


def test_a_follower_remembers_the_purges_of_its_leader() -> None:
    replica = synced(COMPACTED)
    replica.log.compaction.adopt_purges(9)
    assert after_power_loss(replica).compaction.purged_to == 9


# Truncations and log starts.


@either_order
@pytest.mark.parametrize(
    "config", [WITH_ENTRIES, FLUSHED, ONE_SEGMENT], ids=["plain", "flushed", "one segment"]
)
def test_truncated_records_do_not_return(config: LogConfig, keeps_names: bool) -> None:
    replica = synced(config)
    append(replica.log, 0, 2)
    replica.log.sync()  # the entries get the recovery point of the first sync
    replica.log.truncate_to(7)
    log = after_power_loss(replica, keeps_names)
    assert (log.end_offset, log.recovered, log.integrity.damaged) == (7, None, {})


@either_order
def test_an_emptied_log_has_no_records_and_no_epochs(keeps_names: bool) -> None:
    replica = synced()
    replica.log.reset_to(0)
    lose_power(replica.storage, keeps_names=keeps_names)
    assert read_epochs(replica.storage, DIRECTORY) == []
    assert replica.open().end_offset == 0


def truncate(replica: Replica) -> None:
    replica.storage.lose_power_after(3)
    with contextlib.suppress(PowerLossError):
        replica.log.truncate_to(12)


def reopen_without_manifest(replica: Replica) -> None:
    replica.storage.remove_for_good(f"{DIRECTORY}/{MANIFEST}")
    replica.log = replica.open(recovery_point=END, log_start=7, start_is_exact=True)


def copy_from_inside_a_batch(replica: Replica) -> None:
    replica.log.reset_to(7)
    replica.log.append_as_follower(build_batch([(NOW_MS, None, b"")] * 5, base_offset=5, leader_epoch=0))
    replica.storage.open(replica.segments()[0]).sync()  # the kernel may write the batch at any time


def delete_on_a_full_disk(replica: Replica) -> None:
    replica.storage.capacity = 0
    replica.log.truncate_to(12)
    replica.storage.capacity = None
    replica.storage.lose_power_after(1000)
    replica.log.files_to_sync()


@pytest.mark.parametrize(
    "change", [truncate, reopen_without_manifest, copy_from_inside_a_batch, delete_on_a_full_disk]
)
def test_a_flushed_log_keeps_its_start_through_each_new_manifest(change) -> None:
    replica = synced(FLUSHED)
    replica.log.request_start(7)
    change(replica)
    assert after_power_loss(replica, keeps_names=True).start_offset == 7


@pytest.mark.linux
def test_the_truncation_of_a_segment_that_kafka_shares(disk: RealDisk, tmp_path: Path) -> None:
    def opened() -> Log:
        return Log.open(LocalStorage(), f"{tmp_path}/t-0", LogConfig(), now_ms=NOW_MS)

    log = opened()
    for _ in range(3):
        append(log, 0, 0)
    log.sync()
    log.close()
    os.link(path_of(log.directory, 0, LOG), tmp_path / "kafkas")
    disk.settle()
    opened().close(clean=False)  # takes a copy
    disk.lose_power()
    assert (tmp_path / "kafkas").stat().st_nlink == 1
    with contextlib.closing(opened()) as log:
        assert log.end_offset == 3


# Buckets.


def test_the_only_copy_of_the_producers_of_offloaded_segments() -> None:
    replica = with_open_transaction(unlucky_disk(DIRECTORY))
    log = replica.log
    due = log.close_due_segments(28, NOW_MS + 1000, urgently=False)
    log.sync()
    replica.storage.remove_for_good(path_of(DIRECTORY, 28, PRODUCER_SNAPSHOT))
    log.remote = RemoteLog(log.start_offset, log.end_offset, epochs=epochs_of(log))
    log.offload(due, 28, 100)
    log = after_power_loss(replica, keeps_names=True)
    assert (log.local_start_offset, log.last_stable_offset(28)) == (28, 26)


def test_a_log_that_begins_at_the_remote_end_keeps_its_start() -> None:
    replica = Replica(TIERED, unlucky_disk(DIRECTORY))
    begin_behind_open_transaction(replica.log)
    lose_power(replica.storage, keeps_names=True)
    assert read_manifest(replica.storage, DIRECTORY) == replica.log._content.requested_listing()


def test_a_log_without_a_manifest_stays_at_the_remote_end() -> None:
    replica = Replica(replace(TIERED, keeps_manifest=False), unlucky_disk(DIRECTORY))
    begin_behind_open_transaction(replica.log)
    assert after_power_loss(replica).last_stable_offset(28) == 26


def test_a_restored_log_keeps_the_producers_from_before_its_start() -> None:
    storage = unlucky_disk(DIRECTORY)
    old = ProducerState(9, 3)
    old.active_ms = NOW_MS
    old.batches.append(RememberedBatch(41, 5, 0, NOW_MS))
    builder = LogBuilder(storage, DIRECTORY, WITH_ENTRIES, RemoteLog(10, 10), NOW_MS)
    builder.begin(encode_snapshot([old]))
    lose_power(storage, keeps_names=True)
    assert Replica(WITH_ENTRIES, storage).log.producers.get(9) is not None


# Moves.


def test_a_deletion_in_a_moved_log_makes_the_new_name_durable() -> None:
    replica = synced(FLUSHED)
    moved = "/data/moved"
    replica.storage.rename(DIRECTORY, moved)
    replica.log.relocate(moved, moved)
    replica.log.request_start(7)
    lose_power(replica.storage)
    assert Log.open(replica.storage, moved, FLUSHED, now_ms=NOW_MS).start_offset == 7


def test_a_round_of_a_move_is_durable() -> None:
    replica = synced()
    target = "/other/t-0"
    replica.storage.make_directory(target)
    replica.storage.settle_names()
    run(LogCopy(replica.log._content, target).steps())
    copied = files_of(replica, directory=target)
    lose_power(replica.storage)
    assert files_of(replica, directory=target) == copied != {}
