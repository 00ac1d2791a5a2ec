"""flush.messages=1: leaders and followers count records only once they are synced."""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.errors import ErrorCode
from replication.fetches.fetcher import BATCHES_PER_STEP


@pytest.fixture
def durable(make_bench: Callable[..., Any]) -> Any:
    """Two brokers, and a partition that is led by 1; the follower is in sync and has fetched."""
    bench = make_bench(2)
    bench.create((1, 2), flush_messages=1, min_insync_replicas=2)
    bench.fetch(2, 1)
    return bench


def test_a_leader_counts_itself_once_it_has_synced(make_bench: Callable[..., Any]) -> None:
    bench = make_bench(1)
    bench.create((1,), flush_messages=1)
    waiter = bench.awaiting(1, bench.produce(1))
    assert waiter.outcomes == []
    bench.sync(1)
    assert waiter.outcomes == [ErrorCode.NONE]


def test_a_follower_acknowledges_only_synced_records(durable: Any) -> None:
    """The next fetch is the acknowledgement, so it waits for the sync."""
    waiter = durable.awaiting(1, durable.produce(1))
    durable.sync(1)
    durable.fetch(2, 1)
    assert durable.log_of(2) == [(0, 0)]
    assert durable.fetch(2, 1).request.changed == []
    assert waiter.outcomes == []
    durable.sync(2)
    assert durable.fetch(2, 1).request.changed[0].offset == 1
    assert waiter.outcomes == [ErrorCode.NONE]


def test_a_sync_acknowledges_only_the_records_from_before_its_start(durable: Any) -> None:
    partition = durable.partition(1)
    durable.produce(1, b"a")
    end = partition.log.end_offset
    files = partition.log.files_to_sync()
    durable.produce(1, b"b")
    for file in files:
        file.sync()
    partition.synced(end, durable.now)
    assert partition.durable_end() == 1
    durable.sync(1)
    assert partition.durable_end() == 2


def test_a_new_connection_does_not_acknowledge_unsynced_records(durable: Any) -> None:
    durable.produce(1)
    durable.fetch(2, 1)
    durable.lose_connection(2, 1)
    assert durable.fetch(2, 1).request.changed == []
    durable.sync(2)
    assert durable.fetch(2, 1).request.changed[0].offset == 1


def test_a_new_leader_epoch_does_not_acknowledge_unsynced_records(make_bench: Callable[..., Any]) -> None:
    """Under a new leader, the follower must still not acknowledge unsynced records."""
    bench = make_bench(3)
    bench.create((1, 2, 3), flush_messages=1)
    for number in (2, 3):
        bench.fetch(number, 1)
    bench.produce(1)
    for number in (2, 3):
        bench.fetch(number, 1)
    bench.fence(1)
    bench.apply_metadata()
    assert bench.state().leader == 2
    assert bench.fetch(3, 2).request.changed == []
    assert bench.partition(2).high_watermark == 0
    bench.sync(3)
    assert bench.fetch(3, 2).request.changed[0].offset == 1


def test_a_new_leader_syncs_its_unsynced_records(durable: Any) -> None:
    """No further write may come, so the pending sync must not depend on a write."""
    durable.produce(1)
    durable.fetch(2, 1)
    durable.brokers[2].replicas.outbox.unsynced.clear()
    durable.fence(1)
    durable.apply_metadata()
    assert durable.state().leader == 2
    assert list(durable.brokers[2].replicas.outbox.unsynced) == [durable.partition(2)]
    durable.sync(2)
    durable.unfence(1)
    durable.apply_metadata()
    durable.sync(1)
    durable.fetch(1, 2, times=2)
    durable.alter(2)
    durable.apply_metadata()
    assert durable.partition(2).high_watermark == 1


