"""Replication throttles in virtual time: broker 3 catches up while it is outside the ISR."""

import pytest

from kafkawire.errors import ErrorCode
from replication.fetches.throttles import BURST, ByteBudget, ThrottleRule, throttle_rule
from tests.replication.conftest import LAG, Bench

RATE = 10_000
FETCH = 2500
SIDES = pytest.mark.parametrize("side", ["leader", "follower"])


def behind(side: str, replicas: list[tuple[int, ...]], records: int, throttled: str = "*") -> Bench:
    bench = Bench(brokers={f"{side}.replication.throttled.rate": str(RATE)})
    bench.create(*replicas, **{f"{side}_replication_throttled_replicas": throttled})
    followers = {follower for _, follower in replicas}
    bench.fence(*followers)
    bench.apply_metadata()
    for index, (leader, _) in enumerate(replicas):
        for _ in range(records):
            bench.produce(leader, bytes(1000), index=index)
    bench.unfence(*followers)
    bench.apply_metadata()
    return bench


def copied(bench: Bench, seconds: int, *pairs: tuple[int, ...]) -> int:
    """The bytes of twenty fetches a second for each (leader, follower)."""
    total = 0
    for _ in range(20 * seconds):
        total += sum(
            len(bench.fetch(follower, leader, max_bytes=FETCH).content) for leader, follower in pairs
        )
        bench.now += 0.05
    return total


