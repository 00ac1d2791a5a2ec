"""A follower finds where its log diverges from the leader's, and truncates uncommitted records."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from logstore.log import EpochEnd
from replication.fetches.fetcher import LAST_RETRY_AFTER
from replication.log_starts import delete_records


def fail_over(bench: Any, to: int) -> None:
    """Briefly fence all other brokers so that `to` leads, and notify every broker."""
    others = [number for number in bench.brokers if number != to]
    bench.fence(*(number for number in others if not bench.image.brokers[number].fenced))
    bench.unfence(*others)
    bench.apply_metadata()
    assert bench.state().leader == to


def all_in_sync(bench: Any, leader: int) -> None:
    for number in bench.brokers:
        if number != leader:
            bench.fetch(number, leader, times=4)
            bench.alter(leader)
    bench.apply_metadata()
    assert len(bench.state().isr) == len(bench.brokers)


def test_a_follower_keeps_the_records_above_its_high_watermark(make_bench: Callable[..., Any]) -> None:
    """KIP-101: 2 has an acknowledged record above its own high watermark, restarts, and then leads.
    Had it truncated to its high watermark, the record would be gone."""
    bench = make_bench(2)
    bench.create((1, 2))
    bench.fetch(2, 1)
    waiter = bench.awaiting(1, bench.produce(1, b"acknowledged"))
    bench.fetch(2, 1)
    exchange = bench.ask(2, 1)
    assert waiter.outcomes == [ErrorCode.NONE]
    assert exchange.request.changed[0].offset == 1
    assert bench.partition(2).high_watermark == 0
    bench.restart(2, clean=True)
    bench.apply_metadata()
    bench.fetch(2, 1)
    bench.alter(1)
    assert bench.state().isr == (1, 2)
    bench.fence(1)
    bench.apply_metadata()
    assert bench.state().leader == 2
    assert bench.log_of(2) == [(0, 0)]


def test_a_deposed_leader_gives_up_its_uncommitted_tail(bench: Any) -> None:
    """KIP-595: the fetch carries the follower's last epoch, and the reply that epoch's end offset."""
    bench.produce(1, b"a")
    bench.fetch(2, 1, times=2)
    bench.fetch(3, 1, times=2)
    bench.produce(1, b"lost")
    fail_over(bench, 2)
    bench.produce(2, b"b")
    exchange = bench.fetch(1, 2)
    (reply,) = exchange.reply.partitions
    assert (reply.diverging_epoch, reply.adjust_to, reply.size) == (0, 1, 0)
    assert bench.log_of(1) == [(0, 0)]
    assert bench.leader(2).followers[1].end_offset == -1
    bench.fetch(1, 2)
    assert bench.log_of(1) == [(0, 0), (1, 1)] == bench.log_of(2)


@pytest.mark.parametrize("lost", [1, 2])
def test_a_follower_keeps_no_uncommitted_record_below_the_leaders_log_start(bench: Any, lost: int) -> None:
    """The leader has forgotten where the follower's epoch ended, so it cannot report the divergence."""
    bench.produce(1, b"a")
    bench.fetch(2, 1, times=2)
    bench.fetch(3, 1, times=2)
    for _ in range(lost):
        bench.produce(1, b"lost")
    fail_over(bench, 2)
    bench.produce(2, b"deleted")
    bench.produce(2, b"b")
    bench.fetch(3, 2, times=4)
    bench.alter(2)
    bench.apply_metadata()
    bench.fetch(3, 2, times=2)
    delete_records(bench.partition(2), 2)
    bench.fetch(1, 2, times=4)
    assert bench.log_of(1) == [(2, 1)]
    assert bench.partition(1).log.view.segments[0].base_offset == 2


def test_a_follower_truncates_an_epoch_that_is_longer_than_the_leaders(bench: Any) -> None:
    bench.produce(1, b"a")
    bench.fetch(2, 1)
    bench.produce(1, b"b")
    bench.produce(1, b"c")
    fail_over(bench, 2)
    bench.fetch(1, 2, times=2)
    assert bench.log_of(1) == bench.log_of(2) == [(0, 0)]


def test_an_epoch_that_the_leader_lacks_is_looked_up_step_by_step(make_bench: Callable[..., Any]) -> None:
    """KIP-279: two quick failovers.

    The leader lacks the follower's epochs 3 and 1, and returns the largest earlier epoch. The follower lacks
    that epoch, falls back to the end of its own earlier epoch, and fetches again.
    """
    bench = make_bench(2)
    bench.create((1, 2))
    follower = bench.partition(1)
    leader = bench.partition(2)
    for partition, epochs in ((follower, (0, 0, 1, 3, 3)), (leader, (0, 0, 2, 2, 2))):
        for epoch in epochs:
            partition.log.append_as_leader(_batch(), epoch, 1_700_000_000_000)
    led_by_2 = replace(bench.state(), leader=2, isr=(2,), leader_epoch=4, partition_epoch=4)
    for partition in (leader, follower):
        partition.update(led_by_2, lambda broker: bench.brokers[broker].epoch, bench.now)
    replies = []
    log = follower.log
    while True:
        asked = (1, bench.brokers[1].epoch, 4, log.end_offset, log.latest_epoch, bench.now)
        diverging = leader.fetched_by(*asked)
        if diverging is None:
            break
        replies.append(diverging)
        follower.truncate_to_agreement(diverging)
    assert replies == [EpochEnd(2, 5), EpochEnd(0, 2)]
    assert bench.log_of(1) == [(0, 0), (1, 0)]


