"""Corruption that hides the start or the end of a transaction leaves no trace after the repair."""

import contextlib

import pytest

from kafkawire.errors import KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch
from logstore.config import LogConfig
from logstore.disk.files import write_whole
from logstore.log import Origin
from logstore.steps import LogSteps, guarded, run
from tests.counted_calls import calls_of
from tests.power_losses import disk_with
from tests.rotten_logs import DIRECTORY, NOW_MS, PRODUCER, DoAll, Replica, clean_all, repair, rot, verify_all

MAGIC_BIT = 8 * 16
MARKERS = {"C": ControlType.COMMIT, "A": ControlType.ABORT}


def written(history: str, segment_bytes: int = 100, seed: int = 3) -> Replica:
    """A log with a batch for each letter: t(ransactional), p(lain), C(ommit), A(bort). `|` is a restart."""
    replica = Replica(LogConfig(segment_bytes=segment_bytes), disk_with(DIRECTORY, seed))
    append(replica, history)
    return replica


def append(replica: Replica, history: str) -> None:
    producer = {"producer_id": PRODUCER, "producer_epoch": 0}
    for letter in history:
        if letter == "|":
            replica.close_cleanly()
            replica.reopen()
            continue
        if letter in MARKERS:
            batch = build_control_batch(MARKERS[letter], timestamp=NOW_MS, coordinator_epoch=0, **producer)
        else:
            options = {"transactional": True, "base_sequence": 0, **producer} if letter == "t" else {}
            batch = build_batch([(NOW_MS, None, b"")], **options)
        replica.log.append_as_leader(batch, 0, NOW_MS, origin=Origin.COORDINATOR)


def restart(replica: Replica) -> None:
    replica.close_cleanly()
    replica.reopen()


@pytest.mark.parametrize("restarts_first", [False, True])
@pytest.mark.parametrize("history", ["tCtAp", "ptAp", "tCp"])
def test_transactions_are_as_before_after_a_repair(do_all: DoAll, history: str, restarts_first: bool) -> None:
    healthy = written(history).log
    replica = written(history)
    end = len(history)
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[1], MAGIC_BIT)
    replica.log = replica.open(recovery_point=2)
    if restarts_first:
        restart(replica)
    verify_all(replica.log, do_all)
    repair(replica.log, healthy, do_all)
    for _ in range(2):
        assert replica.log.aborted_transactions(0, end) == healthy.aborted_transactions(0, end)
        assert replica.log.last_stable_offset(end) == end
        restart(replica)


def test_a_snapshot_from_before_the_first_segment_opens_no_transaction() -> None:
    replica = written("t|Cp", segment_bytes=200)
    replica.log.request_start(2)
    assert replica.log.apply_retention(NOW_MS, 3) == 1
    replica.close_cleanly()
    replica.storage.flip_bit(f"{DIRECTORY}/{2:020d}.snapshot", MAGIC_BIT)
    assert replica.open(recovery_point=3).last_stable_offset(3) == 3


@pytest.mark.parametrize("has_snapshots", [True, False])
def test_a_corrupt_batch_that_producer_state_is_read_from_does_not_stop_the_start(
    do_all: DoAll, has_snapshots: bool
) -> None:
    healthy = written("ttCp").log
    replica = written("ttCp")
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[2], MAGIC_BIT)
    if not has_snapshots:
        for offset in range(5):
            replica.storage.remove(f"{DIRECTORY}/{offset:020d}.snapshot")
    log = replica.open(recovery_point=4)
    verify_all(log, do_all)
    repair(log, healthy, do_all)
    assert (log.end_offset, log.last_stable_offset(4)) == (4, 4)


def with_rotten_second_segment(do_all: DoAll, tail: str) -> Replica:
    """A log of `tCt` whose commit is unreadable. `tail` continues the third segment."""
    replica = written("tCt")
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[1], MAGIC_BIT)
    replica.log = replica.open(recovery_point=2)
    verify_all(replica.log, do_all)
    assert replica.log.integrity.damaged
    assert replica.log.producers.incomplete
    replica.log.config = LogConfig()
    append(replica, tail)
    return replica


