"""The rules of a share partition. A number in a test's name is that of a bug in Apache Kafka."""

import pytest

from coordinator.share import acquisition
from coordinator.share.acknowledgements import ACCEPT, GAP, REJECT, RELEASE, RENEW, ranges_of
from coordinator.share.partition import MAX_ROUNDING, WORKER_LOST, DeadRecord
from coordinator.share.runs import Phase
from coordinator.share_state.values import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, UNSET
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.share_fetch import ShareFetchRequest
from tests.coordinator.share.share_bench import Bench

Range = ShareFetchRequest.FetchTopic.FetchPartition.AcknowledgementBatch


def refusal(bench: Bench, *ranges: tuple[int, int, int], member: str = "a") -> ErrorCode:
    with pytest.raises(KafkaError) as raised:
        bench.core.acknowledge(member, ranges, bench.now)
    return raised.value.code


def test_one_mode_rounds_up_to_a_batch_and_the_other_does_not() -> None:
    bench = Bench(10, 10, 10)
    assert bench.acquire(records=3, exact=True) == [(0, 2, 1)]
    assert bench.acquire("b", records=8) == [(3, 19, 1)]
    assert bench.acquire("c", records=50, exact=True) == [(20, 29, 1)]
    assert bench.acquire("c") == []


def test_released_records_come_first_and_rounding_covers_their_batch() -> None:
    bench = Bench(5, 5)
    bench.acquire(records=5)
    for offset in (0, 2, 4):
        bench.acknowledge(offset, offset, RELEASE)
    assert bench.acquire("b", records=1) == [(0, 0, 2), (2, 2, 2), (4, 4, 2)]
    assert len(bench.last.pieces) == 1


def test_18936_a_batch_beyond_max_bytes_is_sent_alone() -> None:
    assert Bench(2, 2).acquire(size=1) == [(0, 1, 1)]


def test_an_acknowledgement_takes_effect_with_its_write() -> None:
    bench = Bench(4)
    bench.acquire()
    assert bench.core.acknowledge("a", [(0, 2, ACCEPT), (2, 3, RELEASE), (3, 4, GAP)], 0)
    write = bench.core.begin_write()
    assert (write.start_offset, write.delivery_complete_count, bench.core.start) == (2, 1, 0)
    assert [each[:3] for each in write.batches] == [(2, 2, AVAILABLE), (3, 3, ACKNOWLEDGED)]
    assert bench.acquire("b") == []
    assert refusal(bench, (2, 3, ACCEPT)) is ErrorCode.INVALID_RECORD_STATE
    bench.core.write_succeeded(0)
    assert (bench.core.start, bench.acquire("b")) == (2, [(2, 2, 2)])


def test_a_refused_range_leaves_the_other_ranges_untouched() -> None:
    bench = Bench(2, 2)
    assert refusal(bench, (0, 1, ACCEPT)) is ErrorCode.INVALID_RECORD_STATE
    bench.acquire("a", 2)
    bench.acquire("b", 2)
    assert refusal(bench, (0, 2, ACCEPT), (2, 3, ACCEPT)) is ErrorCode.INVALID_RECORD_STATE
    assert refusal(bench, (0, 2, ACCEPT), (4, 2**63, ACCEPT)) is ErrorCode.INVALID_REQUEST
    assert not bench.core.needs_write
    bench.acknowledge(0, 1, ACCEPT)
    assert not bench.core.acknowledge("c", [(0, 2, REJECT)], 0), "below the start offset, nothing is checked"


@pytest.mark.parametrize(
    "batches",
    [[(3, 2, [1])], [(0, 2, [1]), (2, 3, [1])], [(0, 2, [1, 1])], [(0, 0, [])], [(0, 0, [5])], [(0, 0, [4])]],
)
def test_malformed_ranges_are_invalid(batches: list[tuple[int, int, list[int]]]) -> None:
    with pytest.raises(KafkaError, match="INVALID_REQUEST"):
        ranges_of([Range(*each) for each in batches], may_renew=False)


def test_types_of_single_offsets_become_ranges() -> None:
    assert ranges_of([Range(5, 8, [1, 1, 4, 1])], may_renew=True) == [(5, 7, 1), (7, 8, 4), (8, 9, 1)]


def test_a_renewed_lock_outlasts_the_others() -> None:
    bench = Bench(3)
    bench.acquire()
    bench.wait(20)
    assert not bench.core.acknowledge("a", [(1, 2, RENEW)], bench.now)
    bench.wait(10)
    assert bench.acquire("b") == [(0, 0, 2), (2, 2, 2)]
    assert refusal(bench, (0, 1, ACCEPT)) is ErrorCode.INVALID_RECORD_STATE
    bench.wait(20)
    assert (bench.acquire("b"), bench.core.counters.expired) == ([(1, 1, 2)], 3)


