"""A follower skips the records that the bucket has."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from logstore.remote.remote_log import RemoteLog
from logstore.steps import run
from replication.tiers import heads
from replication.tiers.heads import adopt_start, find_head, skip_head
from replication.topic_holds import place_topic_holds
from tests.bucket.tiers.logs import TIERED, epochs_of, offload_to
from tests.replication.conftest import Bench
from tests.rotten_logs import append


@pytest.fixture
def bench():
    """Broker 1 has 20 records in segments of five, 13 of them uploaded. A transaction is open from 1 on."""
    bench = Bench(2)
    bench.create((1, 2))
    bench.fence(2)
    bench.unfence(2)
    bench.apply_metadata()
    leader = bench.partition(1)
    leader.log.config = TIERED
    bench.partition(2).log.config = TIERED
    place_topic_holds(leader, leader.settings)
    for number in range(19):
        append(leader.log, number, leader.leader_epoch)
    bench.produce(1)
    leader.log.remote = RemoteLog(0, 13, epochs=epochs_of(leader.log))
    return bench


def head_after_refusal(bench):
    assert bench.fetch(2, 1).reply.partitions[0].error == ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
    return run(find_head(bench.partition(1), bench.state().leader_epoch))


@pytest.mark.parametrize(("steps", "start"), [(heads.MAX_REPLAY_STEPS, 13), (0, 10)])
def test_a_follower_knows_the_transaction_that_begins_in_the_bucket(bench, monkeypatch, steps, start):
    monkeypatch.setattr(heads, "MAX_REPLAY_STEPS", steps)
    follower = bench.partition(2)
    assert skip_head(follower, follower.role, head_after_refusal(bench))
    bench.brokers[2].replicas.fetch_again(follower)
    bench.fetch(2, 1, times=4)
    log = follower.log
    assert (log.start_offset, log.local_start_offset, follower.high_watermark) == (0, start, 20)
    assert log.last_stable_offset(20) == 1
    assert bench.alter(1) == [ErrorCode.NONE]


def test_a_leader_without_a_catalog_sends_all_that_its_disk_has(bench):
    log = bench.partition(1).log
    log.remote = None
    assert bench.fetch(2, 1).content
    offload_to(log, 13)
    assert head_after_refusal(bench).end_offset == log.local_start_offset == 10


def test_the_head_of_a_former_leader_is_ignored(bench):
    follower = bench.partition(2)
    role = follower.role
    head = head_after_refusal(bench)
    bench.fence(1)
    bench.apply_metadata()
    assert not skip_head(follower, role, head)
    with pytest.raises(KafkaError):
        run(find_head(bench.partition(1), role.epoch))


def test_the_start_of_another_history_deletes_nothing(bench):
    leader = bench.partition(1)
    adopt_start(leader, RemoteLog(12, 18, epochs=((leader.leader_epoch + 1, 12),)))
    assert leader.log.start_offset == 0
    adopt_start(leader, RemoteLog(12, 18, epochs=((leader.leader_epoch, 12),)))
    assert leader.log.start_offset == 12
