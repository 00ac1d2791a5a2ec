"""A log with `flush.messages=1` offloads segments only after a thread has recorded their removal."""

import random
from itertools import islice

from msgspec.structs import replace

from logstore.changes import run_job
from logstore.disk.memory import MemoryStorage
from logstore.log import Busy, Log
from tests.bucket.tiers.logs import START, uploaded
from tests.rotten_logs import NOW_MS
from tests.served_logs import finish_changes, queued_jobs, serve, sync, when_ready


def offload_all(log):
    due = when_ready(log, lambda: log.close_due_segments(log.end_offset, NOW_MS + 1000, urgently=False))
    sync(log)
    return log.offload(due, log.end_offset, 100)


def with_queued_offload(storage=None):
    log = uploaded(storage, flush_messages=1).log
    segments = serve(log).segment_count
    assert isinstance(offload_all(log), Busy)
    assert (log.has_remote_head, log.segment_count >= segments) == (False, True)
    return log


def test_a_power_loss_at_any_sync_keeps_the_start_and_the_end():
    for seed in range(30):
        storage = MemoryStorage(random.Random(seed))
        log = with_queued_offload(storage)
        for job in islice(queued_jobs(log), seed % 5):
            run_job(job)
        if log.busy() is None:
            offload_all(log)
            assert log.first_segment_offset == log.local_start_offset == log.end_offset
        storage.crash()
        again = Log.open(storage, log.directory, log.config, now_ms=NOW_MS, recovery_point=log.end_offset)
        assert (again.start_offset, again.end_offset) == (START, log.end_offset)
        assert not again.integrity.damaged


def test_the_end_of_tiering_also_deletes_a_head_that_was_still_queued():
    log = with_queued_offload()
    log.config = replace(log.config, remote_storage_enable=False, remote_log_delete_on_disable=True)
    finish_changes(log)
    assert (log.has_remote_head, log.start_offset) == (False, log.end_offset)
