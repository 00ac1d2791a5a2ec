"""Records that are given back, locks that are claimed from a new leader, and the fair share of locks."""

import pytest

from coordinator.share.acknowledgements import (
    ACCEPT,
    GIVE_BACK,
    REJECT,
    RELEASE,
    RENEW,
    claims_of,
    ranges_of,
)
from coordinator.share.fair_share import SHORT_FOR
from coordinator.share.partition import CLAIM_GRACE
from kafkawire.errors import KafkaError
from kafkawire.protocol.share_groups.share_fetch import ShareFetchRequest
from tests.coordinator.share.share_bench import Bench

Range = ShareFetchRequest.FetchTopic.FetchPartition.AcknowledgementBatch


def change_leader(bench: Bench) -> None:
    bench.load()
    bench.core.await_claims(bench.log.end, bench.now)


def claims(bench: Bench, first: int, last: int, kind: int, member: str = "a", count: int = 1) -> bool:
    try:
        ranges = bench.core.claim(member, [(first, last + 1, kind)], {first: count}, bench.now)
        bench.core.acknowledge(member, ranges, bench.now)
    except KafkaError:
        return False
    bench.flush()
    return True


def fetch(bench: Bench, member: str, records: int) -> int:
    bench.core.note_demand(member, bench.log.end, bench.now)
    return sum(last + 1 - first for first, last, _ in bench.acquire(member, records, exact=True))


def test_a_record_that_is_given_back_keeps_its_count_and_has_no_pause() -> None:
    bench = Bench(3, delivery_count_limit=2, redelivery_backoff_ms=1000)
    bench.acquire()
    bench.acknowledge(0, 2, RELEASE)
    bench.wait(1)
    for _ in range(5):
        assert bench.acquire() == [(0, 2, 2)]
        assert not bench.core.acknowledge("a", [(0, 3, GIVE_BACK)], bench.now), "no write is needed"
    bench.load()
    bench.wait(1)
    assert bench.acquire() == [(0, 2, 2)]


def test_tags_make_a_release_free_and_need_one_type() -> None:
    tagged = [Range(0, 1, [RELEASE], 2, 7, True), Range(2, 2, [ACCEPT], 1, 8, True), Range(3, 3, [RELEASE])]
    assert ranges_of(tagged, may_renew=False) == [(0, 2, GIVE_BACK), (2, 3, ACCEPT), (3, 4, RELEASE)]
    assert claims_of(tagged, lambda epoch, _: epoch != 8, 9) == {0: 2}
    with pytest.raises(KafkaError, match="INVALID_REQUEST"):
        ranges_of([Range(0, 1, [ACCEPT, RELEASE], 1)], may_renew=False)


def test_a_new_leader_holds_back_old_records_for_claims_and_delivers_new_records() -> None:
    bench = Bench(10)
    bench.acquire(records=6, exact=True)
    change_leader(bench)
    bench.log.append(2)
    assert bench.acquire("b") == [(10, 11, 1)]
    assert claims(bench, 1, 2, RENEW)
    assert claims(bench, 3, 3, ACCEPT)
    assert claims(bench, 4, 4, RELEASE)
    assert claims(bench, 5, 5, GIVE_BACK)
    assert not claims(bench, 1, 1, RENEW, "b")
    assert bench.acquire("b") == [(4, 4, 2)]
    bench.wait(CLAIM_GRACE)
    assert claims(bench, 7, 7, RENEW), "a late claim succeeds while nobody else has the record"
    assert bench.acquire("b") == [(0, 0, 1), (5, 6, 1), (8, 9, 1)]
    assert not claims(bench, 0, 0, ACCEPT)


def test_a_record_that_is_given_back_twice_stays_with_its_next_holder() -> None:
    bench = Bench(2)
    bench.acquire()
    assert claims(bench, 0, 1, GIVE_BACK)  # the response is lost
    assert bench.acquire("b") == [(0, 1, 1)]
    change_leader(bench)
    assert claims(bench, 0, 1, GIVE_BACK)
    assert bench.acquire("c") == []
    assert claims(bench, 1, 1, RENEW, "b")
    assert not claims(bench, 0, 1, GIVE_BACK)
    assert claims(bench, 0, 1, RENEW, "b")


