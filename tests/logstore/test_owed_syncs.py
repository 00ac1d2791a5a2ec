"""A log that leaves its syncs to a thread, and loses power at any point."""

from __future__ import annotations

import random
from collections.abc import Iterator

import pytest

from kafkawire.records import build_batch, stamp
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.log import Log

CONFIG = LogConfig(segment_bytes=400, flush_messages=1, keeps_manifest=True, retention_ms=0)


class Deferring:
    """A log with ten synced batches, each in a leader epoch of its own."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.storage = MemoryStorage(self.rng)
        self.log = Log.open(self.storage, "t-0", CONFIG, now_ms=0)
        self.log.owed.observers = (lambda: None,)
        for epoch in range(10):
            self.append(epoch)
        for file in self.log.files_to_sync():
            file.sync()
        self.log.synced_to(10)
        self._thread = self._sync_for_ever()

    def append(self, epoch: int) -> None:
        self.log.append_as_leader(build_batch([(1, None, bytes([epoch]) * 60)]), epoch, 1)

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


def test_a_start_inside_the_first_copied_batch_survives() -> None:
    site = Deferring(0)
    batch = bytearray(build_batch([(1, None, b"deleted"), (1, None, b"kept")]))
    stamp(batch, 0, 20, 10)
    site.log.reset_to(21)
    site.log.append_as_follower(batch)
    for file in site.log.files_to_sync():
        file.sync()
    found = site.after_power_cut(0)
    assert (found.start_offset, found.end_offset) == (21, 22)