def test_renewal_can_be_turned_off() -> None:
    bench = Bench(1, renew_enabled=False)
    bench.acquire()
    assert refusal(bench, (0, 1, RENEW)) is ErrorCode.INVALID_RECORD_STATE


def test_19476_a_lock_that_ended_during_a_failed_write_expires() -> None:
    bench = Bench(2)
    bench.acquire()
    bench.core.acknowledge("a", [(0, 1, ACCEPT)], 0)
    bench.core.begin_write()
    bench.wait(31)
    bench.log.start = 1
    bench.core.write_failed()
    bench.wait(0)
    assert bench.acquire("b") == [(1, 1, 2)]
    bench.acknowledge(1, 1, ACCEPT, "b")
    assert bench.stored.start_offset == 2


def test_a_failed_write_keeps_the_changes_of_a_member_that_has_left() -> None:
    bench = Bench(2)
    bench.acquire()
    bench.core.acknowledge("a", [(0, 1, ACCEPT)], 0)
    bench.core.begin_write()
    bench.core.release_member("a", is_lost=True)
    bench.core.write_failed()
    bench.flush()
    assert bench.acquire("b") == [(1, 1, 2)]


def test_19953_19972_a_closing_member_releases_all_its_records_and_the_attempt_counts() -> None:
    bench = Bench(3)
    for member in "aba":
        bench.acquire(member, 1, exact=True)
    bench.core.release_member("a", is_lost=False)
    bench.flush()
    assert bench.acquire("c") == [(0, 0, 2), (2, 2, 2)]


def test_18494_19954_holes_in_the_stored_state_are_delivered_once() -> None:
    stored = ((1, 5, ARCHIVED, 1), (8, 9, AVAILABLE, 2), (12, 13, ACKNOWLEDGED, 1))
    bench = Bench(10, 10, start=3, stored=stored)
    assert bench.acquire() == [(6, 7, 1), (8, 9, 3), (10, 11, 1), (14, 19, 1)]
    assert bench.acquire("b") == []


def test_19808_19555_the_limit_of_locks_bounds_the_unfinished_records() -> None:
    bench = Bench(*[30] * 10, partition_max_record_locks=100)
    assert bench.acquire(exact=True) == [(0, 99, 1)]
    bench.acknowledge(50, 59, RELEASE)
    assert bench.acquire("b") == [(50, 59, 2)]
    assert (bench.acquire("b"), bench.core.supply(bench.log.end)) == ([], 0)


def test_one_long_task_holds_back_no_other_and_the_stored_state_stays_small() -> None:
    bench = Bench(*[100] * 50, partition_max_record_locks=100)
    bench.acquire("slow", 1, exact=True)
    while ranges := bench.acquire(exact=True):
        bench.acknowledge(*ranges[0][:2], (ACCEPT, REJECT)[ranges[0][0] % 2])
    assert (bench.stored.start_offset, bench.stored.delivery_complete_count) == (0, 4999)
    assert (len(bench.stored.batches), bench.core.depth(0, 5000)) == (1, 1)


def test_17351_compacted_and_deleted_records_are_passed_over() -> None:
    bench = Bench(2, 2, 2, 2)
    bench.acquire(records=6)
    bench.acknowledge(0, 5, RELEASE)
    bench.log.start = 1
    del bench.log.batches[1]
    assert bench.acquire() == [(1, 1, 2), (4, 5, 2), (6, 7, 1)]
    bench.core.acknowledge("a", [(1, 2, ACCEPT), (4, 8, ACCEPT)], 0)
    bench.flush()
    assert (bench.stored.start_offset, bench.core.is_at_rest) == (8, True)


def test_a_long_aborted_transaction_is_passed_in_steps() -> None:
    bench = Bench()
    bench.log.at = lambda offset: bench.log.batches[offset]  # type: ignore[method-assign]
    for _ in range(acquisition.BATCHES_PER_STEP + 10):
        bench.log.append(1, is_deliverable=False)
    bench.log.append(1)
    assert (bench.acquire(), bench.core.needs_write) == ([], True)
    assert bench.acquire() == [(bench.log.end - 1, bench.log.end - 1, 1)]


def test_late_deliveries_shrink_as_in_kafka() -> None:
    bench = Bench(8)
    deliveries = []
    while ranges := bench.acquire():
        deliveries += ranges
        bench.acknowledge(*ranges[0][:2], RELEASE)
    assert deliveries[:6] == [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5), (1, 1, 5)]
    assert (bench.core.start, bench.core.counters.exhausted) == (8, 8)


