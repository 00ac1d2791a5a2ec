"""Incremental replica fetches (KIP-227): changes are listed, nothing is resent, no partition starves."""

import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.batches.header import size_of_batches, stamp
from kafkawire.errors import ErrorCode, KafkaError
from logstore.segments.scan import MAX_VERIFIED_BATCHES
from replication.fetches.fetch_messages import NEW_SESSION, FetchFrom
from replication.fetches.fetcher import BATCHES_PER_STEP, FIRST_RETRY_AFTER, LAST_RETRY_AFTER
from replication.fetches.sessions import MAX_VERIFIED

Refused = Callable[..., ErrorCode]


def asked(exchange: Any) -> list[int]:
    return [entry.partition for entry in exchange.request.changed]


def in_reply(exchange: Any) -> list[int]:
    return [entry.partition for entry in exchange.reply.partitions]


@pytest.fixture
def many(make_bench: Callable[..., Any]) -> Any:
    """Ten partitions that 1 leads and 2 follows."""
    bench = make_bench(2)
    bench.create(*[(1, 2)] * 10)
    return bench


def test_the_first_fetch_lists_all_partitions_and_later_fetches_the_changes(many: Any) -> None:
    assert asked(many.fetch(2, 1)) == list(range(10))
    assert asked(many.fetch(2, 1)) == []
    many.produce(1, index=4)
    assert in_reply(many.fetch(2, 1)) == [4]
    exchange = many.fetch(2, 1)
    assert asked(exchange) == [4]
    assert exchange.request.changed[0].offset == 1


def test_idle_partitions_are_not_looked_at(many: Any) -> None:
    many.fetch(2, 1, times=2)
    many.produce(1, index=4)
    exchange = many.ask(2, 1)
    assert in_reply(exchange) == [4]


def test_a_new_session_tells_the_high_watermark_at_once(many: Any) -> None:
    """A returning follower may have all records but a stale high watermark, which no new record will
    update."""
    many.produce(1, index=3)
    many.fetch(2, 1, times=2)
    assert many.partition(1, 3).high_watermark == 1
    assert many.partition(2, 3).high_watermark == 1
    many.restart(2)
    assert many.partition(2, 3).high_watermark == 0
    many.apply_metadata()
    many.fetch(2, 1)
    assert many.partition(2, 3).high_watermark == 1


def test_a_high_watermark_is_sent_again_in_a_new_leader_epoch(many: Any) -> None:
    """The follower ignores a reply that crosses a new leader epoch, though the session goes on."""
    many.produce(1, index=3)
    many.fetch(2, 1)
    crossing = many.ask(2, 1)
    partition = many.partition(1, 3)
    assert partition.high_watermark == 1
    image = many.image.topics.by_name["t"].partitions[3]
    again = replace(image, leader_epoch=1, partition_epoch=1)
    for number in (1, 2):
        broker = many.brokers[number]
        many.partition(number, 3).update(again, broker.replicas.broker_epoch_if_eligible, many.now)
    fetcher = many.brokers[2].replicas.fetchers[1]
    follower = many.partition(2, 3)
    fetcher.unfollow(follower.key)
    fetcher.follow(follower)
    many.deliver(2, 1, crossing)
    assert follower.high_watermark == 0
    many.fetch(2, 1)
    assert follower.high_watermark == 1


def test_a_high_watermark_is_sent_again_if_the_follower_has_ignored_it(many: Any) -> None:
    """A follower ignores replies while its log is busy, and then asks for the same offset."""
    many.produce(1, index=3)
    many.fetch(2, 1)
    ignored = many.ask(2, 1)
    fetcher = many.brokers[2].replicas.fetchers[1]
    follower = many.partition(2, 3)
    fetcher._give_up(follower.key)
    many.deliver(2, 1, ignored)
    assert follower.high_watermark == 0
    fetcher.follow(follower)
    many.fetch(2, 1)
    assert follower.high_watermark == 1
    assert in_reply(many.fetch(2, 1)) == []


def test_a_follower_that_syncs_is_sent_nothing_more_until_it_has_answered(many: Any) -> None:
    many.configure(flush_messages=1)
    many.apply_metadata()
    many.fetch(2, 1)
    many.produce(1, b"a")
    exchange = many.ask(2, 1)
    assert exchange.content
    many.produce(1, b"b")
    session = many.brokers[1].sessions.of(2)
    assert session.collect(1 << 20, may_wait=False) is None
    many.deliver(2, 1, exchange)
    many.sync(2)
    exchange = many.fetch(2, 1)
    assert in_reply(exchange) == [0]
    assert many.log_of(2) == [(0, 0), (1, 0)]


