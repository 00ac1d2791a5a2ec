"""Local logs that are built from remote logs."""

import random

import pytest

from kafkawire.records import ControlType, build_batch, build_control_batch, headers, records, stamp
from logstore.checkpoints import CLEANED_OFFSETS, HIGH_WATERMARKS
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.epochs import EpochStart
from logstore.log import Log
from logstore.producers.producers import ProducerState, RememberedBatch
from logstore.producers.snapshots import encode_snapshot
from logstore.remote import building
from logstore.remote.extents import Extent
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span
from logstore.steps import run
from tests.bucket.restore.scripts import committed_values, stored

NOW = 1_700_000_000_000
CONFIG = LogConfig(keeps_manifest=True)
IN_TRANSACTION = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0, "transactional": True}


def at(offset, epoch, data):
    stamp(data := bytearray(data), 0, offset, epoch)
    return bytes(data)


def batch(offset, epoch, *values, **producer):
    return at(offset, epoch, build_batch([(NOW, b"key", value) for value in values], **producer))


def span(start, end):
    return Span(start, end, 0, NOW, NOW, Extent("data/1", 0, 0, 0))


def begun(remote, producers=()):
    storage = MemoryStorage(random.Random(0))
    storage.make_directory("log")
    builder = building.LogBuilder(storage, "log", CONFIG, remote, NOW)
    builder.begin(encode_snapshot(producers))
    return storage, builder


@pytest.mark.parametrize("has_checkpoints", [True, False])
def test_a_compacted_log_keeps_its_start_gaps_epochs_purges_and_old_producers(has_checkpoints, monkeypatch):
    monkeypatch.setattr(building, "BATCHES_PER_APPEND", 2)
    epochs = EpochStart(2, 11), EpochStart(4, 15)
    remote = RemoteLog(11, 21, (span(10, 21),), epochs, compacted_to=21, purged_to=14)
    data = batch(10, 2, b"deleted", b"a") + batch(12, 2, b"b") + batch(20, 4, b"c")
    old = ProducerState(9, 3)
    old.active_ms = NOW
    old.batches.append(RememberedBatch(41, 5, 0, NOW))
    storage, builder = begun(remote, [old])
    builder.add(remote.spans[0], data + batch(21, 4, b"after the point"))
    checkpoints = builder.finish()
    assert (checkpoints[HIGH_WATERMARKS], checkpoints[CLEANED_OFFSETS]) == (21, 0)

    log = Log.open(
        storage, "log", CONFIG, now_ms=NOW, clean=has_checkpoints, recovery_point=21 * has_checkpoints
    )
    assert (log.start_offset, log.end_offset, log.recovered, stored(log)) == (11, 21, None, data)
    assert [log.epoch_at(offset) for offset in (11, 14, 15)] == [2, 2, 4]
    assert log.compaction.purged_to == 21
    assert log.producers.get(9).last_sequence == 41


def test_a_deleted_key_stays_deleted_if_the_copy_has_parts_of_two_cleanings():
    """The value was uploaded first. The next cleaning removed it from the disk, but not from the copy."""
    remote = RemoteLog(0, 6, (span(0, 6),), (EpochStart(0, 0),), compacted_to=6)
    storage, builder = begun(remote)
    builder.add(remote.spans[0], batch(0, 0, b"deleted") + batch(5, 0, None))
    checkpoints = builder.finish()
    log = Log.open(storage, "log", LogConfig(cleanup_policy="compact", keeps_manifest=True), now_ms=NOW)
    log.compaction.cleaned_to = checkpoints[CLEANED_OFFSETS]
    log.files_to_sync()
    log.synced_to(6)
    run(log.compaction.clean(6, NOW, memory=10**5))
    data = stored(log)
    assert [record.value for start, _ in headers(data) for record in records(data, start)] == [None]


def test_an_emptied_log_begins_at_its_end():
    storage, builder = begun(RemoteLog(500, 500))
    builder.finish()
    log = Log.open(storage, "log", CONFIG, now_ms=NOW)
    assert (log.start_offset, log.end_offset) == (500, 500)


def test_a_skipped_abort_marker_does_not_let_a_later_commit_show_its_records():
    spans = span(0, 1), span(1, 5), span(5, 7)
    storage, builder = begun(RemoteLog(0, 7, spans, (EpochStart(0, 0), EpochStart(1, 3))))
    commit = build_control_batch(
        ControlType.COMMIT, timestamp=NOW, producer_id=1, producer_epoch=0, coordinator_epoch=0
    )
    builder.add(spans[0], batch(0, 0, b"aborted", **IN_TRANSACTION))
    builder.skip(spans[1])
    builder.add(spans[2], batch(5, 1, b"committed", **IN_TRANSACTION) + at(6, 1, commit))
    builder.finish()
    log = Log.open(storage, "log", CONFIG, now_ms=NOW)
    assert committed_values(log) == [b"committed"]
    assert log.end_offset_for_epoch(0) == (0, 3)
