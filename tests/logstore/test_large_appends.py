"""A thread writes large batches. The log counts them afterwards, and is busy meanwhile."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch, headers, stamp
from logstore.changes import run_job
from logstore.disk.storage import StorageError, StorageFullError
from logstore.invariants import ViolatedInvariantError
from logstore.log import Busy, Log, LogAppendInfo, Origin, QueuedAppend
from logstore.write_chain import MAX_JOBS, MAX_UNCOUNTED
from tests.served_logs import finish_changes, queued_jobs, serve, when_ready

LARGE = 500
SEGMENT = f"/data/t-0/{0:020}.log"


def batch(size: int = LARGE, sequence: int | None = None) -> bytearray:
    producer = {} if sequence is None else {"producer_id": 7, "producer_epoch": 0, "base_sequence": sequence}
    return bytearray(build_batch([(1, None, bytes(size))], **producer))


def copied(offset: int, epoch: int = 0, size: int = LARGE) -> bytearray:
    records = batch(size)
    stamp(records, 0, offset, epoch)
    return records


def marker(producer_id: int = 7) -> bytes:
    return build_control_batch(
        ControlType.ABORT, timestamp=1, producer_id=producer_id, producer_epoch=0, coordinator_epoch=0
    )


def corrupt(records: bytearray) -> bytearray:
    records[-2] ^= 1
    return records


def append_large(log: Log, role: str, change=lambda records: records) -> QueuedAppend:
    if role == "leader":
        queued = log.append_as_leader(change(batch()), 0, 1)
    else:
        queued = log.append_as_follower(change(copied(log.end_offset)))
    assert isinstance(queued, QueuedAppend)
    return queued


@pytest.fixture
def log(open_log) -> Log:
    return serve(open_log(segment_bytes=2000), LARGE)


both_roles = pytest.mark.parametrize("role", ["leader", "follower"])


def test_a_small_batch_is_written_at_once(log: Log) -> None:
    assert isinstance(log.append_as_leader(batch(10), 0, 1), LogAppendInfo)
    assert isinstance(log.append_as_follower(copied(1, size=10)), LogAppendInfo)
    assert (log.end_offset, log.busy()) == (2, None)


@both_roles
def test_a_large_batch_counts_only_after_its_write(log: Log, memory, role: str) -> None:
    queued = append_large(log, role)
    ends_seen = []
    queued.on_appended = lambda: ends_seen.append(log.end_offset)
    assert memory.open(SEGMENT).size() == 0
    jobs = queued_jobs(log)
    run_job(next(jobs))
    assert memory.open(SEGMENT).size() > LARGE
    assert (log.end_offset, log.read(0, 9999, up_to=9).size, ends_seen) == (0, 0, [])
    assert list(jobs) == []
    assert (queued.result().last_offset, ends_seen) == (0, [1])
    assert log.read(0, 9999, up_to=1).verify()


@both_roles
def test_no_append_overtakes_a_large_one(log: Log, role: str) -> None:
    append_large(log, role)
    busy = log.busy()
    assert isinstance(busy, Busy)
    assert log.append_as_leader(batch(10), 0, 1) is busy
    assert log.append_as_leader(marker(), 0, 1, origin=Origin.COORDINATOR) is busy
    assert log.append_as_follower(copied(0, size=10)) is busy
    assert log.truncate_to(0) is log.reset_to(5) is busy


@pytest.mark.parametrize(
    "operation",
    [
        lambda log: log.assign_epoch(3),
        Log.close,
        Log.sync,
        Log.prepare_summary,
        lambda log: log.relocate("a", "b"),
    ],
)
def test_a_forgotten_wait_is_a_violated_invariant(log: Log, operation) -> None:
    queued = append_large(log, "leader")
    with pytest.raises(ViolatedInvariantError):
        queued.result()
    with pytest.raises(ViolatedInvariantError):
        operation(log)


def test_a_retry_during_the_write_is_a_duplicate(log: Log) -> None:
    first = log.append_as_leader(batch(sequence=0), 0, 1)
    assert isinstance(log.append_as_leader(batch(sequence=0), 0, 1), Busy)
    retry = when_ready(log, lambda: log.append_as_leader(batch(sequence=0), 0, 1))
    assert (first.result().first_offset, retry.first_offset, retry.duplicate) == (0, 0, True)
    assert log.end_offset == 1


@pytest.mark.parametrize("sequence", [0, 5], ids=["duplicate", "out of order"])
def test_a_corrupt_batch_is_refused_for_its_checksum_before_its_sequence(log: Log, sequence: int) -> None:
    log.append_as_leader(batch(10, sequence=0), 0, 1)
    with pytest.raises(KafkaError) as refusal:
        log.append_as_leader(corrupt(batch(sequence=sequence)), 0, 1)
    assert refusal.value.code is ErrorCode.CORRUPT_MESSAGE


def test_the_thread_copies_no_corrupt_batch(log: Log, memory) -> None:
    queued = append_large(log, "follower", corrupt)
    queued.on_appended = pytest.fail
    finish_changes(log)
    with pytest.raises(KafkaError) as refusal:
        queued.result()
    assert refusal.value.code is ErrorCode.CORRUPT_MESSAGE
    assert (log.end_offset, memory.open(SEGMENT).size(), log.failed) == (0, 0, None)


@both_roles
def test_a_full_disk_refuses_the_batch_and_leaves_no_bytes(log: Log, memory, role: str) -> None:
    memory.capacity = memory.used + LARGE // 2
    queued = append_large(log, role)
    finish_changes(log)
    with pytest.raises(StorageFullError):
        queued.result()
    assert (log.end_offset, memory.open(SEGMENT).size(), log.failed) == (0, 0, None)


@both_roles
def test_a_failed_write_reaches_the_runner_even_if_nobody_waits(log: Log, memory, role: str) -> None:
    memory.fail_writes(1)
    queued = append_large(log, role)
    with pytest.raises(StorageError):
        finish_changes(log)
    assert queued.busy.is_over
    assert log.end_offset == 0


def test_a_sync_does_not_wait_for_the_write_and_does_not_cover_it(log: Log) -> None:
    log.append_as_leader(batch(10), 0, 1)
    when_ready(log, log.files_to_sync)
    log.synced_to(1)
    append_large(log, "leader")
    assert isinstance(log.files_to_sync(), list)
    finish_changes(log)
    log.synced_to(1)
    assert (log.recovery_point, log.end_offset) == (1, 2)


def test_copied_batches_that_need_rolls_are_one_append(log: Log) -> None:
    queued = log.append_as_follower(b"".join(copied(offset, epoch=offset // 4) for offset in range(8)))
    finish_changes(log)
    appended = queued.result()
    assert (appended.first_offset, appended.last_offset, log.segment_count) == (0, 7, 3)
    assert [log.epoch_at(offset) for offset in (3, 4)] == [0, 1]


def test_a_log_at_the_end_of_its_move_writes_large_batches_at_once(log: Log) -> None:
    log.write_at_once(True)
    assert isinstance(log.append_as_leader(batch(), 0, 1), LogAppendInfo)
    log.write_at_once(False)
    append_large(log, "leader")


# -- batches that queue behind a running write ----------------------------------------------------


@pytest.fixture
def begun(open_log) -> Log:
    """A log with room for many batches, in which the producer has written its sequence 0."""
    log = serve(open_log(segment_bytes=100_000), LARGE)
    log.append_as_leader(batch(10, sequence=0), 0, 1)
    return log


def test_batches_that_arrive_during_a_write_share_the_next_job(begun: Log) -> None:
    queued = [begun.append_as_leader(batch(sequence=1), 0, 1)]
    jobs = queued_jobs(begun)
    running = next(jobs)
    queued += [begun.append_as_leader(batch(sequence=each), 0, 1) for each in (2, None, 3)]
    run_job(running)
    running = next(jobs)
    assert ([each.busy.is_over for each in queued], begun.end_offset) == ([True, False, False, False], 2)
    run_job(running)
    assert list(jobs) == []
    assert [each.result().first_offset for each in queued] == [1, 2, 3, 4]
    stored = begun.read(0, 9999, up_to=5)
    assert stored.verify()
    assert [header.base_offset for _, header in headers(stored.bytes())] == [0, 1, 2, 3, 4]
    assert begun.append_as_leader(batch(sequence=2), 0, 1).duplicate


@pytest.mark.parametrize(
    ("records", "epoch"),
    [(batch(sequence=1), 0), (batch(sequence=3), 0), (batch(99_500), 0), (batch(), 1)],
    ids=["retry", "gap", "needs a roll", "new epoch"],
)
def test_only_a_plain_successor_queues_behind_a_write(begun: Log, records: bytearray, epoch: int) -> None:
    begun.append_as_leader(batch(sequence=1), 0, 1)
    assert begun.append_as_leader(records, epoch, 1) is begun.busy()


def test_queued_batches_are_limited_and_overtake_nobody_who_waits(begun: Log) -> None:
    append_large(begun, "leader")
    for _ in range(MAX_UNCOUNTED - 1):
        assert isinstance(begun.append_as_leader(batch(10), 0, 1), QueuedAppend)
    assert isinstance(begun.append_as_leader(batch(), 0, 1), Busy)
    finish_changes(begun)
    append_large(begun, "leader")
    begun.busy().waiters[lambda: None] = None
    assert isinstance(begun.append_as_leader(batch(), 0, 1), Busy)


def test_a_corrupt_batch_does_not_harm_the_queued_batches(begun: Log) -> None:
    first = append_large(begun, "leader")
    with pytest.raises(KafkaError) as refusal:
        append_large(begun, "leader", corrupt)
    assert refusal.value.code is ErrorCode.CORRUPT_MESSAGE
    second = append_large(begun, "leader")
    finish_changes(begun)
    assert (first.result().first_offset, second.result().first_offset) == (1, 2)


def test_a_failed_write_refuses_the_batches_behind_it(begun: Log, memory) -> None:
    size = memory.open(SEGMENT).size()
    memory.capacity = memory.used + 3 * LARGE // 2
    queued = [append_large(begun, "leader"), append_large(begun, "leader")]
    jobs = queued_jobs(begun)
    run_job(next(jobs))
    queued.append(append_large(begun, "leader"))
    assert list(jobs) == []
    for each in queued:
        with pytest.raises(StorageFullError):
            each.result()
    assert memory.open(SEGMENT).size() == size
    assert begun.append_as_leader(batch(10), 0, 1).first_offset == 1


def test_the_failure_of_the_log_ends_all_queued_batches(begun: Log) -> None:
    queued = [append_large(begun, "leader"), append_large(begun, "leader")]
    begun.fail("the disk is gone")
    for each in queued:
        with pytest.raises(StorageError):
            each.result()


def test_steady_appends_let_a_chain_end(begun: Log) -> None:
    append_large(begun, "leader")
    answers = []
    for job in queued_jobs(begun):
        answers.append(type(begun.append_as_leader(batch(10), 0, 1)))
        run_job(job)
    assert answers == [QueuedAppend] * (MAX_JOBS - 1) + [Busy]


# -- logs that queue their small appends too ------------------------------------------------------


@pytest.fixture
def queueing(begun: Log) -> Log:
    begun.queue_small_appends(True)
    return begun


@pytest.mark.parametrize(
    "append",
    [
        lambda log: log.append_as_leader(batch(10), 0, 1),
        lambda log: log.append_as_leader(batch(10), 0, 1, origin=Origin.COORDINATOR),
        lambda log: log.append_as_leader(marker(), 0, 1, origin=Origin.COORDINATOR),
        lambda log: log.append_as_follower(copied(1, size=10)),
    ],
    ids=["client", "coordinator", "marker", "follower"],
)
def test_only_a_job_writes_a_queued_small_batch(queueing: Log, memory, append) -> None:
    size = memory.open(SEGMENT).size()
    queued = append(queueing)
    assert (memory.open(SEGMENT).size(), queueing.end_offset, queued.is_large) == (size, 1, False)
    finish_changes(queueing)
    assert queued.result().first_offset == 1
    assert queueing.read(0, 9999, up_to=2).verify()


def test_a_marker_and_a_batch_of_its_producer_never_wait_in_one_chain(queueing: Log) -> None:
    def mark(producer_id: int):
        return queueing.append_as_leader(marker(producer_id), 0, 1, origin=Origin.COORDINATOR)

    queueing.append_as_leader(batch(10, sequence=1), 0, 1)
    assert (type(mark(7)), type(mark(8))) == (Busy, QueuedAppend)
    finish_changes(queueing)
    mark(7)
    assert isinstance(queueing.append_as_leader(batch(10, sequence=2), 0, 1), Busy)
    assert isinstance(mark(7), Busy)


def test_steady_appends_leave_a_moment_to_work_that_needs_an_idle_log(queueing: Log) -> None:
    queueing.append_as_leader(batch(10), 0, 1)
    waiting = queueing._content.until_idle()
    assert next(waiting) is queueing.busy()
    finish_changes(queueing)
    queueing.append_as_leader(batch(10), 0, 1)  # comes before the waiter's next step
    assert next(waiting, None) is None
    assert isinstance(queueing.append_as_leader(batch(10), 0, 1), QueuedAppend)