def test_producer_state_is_rebuilt_in_short_steps(do_all: DoAll) -> None:
    replica = with_rotten_second_segment(do_all, "t" * 3000)

    def take(steps: LogSteps[None]) -> None:
        taken = [None]
        while taken[-1] is not StopIteration:
            if taken[-1] is not None:
                taken[-1]()
            assert calls_of(lambda: taken.append(next(steps, StopIteration))) < 5000

    repair(replica.log, written("tCt").log, take)
    assert replica.log.last_stable_offset(3003) == 2


@pytest.mark.parametrize("segment_bytes", [1000, 1_000_000])
def test_transactions_between_the_steps_of_a_repair_count(do_all: DoAll, segment_bytes: int) -> None:
    replica = with_rotten_second_segment(do_all, "t" * 500)
    replica.log.config = LogConfig(segment_bytes=segment_bytes)
    repair(replica.log, written("tCt").log, lambda steps: run(guarded(steps, lambda: append(replica, "At"))))
    end = replica.log.end_offset
    healthy = written("tCt" + "t" * 500 + "At" * ((end - 503) // 2), 1_000_000).log
    for _ in range(2):
        assert not replica.log.producers.incomplete
        assert replica.log.aborted_transactions(0, end) == healthy.aborted_transactions(0, end)
        assert replica.log.last_stable_offset(end) == end - 1
        restart(replica)


@pytest.mark.parametrize("steps_taken", range(1, 16))
def test_a_restart_during_the_rebuild_leaves_the_repair_to_be_repeated(
    do_all: DoAll, steps_taken: int
) -> None:
    replica = with_rotten_second_segment(do_all, "t" * 300)
    healthy = written("tCt").log
    left = [None] * steps_taken  # `pop` ends the repair when the list is empty
    with contextlib.suppress(IndexError):
        repair(replica.log, healthy, lambda steps: run(guarded(steps, left.pop)))
    restart(replica)
    verify_all(replica.log, do_all)
    if replica.log.integrity.damaged:
        repair(replica.log, healthy, run)
    assert replica.log.last_stable_offset(303) == 2


@pytest.mark.parametrize("clean", [False, True])
@pytest.mark.parametrize("history", ["tpCpp", "pppptpCpp"])
def test_a_repair_that_skips_deleted_records_opens_no_transaction(
    do_all: DoAll, history: str, clean: bool
) -> None:
    healthy = written(history, 360).log
    replica = written(history, 360)
    end = len(history)
    position = replica.log.read(end - 4, 1, up_to=end).position
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[-1], 8 * (position + 30))
    replica.log = replica.open(recovery_point=end, log_start=end - 2, clean=clean)
    verify_all(replica.log, do_all)
    repair(replica.log, healthy, do_all)
    assert replica.log.last_stable_offset(end) == end
    assert replica.open(recovery_point=end, log_start=end - 2).last_stable_offset(end) == end


@pytest.mark.parametrize("byte", [5, 9, 50, 69], ids=["offset", "length", "producer id", "marker type"])
def test_the_rebuild_trusts_no_later_corrupt_batch(do_all: DoAll, byte: int) -> None:
    healthy = written("tCtAp").log
    replica = with_rotten_second_segment(do_all, "")
    replica.log.config = replica.config
    append(replica, "Ap")
    rot(replica, replica.segments()[3], byte)
    for _ in range(2):
        verify_all(replica.log, do_all)
        repair(replica.log, healthy, do_all)
    assert replica.log.last_stable_offset(5) == 5
    assert replica.log.view.aborts_between(0, 5) == healthy.view.aborts_between(0, 5)


def compacted(do_all: DoAll, history: str, segment_bytes: int = 100) -> Replica:
    """A log that was compacted long after its producer had expired."""
    replica = written(history, segment_bytes)
    replica.config = LogConfig(segment_bytes=100, cleanup_policy="compact,delete")
    assert replica.log.expire_producers(2 * NOW_MS) == 1
    clean_all(replica, do_all)
    return replica


@pytest.mark.parametrize("history", ["tCpp", "tApp", "tpCp"])
def test_recovery_from_a_compacted_segment_opens_no_transaction(do_all: DoAll, history: str) -> None:
    replica = compacted(do_all, history)
    assert replica.open(recovery_point=2).last_stable_offset(4) == 4


def test_a_repair_from_a_replica_without_the_marker_opens_no_transaction(do_all: DoAll) -> None:
    healthy = compacted(do_all, "tCppp", 150).log
    replica = compacted(do_all, "tCppp")
    replica.log.request_start(1)
    assert replica.log.apply_retention(NOW_MS, 1) == 1
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[2], MAGIC_BIT)
    replica.log = replica.open(recovery_point=4)
    verify_all(replica.log, do_all)
    repair(replica.log, healthy, do_all)
    assert replica.log.last_stable_offset(5) == 5
    assert replica.open(recovery_point=4).last_stable_offset(5) == 5


