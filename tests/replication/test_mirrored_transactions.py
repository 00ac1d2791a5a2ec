"""A copied transaction ends alike on all replicas, whatever each has deleted or compacted."""

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType, build_control_batch, stamp
from logstore.producers.producers import RESET_PRODUCER_ID
from logstore.steps import run
from metadata.controller.commands.mirror_commands import StopMirrorTopics, TruncateMirrorTopic
from replication.mirrors.stopping import is_stop_replicated
from tests.replication.conftest import WALL_MS, Bench
from tests.replication.test_mirrored_partitions import PRODUCER, SOURCE, Mirrored, batch
from tests.replication.test_missed_purges import cleaning, end


def test_a_deleted_transaction_holds_nothing_back_after_a_promotion_by_a_leader_that_never_knew_it():
    bench = Mirrored()
    bench.answer(batch(0, b"open", transactional=True, **PRODUCER) + batch(1, b"a"), end=2)
    bench.replicate()
    bench.answer(b"", end=2, start=1)
    bench.partition(2).restart_at(1)  # as a new replica does
    bench.replicate()
    bench.fail_over()

    bench.order(StopMirrorTopics("old"))
    assert bench.stop() == bench.replica.log.end_offset == 2
    bench.replicate()
    bench.report(stop_offset=2)
    assert bench.partition(3).log.last_stable_offset(2) == 2
    bench.restart(3)
    assert bench.partition(3).log.last_stable_offset(2) == 2


def with_a_transaction_that_only_the_leader_has_deleted():
    bench = Mirrored()
    bench.answer(batch(0, b"open", transactional=True, **PRODUCER) + batch(1, b"a"), end=2)
    bench.replicate()
    bench.answer(b"", end=2, start=1)
    bench.order(StopMirrorTopics("old"))
    assert bench.stop() == bench.replica.log.end_offset == 2
    return bench


def test_a_promotion_waits_until_no_successor_has_a_transaction_that_got_no_marker():
    bench = with_a_transaction_that_only_the_leader_has_deleted()
    assert not is_stop_replicated(bench.replica)
    bench.replicate()
    assert is_stop_replicated(bench.replica)
    bench.report(stop_offset=2)
    bench.fail_over()
    assert bench.replica.log.last_stable_offset(2) == 2


def test_a_follower_that_has_missed_the_promotion_closes_the_deleted_transaction():
    bench = with_a_transaction_that_only_the_leader_has_deleted()
    bench.fence(3)
    bench.apply_metadata()
    bench.replicate()
    bench.report(stop_offset=2)
    bench.unfence(3)
    bench.apply_metadata()
    bench.fetch(3, 1, times=3)
    log = bench.partition(3).log
    assert (log.start_offset, log.last_stable_offset(2)) == (1, 2)


def test_a_leader_that_has_missed_the_promotion_closes_the_deleted_transaction():
    bench = with_a_transaction_that_only_the_leader_has_deleted()
    bench.fence(2)
    bench.fence(3)  # stays eligible, since the ISR is now too small
    bench.apply_metadata()
    bench.report(stop_offset=2, log_start=1)
    bench.fence(1)
    bench.unfence(3)
    bench.apply_metadata()
    log = bench.partition(3).log
    assert (bench.state().leader, log.start_offset, log.last_stable_offset(2)) == (3, 1, 2)


def test_a_leader_that_ends_before_the_promoted_start_keeps_its_new_records():
    bench = Mirrored(unclean_leader_election_enable="true")
    bench.answer(batch(0, b"open", transactional=True, **PRODUCER), end=1)
    bench.replicate()
    bench.fence(3)
    bench.apply_metadata()
    bench.answer(batch(1, b"a", b"b", b"c"), end=4)
    bench.replicate()
    bench.answer(b"", end=4, start=3)
    bench.order(StopMirrorTopics("old"))
    bench.replicate()
    bench.report(stop_offset=bench.stop(), log_start=3)
    bench.fence(2, 1)
    bench.unfence(3)
    bench.apply_metadata()
    bench.alter(3)  # ends the recovery
    bench.apply_metadata()

    own = bench.produce(3, b"own", acks=1).first_offset
    bench.unfence(1)
    bench.apply_metadata()
    bench.fetch(1, 3, times=4)
    bench.alter(3)
    bench.apply_metadata()
    assert set(bench.state().isr) == {1, 3}
    for broker in (1, 3):
        log = bench.partition(broker).log
        assert (log.start_offset, log.last_stable_offset(own + 1)) == (own, own + 1)