def test_an_early_end_of_the_grace_keeps_claims_and_back_offs() -> None:
    bench = Bench(3, redelivery_backoff_ms=2000)
    bench.acquire()
    bench.acknowledge(0, 0, RELEASE)
    change_leader(bench)
    assert claims(bench, 1, 1, RENEW)
    bench.core.end_grace(bench.now)
    assert bench.acquire("b") == [(2, 2, 1)]
    bench.wait(2)
    assert bench.acquire("b") == [(0, 0, 2)]


def test_a_late_claim_counts_only_if_no_leader_came_in_between() -> None:
    late = [Range(n, n, [RENEW], 1, lock_epoch=epoch) for n, epoch in enumerate((-1, 3, 4, 5))]
    assert list(claims_of(late, lambda *_: True, 4)) == [0, 2, 3]


def test_a_backlog_flows_as_the_claimed_tasks_end() -> None:
    bench = Bench(500, partition_max_record_locks=100)
    bench.acquire(records=8, exact=True)
    change_leader(bench)
    assert claims(bench, 0, 7, ACCEPT)
    assert bench.acquire("b", exact=True) == [(100, 107, 1)]
    change_leader(bench)
    assert claims(bench, 100, 107, RENEW, "b")


def test_a_delivery_that_has_ended_cannot_be_claimed() -> None:
    bench = Bench(3)
    bench.acquire()
    bench.wait(60)
    assert bench.acquire("b") == [(0, 2, 2)]
    for offset in (0, 2):
        bench.acknowledge(offset, offset, ACCEPT, "b")
    change_leader(bench)
    assert not claims(bench, 1, 1, RENEW)
    assert claims(bench, 1, 1, RENEW, "b", 2)
    assert not any(claims(bench, offset, offset, RENEW, "b", 2) for offset in (0, 2, 3))


def test_an_outcome_that_the_old_leader_has_stored_is_confirmed_again() -> None:
    bench = Bench(4, dead_letter_topic="dlq.a")
    bench.acquire()
    bench.acknowledge(1, 1, ACCEPT)
    bench.acknowledge(3, 3, REJECT)
    change_leader(bench)
    assert not claims(bench, 3, 3, ACCEPT)
    assert claims(bench, 3, 3, REJECT)
    assert claims(bench, 0, 2, ACCEPT)
    assert (bench.core.start, bench.core.awaiting_dead_letter) == (3, 1)


def test_free_locks_go_to_a_short_member_until_it_has_its_fair_share() -> None:
    bench = Bench(1000, partition_max_record_locks=100)
    assert (fetch(bench, "a", 100), fetch(bench, "b", 100)) == (100, 0)
    bench.acknowledge(0, 29, ACCEPT)
    assert not bench.core.has_supply_for("a", 1000, bench.now)
    assert (fetch(bench, "a", 30), fetch(bench, "b", 100)) == (0, 30)
    bench.acknowledge(30, 59, ACCEPT)
    assert (fetch(bench, "b", 70), fetch(bench, "a", 60)) == (20, 10)


@pytest.mark.parametrize("reason", ["content", "silent", "gone"])
def test_a_member_that_needs_no_more_holds_back_nobody(reason: str) -> None:
    bench = Bench(1000, partition_max_record_locks=100)
    assert (fetch(bench, "a", 100), fetch(bench, "b", 1)) == (100, 0)
    bench.acknowledge(0, 9, ACCEPT)
    if reason == "content":
        assert fetch(bench, "b", 1) == 1
    elif reason == "silent":
        bench.wait(SHORT_FOR)
    else:
        bench.core.release_member("b", is_lost=False)
    assert fetch(bench, "a", 9) == 9