def test_a_replica_syncs_its_log_after_a_kill_before_it_acknowledges(durable: Any) -> None:
    durable.produce(1)
    durable.fetch(2, 1)
    durable.restart(2)
    durable.apply_metadata()
    assert durable.fetch(2, 1).request.changed == []
    durable.sync(2)
    assert durable.fetch(2, 1).request.changed[0].offset == 1


def test_a_new_sync_setting_requests_a_sync_at_once(make_bench: Callable[..., Any]) -> None:
    bench = make_bench(1)
    bench.create((1,))
    bench.produce(1)
    bench.configure(flush_messages=1)
    bench.apply_metadata()
    assert list(bench.brokers[1].replicas.outbox.unsynced) == [bench.partition(1)]
    waiter = bench.awaiting(1, bench.produce(1))
    bench.sync(1)
    assert waiter.outcomes == [ErrorCode.NONE]


def test_the_rest_of_a_truncated_log_stays_durable(make_bench: Callable[..., Any]) -> None:
    bench = make_bench(2)
    bench.create((1, 2), flush_messages=1)
    for value in (b"a", b"b"):
        bench.produce(1, value)
        bench.sync(1)
    bench.fetch(2, 1, max_bytes=1)
    bench.sync(2)
    bench.fence(1)
    bench.apply_metadata()
    bench.unfence(1)
    bench.apply_metadata()
    bench.fetch(1, 2, times=2)
    assert bench.partition(1).durable_end() == bench.partition(1).log.end_offset == 1


def test_acknowledged_records_survive_a_power_loss_of_everybody(durable: Any) -> None:
    """Every replica loses power at once; what was acknowledged is there."""
    waiter = durable.awaiting(1, durable.produce(1, b"acknowledged"))
    durable.sync(1)
    durable.fetch(2, 1)
    durable.sync(2)
    durable.fetch(2, 1)
    assert waiter.outcomes == [ErrorCode.NONE]
    durable.produce(1, b"not acknowledged")
    for number in (1, 2):
        durable.restart(number, power_lost=True)
    durable.apply_metadata()
    assert durable.log_of(1)[:1] == durable.log_of(2)[:1] == [(0, 0)]


def test_partitions_that_are_gone_take_no_notice_of_a_sync(durable: Any) -> None:
    durable.produce(1)
    partition = durable.partition(1)
    durable.delete_topic()
    durable.apply_metadata()
    assert durable.brokers[1].replicas.outbox.unsynced == {}
    assert durable.brokers[1].replicas.synced({partition: 1}, durable.now) == []


@pytest.mark.parametrize("is_end_corrupt", [False, True])
@pytest.mark.parametrize("syncs_between", [False, True])
def test_batches_appended_in_steps_are_acknowledged_after_their_sync(
    durable: Any, syncs_between: bool, is_end_corrupt: bool
) -> None:
    for _ in range(2 * BATCHES_PER_STEP + 7):
        durable.produce(1)
    exchange = durable.ask(2, 1)
    follower = durable.partition(2)
    fetcher = durable.brokers[2].replicas.fetchers[1]
    content = bytearray(exchange.content)
    content[-1] ^= is_end_corrupt
    ends = set()
    for _ in fetcher.apply_steps(exchange.reply, memoryview(content), durable.now):
        ends.add(follower.log.end_offset)
        if syncs_between and follower.log.end_offset == BATCHES_PER_STEP:
            durable.sync(2)
    assert BATCHES_PER_STEP in ends
    assert fetcher.next_on_stream(1, durable.now + 60, 0, 1000, 1000).changed == []
    durable.sync(2)
    assert (
        fetcher.next_on_stream(1, durable.now + 60, 0, 1000, 1000).changed[0].offset
        == follower.log.end_offset
    )


def test_an_emptied_follower_asks_for_the_sync_that_its_fetch_waits_for(durable: Any) -> None:
    follower = durable.partition(2)
    follower.restart_at(100)
    durable.brokers[2].replicas.fetch_again(follower)
    assert follower in follower.outbox.unsynced
