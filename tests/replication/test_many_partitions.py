"""Thousands of partitions are spread over several fetches, active partitions first."""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from replication.fetches import fetcher, sessions
from replication.leader import RETRY_ISR_AFTER
from tests.counted_calls import calls_of


def test_a_request_asks_for_a_bounded_number_of_partitions_and_the_rest_follows(
    make_bench: Callable[..., Any],
) -> None:
    bench = make_bench()
    count = fetcher.MAX_CHANGES + 2
    bench.create(*[(1, 2, 3)] * count)
    sizes = []
    waits = []
    for _ in range(3):
        request = bench.fetch(2, 1).request
        sizes.append(len(request.changed))
        waits.append(request.wait_ms)
    assert (sizes, waits) == ([fetcher.MAX_CHANGES, 2, 0], [0, 500, 500])
    assert all(bench.leader(1, index).followers[2].end_offset == 0 for index in range(count))
    bench.delete_topic()
    bench.apply_metadata()
    assert [len(bench.fetch(2, 1).request.dropped) for _ in range(3)] == [fetcher.MAX_CHANGES, 2, 0]


def test_active_partitions_are_fetched_first_after_a_reconnect(make_bench: Callable[..., Any]) -> None:
    bench = make_bench()
    bench.create(*[(1, 2, 3)] * 5)
    bench.produce(1, acks=1, index=4)
    bench.fetch(2, 1, times=2)
    bench.lose_connection(2, 1)
    assert [asked.partition for asked in bench.fetch(2, 1).request.changed] == [4, 0, 1, 2, 3]


def lagging(bench: Any, count: int) -> None:
    """Broker 2 is in sync on the last partition, and two batches behind on `count` others."""
    bench.create(*[(1, 2)] * (count + 1))
    bench.fence(2)
    bench.apply_metadata()
    for index in [*range(count)] * 2:
        bench.produce(1, bytes(1000), index=index)
    bench.unfence(2)
    bench.apply_metadata()
    bench.fetch(2, 1, max_bytes=1)
    bench.alter(1)
    bench.apply_metadata()
    assert 2 in bench.state(count).isr


def test_producers_do_not_wait_for_other_partitions_to_catch_up(make_bench: Callable[..., Any]) -> None:
    bench = make_bench()
    lagging(bench, 20)
    for _ in range(20):
        appended = bench.produce(1, bytes(1000), index=20)
        bench.fetch(2, 1, times=3, max_bytes=1500)
        assert bench.partition(1, 20).high_watermark == appended.last_offset + 1


def test_busy_partitions_do_not_starve_those_that_catch_up(make_bench: Callable[..., Any]) -> None:
    bench = make_bench()
    lagging(bench, 5)
    for _ in range(20):
        bench.produce(1, bytes(1000), index=5)
        bench.fetch(2, 1, max_bytes=1500)
    assert [bench.partition(2, index).log.end_offset for index in range(5)] == [2] * 5


def test_a_full_reply_costs_the_same_however_many_partitions_lag(make_bench: Callable[..., Any]) -> None:
    def calls(count: int) -> int:
        bench = make_bench()
        lagging(bench, count)
        return calls_of(lambda: bench.fetch(2, 1, max_bytes=1500))

    assert calls(200) < 1.5 * calls(20)


def test_a_reply_has_a_bounded_number_of_partitions(make_bench: Callable[..., Any]) -> None:
    bench = make_bench()
    count = sessions.MAX_PARTITIONS + 2
    bench.create(*[(1, 2, 3)] * count)
    bench.fetch(2, 1, times=3)
    for index in range(count):
        bench.produce(1, index=index)
    assert [len(bench.fetch(2, 1).reply.partitions) for _ in range(3)] == [sessions.MAX_PARTITIONS, 2, 0]


def test_a_broker_that_is_being_fenced_is_not_proposed_again_at_once(bench: Any) -> None:
    """The controller shrinks thousands of ISRs in steps, and writes the broker's own record last."""
    bench.fetch(2, 1)
    bench.fetch(3, 1)
    unfenced = bench.image.brokers
    bench.fence(3)
    replicas = bench.brokers[1].replicas
    replicas.apply(replace(bench.image, brokers=unfenced), bench.now)
    replicas.tick(bench.now + 0.1)
    assert bench.proposals(1) == []
    replicas.tick(bench.now + RETRY_ISR_AFTER)
    assert len(bench.proposals(1)) == 1, "a broker that stays unfenced rejoins"