@pytest.mark.parametrize("limit", [2, 3, 5, 10])
@pytest.mark.parametrize("poison", [0, 4, 9])
def test_only_the_task_that_kills_its_worker_is_given_up(limit: int, poison: int) -> None:
    """The worker takes all that it gets, and dies before any acknowledgement if the poison is among it."""
    bench = Bench(10, delivery_count_limit=limit, dead_letter_topic="dlq.a")
    deaths = 0
    while bench.core.supply(10):
        held = []
        while ranges := bench.acquire(exact=True):
            held += ranges
        assert not bench.core.has_supply_for("a", 10, bench.now)
        if any(first <= poison <= last for first, last, _ in held):
            bench.core.release_member("a", is_lost=True)
            bench.flush()
            assert not bench.core.is_at_rest, "the suspects must outlast the only worker"
            deaths += 1
        else:
            bench.core.acknowledge("a", [(first, last + 1, ACCEPT) for first, last, _ in sorted(held)], 0)
        bench.flush()
    assert list(bench.core.dead_records()) == [DeadRecord(poison, limit, False, WORKER_LOST)]
    assert (deaths, bench.core.counters.accepted) == (limit, 9)


def test_the_back_off_doubles_to_its_limit_and_starts_again_after_a_failover() -> None:
    bench = Bench(1, redelivery_backoff_ms=1000, redelivery_backoff_max_ms=3000, delivery_count_limit=10)
    bench.acquire()
    for count, pause in enumerate((1, 2, 3, 3), 2):
        bench.acknowledge(0, 0, RELEASE)
        if count == 5:
            bench.load()
        bench.wait(pause - 0.25)
        assert (bench.acquire(), bench.core.records_in(Phase.BACKING_OFF)) == ([], 1)
        bench.wait(0.25)
        assert bench.acquire() == [(0, 0, count)]
    bench.core.release_member("a", is_lost=False)
    bench.flush()
    assert bench.acquire("b") == [(0, 0, 6)], "an orderly stop is no failure"


def test_20672_a_dead_letter_is_owed_through_failover_and_retention() -> None:
    bench = Bench(3, dead_letter_topic="dlq.a")
    bench.acquire()
    bench.acknowledge(0, 1, REJECT)
    assert bench.stored.batches == [(0, 1, ARCHIVING, 1)]
    bench.log.start = 3
    bench.load()
    assert bench.acquire() == []
    assert list(bench.core.dead_records(1)) == [DeadRecord(1, 1, is_rejected=True)]
    for offset in (1, 0):
        assert not bench.core.is_at_rest
        bench.core.archive(offset, has_dead_letter=True)
        bench.flush()
    assert (bench.stored.start_offset, bench.core.counters.dead_lettered) == (3, 2)


def test_nothing_is_handed_out_before_the_start_offset_is_stored() -> None:
    bench = Bench(1, start=UNSET)
    bench.core.begin_write()
    bench.core.write_failed()
    assert bench.acquire() == []
    bench.flush()
    assert (bench.stored.start_offset, bench.acquire()) == (0, [(0, 0, 1)])


def test_only_a_later_write_ends_a_doubt() -> None:
    bench = Bench(1, 1)
    bench.acquire(records=1)
    bench.core.acknowledge("a", [(0, 1, ACCEPT)], 0)
    bench.core.begin_write()
    bench.core.revalidate()
    bench.core.write_succeeded(0)
    assert bench.acquire() == []
    bench.flush()
    assert bench.acquire() == [(1, 1, 1)]


def test_a_huge_batch_passes_the_limit_of_locks_only_so_far() -> None:
    bench = Bench(1_000_000, partition_max_record_locks=100)
    assert bench.acquire(records=1) == [(0, 100 + MAX_ROUNDING - 1, 1)]
    assert bench.acquire("b") == []
    bench.acknowledge(0, 100 + MAX_ROUNDING - 1, ACCEPT)
    assert bench.acquire("b")[0][0] == 100 + MAX_ROUNDING


@pytest.mark.parametrize("can_be_repaired", [False, True])
def test_an_unreadable_range_takes_no_more_than_the_room_for_unfinished_records(
    can_be_repaired: bool,
) -> None:
    bench = Bench(25, 1, partition_max_record_locks=10)
    bench.log.batches[0].is_readable = False
    bench.log.can_be_repaired = can_be_repaired
    acquired = []
    for _ in range(20):
        acquired += bench.acquire()
        assert bench.core.depth(0, bench.core.end) <= 10
        bench.wait(1)
    assert (acquired, bench.core.start) == (([], 0) if can_be_repaired else ([(25, 25, 1)], 25))