def test_a_waiting_fetch_replies_for_records_but_not_for_high_watermarks_alone(many: Any) -> None:
    many.fetch(2, 1, times=2)
    many.produce(1)
    many.fetch(2, 1)
    session = many.brokers[1].sessions.of(2)
    request = many.next_fetch(2, 1)
    many.brokers[1].sessions.receive(request, many.brokers[1].replicas.by_key, many.now)
    assert session.collect(1 << 20, may_wait=True) is None
    reply, slices = session.collect(1 << 20, may_wait=False)
    assert [(entry.high_watermark, entry.size) for entry in reply.partitions] == [(1, 0)]
    assert slices == []
    assert session.collect(1 << 20, may_wait=False) is None


def test_small_replies_take_the_partitions_in_turn(many: Any) -> None:
    """Partitions that did not fit go first next time, even if the earlier partitions always have more
    data."""
    many.fetch(2, 1)
    for _ in range(4):
        for index in range(10):
            many.produce(1, index=index)
    seen: list[int] = []
    for _ in range(10):
        exchange = many.fetch(2, 1, max_bytes=1)
        seen += [entry.partition for entry in exchange.reply.partitions if entry.size]
    assert sorted(seen) == list(range(10))


def test_a_reply_is_about_as_large_as_was_asked(many: Any) -> None:
    many.fetch(2, 1)
    for index in range(10):
        many.produce(1, b"x" * 1000, index=index)
    assert 2000 < len(many.ask(2, 1, max_bytes=2500).content) < 3500


def test_a_lost_session_begins_anew_with_everything(many: Any) -> None:
    many.produce(1, index=3)
    many.fetch(2, 1)
    many.lose_connection(2, 1)
    exchange = many.fetch(2, 1)
    assert exchange.request.session_id == NEW_SESSION
    assert sorted(asked(exchange)) == list(range(10))
    many.produce(1, index=3)
    many.fetch(2, 1)
    assert many.log_of(2, 3) == [(0, 0), (1, 0)]


