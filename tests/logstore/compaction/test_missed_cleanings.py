"""A log whose compaction is off removes only what another replica's cleaning has removed."""

import random

import pytest

from kafkawire.records import ControlType, build_batch, build_control_batch, headers, records
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.steps import run

NOW_MS = 1_700_000_000_000
EPOCH = 3
END = 9


def opened(storage):
    return Log.open(storage, "/data/t-0", LogConfig(keeps_manifest=True), now_ms=NOW_MS)


def filled(storage):
    """Six values of one key, a record without a key, and an aborted transaction."""
    log = opened(storage)
    record = (NOW_MS, b"key", b"value")
    producer = {"producer_id": 1, "producer_epoch": 0}
    for batch in (
        *(build_batch([record] * 2) for _ in range(3)),
        build_batch([(NOW_MS, None, b"no key")]),
        build_batch([record], base_sequence=0, transactional=True, **producer),
        build_control_batch(ControlType.ABORT, timestamp=NOW_MS, coordinator_epoch=0, **producer),
    ):
        log.append_as_leader(batch, EPOCH, NOW_MS, origin=Origin.COORDINATOR)
    return log


@pytest.mark.parametrize("end", range(1, 7))
def test_a_missed_cleaning_changes_nothing_from_its_end_on(end):
    log = filled(storage := MemoryStorage(random.Random(0)))
    log.compaction.catch_up_to(end, EPOCH)
    assert log.compaction.was_due_before(NOW_MS + 1)
    log.compaction.close_quiet_segment(NOW_MS)
    log.sync()
    run(log.compaction.clean(END, NOW_MS, memory=10_000))
    assert not log.compaction.is_behind
    assert log.compaction.last_cleaning() == (end, EPOCH)
    storage.kill()
    data = opened(storage).read(0, 10**6, up_to=END).bytes()
    offsets = [record.offset for position, _ in headers(data) for record in records(data, position)]
    assert offsets == list(range(end - 1, END))
    assert [aborted.first_offset for aborted in log.view.segment_at(0).aborted] == [7]


def test_a_cleaning_of_another_history_is_not_repeated():
    log = filled(MemoryStorage(random.Random(0)))
    assert log.compaction.last_cleaning() is None
    for end, epoch in ((4, EPOCH + 1), (END + 1, EPOCH)):
        log.compaction.catch_up_to(end, epoch)
        assert not log.compaction.is_behind
    log.compaction.catch_up_to(4, EPOCH)
    log.truncate_to(2)
    assert not log.compaction.is_behind


@pytest.mark.parametrize(
    ("sources", "adopted"),
    [((4, 4), 4), ((4, 6), 4), ((6, 4), 4), ((6, 0), 0), ((0, 6), 0)],
    ids=["same", "cleaned meanwhile", "other leader", "uncleaned leader", "uncleaned start"],
)
def test_a_copy_is_as_clean_as_the_least_clean_of_its_sources(sources, adopted):
    leader = filled(MemoryStorage(random.Random(0)))
    copy = opened(MemoryStorage(random.Random(1)))
    copy.compaction.catch_up_to(6, EPOCH)
    for cleaned_to, end in zip(sources, (2, END), strict=True):
        copy.compaction.note_source(cleaned_to)
        copy.append_as_follower(leader.read(copy.end_offset, 10**6, up_to=end).bytes())
        copy.compaction.adopt_cleaning()
    assert (copy.compaction.cleaned_to, copy.compaction.is_behind) == (adopted, True)
