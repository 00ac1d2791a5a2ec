"""An erasure removes exactly the records below the log start, and changes nothing else."""

import contextlib
import random
from itertools import count, islice

import pytest

from kafkawire.errors import KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch, headers, records
from logstore.compaction.compaction import CleaningAborted
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.erasure import Deadline
from logstore.log import Log, Origin
from logstore.steps import run
from tests.power_losses import disk_with
from tests.rotten_logs import DIRECTORY, repair, verify_all
from tests.served_logs import take_step

NOW_MS = 1_700_000_000_000
CONFIG = LogConfig(keeps_manifest=True, segment_ms=1000, retention_ms=-1, file_delete_delay_ms=0)
MARKER = 9
END = 13
DATA = [offset for offset in range(END) if offset != MARKER]


def value(offset):
    return b"<record %d>" % offset


def opened(storage, checkpointed_start=0):
    return Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS, log_start=checkpointed_start)


def append(log, epoch, **fields):
    batch = build_batch([(NOW_MS, None, value(log.end_offset + each)) for each in range(3)], **fields)
    log.append_as_leader(batch, epoch, NOW_MS, origin=Origin.COORDINATOR)


def prepared(storage, start):
    """Two leader epochs, an idempotent producer, and an aborted transaction."""
    log = opened(storage)
    append(log, 0, producer_id=1, producer_epoch=0, base_sequence=0)
    for epoch in (0, 1):
        append(log, epoch, producer_id=2, producer_epoch=0, base_sequence=3 * epoch, transactional=True)
    fields = {"timestamp": NOW_MS, "producer_id": 2, "producer_epoch": 0, "coordinator_epoch": 0}
    log.append_as_leader(
        build_control_batch(ControlType.ABORT, **fields), 1, NOW_MS, origin=Origin.COORDINATOR
    )
    append(log, 1)
    log.request_start(start)
    run(log.erasure.prepare(start))
    log.sync()
    return log


def state(log):
    start = log.start_offset
    data = log.read(start, 10**6, up_to=END).bytes()
    found = [(each.offset, each.value) for at, _ in headers(data) for each in records(data, at)]
    return (
        [(offset, content, log.epoch_at(offset)) for offset, content in found if offset >= start],
        log.aborted_transactions(start, END),
        [(producer.producer_id, producer.last_offset) for producer in log.producers],
        log.last_stable_offset(END),
    )


def on_disk(storage):
    content = b"".join(file.content for file in storage._files.values())
    return [offset for offset in DATA if value(offset) in content]


@pytest.mark.parametrize("start", range(1, END))
def test_only_the_records_below_the_start_go_even_with_a_power_loss_at_any_step(start):
    for steps in count():
        storage = disk_with(DIRECTORY, steps)
        log = prepared(storage, start)
        before = state(log)
        erasing = log.erasure.erase(start, END)
        taken = len([take_step(log, step) for step in islice(erasing, steps)])
        assert state(log) == before
        storage.crash()
        log = opened(storage, start)
        erasing.close()
        assert (state(log), log.recovered) == (before, None)
        run(log.erasure.prepare(start))
        if taken < steps:
            assert not log.erasure.needs_rewrite(start)
        elif log.erasure.needs_rewrite(start):
            log.sync()
            run(log.erasure.erase(start, END))
        log.delete_expired_files(NOW_MS)
        assert on_disk(storage) == [offset for offset in DATA if offset >= start]
        assert (state(log), log.erasure.deadlines((), NOW_MS)) == (before, ())
        if taken < steps:
            break


def test_a_segment_with_only_deleted_records_is_left_to_retention(memory):
    log = prepared(memory, END)
    assert not log.erasure.needs_rewrite(END)
    assert log.apply_retention(NOW_MS, END) == 1


def test_no_flipped_bit_in_an_offset_erases_a_live_record():
    for offset in (0, 3, 6, 9, 10):
        for bit in range(56, 64):
            storage = MemoryStorage(random.Random(0))
            log = prepared(storage, 5)
            segment = log.view.segments[0]
            storage.flip_bit(segment.file.path, 8 * segment.locate(offset) + bit)
            with pytest.raises(KafkaError):
                run(log.erasure.erase(5, END))
            assert on_disk(storage) == DATA


@pytest.mark.parametrize(("start", "high_watermark"), [(6, END), (5, END - 1)])
def test_an_erasure_needs_a_recorded_start_and_a_committed_segment(memory, start, high_watermark):
    with pytest.raises(CleaningAborted):
        run(prepared(memory, 5).erasure.erase(start, high_watermark))


def test_a_truncation_ends_an_erasure(memory):
    log = prepared(memory, 5)
    with contextlib.closing(log.erasure.erase(5, END)) as steps:
        take_step(log, next(steps))
        log.truncate_to(3)
        with pytest.raises(CleaningAborted):
            run(steps)


def test_deletions_in_one_segment_share_a_deadline_which_ends_with_the_segment(memory):
    log = prepared(memory, 2)
    append(log, 1)
    deadlines = log.erasure.deadlines((), 0)
    for start, now_ms in ((5, 100), (END + 1, 200)):
        log.request_start(start)
        deadlines = log.erasure.deadlines(deadlines, now_ms)
    assert deadlines == (Deadline(5, 1000), Deadline(END + 1, 1200))
    log.apply_retention(NOW_MS, END)
    assert log.erasure.deadlines(deadlines, 300) == (Deadline(END + 1, 1200),)
    log.config = LogConfig(segment_ms=1)
    assert log.erasure.deadlines(deadlines, 300) == (Deadline(END + 1, 301),)


def test_a_compaction_does_not_reopen_a_deadline_that_was_met(memory):
    log = prepared(memory, 5)
    deadlines = log.erasure.deadlines((), 0)
    run(log.erasure.erase(5, END))
    log.config = LogConfig(cleanup_policy="compact,delete")
    run(log.compaction.clean(END, NOW_MS, memory=1 << 16))
    assert log.view.replacements == 2
    assert log.erasure.deadlines(deadlines, NOW_MS) == ()


@pytest.mark.parametrize("is_repair", [True, False])
def test_deleted_records_that_are_copied_back_get_a_new_deadline(memory, is_repair):
    log = prepared(memory, 5)
    original = log.read(5, 10**6, up_to=END).bytes()
    run(log.erasure.erase(5, END))
    if is_repair:
        first = log.view.segments[0].file.path
        memory.flip_bit(first, 8 * (log.read(5, 1, up_to=END).position + 30))
        log.integrity.mark_all_unchecked()
        verify_all(log, run)
        assert repair(log, prepared(MemoryStorage(random.Random(0)), 5), run)
    else:
        log.truncate_to(3)
        log.append_as_follower(original)
        log.request_start(5)
    assert log.erasure.deadlines((), 0) == (Deadline(5, 1000),)