def test_requests_out_of_turn_are_refused(many: Any, refused: Refused) -> None:
    exchange = many.fetch(2, 1)
    sessions = many.brokers[1].sessions
    lookup = many.brokers[1].replicas.by_key
    session_id = exchange.reply.session_id
    for changes, code in (
        ({"session_id": session_id + 1, "session_epoch": 2}, ErrorCode.FETCH_SESSION_ID_NOT_FOUND),
        ({"session_id": session_id, "session_epoch": 1}, ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        ({"session_id": session_id, "session_epoch": 3}, ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        (
            {"session_id": session_id, "session_epoch": 2, "replica_id": 9},
            ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ),
    ):
        assert refused(sessions.receive, replace(exchange.request, **changes), lookup, many.now) is code
    assert asked(many.fetch(2, 1)) == []


def test_a_late_request_of_the_previous_session_acknowledges_nothing(many: Any, refused: Refused) -> None:
    many.fetch(2, 1)
    many.produce(1)
    many.fetch(2, 1)
    late = many.next_fetch(2, 1, max_bytes=100)
    assert late.changed[0].offset == 1
    many.lose_connection(2, 1)
    many.brokers[2].replicas.find("t", 0).log.truncate_to(0)
    many.fetch(2, 1)
    sessions = many.brokers[1].sessions
    lookup = many.brokers[1].replicas.by_key
    assert refused(sessions.receive, late, lookup, many.now) is ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert many.partition(1).high_watermark == 0


def test_a_new_session_ends_the_old_session_and_wakes_its_fetch(many: Any) -> None:
    many.fetch(2, 1)
    session = many.brokers[1].sessions.of(2)
    woken: list[bool] = []
    session.wake = lambda: woken.append(True)
    many.lose_connection(2, 1)
    many.fetch(2, 1)
    assert woken == [True]
    assert many.brokers[1].sessions.of(2) is not session
    assert session not in many.partition(1).watchers


def test_sessions_of_brokers_that_are_gone_end(many: Any) -> None:
    many.fetch(2, 1)
    many.brokers[1].sessions.retain([1, 2])
    assert many.brokers[1].sessions.of(2) is not None
    many.brokers[1].sessions.retain([1])
    assert many.brokers[1].sessions.of(2) is None
    assert many.partition(1).watchers == {}


def test_a_partition_that_is_no_longer_followed_is_dropped(make_bench: Callable[..., Any]) -> None:
    bench = make_bench(2)
    bench.create((1, 2), (1, 2))
    bench.fetch(2, 1)
    fetcher = bench.brokers[2].replicas.fetchers[1]
    key = bench.partition(2, 1).key
    fetcher.unfollow(key)
    assert fetcher.has_changes
    exchange = bench.fetch(2, 1)
    assert exchange.request.dropped == [key]
    bench.produce(1, index=1)
    assert in_reply(bench.fetch(2, 1)) == []
    assert bench.partition(1, 1).watchers == {}


def test_a_partition_that_is_followed_again_is_not_sent_as_dropped(many: Any) -> None:
    many.fetch(2, 1)
    fetcher = many.brokers[2].replicas.fetchers[1]
    follower = many.partition(2, 5)
    fetcher.unfollow(follower.key)
    fetcher.follow(follower)
    exchange = many.fetch(2, 1)
    assert asked(exchange) == [5]
    assert exchange.request.dropped == []


def test_appends_wake_a_session_that_waits(many: Any) -> None:
    many.fetch(2, 1)
    woken: list[bool] = []
    many.brokers[1].sessions.of(2).wake = lambda: woken.append(True)
    many.produce(1, index=7)
    assert woken


def test_a_refused_partition_is_retried_with_a_growing_backoff(bench: Any) -> None:
    """Broker 3 knows a newer leader epoch than broker 1.

    Nothing is lost: broker 3 retries after a backoff.
    """
    bench.fence(1)
    bench.apply_metadata(3)
    exchange = bench.fetch(3, 2)
    (reply,) = exchange.reply.partitions
    assert reply.error in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_LEADER_EPOCH)
    after = FIRST_RETRY_AFTER
    for _ in range(8):
        assert asked(bench.fetch(3, 2)) == []
        bench.now += after * 0.9
        assert asked(bench.fetch(3, 2)) == []
        bench.now += after * 0.2
        assert asked(bench.fetch(3, 2)) == [0]
        after = min(2 * after, LAST_RETRY_AFTER)
    bench.apply_metadata(2)
    bench.now += LAST_RETRY_AFTER
    bench.fetch(3, 2)
    assert bench.leader(2).followers[3].end_offset == 0


def test_a_request_does_not_wait_beyond_the_next_retry(bench: Any) -> None:
    bench.fence(1)
    bench.apply_metadata(3)
    bench.fetch(3, 2)
    assert bench.ask(3, 2).request.wait_ms == round(FIRST_RETRY_AFTER * 1000)


def test_a_partition_that_the_leader_does_not_have_is_refused_alone(many: Any) -> None:
    exchange = many.ask(2, 1)
    session_id = exchange.reply.session_id
    request = replace(
        exchange.request,
        session_id=session_id,
        session_epoch=2,
        changed=[
            FetchFrom(b"?" * 16, partition=0, leader_epoch=0, offset=0, last_epoch=-1),
            *exchange.request.changed[:1],
        ],
    )
    many.produce(1, index=0)
    replies = {entry.topic_id: entry.error for entry in many.serve(1, request).reply.partitions}
    assert replies == {b"?" * 16: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, many.partition(1).key[0]: 0}


def test_a_leader_that_steps_down_tells_its_followers(bench: Any) -> None:
    bench.fetch(3, 1)
    bench.fence(1)
    bench.apply_metadata(1)
    exchange = bench.fetch(3, 1)
    assert exchange.reply.partitions[0].error == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_an_error_of_the_whole_session_begins_anew(many: Any) -> None:
    exchange = many.fetch(2, 1)
    reply = replace(exchange.reply, error=int(ErrorCode.FETCH_SESSION_ID_NOT_FOUND), partitions=())
    many.deliver(2, 1, dataclasses.replace(exchange, reply=reply, content=b""))
    assert asked(many.ask(2, 1)) == list(range(10))


def test_damaged_bytes_are_not_appended_and_fetched_again(many: Any) -> None:
    many.fetch(2, 1)
    many.produce(1, index=0)
    many.produce(1, index=1)
    exchange = many.ask(2, 1)
    content = bytearray(exchange.content)
    content[65] ^= 1
    many.deliver(2, 1, dataclasses.replace(exchange, content=bytes(content)))
    assert many.log_of(2, 0) == []
    assert many.log_of(2, 1) == [(0, 0)]
    many.now += FIRST_RETRY_AFTER
    many.fetch(2, 1)
    assert many.log_of(2, 0) == [(0, 0)]


def test_a_reply_that_is_shorter_than_it_says_is_corrupt(many: Any) -> None:
    many.fetch(2, 1)
    many.produce(1)
    exchange = many.ask(2, 1)
    with pytest.raises(KafkaError) as caught:
        many.deliver(2, 1, dataclasses.replace(exchange, content=exchange.content[:-1]))
    assert caught.value.code is ErrorCode.CORRUPT_MESSAGE
    assert many.log_of(2) == []


def test_a_short_read_gives_no_partition_the_records_of_another(many: Any) -> None:
    """The leader's file of partition 0 was truncated, so all later bytes of the reply come too early."""
    many.fetch(2, 1)
    for index in (0, 0, 1, 1, 2, 2):
        many.produce(1, index=index)
    exchange = many.ask(2, 1)
    shifted = exchange.content[len(exchange.content) // 3 :]
    with pytest.raises(KafkaError):
        many.deliver(2, 1, dataclasses.replace(exchange, content=shifted))
    assert [many.log_of(2, index) for index in range(3)] == [[], [], []]


def test_a_batch_that_does_not_fit_comes_first_the_next_time_and_alone(many: Any) -> None:
    """A reply holds at most `max_bytes` or a single batch; two large batches would exceed the limit."""
    many.fetch(2, 1, times=2)
    many.produce(1, b"small", index=1)
    many.produce(1, b"x" * 5000, index=2)
    many.produce(1, b"y" * 5000, index=3)
    seen = [in_reply(many.fetch(2, 1, max_bytes=1000)) for _ in range(3)]
    assert seen == [[1], [2], [3]]


def test_a_fetch_of_zero_bytes_gets_the_first_batch(many: Any) -> None:
    many.fetch(2, 1, times=2)
    many.produce(1, b"value", index=1)
    assert in_reply(many.fetch(2, 1, max_bytes=0)) == [1]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_many_small_batches_are_appended_in_steps(many: Any, is_interrupted: bool) -> None:
    total = 2 * BATCHES_PER_STEP + 7
    for _ in range(total):
        many.produce(1)
    exchange = many.ask(2, 1)
    follower = many.partition(2, 0)
    fetcher = many.brokers[2].replicas.fetchers[1]
    ends = set()
    for _ in fetcher.apply_steps(exchange.reply, memoryview(exchange.content), many.now):
        ends.add(follower.log.end_offset)
        if is_interrupted and follower.log.end_offset:
            fetcher.unfollow(follower.key)
            fetcher.follow(follower)
    assert ends >= {0, BATCHES_PER_STEP}
    assert follower.log.end_offset == (BATCHES_PER_STEP if is_interrupted else total)
    if is_interrupted:
        many.fetch(2, 1)  # the leader verifies what it sends again, MAX_VERIFIED_BATCHES at a time
    many.fetch(2, 1, times=2)
    assert follower.log.end_offset == many.partition(1, 0).high_watermark == total


@pytest.mark.parametrize("offset", [0, 7, BATCHES_PER_STEP - 1, BATCHES_PER_STEP])
def test_no_step_appends_behind_a_batch_of_a_later_epoch(many: Any, offset: int) -> None:
    """A deposed leader may send a mix of its old and new log. Skipping batches would leave a gap."""
    total = BATCHES_PER_STEP + 7
    for _ in range(total):
        many.produce(1)
    exchange = many.ask(2, 1)
    follower = many.partition(2, 0)
    content = bytearray(exchange.content)
    stamp(content, size_of_batches(content, offset), offset, follower.leader_epoch + 1)
    many.brokers[2].replicas.fetchers[1].apply(exchange.reply, memoryview(content), many.now)
    assert follower.log.end_offset == offset


def test_a_reply_verifies_a_bounded_number_of_batches(many: Any) -> None:
    for index in range(10):
        for _ in range(MAX_VERIFIED_BATCHES):
            many.produce(1, index=index)
        many.partition(1, index).log.integrity.mark_all_unchecked()
    first = in_reply(many.fetch(2, 1))
    assert len(first) == MAX_VERIFIED // MAX_VERIFIED_BATCHES < 10
    many.fetch(2, 1, times=3)
    assert {many.partition(2, index).log.end_offset for index in range(10)} == {MAX_VERIFIED_BATCHES}
