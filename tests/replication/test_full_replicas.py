"""Replicas on full disks: a partition goes on without them if it can, and refuses clients if it cannot."""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from logstore.log import Origin
from metadata.levels import CLUSTER_VERSION
from metadata.records import FeatureLevelRecord
from metadata.replay import replay
from replication.full_replicas import SMALL_TAIL
from replication.log_starts import delete_records, low_watermark

Refused = Callable[..., ErrorCode]


@pytest.fixture
def bench(make_bench: Callable[..., Any]) -> Any:
    """Three replicas, of which two must be in sync. Broker 1 leads, and all have one record."""
    made = make_bench()
    made.create((1, 2, 3), min_insync_replicas=2)
    made.produce(1)
    settle(made)
    return made


def settle(bench: Any, leader: int = 1) -> None:
    """Exchange fetches and ISR changes until nothing changes any more."""
    for _ in range(4):
        bench.now += 0.6
        for follower in bench.brokers.keys() - {leader}:
            bench.fetch(follower, leader)
        bench.brokers[leader].replicas.tick(bench.now)
        bench.alter(leader)
        bench.apply_metadata()


def fill(bench: Any, *numbers: int, leader: int = 1) -> None:
    for number in numbers:
        bench.brokers[number].replicas.set_full(lambda _: True)
    settle(bench, leader)


def append_marker(bench: Any) -> Any:
    """Append as a coordinator does."""
    return bench.partition(1).append(build_batch([(0, None, b"end")]), -1, bench.now, 0, Origin.COORDINATOR)


def test_a_full_follower_leaves_the_isr_at_the_next_write_and_returns_with_room(bench: Any) -> None:
    fill(bench, 3)
    assert bench.state().isr == (1, 2, 3)
    waiter = bench.awaiting(1, bench.produce(1))
    settle(bench)
    assert (bench.state().isr, waiter.outcomes, bench.log_of(3)) == ((1, 2), [ErrorCode.NONE], [(0, 0)])

    bench.brokers[3].replicas.set_full(None)
    settle(bench)
    assert (bench.state().isr, bench.log_of(3)) == ((1, 2, 3), bench.log_of(1))


def test_a_full_leader_hands_over_at_the_next_write(bench: Any, refused: Refused) -> None:
    fill(bench, 1)
    assert bench.state().leader == 1
    assert refused(bench.produce, 1) is ErrorCode.KAFKA_STORAGE_ERROR
    assert bench.alter(1) == [ErrorCode.NEW_LEADER_ELECTED]
    bench.apply_metadata()
    waiter = bench.awaiting(2, bench.produce(2))
    settle(bench, leader=2)
    assert (bench.state().isr, waiter.outcomes, bench.log_of(1)) == ((2, 3), [ErrorCode.NONE], [(0, 0)])


def test_a_leader_does_not_hand_over_to_followers_that_have_not_fetched(
    make_bench: Callable[..., Any], refused: Refused
) -> None:
    bench = make_bench()
    bench.create((1, 2, 3), min_insync_replicas=2)
    bench.brokers[1].replicas.set_full(lambda _: True)
    assert refused(bench.produce, 1) is ErrorCode.KAFKA_STORAGE_ERROR
    assert bench.proposals(1) == []


@pytest.mark.parametrize("full", [(2, 3), (1, 2), (1, 2, 3)])
@pytest.mark.parametrize("acks", [1, -1])
def test_without_enough_room_clients_are_refused_and_markers_are_committed(
    bench: Any, refused: Refused, full: tuple[int, ...], acks: int
) -> None:
    under_way = bench.awaiting(1, bench.produce(1))
    for number in full:
        bench.brokers[number].replicas.set_full(lambda _: True)
    exchanges = {follower: bench.ask(follower, 1) for follower in (2, 3)}
    assert refused(bench.produce, 1, acks=acks) is ErrorCode.KAFKA_STORAGE_ERROR
    for follower, exchange in exchanges.items():
        bench.deliver(follower, 1, exchange)
    marker = bench.awaiting(1, append_marker(bench))
    settle(bench)
    assert (under_way.outcomes, marker.outcomes) == ([ErrorCode.NONE], [ErrorCode.NONE])
    assert (bench.state().leader, bench.state().isr) == (1, (1, 2, 3))


@pytest.mark.parametrize(("size", "isr"), [(10, (1, 3)), (SMALL_TAIL, (1,))])
def test_a_needed_full_follower_copies_only_a_small_tail(bench: Any, size: int, isr: tuple[int, ...]) -> None:
    fill(bench, 3)
    bench.produce(1, bytes(size))
    settle(bench)
    bench.fence(2)
    bench.apply_metadata()
    settle(bench)
    assert bench.state().isr == isr


def test_a_full_follower_outside_the_isr_deletes_records_too(bench: Any) -> None:
    fill(bench, 3)
    bench.produce(1)
    settle(bench)
    delete_records(bench.partition(1), 2)
    settle(bench)
    assert (low_watermark(bench.partition(1)), bench.partition(3).log.size) == (2, 0)


def test_a_follower_without_space_acknowledges_only_what_it_has_synced(
    make_bench: Callable[..., Any],
) -> None:
    bench = make_bench(2)
    bench.create((1, 2), min_insync_replicas=2, flush_messages=1, segment_bytes=1 << 20)
    bench.fetch(2, 1)
    first, second = (bench.awaiting(1, bench.produce(1, bytes(100))) for _ in range(2))
    bench.sync(1)
    log = bench.partition(2).log
    storage = bench.brokers[2].host.storage
    log.config = type(log.config)(segment_bytes=200, flush_messages=1)  # each batch is one write
    storage.capacity = storage.used + 250
    bench.fetch(2, 1)
    assert bench.log_of(2) == [(0, 0)]
    bench.now += 1
    bench.fetch(2, 1)
    assert first.outcomes == []
    bench.sync(2)
    bench.fetch(2, 1)
    assert (first.outcomes, second.outcomes) == ([ErrorCode.NONE], [])

    storage.capacity = None
    bench.now += 1
    bench.fetch(2, 1)
    bench.sync(2)
    bench.fetch(2, 1)
    assert second.outcomes == [ErrorCode.NONE]


def test_below_the_feature_level_no_broker_tells_of_its_disk(bench: Any, refused: Refused) -> None:
    old = replay(bench.image, [FeatureLevelRecord(CLUSTER_VERSION, 0)], bench.image.next_offset)
    for broker in bench.brokers.values():
        broker.replicas.apply(old, bench.now)
    for number in (1, 2):
        bench.brokers[number].replicas.set_full(lambda _: True)
    bench.lose_connection(2, 1)
    assert not bench.fetch(2, 1).request.full
    assert refused(bench.produce, 1) is ErrorCode.KAFKA_STORAGE_ERROR
    assert bench.proposals(1) == []