@pytest.mark.parametrize("offset", [1, 2])
def test_a_truncation_trusts_no_corrupt_batch_of_a_transaction(do_all: DoAll, offset: int) -> None:
    healthy = written("ptCpp", 1000).log
    replica = written("ptCpp", 1000)
    producer_id_at = replica.log.read(offset, 1, up_to=5).position + 50
    rot(replica, replica.segments()[0], producer_id_at)
    replica.log.truncate_to(4)
    verify_all(replica.log, do_all)
    repair(replica.log, healthy, do_all)
    assert replica.log.last_stable_offset(4) == 4


@pytest.mark.parametrize("wrong", [0, 1, 3, 4, 99])
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_replay_trusts_no_base_offset(do_all: DoAll, wrong: int, has_snapshot: bool) -> None:
    healthy = written("pptpppp", 2000).log
    replica = written("pp", 2000)
    if has_snapshot:
        restart(replica)
    append(replica, "tpppp")
    found = replica.log.read(2, 1, up_to=7)
    found.file.write_at(found.position, wrong.to_bytes(8))
    replica.log.truncate_to(6)
    verify_all(replica.log, do_all)
    repair(replica.log, healthy, do_all)
    assert replica.log.last_stable_offset(6) == 2


def recovered(history: str, rotten: int) -> Replica:
    """A log whose recovery has skipped the batch at offset `rotten`."""
    replica = written(history)
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[rotten], MAGIC_BIT)
    replica.log = replica.open(recovery_point=rotten + 1)
    return replica


def refused(replica: Replica) -> list[int]:
    """The offsets at which a reader of committed records gets an error."""
    log = replica.log
    found = []
    for offset in range(log.start_offset, log.end_offset):
        try:
            log.aborted_transactions(offset, log.read(offset, 1, up_to=log.end_offset).next_offset)
        except KafkaError:
            found.append(offset)
    return found


@pytest.mark.parametrize("history", ["tCtpCtAp", "tCtpAtCp"])
def test_a_barred_log_tells_no_outcome_until_its_repair(do_all: DoAll, history: str) -> None:
    replica = recovered(history, 4)
    for _ in range(2):
        assert refused(replica) == list(range(8))
        restart(replica)
    verify_all(replica.log, do_all)
    repair(replica.log, written(history).log, do_all)
    for _ in range(2):
        assert refused(replica) == []
        restart(replica)


def test_records_stay_refused_while_a_second_corrupt_segment_blocks_the_rebuild(do_all: DoAll) -> None:
    replica = recovered("tCtpAp", 1)
    rot(replica, replica.segments()[3], 30)
    for left in (list(range(6)), []):
        verify_all(replica.log, do_all)
        repair(replica.log, written("tCtpAp").log, do_all)
        restart(replica)
        assert refused(replica) == left


