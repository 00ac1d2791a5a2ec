"""The log start of a tiered log never jumps to the local start, and absence stays damage."""

import contextlib
import itertools
import random

import pytest
from msgspec.structs import replace

from chaos.simulation.disk import PowerLossError
from kafkawire.records import build_batch
from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.manifest import MANIFEST
from logstore.producers.snapshots import encode_snapshot
from logstore.remote.remote_log import RemoteLog
from logstore.rolling import roll
from replication.tiers.limits import covered_end
from tests.bucket.tiers.logs import START, TIERED, epochs_of, offload_to, uploaded
from tests.logstore.recovery.test_absence import LATER_MS, LISTED, bases, sync
from tests.power_losses import disk_with
from tests.rotten_logs import DIRECTORY, NOW_MS, Replica, append, filled, repair, rot, verify_all


def do_all(steps):
    return len([step and step() for step in steps])


def restarted(replica, how, lost=()):
    log = replica.log
    storage = replica.storage
    if how == "summary":
        log.prepare_summary()
    for file in log.take_expired_files(NOW_MS, urgently=True):
        file.remove()
    sync(log)
    if how == "summary":
        return Log.from_summary(storage, DIRECTORY, replica.config, log.close_with_summary(), NOW_MS, START)
    clean = how == "clean"
    log.close(clean=clean)
    storage.crash()
    for name in storage.list(DIRECTORY):
        if name.endswith(lost):
            storage.remove(f"{DIRECTORY}/{name}")
    return replica.open(clean=clean, recovery_point=log.end_offset, log_start=START, start_is_exact=clean)


LOSSES = [(), (MANIFEST,), (LEADER_EPOCHS,), (".first",), (MANIFEST, LEADER_EPOCHS)]


@pytest.mark.parametrize("limit", [18, 26])
@pytest.mark.parametrize(("how", "lost"), [("summary", ()), *itertools.product(("clean", "cut"), LOSSES)])
def test_both_starts_and_all_epochs_survive_a_restart(how, lost, limit):
    """KAFKA-16146."""
    replica = uploaded()
    offload_to(before := replica.log, limit)
    log = restarted(replica, how, lost)
    assert log.start_offset == START < log.local_start_offset == before.local_start_offset
    assert log.agreed_end(before.remote) == log.end_offset == 26
    assert epochs_of(log) == before.remote.epochs
    verify_all(log, do_all)
    assert not log.integrity.damaged


@pytest.mark.parametrize("lost", [(), (MANIFEST,)])
def test_a_missing_first_segment_is_damage_that_a_replica_repairs(lost):
    replica = uploaded()
    offload_to(replica.log, 12)
    first = replica.log.local_start_offset
    log = restarted(replica, "clean", (*lost, f"{first:020}.log"))
    assert log.integrity.damaged == {first: first}
    repair(log, uploaded().log, do_all)
    assert (log.start_offset, log.local_start_offset, log.integrity.damaged) == (START, first, {})


def after_each_power_loss(prepare, change):
    for operations in itertools.count():
        replica = prepare(storage := disk_with(DIRECTORY, operations))
        is_done = False
        storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            change(replica.log)
            is_done = True
        storage.crash()
        log = replica.open(log_start=START)
        verify_all(log, do_all)
        assert (log.start_offset, log.integrity.damaged) == (START, {})
        yield log, is_done
        if is_done:
            return


def with_open_transaction(storage=None):
    replica = uploaded(storage)
    append(replica.log, 25, 3)
    append(replica.log, 26, 3)
    sync(replica.log)
    return replica


def test_a_power_loss_while_offloading_keeps_epochs_and_producers():
    expected = epochs_of(with_open_transaction().log)
    for log, _ in after_each_power_loss(with_open_transaction, lambda log: offload_to(log, 28)):
        assert (log.end_offset, log.last_stable_offset(28)) == (28, 26)
        assert [log.epoch_at(value.start_offset) for value in expected] == [0, 1, 2, 3]
    assert log.local_start_offset == 28


def begin_behind_open_transaction(log):
    source = with_open_transaction().log
    (
        log.begin_at_remote_end(
            RemoteLog(START, 28, epochs=epochs_of(source)), encode_snapshot(source.producers)
        )
    )


@pytest.mark.parametrize("prepare", [uploaded, lambda storage: Replica(TIERED, storage)], ids=["old", "new"])
def test_a_log_begins_at_the_remote_end_whole_or_not_at_all(prepare):
    for log, is_done in after_each_power_loss(prepare, begin_behind_open_transaction):
        if is_done or log.end_offset == 28:
            assert (log.local_start_offset, log.last_stable_offset(28), log.latest_epoch) == (28, 26, 3)
        else:
            assert not log.has_remote_head
            assert log.latest_epoch < 3


def test_a_full_disk_only_delays_the_beginning():
    replica = Replica(TIERED)
    replica.storage.capacity = 0
    begin_behind_open_transaction(replica.log)
    assert (replica.log.end_offset, replica.log.failed) == (START, None)
    replica.storage.capacity = None
    begin_behind_open_transaction(replica.log)
    assert replica.log.recovery_point == 28


