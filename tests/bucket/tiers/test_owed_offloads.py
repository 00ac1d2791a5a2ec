"""A log with `flush.messages=1` offloads segments only after a thread has recorded their removal."""

from __future__ import annotations

import random

from msgspec.structs import replace

from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from logstore.owed_syncs import sync_here
from tests.bucket.tiers.logs import START, offload_to, uploaded
from tests.rotten_logs import NOW_MS


def owing(storage=None):
    log = uploaded(storage, flush_messages=1).log
    log.owed.observers, segments = (lambda: None,), log.segment_count
    offload_to(log, log.end_offset)
    assert log.owed.changes
    assert (log.has_remote_head, log.segment_count >= segments) == (False, True)
    return log


def test_a_power_cut_at_any_sync_keeps_the_start_and_the_end():
    for seed in range(30):
        storage = MemoryStorage(random.Random(seed))
        log = owing(storage)
        for _, file in zip(range(seed % 5), log.owed.syncs(), strict=False):
            file.sync()
        if not log.owed.changes:
            offload_to(log, log.end_offset)
            assert log.first_segment_offset == log.local_start_offset == log.end_offset
        storage.crash()
        again = Log.open(storage, log.directory, log.config, now_ms=NOW_MS, recovery_point=log.end_offset)
        assert (again.start_offset, again.end_offset) == (START, log.end_offset)
        assert not again.integrity.damaged


def test_the_end_of_tiering_also_deletes_a_head_that_was_still_owed():
    log = owing()
    log.config = replace(log.config, remote_storage_enable=False, remote_log_delete_on_disable=True)
    sync_here(log.owed.syncs())
    assert (log.has_remote_head, log.start_offset) == (False, log.end_offset)
