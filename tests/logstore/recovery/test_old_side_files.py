"""A side file that is lost, or older than its segment, changes no answer of a log."""

from itertools import combinations

import pytest
from msgspec.structs import replace

from kafkawire.records import ControlType, build_batch, build_control_batch
from logstore.checkpoints import LEADER_EPOCHS, epochs_text
from logstore.disk.files import read_whole, write_whole
from logstore.epochs import EpochStart
from logstore.log import Origin
from logstore.steps import run
from tests.rotten_logs import (
    DIRECTORY,
    NOW_MS,
    PRODUCER,
    WITH_ENTRIES,
    Replica,
    batches_of,
    clean_all,
    readable,
    repair_all,
    verify_all,
)

CURRENT = replace(WITH_ENTRIES, renews_side_files=True)
ONE_SEGMENT = replace(CURRENT, segment_bytes=1 << 20)
KINDS = (
    (".txnindex", ".txncrc"),
    (".entries",),
    (LEADER_EPOCHS,),
    ("log-manifest",),
    (".index", ".timeindex"),
    (".snapshot",),
)
GROUPS = [sum(kinds, ()) for count in range(1, len(KINDS) + 1) for kinds in combinations(KINDS, count)]


def put(log, epoch, count=1, **producer):
    for _ in range(count):
        key = b"%d" % (log.end_offset % 3)
        log.append_as_leader(build_batch([(NOW_MS, key, b"%d" % epoch * 40)], **producer), epoch, NOW_MS)


def transact(log, epoch, outcome):
    state = next((producer for producer in log.producers if producer.producer_id == PRODUCER), None)
    sequence = 0 if state is None else state.last_sequence + 1
    log.producers.verifications.grant(log.producers.verifications.start(PRODUCER, 0))
    put(log, epoch, producer_id=PRODUCER, producer_epoch=0, base_sequence=sequence, transactional=True)
    marker = build_control_batch(
        outcome, timestamp=NOW_MS, producer_id=PRODUCER, producer_epoch=0, coordinator_epoch=0
    )
    log.append_as_leader(marker, epoch, NOW_MS, origin=Origin.COORDINATOR)


def side_files(replica):
    names = (name for name in replica.storage.list(DIRECTORY) if not name.endswith((".log", ".deleted")))
    return {name: read_whole(replica.storage, f"{DIRECTORY}/{name}") for name in names}


def copied_at_a_stop(replica):
    replica.close_cleanly()
    copies = side_files(replica)
    replica.reopen()
    return copies


def put_back(replica, copies, suffixes):
    """A file of which there is no copy is lost."""
    for name in side_files(replica):
        if name.endswith(suffixes):
            replica.storage.remove(f"{DIRECTORY}/{name}")
            if name in copies:
                write_whole(replica.storage, f"{DIRECTORY}/{name}", copies[name])


def answers(log):
    epochs = [log.epoch_at(offset) for offset in range(log.end_offset)]
    return batches_of(log), epochs, log.aborted_transactions(0, log.end_offset), log.first_undecided()


def grown(config):
    """A stopped log with three epochs, its answers, and its side files after the first epoch."""
    replica = Replica(config)
    transact(replica.log, 0, ControlType.ABORT)
    copies = copied_at_a_stop(replica)
    for epoch in (1, 2):
        for outcome in (ControlType.ABORT, ControlType.COMMIT, ControlType.ABORT, ControlType.ABORT):
            transact(replica.log, epoch, outcome)
    expected = answers(replica.log)
    replica.close_cleanly()
    return replica, expected, copies


@pytest.mark.parametrize("config", [CURRENT, ONE_SEGMENT], ids=["segments", "one segment"])
@pytest.mark.parametrize("is_clean", [False, True])
@pytest.mark.parametrize("harm", ["lost", "older"])
def test_no_group_of_side_files_changes_an_answer(config, is_clean, harm):
    for group in GROUPS:
        replica, expected, copies = grown(config)
        put_back(replica, copies if harm == "older" else {}, group)
        log = replica.open(clean=is_clean, recovery_point=replica.log.end_offset)
        assert answers(log) == expected, group
        verify_all(log, run)
        assert (answers(log), log.integrity.has_findings) == (expected, False), group


def test_the_verification_rebuilds_an_old_index_that_names_no_segment_size():
    replica, expected, copies = grown(WITH_ENTRIES)
    first = {name: data for name, data in copies.items() if name.endswith(KINDS[0])}
    for name, data in first.items():
        write_whole(replica.storage, f"{DIRECTORY}/{name}", data)
    replica.reopen()
    assert answers(replica.log) != expected
    verify_all(replica.log, run)
    assert answers(replica.log) == expected
    replica.close_cleanly()
    replica.reopen()
    assert answers(replica.log) == expected


