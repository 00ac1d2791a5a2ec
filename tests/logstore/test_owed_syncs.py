"""A log that leaves its syncs to a thread, and loses power at any point."""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Iterator
from functools import partial

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch, stamp
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError, StorageFullError
from logstore.epochs import EpochStart
from logstore.log import Log
from logstore.owed_syncs import ChangeQueue, sync_here
from logstore.preparation import BarredAppend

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


class Deferring:
    """A log with ten synced batches, each in a leader epoch of its own."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.storage = CountingStorage(self.rng)
        self.log = Log.open(self.storage, "t-0", CONFIG, now_ms=0)
        self.log.owed.observers = (lambda: None,)
        for epoch in range(10):
            self.append(epoch)
        sync_here(self.log.owed.syncs())
        for file in self.log.files_to_sync():
            file.sync()
        self.log.synced_to(10)
        self._thread = self._sync_for_ever()

    def append(self, epoch: int) -> None:
        """Append, and finish in this thread the changes that bar the append."""
        while isinstance(self.log.append_as_leader(batch_of(epoch), epoch, 1), BarredAppend):
            self.log.integrity.content.settle()

    def _sync_for_ever(self) -> Iterator[None]:
        while True:
            for file in self.log.owed.syncs():
                yield
                file.sync()
                yield
            yield

    def let_thread_run(self) -> None:
        for _ in range(self.rng.randrange(6)):
            next(self._thread)

    def attempt(self, change: Callable[[], object], is_done: Callable[[], bool]) -> None:
        """Try a change as a follower does, until it is done or the time has run out. It must not sync."""
        for _ in range(self.rng.randrange(16)):
            if not self.log.owed.changes and not is_done():
                before = self.storage.syncs
                change()
                assert self.storage.syncs == before
            self.let_thread_run()

    def after_power_cut(self, recovery_point: int) -> Log:
        self.storage.crash()
        return Log.open(self.storage, "t-0", CONFIG, now_ms=0, recovery_point=recovery_point)


def batches(log: Log) -> list[bytes]:
    return [log.read(each, 1, up_to=log.end_offset).bytes() for each in range(log.end_offset)]


def test_an_unfinished_truncation_leaves_a_prefix_of_the_old_log() -> None:
    for seed in range(60):
        site = Deferring(seed)
        old, end = batches(site.log), site.rng.randrange(10)
        site.log.truncate_to(end)
        site.let_thread_run()
        longest = 10 if site.log.owed.changes else end
        log = site.after_power_cut(10)
        assert end <= log.end_offset <= longest
        assert batches(log) == old[: log.end_offset]
        assert log.latest_epoch == log.end_offset - 1


def test_an_append_that_overtakes_the_thread_never_meets_old_batches() -> None:
    for seed in range(60):
        site = Deferring(seed)
        site.log.truncate_to(end := site.rng.randrange(10))
        site.let_thread_run()
        site.append(20)
        site.let_thread_run()
        new = batches(site.log)
        assert batches(site.after_power_cut(end)) in (new, new[:-1])


def test_a_log_start_that_has_shown_survives() -> None:
    for seed in range(100):
        site = Deferring(seed)
        log, rng = site.log, site.rng
        for _ in range(rng.randrange(12)):
            match rng.randrange(4):
                case 0:
                    log.request_start(rng.randrange(10))
                case 1:
                    log.apply_retention(1000, rng.randrange(10))
                case _:
                    site.append(20)
            site.let_thread_run()
        found = site.after_power_cut(10)
        assert log.start_offset <= found.start_offset <= log.requested_start
        assert found.end_offset >= 10
        assert not found.integrity.damaged


def test_a_failed_sync_fails_the_log_before_the_append() -> None:
    site = Deferring(0)
    site.storage.fail_syncs()
    site.log.truncate_to(4)
    for _ in range(2):
        with pytest.raises(StorageError):
            site.append(20)
    assert site.log.end_offset == 4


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
        site = Deferring(seed)
        site.log.reset_to(21) if is_blank else site.log.advance_start(10)
        start = site.log.start_offset
        append = partial(site.log.append_as_follower, copied_batch(start - 1, 10), may_wait=True)
        site.attempt(append, partial(has_end, site.log, start + 1))
        is_synced = site.log.end_offset > start and seed % 2
        for file in site.log.files_to_sync() if is_synced else ():
            file.sync()
        found = site.after_power_cut(0)
        assert found.end_offset == start + 1 or not is_synced
        assert found.start_offset == start or found.end_offset <= start
        assert not found.integrity.damaged
        ends.add(found.end_offset - start)
    assert ends >= {0, 1}


def test_a_truncation_keeps_a_start_inside_a_segment() -> None:
    def truncate(log: Log) -> None:
        log.announce_truncation(3)
        if not log.owed.changes:
            log.truncate_to(3)

    ends = set()
    for seed in range(60):
        site = Deferring(seed)
        site.log.advance_start(1)
        site.attempt(partial(truncate, site.log), partial(has_end, site.log, 3))
        found = site.after_power_cut(0)
        assert (found.start_offset, found.recovered, found.integrity.damaged) == (1, None, {})
        ends.add(found.end_offset)
    assert ends >= {3, 10}


def test_epochs_in_a_gap_survive_with_the_batch_after_the_gap() -> None:
    starts, ends = [EpochStart(11, 12), EpochStart(12, 14)], set()
    for seed in range(60):
        site = Deferring(seed)
        site.log.config = config = replace(CONFIG, cleanup_policy="compact", segment_bytes=1000)
        append = partial(
            site.log.append_as_follower, copied_batch(15, 12), epoch_starts=starts, may_wait=True
        )
        site.attempt(append, partial(has_end, site.log, 17))
        site.storage.crash()
        found = Log.open(site.storage, "t-0", config, now_ms=0, recovery_point=10)
        assert found.epoch_starts(10, 20, 9) == (starts if found.end_offset == 17 else [])
        ends.add(found.end_offset)
    assert ends == {10, 17}


def fill_segment(site: Deferring) -> None:
    """Append as a client, until the log owes a roll."""
    while not isinstance(site.log.append_as_leader(batch_of(20), 20, 1), BarredAppend):
        assert site.log.end_offset < 20


def test_a_kill_during_rolls_and_deletions_loses_no_record() -> None:
    for seed in range(100):
        site = Deferring(seed)
        for _ in range(site.rng.randrange(30)):
            if site.rng.random() < 0.2:
                site.log.apply_retention(1000, site.rng.randrange(site.log.end_offset + 1))
            site.log.append_as_leader(batch_of(20), 20, 1)
            site.let_thread_run()
        site.storage.kill()
        found = Log.open(site.storage, "t-0", CONFIG, now_ms=0, recovery_point=10)
        assert site.log.start_offset <= found.start_offset <= site.log.requested_start
        assert (found.end_offset, found.recovered, found.integrity.damaged) == (site.log.end_offset, None, {})


def test_a_client_learns_that_its_roll_has_no_room() -> None:
    site = Deferring(0)
    fill_segment(site)
    site.storage.capacity = site.storage.used
    sync_here(site.log.owed.syncs())
    with pytest.raises(StorageFullError):
        site.log.append_as_leader(batch_of(20), 20, 1)
    site.storage.capacity = None
    site.append(20)
    assert (site.log.failed, site.log.end_offset, site.log.segment_count) == (None, 13, 5)


def test_a_roll_of_a_deleted_log_writes_no_file() -> None:
    site = Deferring(0)
    fill_segment(site)
    work, names = next(site.log.owed.syncs()), site.storage.list("t-0")
    site.log.owed.abandon()
    work.sync()
    assert site.storage.list("t-0") == names


def test_a_deleted_log_leaves_the_work_of_another_queue_alone() -> None:
    site, checkpoints = Deferring(0), ChangeQueue(threading.Lock())
    checkpoints.add(checkpoints.replace_file(site.storage, "t-0", "checkpoint", "lowered"))
    site.log.owed.owe(checkpoints.syncs())
    next(site.log.owed.syncs())
    site.log.owed.abandon()
    sync_here(checkpoints.syncs())
    assert site.storage.read_text("t-0/checkpoint") == "lowered"


def test_settling_does_not_repeat_the_threads_roll(monkeypatch: pytest.MonkeyPatch) -> None:
    site = Deferring(0)
    site.log.owed.lock, is_working, renamed = threading.Lock(), threading.Event(), []
    fill_segment(site)

    def slow_rename(old: str, new: str, rename=site.storage.rename) -> None:
        is_working.set()
        threading.Event().wait(0.05)
        rename(old, new)
        renamed.append(new)

    monkeypatch.setattr(site.storage, "rename", slow_rename)
    thread = threading.Thread(target=next(site.log.owed.syncs()).sync)
    thread.start()
    is_working.wait()
    site.append(20)
    thread.join()
    assert (renamed.count(f"t-0/{12:020}.snapshot"), site.log.end_offset) == (1, 13)


def test_a_reader_finds_a_segment_that_a_thread_is_renaming(monkeypatch: pytest.MonkeyPatch) -> None:
    site = Deferring(0)
    log, read = site.log, []
    records = log.read(0, 1, up_to=10)
    expected = records.bytes()
    log.advance_start(3)
    log.apply_retention(0, 3)

    def rename_and_read(old: str, new: str, rename=site.storage.rename) -> None:
        rename(old, new)
        log.take_expired_files(0)  # closes the files of readers
        read.append(records.bytes())

    monkeypatch.setattr(site.storage, "rename", rename_and_read)
    sync_here(log.owed.syncs())
    assert set(read) == {expected}
