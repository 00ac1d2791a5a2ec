"""A log whose queued changes run a job at a time, and loses power at any point."""

import random
from collections.abc import Callable, Iterator
from functools import partial

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch, stamp
from logstore.changes import ChangeKind, ChangeQueue, run_job
from logstore.checkpoints import LEADER_EPOCHS, read_epochs
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import DirectoryNames, StorageError, StorageFullError
from logstore.epochs import EpochStart
from logstore.log import Busy, Log
from tests.rotten_logs import Replica
from tests.served_logs import finish_changes, queued_jobs, serve, sync, when_ready

CONFIG = LogConfig(segment_bytes=400, flush_messages=1, keeps_manifest=True, retention_ms=0)


def batch_of(byte: int) -> bytes:
    return build_batch([(1, None, bytes([byte]) * 60)])


class CountingStorage(MemoryStorage):
    syncs = 0

    def sync(self, path, inode) -> None:
        self.syncs += 1
        super().sync(path, inode)

    def sync_directory(self, directory: str) -> None:
        self.syncs += 1


class ServedLog:
    """A log with ten synced batches, each in a leader epoch of its own."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.storage = CountingStorage(self.rng)
        self.log = Log.open(self.storage, "t-0", CONFIG, now_ms=0)
        serve(self.log)
        for epoch in range(10):
            self.append(epoch)
        sync(self.log)
        finish_changes(self.log)
        self._thread = self._run_for_ever()

    def append(self, epoch: int) -> None:
        """Append, and finish in this thread the changes that block the append."""
        while isinstance(self.log.append_as_leader(batch_of(epoch), epoch, 1), Busy):
            finish_changes(self.log)

    def _run_for_ever(self) -> Iterator[None]:
        while True:
            for job in queued_jobs(self.log):
                yield
                run_job(job)
                yield
            yield

    def let_thread_run(self) -> None:
        for _ in range(self.rng.randrange(6)):
            next(self._thread)

    def attempt(self, change: Callable[[], object], is_done: Callable[[], bool]) -> None:
        """Try a change as a follower does, until it is done or the time has run out. It must not sync."""
        for _ in range(self.rng.randrange(16)):
            if self.log.busy() is None and not is_done():
                before = self.storage.syncs
                change()
                assert self.storage.syncs == before
            self.let_thread_run()

    def after_power_loss(self, recovery_point: int) -> Log:
        self.storage.crash()
        return Log.open(self.storage, "t-0", CONFIG, now_ms=0, recovery_point=recovery_point)


def batches(log: Log) -> list[bytes]:
    return [log.read(offset, 1, up_to=log.end_offset).bytes() for offset in range(log.end_offset)]


def test_an_unfinished_truncation_leaves_a_prefix_of_the_old_log() -> None:
    for seed in range(60):
        served = ServedLog(seed)
        old = batches(served.log)
        end = served.rng.randrange(10)
        when_ready(served.log, partial(served.log.truncate_to, end))
        served.let_thread_run()
        longest = 10 if served.log.busy() is not None else end
        log = served.after_power_loss(10)
        assert end <= log.end_offset <= longest
        assert batches(log) == old[: log.end_offset]
        assert log.latest_epoch == log.end_offset - 1


def test_an_append_that_overtakes_the_thread_never_meets_old_batches() -> None:
    for seed in range(60):
        served = ServedLog(seed)
        end = served.rng.randrange(10)
        when_ready(served.log, partial(served.log.truncate_to, end))
        served.let_thread_run()
        served.append(20)
        served.let_thread_run()
        new = batches(served.log)
        assert batches(served.after_power_loss(end)) in (new, new[:-1])


def test_a_visible_log_start_survives_a_power_loss() -> None:
    for seed in range(100):
        served = ServedLog(seed)
        log = served.log
        rng = served.rng
        for _ in range(rng.randrange(12)):
            match rng.randrange(4):
                case 0:
                    log.request_start(rng.randrange(10))
                case 1:
                    log.apply_retention(1000, rng.randrange(10))
                case _:
                    served.append(20)
            served.let_thread_run()
        found = served.after_power_loss(10)
        assert log.start_offset <= found.start_offset <= log.requested_start
        assert found.end_offset >= 10
        assert not found.integrity.damaged


def test_a_failed_sync_fails_the_log_before_the_append() -> None:
    served = ServedLog(0)
    when_ready(served.log, partial(served.log.truncate_to, 4))
    served.storage.fail_syncs()
    for _ in range(2):
        with pytest.raises(StorageError):
            served.append(20)
    assert served.log.end_offset == 4


@pytest.mark.parametrize("history", ["never written", "written", "replaces a written one"])
def test_dropping_an_empty_epoch_waits_only_if_the_checkpoint_may_have_one(history: str) -> None:
    served = ServedLog(0)
    log = served.log
    log.assign_epoch(20)
    if history != "never written":
        sync(log)
    if history == "replaces a written one":
        log.assign_epoch(21)
    log.truncate_to(log.end_offset)
    assert log.latest_epoch == 9
    assert (log.busy() is None) == (history == "never written")
    finish_changes(log)
    assert read_epochs(served.storage, "t-0")[-1] == (9, 9)


def copied_batch(base_offset: int, epoch: int) -> bytearray:
    batch = bytearray(build_batch([(1, None, b"first"), (1, None, b"second")]))
    stamp(batch, 0, base_offset, epoch)
    return batch


def has_end(log: Log, end: int) -> bool:
    return log.end_offset == end


@pytest.mark.parametrize("is_blank", [True, False])
def test_a_start_inside_the_first_copied_batch_survives(is_blank: bool) -> None:
    ends = set()
    for seed in range(80):
        served = ServedLog(seed)
        if is_blank:
            served.log.reset_to(21)
        else:
            served.log.request_start(10)
            finish_changes(served.log)
        start = served.log.start_offset
        append = partial(served.log.append_as_follower, copied_batch(start - 1, 10))
        served.attempt(append, partial(has_end, served.log, start + 1))
        is_synced = served.log.end_offset > start and seed % 2
        if is_synced:
            sync(served.log)
        found = served.after_power_loss(0)
        assert found.end_offset == start + 1 or not is_synced
        assert found.start_offset == start or found.end_offset <= start
        assert not found.integrity.damaged
        ends.add(found.end_offset - start)
    assert ends >= {0, 1}


def test_a_truncation_keeps_a_start_inside_a_segment() -> None:
    ends = set()
    for seed in range(60):
        served = ServedLog(seed)
        served.log.request_start(1)
        finish_changes(served.log)
        served.attempt(partial(served.log.truncate_to, 3), partial(has_end, served.log, 3))
        found = served.after_power_loss(0)
        assert (found.start_offset, found.recovered, found.integrity.damaged) == (1, None, {})
        ends.add(found.end_offset)
    assert ends >= {3, 10}


def test_epochs_in_a_gap_survive_with_the_batch_after_the_gap() -> None:
    starts = [EpochStart(11, 12), EpochStart(12, 14)]
    ends = set()
    for seed in range(60):
        served = ServedLog(seed)
        config = replace(CONFIG, cleanup_policy="compact", segment_bytes=1000)
        served.log.config = config
        append = partial(served.log.append_as_follower, copied_batch(15, 12), epoch_starts=starts)
        served.attempt(append, partial(has_end, served.log, 17))
        served.storage.crash()
        found = Log.open(served.storage, "t-0", config, now_ms=0, recovery_point=10)
        assert found.epoch_starts(10, 20, 9) == (starts if found.end_offset == 17 else [])
        ends.add(found.end_offset)
    assert ends == {10, 17}


def fill_segment(served: ServedLog) -> None:
    """Append as a client, until the log has queued a roll."""
    while not isinstance(served.log.append_as_leader(batch_of(20), 20, 1), Busy):
        assert served.log.end_offset < 20


def test_a_kill_during_rolls_and_deletions_loses_no_record() -> None:
    for seed in range(100):
        served = ServedLog(seed)
        for _ in range(served.rng.randrange(30)):
            if served.rng.random() < 0.2:
                served.log.apply_retention(1000, served.rng.randrange(served.log.end_offset + 1))
            served.log.append_as_leader(batch_of(20), 20, 1)
            served.let_thread_run()
        served.storage.kill()
        found = Log.open(served.storage, "t-0", CONFIG, now_ms=0, recovery_point=10)
        assert served.log.start_offset <= found.start_offset <= served.log.requested_start
        assert (found.end_offset, found.recovered, found.integrity.damaged) == (
            served.log.end_offset,
            None,
            {},
        )


def test_a_client_learns_that_its_roll_has_no_room() -> None:
    served = ServedLog(0)
    fill_segment(served)
    served.storage.capacity = served.storage.used
    finish_changes(served.log)
    with pytest.raises(StorageFullError):
        served.log.append_as_leader(batch_of(20), 20, 1)
    served.storage.capacity = None
    served.append(20)
    assert (served.log.failed, served.log.end_offset, served.log.segment_count) == (None, 13, 5)


def test_a_roll_of_a_deleted_log_writes_no_file() -> None:
    served = ServedLog(0)
    fill_segment(served)
    work = next(queued_jobs(served.log))
    names = served.storage.list("t-0")
    served.log.changes.abandon()
    run_job(work)
    assert served.storage.list("t-0") == names


def test_a_deleted_log_leaves_the_work_of_another_queue_alone() -> None:
    served = ServedLog(0)
    checkpoints = ChangeQueue()
    checkpoints.add(
        checkpoints.replace_file(served.storage, "t-0", "checkpoint", "lowered"), ChangeKind.BARRIER
    )
    served.log.changes.submit(checkpoints.jobs_of_next(), ChangeKind.BARRIER)
    next(queued_jobs(served.log))
    served.log.changes.abandon()
    for job in checkpoints.jobs_of_next():
        run_job(job)
    assert served.storage.read_text("t-0/checkpoint") == "lowered"


def test_the_waiters_of_a_deleted_log_go_on() -> None:
    served = ServedLog(0)
    woken = []
    fill_segment(served)
    served.log.busy().waiters[partial(woken.append, "producer")] = None
    served.log.changes.abandon()
    assert (woken, served.log.busy()) == (["producer"], None)


def test_a_reader_finds_a_segment_that_a_thread_is_renaming(monkeypatch: pytest.MonkeyPatch) -> None:
    served = ServedLog(0)
    log = served.log
    read = []
    records = log.read(0, 1, up_to=10)
    expected = records.bytes()
    log.request_start(3)
    finish_changes(log)
    log.apply_retention(0, 3)

    def rename_and_read(old: str, new: str, rename=served.storage.rename) -> None:
        rename(old, new)
        log.take_expired_files(0)  # closes the files of readers
        read.append(records.bytes())

    monkeypatch.setattr(served.storage, "rename", rename_and_read)
    finish_changes(log)
    assert set(read) == {expected}


@pytest.mark.parametrize("clean", [True, False])
def test_a_start_syncs_unchanged_epochs_only_after_an_unclean_stop(clean: bool) -> None:
    """After a failed sync the page cache looks intact. A clean stop proves that no sync has failed."""
    replica = Replica(CONFIG)
    replica.log.append_as_leader(batch_of(0), 0, 1)
    replica.close_cleanly()
    path = f"{replica.log.directory}/{LEADER_EPOCHS}"
    before = replica.storage.stamp(path)
    replica.open(clean=clean, recovery_point=1)
    assert (replica.storage.stamp(path) == before) == clean


def test_old_batches_go_durably_before_a_copy_begins_inside_a_batch() -> None:
    """If the new segment's name were synced with the removal, a power loss could keep it beside old ones."""
    served = ServedLog(1)
    served.log.request_start(10)
    finish_changes(served.log)
    served.log.append_as_follower(copied_batch(9, 10))
    synced = []
    for job in queued_jobs(served.log):
        run_job(job)
        if isinstance(job, DirectoryNames):
            segments = [name for name in served.storage.list("t-0") if name.endswith(".log")]
            synced.append((segments, read_epochs(served.storage, "t-0")))
    assert ([f"{10:020}.log"], []) in synced