@pytest.mark.parametrize("config", [WITH_ENTRIES, CURRENT], ids=["level 17", "level 18"])
def test_the_index_of_a_truncated_abort_hides_no_committed_record(config):
    replica = Replica(replace(config, segment_bytes=1 << 20))
    transact(replica.log, 0, ControlType.ABORT)
    copies = copied_at_a_stop(replica)
    replica.log.truncate_to(0)
    transact(replica.log, 1, ControlType.COMMIT)
    replica.close_cleanly()
    put_back(replica, {}, KINDS[0])
    for name in (name for name in copies if name.endswith(KINDS[0])):
        write_whole(replica.storage, f"{DIRECTORY}/{name}", copies[name])
    replica.reopen()
    verify_all(replica.log, run)
    assert replica.log.aborted_transactions(0, 2) == []


@pytest.mark.parametrize("is_clean", [False, True])
@pytest.mark.parametrize("suffixes", [(".entries",), (LEADER_EPOCHS,)], ids=["entries", "epochs"])
def test_a_side_file_of_a_truncated_history_condemns_no_batch(suffixes, is_clean):
    replica = Replica(ONE_SEGMENT)
    put(replica.log, 0, 3)
    put(replica.log, 1, 5)
    copies = copied_at_a_stop(replica)
    replica.log.truncate_to(3)
    put(replica.log, 2, 3)
    expected = answers(replica.log)
    replica.close_cleanly()
    put_back(replica, copies, suffixes)
    log = replica.open(clean=is_clean, recovery_point=6)
    verify_all(log, run)
    assert (answers(log), log.integrity.has_findings) == (expected, False)


def compacted_with_copies():
    replica = Replica(replace(CURRENT, cleanup_policy="compact"))
    put(replica.log, 0, 30)
    copies = copied_at_a_stop(replica)
    uncompacted = read_whole(replica.storage, replica.segments()[0])
    clean_all(replica, run)
    put(replica.log, 0, 20)
    replica.close_cleanly()
    return replica, copies, uncompacted


def test_the_entries_of_an_uncompacted_segment_condemn_no_batch_and_revive_no_record():
    replica, copies, _ = compacted_with_copies()
    replica.reopen()
    expected = answers(replica.log)
    replica.close_cleanly()
    name = f"{0:020}.entries"
    write_whole(replica.storage, f"{DIRECTORY}/{name}", copies[name])
    source = Replica(replica.config)
    put(source.log, 0, 50)
    replica.reopen()
    repair_all(replica.log, source.log, run)
    assert (answers(replica.log), replica.log.integrity.has_findings) == (expected, False)


def test_current_entries_still_condemn_the_uncompacted_segment():
    replica, _, uncompacted = compacted_with_copies()
    write_whole(replica.storage, replica.segments()[0], uncompacted)
    replica.reopen()
    repair_all(replica.log, [], run)
    assert replica.log.integrity.damaged


@pytest.mark.parametrize("batch", range(6))
def test_one_flipped_epoch_does_not_refute_the_checkpoint(batch):
    replica = Replica(ONE_SEGMENT)
    put(replica.log, 0, 6)
    size = len(batches_of(replica.log)[0])
    replica.close_cleanly()
    put_back(replica, {}, (".entries",))
    replica.storage.flip_bit(replica.segments()[0], 8 * (batch * size + 15) + 5)
    log = replica.open(recovery_point=6)
    assert (set(readable(log)), log.latest_epoch) == (set(range(6)) - {batch}, 0)


@pytest.mark.parametrize(("has_checksum", "claimed_start"), [(False, 4), (False, 6), (True, 6)])
def test_a_later_start_in_a_doubtful_checkpoint_cuts_no_unsynced_batch(has_checksum, claimed_start):
    """The start has a flipped digit, or is that of a reused epoch in another history."""
    replica = Replica(replace(ONE_SEGMENT, keeps_entries=False, checksums_epochs=has_checksum))
    put(replica.log, 0, 3)
    put(replica.log, 1, 5)
    expected = batches_of(replica.log)
    replica.storage.kill()
    text = epochs_text([EpochStart(0, 0), EpochStart(1, claimed_start)], with_checksum=has_checksum)
    write_whole(replica.storage, f"{DIRECTORY}/{LEADER_EPOCHS}", text.encode())
    log = replica.open(recovery_point=2)
    assert (batches_of(log), log.epoch_at(3)) == (expected, 1)