def test_a_barred_log_is_not_compacted() -> None:
    assert recovered("ptpCtAp", 3).log.compaction.cleanable(7, NOW_MS).dirty == 0


def test_a_doubtful_abort_is_not_copied_to_another_replica() -> None:
    view = recovered("tCtAtAp", 1).log.view
    assert view.aborts_between(4, 5) == []
    with pytest.raises(KafkaError):
        view.aborts_between(3, 4)


@pytest.mark.parametrize(("history", "stable"), [("tCpp", 4), ("tCtp", 2), ("tptp", 2)])
def test_retention_of_the_corrupt_segment_completes_producer_state(history: str, stable: int) -> None:
    replica = recovered(history, 1)
    replica.log.request_start(2)
    assert replica.log.apply_retention(NOW_MS, 4) == 2
    run(replica.log.lift_bar())
    for recovery_point in (4, 2, 4):
        assert replica.log.last_stable_offset(4) == stable
        assert not replica.log.producers.incomplete
        replica.log = replica.open(recovery_point=recovery_point)


def test_a_truncation_of_the_corrupt_batch_completes_producer_state() -> None:
    replica = recovered("ppp", 1)
    replica.log.truncate_to(1)
    append(replica, "tC|")
    assert not replica.log.producers.incomplete


def test_a_repair_is_due_when_a_truncation_meets_a_corrupt_batch(do_all: DoAll) -> None:
    replica = written("tCpp", 1000)
    replica.storage.flip_bit(replica.segments()[0], 8 * 50)
    replica.log.truncate_to(3)
    verify_all(replica.log, do_all)
    assert replica.log.integrity.damaged


def test_snapshots_that_an_earlier_release_has_marked_as_incomplete_do_not_count(do_all: DoAll) -> None:
    replica = written("tCtpCtAp|")
    replica.storage.flip_bit(replica.segments()[4], MAGIC_BIT)
    mark = f"{DIRECTORY}/00000000000000000005.incomplete"
    write_whole(replica.storage, mark, b"")
    replica.log = replica.open(recovery_point=8)
    for _ in range(2):
        assert replica.log.is_barred
        restart(replica)
    verify_all(replica.log, do_all)
    repair(replica.log, written("tCtpCtAp").log, do_all)
    restart(replica)
    assert refused(replica) == []
    assert replica.log.aborted_transactions(0, 8) == [(PRODUCER, 5)]
    assert not replica.storage.exists(mark)


def test_a_power_loss_after_compaction_opens_no_transaction() -> None:
    for seed in range(20):
        replica = written("tCpp|", seed=seed)
        log = replica.log
        log.config = LogConfig(segment_bytes=100, cleanup_policy="compact")
        replica.config = log.config
        log.expire_producers(2 * NOW_MS)
        for turn in range(1, 4):
            log.compaction.cleaned_to = 0
            run(log.compaction.clean(4, turn * NOW_MS, memory=1 << 20))
        replica.storage.crash()
        assert replica.open(recovery_point=2).last_stable_offset(4) == 4


@pytest.mark.parametrize(
    ("history", "segment_bytes", "log_start"), [("tCpp|", 100, 0), ("ptCpp|", 150, 3)], ids=["later", "first"]
)
def test_snapshots_of_a_repair_survive_a_power_loss(
    do_all: DoAll, history: str, segment_bytes: int, log_start: int
) -> None:
    healthy = written(history, segment_bytes).log
    for seed in range(20):
        replica = written(history, segment_bytes, seed)
        replica.storage.flip_bit(replica.segments()[1], MAGIC_BIT)
        replica.log = replica.open(recovery_point=history.index("C") + 1)
        restart(replica)
        replica.log.request_start(log_start)
        verify_all(replica.log, do_all)
        repair(replica.log, healthy, do_all)
        replica.storage.crash()
        assert replica.open(recovery_point=4, log_start=log_start).last_stable_offset(4) == 4
