"""A cluster that counts producer ids from 0 tells its producers from the source's, without a marker."""

import pytest

from kafkawire.records import ControlType, build_control_batch, stamp
from metadata import first_ids
from metadata.controller.commands.mirror_commands import StopMirrorTopics
from tests.replication.conftest import WALL_MS
from tests.replication.test_mirrored_partitions import DAY_MS, PRODUCER, Mirrored, batch


@pytest.fixture(autouse=True)
def counts_from_zero(monkeypatch):
    monkeypatch.setattr(first_ids, "first_producer_id", lambda _: 0)


def promoted(copied, end):
    bench = Mirrored()
    bench.answer(copied, end=end)
    bench.replicate()
    bench.order(StopMirrorTopics("old"))
    stop_offset = bench.stop()
    bench.replicate()
    bench.report(stop_offset=stop_offset)
    return bench


def commit_marker(offset):
    marker = bytearray(
        build_control_batch(
            ControlType.COMMIT, timestamp=WALL_MS - 1, producer_id=0, producer_epoch=4, coordinator_epoch=9
        )
    )
    stamp(marker, 0, offset, 7)
    return bytes(marker)


@pytest.mark.parametrize(
    ("copied", "copied_end", "first_own"),
    [
        (batch(0, b"a", **PRODUCER), 1, 1),
        (batch(0, b"a", **PRODUCER | {"producer_epoch": 3}), 1, 1),
        (batch(0, b"a", transactional=True, **PRODUCER | {"producer_epoch": 3}), 1, 2),
        (batch(0, b"a", transactional=True, **PRODUCER | {"producer_epoch": 3}) + commit_marker(1), 2, 2),
    ],
    ids=["same sequence", "higher epoch", "open transaction", "committed transaction"],
)
def test_a_new_producer_with_a_copied_id_is_stored_once(copied, copied_end, first_own):
    bench = promoted(copied, copied_end)
    assert bench.replica.log.end_offset == first_own
    assert bench.produce(1, b"own", **PRODUCER).first_offset == first_own
    bench.replicate()
    bench.restart(2)  # replays the copied batches and the new batch
    bench.fence(3)
    bench.apply_metadata()
    bench.fetch(2, 1, times=3)
    bench.alter(1)
    bench.apply_metadata()
    bench.fail_over()
    retry = bench.produce(bench.state().leader, b"own", acks=1, **PRODUCER)
    assert (retry.first_offset, retry.duplicate) == (first_own, True)
    assert bench.replica.log.producers.get(0).coordinator_epoch <= 0  # refuses no coordinator


@pytest.mark.parametrize("was_checked", [False, True])
def test_the_check_for_expiry_passes_over_a_forgotten_producer(was_checked):
    bench = Mirrored()
    bench.answer(batch(0, b"a", **PRODUCER), end=1)
    bench.replicate()
    if was_checked:
        bench.replica.log.expire_producers(WALL_MS)
    bench.order(StopMirrorTopics("old"))
    bench.report(stop_offset=bench.stop())
    assert bench.replica.log.expire_producers(WALL_MS + 2 * DAY_MS) == 0