@pytest.mark.parametrize(
    ("reply", "kept"),
    [
        (EpochEnd(2, 4), 4),
        (EpochEnd(2, 9), 6),
        (EpochEnd(1, 4), 2),
        (EpochEnd(1, 1), 1),
        (EpochEnd(0, 1), 0),
    ],
)
def test_the_truncation_offset_for_each_diverging_epoch(bench: Any, reply: EpochEnd, kept: int) -> None:
    """The log has epoch 1 up to 2 and epoch 2 up to 6.

    For a shared epoch, the lower end applies. For an epoch that the follower lacks, the end of its previous
    epoch applies.
    """
    log = bench.partition(2).log
    for epoch, count in ((1, 2), (2, 4)):
        for _ in range(count):
            log.append_as_leader(_batch(), epoch, 1_700_000_000_000)
    bench.partition(2).truncate_to_agreement(reply)
    assert log.end_offset == kept
    assert bench.partition(1).high_watermark <= kept


def _batch() -> bytes:
    from kafkawire.batches.builder import build_batch

    return build_batch([(1_700_000_000_000, None, b"v")])


def test_the_shell_learns_of_each_truncation_at_once(bench: Any) -> None:
    bench.produce(1, b"a")
    fail_over(bench, 2)
    bench.fetch(1, 2)
    assert bench.brokers[1].truncated == [bench.partition(1)]


def test_a_follower_behind_the_leaders_log_start_begins_anew(bench: Any) -> None:
    """OFFSET_OUT_OF_RANGE on the low side: the follower's next records were deleted long ago."""
    bench.fetch(3, 1)
    for _ in range(3):
        bench.produce(1, b"a")
    bench.fetch(2, 1, times=2)
    bench.fence(3)
    bench.apply_metadata(1)
    bench.partition(1).log.request_start(2)
    bench.unfence(3)
    bench.apply_metadata()
    bench.lose_connection(3, 1)
    exchange = bench.fetch(3, 1)
    assert exchange.reply.partitions[0].error == ErrorCode.OFFSET_OUT_OF_RANGE
    log = bench.partition(3).log
    assert (log.start_offset, log.end_offset) == (2, 2)
    bench.fetch(3, 1)
    assert bench.log_of(3) == [(2, 0)]


def test_an_empty_log_past_the_leaders_end_begins_anew(bench: Any) -> None:
    """OFFSET_OUT_OF_RANGE on the high side, after an unclean election.

    An empty log has no epoch to compare and nothing to truncate, but must not fetch the same offset forever.
    """
    bench.produce(1, b"a")
    bench.partition(3).restart_at(100)
    bench.lose_connection(3, 1)
    exchange = bench.fetch(3, 1)
    assert exchange.reply.partitions[0].error == ErrorCode.OFFSET_OUT_OF_RANGE
    bench.fetch(3, 1, times=2)
    assert bench.log_of(3) == bench.log_of(1) == [(0, 0)]
    assert bench.partition(3).log.start_offset == 0


def test_the_log_start_follows_the_leaders(bench: Any) -> None:
    for _ in range(3):
        bench.produce(1, b"a")
    bench.fetch(2, 1, times=2)
    bench.fetch(3, 1, times=2)
    bench.partition(1).log.request_start(2)
    bench.produce(1, b"b")
    bench.fetch(3, 1)
    assert bench.partition(3).log.start_offset == 2


def test_a_reply_from_the_previous_leader_is_ignored(bench: Any) -> None:
    bench.produce(1, b"a")
    exchange = bench.ask(3, 1)
    bench.fence(1)
    bench.apply_metadata()
    bench.deliver(3, 1, exchange)
    assert bench.log_of(3) == []


def test_a_reply_to_a_fetch_of_an_older_epoch_is_ignored(bench: Any) -> None:
    """The same leader has a newer epoch, so the follower ignores the reply and fetches again."""
    fail_over(bench, 1)
    all_in_sync(bench, 1)
    bench.produce(1, b"a")
    exchange = bench.ask(3, 1)
    fail_over(bench, 2)
    all_in_sync(bench, 2)
    bench.elect_preferred()
    bench.apply_metadata()
    assert bench.state().leader == 1
    before = bench.log_of(3)
    bench.deliver(3, 1, exchange)
    assert bench.log_of(3) == before == []
    bench.produce(1, b"b")
    bench.fetch(3, 1)
    assert bench.log_of(3) == bench.log_of(1)


def test_a_reply_of_a_later_epoch_is_asked_for_again_after_a_pause(bench: Any) -> None:
    bench.produce(1)
    exchange = bench.ask(2, 1)
    later = bytearray(exchange.content)
    later[12:16] = (99).to_bytes(4, "big")
    exchange.content = bytes(later)
    bench.deliver(2, 1, exchange)
    assert bench.partition(2).log.end_offset == 0
    assert bench.ask(2, 1).request.changed == []
    bench.now += LAST_RETRY_AFTER
    bench.fetch(2, 1)
    assert bench.partition(2).log.end_offset == 1


def test_nothing_is_set_aside_at_the_log_end(bench) -> None:
    bench.produce(1)
    bench.fetch(2, 1)
    for offset in (1, 0, 0):
        assert bench.partition(2).set_aside(offset) is None
    assert bench.brokers[2].kept == [range(1)]


def test_a_truncation_lowers_the_high_watermark(bench: Any) -> None:
    """Otherwise the records that replace the truncated ones would count as committed."""
    for _ in range(3):
        bench.produce(1)
    for follower in (2, 3, 2):
        bench.fetch(follower, 1, times=2)
    replica = bench.partition(2)
    assert replica.high_watermark == 3
    replica.truncate_to_agreement(EpochEnd(0, 1))
    assert (replica.log.end_offset, replica.high_watermark) == (1, 1)
