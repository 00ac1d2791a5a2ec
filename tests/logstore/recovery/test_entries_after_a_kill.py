"""One damage never touches a log's state, since either a batch or its entry is left."""

import random

import pytest
from msgspec.structs import replace

from kafkawire.records import headers
from logstore.disk.memory import MemoryStorage
from tests.rotten_logs import WITH_ENTRIES, batches_of, filled, repair_all, rot, verify_all

ONE_SEGMENT = replace(WITH_ENTRIES, segment_bytes=1 << 20)


def test_recovered_batches_get_the_entries_that_the_killed_process_had_not_saved(do_all):
    (replica,) = filled(ONE_SEGMENT)
    end = replica.log.end_offset
    (path,) = replica.segments()
    replica.storage.kill()
    replica.log = replica.open()
    replica.close_cleanly()
    replica.storage.remove(path)

    log = replica.open(recovery_point=end)
    verify_all(log, do_all)

    assert (log.end_offset, log.is_barred) == (end, False)


def test_a_lost_marker_is_restored_from_its_entry_without_another_replica(do_all):
    (replica,) = filled(ONE_SEGMENT)
    written = batches_of(replica.log)
    marker = next(position for position, header in headers(b"".join(written)) if header.is_control)
    rot(replica, *replica.segments(), marker + 70)

    repair_all(replica.log, [], do_all)

    assert batches_of(replica.log) == written


@pytest.mark.parametrize("seed", range(10))
def test_a_sync_makes_the_entries_durable_too(do_all, seed):
    (replica,) = filled(ONE_SEGMENT, storage=MemoryStorage(random.Random(seed)))
    end = replica.log.end_offset
    (path,) = replica.segments()
    replica.log.sync()
    replica.storage.crash()
    replica.storage.remove(path)

    log = replica.open(recovery_point=end)
    verify_all(log, do_all)

    assert (log.end_offset, log.is_barred) == (end, False)
