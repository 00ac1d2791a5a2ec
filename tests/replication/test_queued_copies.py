"""A follower backs off from a batch that its log's thread has refused, as from any refused batch."""

import pytest

from logstore.log import Busy
from replication.fetches.fetcher import FIRST_RETRY_AFTER
from tests.replication.conftest import Bench
from tests.served_logs import finish_changes, serve

LARGE = 500


@pytest.mark.parametrize("cause", ["full disk", "wrong checksum"])
def test_a_refused_large_batch_is_not_fetched_again_at_once(bench: Bench, cause: str) -> None:
    broker = bench.brokers[2]
    follower = bench.partition(2)
    serve(follower.log, LARGE)
    bench.produce(1, bytes(LARGE))
    exchange = bench.ask(2, 1)
    content = bytearray(exchange.content)
    if cause == "full disk":
        broker.host.storage.capacity = broker.host.storage.used
    else:
        content[-2] ^= 1
    for step in broker.replicas.fetchers[1].apply_steps(exchange.reply, memoryview(content), bench.now):
        if isinstance(step, Busy):
            finish_changes(follower.log)
            broker.replicas.resume_after_change(follower)
    assert follower.log.end_offset == 0
    assert not bench.ask(2, 1).request.changed
    bench.now += FIRST_RETRY_AFTER
    assert [asked.offset for asked in bench.ask(2, 1).request.changed] == [0]


def test_a_stalled_disk_holds_up_a_reply_once_and_spares_the_other_logs(make_bench) -> None:
    bench = make_bench(2)
    bench.create(*[(1, 2)] * 4)
    followers = [bench.partition(2, index) for index in range(4)]
    *stalled, healthy = followers
    for follower in followers:
        serve(follower.log, LARGE).queue_small_appends(True)
        bench.produce(1, index=follower.index)
    exchange = bench.ask(2, 1)
    waits = 0
    fetcher = bench.brokers[2].replicas.fetchers[1]
    for step in fetcher.apply_steps(exchange.reply, memoryview(exchange.content), bench.now):
        if isinstance(step, Busy):
            waits += 1
            finish_changes(healthy.log)
    assert (waits, [each.log.end_offset for each in stalled]) == (1, [0, 0, 0])
    assert [(asked.partition, asked.offset) for asked in bench.ask(2, 1).request.changed] == [(3, 1)]


def test_a_write_that_outlasts_its_leadership_is_not_committed(make_bench) -> None:
    bench = make_bench(2)
    bench.create((1, 2))
    bench.fence(2)
    bench.apply_metadata()
    replica = bench.partition(1)
    serve(replica.log, LARGE)
    bench.produce(1, bytes(LARGE))
    bench.fence(1)
    bench.apply_metadata()
    finish_changes(replica.log)
    assert (replica.log.end_offset, replica.high_watermark) == (1, 0)