def test_a_truncation_into_the_head_empties_the_log_at_its_start():
    offload_to(log := uploaded().log, 18)
    log.truncate_to(first := log.local_start_offset)
    assert (log.start_offset, log.end_offset) == (START, first)
    log.truncate_to(first - 1)
    assert (log.start_offset, log.end_offset, log.latest_epoch) == (START, START, -1)


def test_local_segments_do_not_expire_before_the_head():
    offload_to(log := uploaded().log, 12)
    assert not log.apply_retention(LATER_MS, 26)
    log.request_start(log.local_start_offset)
    assert log.apply_retention(LATER_MS, 26)
    assert log.start_offset == 26


def test_only_consent_deletes_the_head():
    replica = uploaded()
    offload_to(replica.log, 12)
    replica.config = LISTED
    log = restarted(replica, "clean")
    assert log.start_offset == START
    log.config = replace(LISTED, remote_log_delete_on_disable=True)
    assert log.start_offset == log.local_start_offset == epochs_of(log)[0].start_offset > START


def test_a_move_takes_both_starts_along():
    replica = uploaded()
    offload_to(replica.log, 12)
    replica.storage.make_directory("/other")
    do_all(replica.log.copy_to("/other").steps())
    log = Log.open(replica.storage, "/other", TIERED, now_ms=NOW_MS)
    assert (log.start_offset, log.local_start_offset) == (START, replica.log.local_start_offset)


def test_a_manifest_without_a_head_has_no_new_field():
    (replica,) = filled(LISTED)
    replica.log.request_start(12)
    assert replica.storage.read_text(f"{DIRECTORY}/{MANIFEST}").endswith('"purged_to":null}')


def test_segments_leave_by_size_by_damage_and_for_room():
    replica = uploaded(local_retention_ms=-1)
    offsets = bases(replica.log)
    rot(replica, replica.segments()[0], 400)
    offload_to(log := replica.log, 26)
    assert not log.has_remote_head
    verify_all(log, do_all)
    offload_to(log, 26)
    assert (log.local_start_offset, log.integrity.damaged) == (offsets[1], {})
    log.config = replace(log.config, local_retention_bytes=log.size - 600)
    offload_to(log, 26)
    assert log.local_start_offset == offsets[2]
    offload_to(log, offsets[4], urgently=True)
    assert log.local_start_offset == offsets[3]


def test_a_truncation_during_the_sync_voids_the_choice():
    log = uploaded().log
    due = log.close_due_segments(26, LATER_MS, urgently=False)
    log.truncate_to(20)
    assert not log.offload(due, 20, 100)


def test_the_bucket_stands_in_only_for_what_it_has_from_the_log_start():
    """Redpanda 29674, KAFKA-15241."""
    log = uploaded().log
    whole = log.remote
    assert covered_end(log, 20, is_mirrored=False) == 20
    assert covered_end(log, 26, is_mirrored=True) == bases(log)[-1]
    diverged = replace(whole, epochs=whole.epochs[:1])
    for log.remote, end in ((None, 0), (RemoteLog(), 0), (replace(whole, start_offset=3), 0), (diverged, 8)):
        assert covered_end(log, 26, is_mirrored=False) == end
    log.config = replace(TIERED, remote_log_copy_disable=True)
    assert not covered_end(log, 26, is_mirrored=False)


def with_idle_transaction():
    """An uploaded log whose transaction begins at 26, and has no batch in the last segment."""
    replica = uploaded()
    log = replica.log
    batch = build_batch([(NOW_MS, None, b"open")], producer_id=99, producer_epoch=0, transactional=True)
    log.append_as_leader(batch, 2, NOW_MS, origin=Origin.COORDINATOR)
    roll(log._content)
    log.remote = replace(log.remote, end_offset=27, undecided_from=26)
    return replica


@pytest.mark.parametrize("way", ["offloaded", "lost before", "skipped"])
def test_a_transaction_that_began_in_the_bucket_survives_the_loss_of_all_snapshots(way):
    replica = with_idle_transaction()
    log = replica.log
    offload_to(log, 18)
    if way == "lost before":
        log._content.snapshots.remove(27)
    if way == "skipped":
        (log.begin_at_remote_end(log.remote, encode_snapshot(log.producers)))
    offload_to(log, 27)
    log = restarted(replica, "cut", (".snapshot",))
    assert (log.local_start_offset, log.last_stable_offset(27)) == (27, 26)
    assert log._content.snapshots.offsets(".head") == [27]


def test_damage_that_hides_an_open_transaction_stays_for_its_repair():
    log = with_idle_transaction().log
    log.producers.incomplete = True
    offload_to(log, covered_end(log, 27, is_mirrored=False), urgently=True)
    assert log.last_stable_offset(27) == 26


def test_a_timestamp_from_the_future_keeps_no_segment_on_the_disk_and_deletes_none():
    config = replace(TIERED, segment_bytes=100, retention_ms=1000, message_timestamp_after_max_ms=10**13)
    log = Log.open(MemoryStorage(random.Random(0)), "t-0", config, now_ms=NOW_MS)
    for timestamp in (NOW_MS + 10**10, NOW_MS, NOW_MS):
        log.append_as_leader(build_batch([(timestamp, None, b"x")]), 0, NOW_MS)
    assert log.apply_retention(NOW_MS + 2000, 3) == 0
    offload_to(log, 3)
    assert (log.start_offset, log.local_start_offset) == (0, 3)