@pytest.mark.parametrize(
    ("side", "replicas"),
    [
        ("leader", [(1, 3)]),
        ("follower", [(1, 3)]),
        ("leader", [(1, 3)] * 50),
        ("follower", [(1, 3)] * 50),
        ("leader", [(1, 2), (1, 3)]),
        ("follower", [(1, 3), (2, 3)]),
    ],
)
def test_a_broker_keeps_its_rate_and_the_replicas_catch_up(
    side: str, replicas: list[tuple[int, ...]]
) -> None:
    bench = behind(side, replicas, 100 // len(replicas))
    pairs = sorted(set(replicas))
    assert copied(bench, 5, *pairs) == pytest.approx(5 * RATE, abs=2 * FETCH)
    copied(bench, 7, *pairs)
    bench.alter(1)
    bench.alter(2)
    assert all(len(bench.state(index).isr) == 2 for index in range(len(replicas)))


@SIDES
def test_an_in_sync_replica_goes_on_while_another_is_paused(side: str) -> None:
    bench = behind(side, [(1, 3), (1, 3)], 0)
    for _ in range(3):
        bench.produce(1, bytes(10 * RATE), index=1)
    assert len(bench.fetch(3, 1, max_bytes=FETCH).content) > 10 * RATE
    bench.alter(1)
    bench.apply_metadata()
    for _ in range(3):
        appended = bench.produce(1, bytes(10 * RATE))
        bench.fetch(3, 1, times=2)
        assert bench.awaiting(1, appended) is None
    assert (len(bench.state().isr), bench.partition(3, 1).log.end_offset) == (2, 1)


@SIDES
def test_a_removed_throttle_ends_the_pause(side: str) -> None:
    bench = behind(side, [(1, 3)], 200, "0:1,0:3")
    bench.fetch(3, 1, max_bytes=10 * RATE)
    assert copied(bench, 1, (1, 3)) == 0
    bench.configure(**{f"{side}_replication_throttled_replicas": "0:2,1:1,1:3"})
    bench.apply_metadata()
    assert copied(bench, 1, (1, 3)) > 2 * RATE


def test_a_rule_needs_a_rate_and_a_replica_of_this_broker() -> None:
    assert throttle_rule(5, ("0:1", "2:1", "3:11", "9" * 5000 + ":1"), 1) == ThrottleRule(
        5, frozenset({0, 2})
    )
    assert throttle_rule(5, ("0:2",), 1) is None
    assert throttle_rule(2**63 - 1, ("*",), 1) is None


def test_a_budget_saves_little_and_forgets_the_debt_of_another_rate() -> None:
    budget = ByteBudget()
    budget.spend(0, RATE, 0)
    budget.spend(int(RATE * BURST) + 1, RATE, 1000)
    assert budget.is_overdrawn(RATE, 1000)
    assert not budget.is_overdrawn(RATE + 1, 1000)


@SIDES
def test_a_replica_that_has_caught_up_joins_the_isr_before_the_debt_is_paid(side: str) -> None:
    bench = behind(side, [(1, 3)], 200)
    bench.fetch(3, 1, times=2)
    bench.alter(1)
    assert len(bench.state().isr) == 2


@SIDES
def test_a_replica_that_falls_behind_again_is_throttled_again(side: str) -> None:
    bench = behind(side, [(1, 3)], 1)
    bench.now += 2 * LAG
    bench.fetch(3, 1)
    for _ in range(200):
        bench.produce(1, bytes(1000))
    assert copied(bench, 5, (1, 3)) == pytest.approx(5 * RATE, abs=2 * FETCH)


@SIDES
def test_producers_do_not_wait_for_a_replica_that_has_not_heard_of_its_return_to_the_isr(side: str) -> None:
    bench = behind(side, [(1, 3), (1, 3)], 0)
    bench.produce(1, b"v", index=1)
    bench.fetch(3, 1)
    for _ in range(3):
        bench.produce(1, bytes(10 * RATE), index=1)
    bench.fetch(3, 1, times=2, max_bytes=FETCH)
    bench.alter(1)
    assert len(bench.state().isr) == 2
    for _ in range(3):
        appended = bench.produce(1, b"v")
        bench.fetch(3, 1, times=2)
        assert bench.awaiting(1, appended) is None


@SIDES
def test_producers_wait_only_briefly_for_a_throttled_replica_that_was_in_sync_a_moment_ago(side: str) -> None:
    bench = behind(side, [(1, 3)], 200)
    bench.fetch(3, 1, max_bytes=10 * RATE)
    waiter = bench.awaiting(1, bench.produce(1))
    copied(bench, 2, (1, 3))
    bench.brokers[1].replicas.tick(bench.now)
    assert waiter is None or waiter.outcomes == [ErrorCode.NONE]


@SIDES
def test_a_throttled_replica_joins_the_isr_under_constant_load(side: str) -> None:
    bench = behind(side, [(1, 3)], 30)
    for _ in range(200):
        bench.produce(1, bytes(RATE // 50))
        bench.fetch(3, 1, max_bytes=FETCH)
        bench.now += 0.05
    bench.alter(1)
    assert len(bench.state().isr) == 2


@SIDES
@pytest.mark.parametrize("round_trip", [0.6, 2.0])
def test_a_throttled_replica_with_slow_fetches_joins_under_constant_load(
    side: str, round_trip: float
) -> None:
    bench = behind(side, [(1, 3)], 20)
    bench.now += 2 * LAG
    for _ in range(20):
        bench.fetch(3, 1)
        bench.now += round_trip
        bench.produce(1)
    bench.alter(1)
    assert len(bench.state().isr) == 2


@pytest.mark.parametrize(("side", "reconnects"), [("leader", False), ("follower", False), ("follower", True)])
def test_producers_stop_waiting_for_a_replica_that_kept_pace_until_its_pause(
    side: str, reconnects: bool
) -> None:
    bench = behind(side, [(1, 3)], 1 if side == "follower" else 200)
    bench.now += 2 * LAG
    bench.fetch(3, 1)
    bench.now += 0.5
    for _ in range(3):
        bench.produce(1, bytes(10 * RATE))
    bench.fetch(3, 1, max_bytes=FETCH)
    waiter = bench.awaiting(1, bench.produce(1))
    if reconnects:
        bench.lose_connection(3, 1)
    copied(bench, 2, (1, 3))
    bench.brokers[1].replicas.tick(bench.now)
    assert waiter.outcomes == [ErrorCode.NONE]


def test_a_pause_ends_when_the_debt_is_paid_for_one_replica_after_the_other() -> None:
    budget = ByteBudget()
    budget.spend(RATE // 10, RATE, 0)
    assert [budget.next_turn(0) for _ in range(4)] == pytest.approx([0.1, 0.2, 0.25, 0.25])