def test_a_transaction_with_a_record_left_stays_open():
    bench = Mirrored()
    second = PRODUCER | {"base_sequence": 1}
    first = batch(0, b"deleted", transactional=True, **PRODUCER)
    bench.answer(first + batch(1, b"kept", transactional=True, **second), end=2)
    for _ in range(2):
        bench.replicate()
        bench.answer(b"", end=2, start=1)
    assert [bench.partition(broker).log.last_stable_offset(2) for broker in (1, 2, 3)] == [1] * 3


@pytest.mark.parametrize("first", [2, 4], ids=["at the start", "after compacted offsets"])
def test_no_later_commit_shows_the_records_of_a_transaction_that_ended_in_a_gap(first):
    bench = Mirrored(cleanup_policy="compact,delete")
    bench.answer(batch(0, b"aborted at offset 1", transactional=True, **PRODUCER), end=1)
    bench.copy.out_of_range(2, first + 1, bench.now)
    later = batch(first, b"next", transactional=True, **PRODUCER | {"base_sequence": 1})
    bench.answer(later, end=first + 1, start=2)
    assert bench.replica.log.end_offset == 1  # until the open transaction is deleted
    for records in (later, later, b""):
        bench.replicate()
        bench.answer(records, end=first + 1, start=2)
    assert (bench.replica.log.start_offset, bench.replica.log.first_undecided()) == (2, first)


def _copy_whose_source_has_deleted_a_marker():
    bench = Mirrored()
    bench.answer(batch(0, b"aborted at offset 1", transactional=True, **PRODUCER), end=1)
    bench.replicate()
    bench.copy.out_of_range(2, 2, bench.now)
    return bench


def test_a_skipped_marker_leaves_no_open_transaction_when_the_sources_start_goes_back():
    """The source's next leader has not learned of the deletion."""
    bench = _copy_whose_source_has_deleted_a_marker()
    for _ in range(2):
        bench.answer(b"", end=2, start=2)
    assert bench.skipped == [range(1, 2)]
    for _ in range(2):
        bench.replicate()
        bench.answer(b"", end=2, start=0)
    assert [bench.partition(broker).log.first_undecided() for broker in (1, 2, 3)] == [None] * 3


def test_a_copy_skips_nothing_that_the_source_has_again():
    bench = _copy_whose_source_has_deleted_a_marker()
    assert bench.copy.position(bench.now).offset == 2
    bench.answer(b"", end=2, start=0)
    assert (bench.replica.log.end_offset, bench.copy.position(bench.now).offset) == (1, 0)


def test_only_a_promotion_resets_the_producers():
    bench = Bench()
    bench.create((1, 2, 3))
    with pytest.raises(KafkaError) as refused:
        end(bench, RESET_PRODUCER_ID, ControlType.ABORT)
    assert refused.value.code is ErrorCode.INVALID_PRODUCER_EPOCH


def test_a_truncation_that_reopens_a_compacted_transaction_copies_the_log_anew():
    bench = Mirrored(cleanup_policy="compact")
    log = bench.replica.log
    log.config = replace(log.config, segment_bytes=100)  # a segment for each batch
    commit = bytearray(
        build_control_batch(
            ControlType.COMMIT, timestamp=WALL_MS, producer_id=0, producer_epoch=0, coordinator_epoch=0
        )
    )
    stamp(commit, 0, 2, 7)
    for copied in (batch(0, b"old"), batch(1, b"new", transactional=True, **PRODUCER), commit):
        bench.answer(copied, end=3)
        bench.replicate()
    run(cleaning(bench, 1, days=0))
    assert log.compaction.compacted_to == 2
    assert b"old" not in log.read(0, 1 << 20, up_to=3).bytes()

    bench.order(TruncateMirrorTopic("old", SOURCE, {0: 2}))  # the source may abort, and then has "old"
    assert bench.offsets(1) == []
    assert bench.offsets(2) == [0, 1]
    bench.replicate()
    assert bench.offsets(2) == []
