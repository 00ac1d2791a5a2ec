"""A copied transaction ends alike on all replicas, whatever each has deleted or compacted."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType, build_control_batch, stamp
from logstore.producers.producers import RESET_PRODUCER_ID
from logstore.steps import run
from metadata.controller.commands.mirror_commands import StopMirrorTopics, TruncateMirrorTopic
from replication.mirrors.stopping import append_stop_markers
from tests.replication.conftest import WALL_MS, Bench
from tests.replication.test_mirrored_partitions import PRODUCER, SOURCE, Mirrored, batch
from tests.replication.test_missed_purges import cleaning, end


def test_a_promotion_ends_a_deleted_transaction_that_only_a_follower_knows():
    bench = Mirrored()
    bench.answer(batch(0, b"open", transactional=True, **PRODUCER) + batch(1, b"a"), end=2)
    bench.replicate()
    bench.answer(b"", end=2, start=1)
    bench.partition(2).restart_at(1)  # as a new replica does
    bench.replicate()
    bench.fail_over()
    assert [bench.partition(each).log.first_undecided() for each in (2, 3)] == [None, 0]

    bench.order(StopMirrorTopics("old"))
    append_stop_markers(bench.replica, bench.mirrored.stopped_ms, bench.now)
    bench.replicate()
    assert bench.partition(3).log.last_stable_offset(3) == 3
    assert bench.partition(3).log.producers.get(0) is None


def test_only_a_promotion_resets_the_producers():
    bench = Bench()
    bench.create((1, 2, 3))
    with pytest.raises(KafkaError) as refused:
        end(bench, RESET_PRODUCER_ID, ControlType.ABORT)
    assert refused.value.code is ErrorCode.INVALID_PRODUCER_EPOCH


def test_a_cut_that_reopens_a_compacted_transaction_copies_the_log_anew():
    bench = Mirrored(cleanup_policy="compact")
    log = bench.replica.log
    log.config = replace(log.config, segment_bytes=100)  # a segment for each batch
    commit = bytearray(
        build_control_batch(
            ControlType.COMMIT, timestamp=WALL_MS, producer_id=0, producer_epoch=0, coordinator_epoch=0
        )
    )
    stamp(commit, 0, 2, 7)
    for each in (batch(0, b"old"), batch(1, b"new", transactional=True, **PRODUCER), commit):
        bench.answer(each, end=3)
        bench.replicate()
    run(cleaning(bench, 1, days=0))
    assert log.compaction.compacted_to == 2
    assert b"old" not in log.read(0, 1 << 20, up_to=3).bytes()

    bench.order(TruncateMirrorTopic("old", SOURCE, {0: 2}))  # the source may abort, and then has "old"
    assert bench.offsets(1) == []
    assert bench.offsets(2) == [0, 1]
    bench.replicate()
    assert bench.offsets(2) == []
