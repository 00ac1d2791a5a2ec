"""Consumers read from followers (KIP-392), and learn where their records diverge from the leader's log."""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.batches.builder import build_batch
from kafkawire.errors import ErrorCode
from logstore.log import EpochEnd, Origin
from replication.log_starts import delete_records
from replication.partition import ClientRead, LocalReplica

Refused = Callable[..., ErrorCode]
ELSEWHERE = ErrorCode.NOT_LEADER_OR_FOLLOWER


class Wakes:
    """Counts the notifications of a waiting fetch."""

    def __init__(self, partition: LocalReplica) -> None:
        self.count = 0
        partition.watchers[self] = None

    def notify(self, partition: LocalReplica) -> None:
        self.count += 1


def near(*brokers: int) -> Callable[[int], bool]:
    """The `is_near` of a consumer in the rack of these brokers."""
    return lambda broker: broker in brokers


def read(bench: Any, broker: int, offset: int, **options: Any) -> ClientRead:
    partition: LocalReplica = bench.partition(broker)
    return partition.read(offset, 1 << 20, leader_only=False, **options)


def replicate(bench: Any, leader: int = 1, followers: tuple[int, ...] = (2, 3)) -> None:
    """Copy the records, acknowledge them, and spread the high watermark."""
    for follower in followers * 3:
        bench.fetch(follower, leader)


@pytest.fixture
def filled(bench: Any) -> Any:
    """All replicas have three committed records."""
    for _ in range(3):
        bench.produce(1)
    replicate(bench)
    return bench


def test_a_consumer_may_wait_at_a_follower_of_a_new_partition(bench: Any) -> None:
    """Kafka's `testFollowerCompleteDelayedFetchesOnReplication`: the leader has not yet replied."""
    assert read(bench, 2, 0).records.size == 0
    wakes = Wakes(bench.partition(2))
    bench.produce(1)
    replicate(bench)
    assert (wakes.count > 0, read(bench, 2, 0).records.next_offset) == (True, 1)


def test_a_follower_serves_only_committed_records(filled: Any) -> None:
    filled.produce(1)
    filled.fetch(2, 1, times=2)
    assert filled.partition(2).log.end_offset == 4
    found = read(filled, 2, 0)
    assert (found.records.next_offset, found.high_watermark) == (3, 3)
    assert read(filled, 2, 3).records.size == read(filled, 2, 4).records.size == 0


def test_a_follower_holds_back_an_open_transaction(filled: Any) -> None:
    batch = build_batch(
        [(0, None, b"v")], producer_id=7, producer_epoch=0, base_sequence=0, transactional=True
    )
    filled.partition(1).append(memoryview(bytearray(batch)), -1, filled.now, 0, Origin.COORDINATOR)
    replicate(filled)
    found = read(filled, 2, 0, read_committed=True)
    assert (found.records.next_offset, found.last_stable_offset, found.high_watermark) == (3, 3, 4)


def test_a_new_high_watermark_wakes_the_followers_consumers(filled: Any) -> None:
    filled.produce(1)
    filled.fetch(2, 1, times=2)
    wakes = Wakes(filled.partition(2))
    filled.fetch(3, 1, times=2)
    filled.fetch(2, 1)
    assert (wakes.count, read(filled, 2, 3).records.next_offset) == (1, 4)


def test_only_the_leaders_log_start_makes_an_offset_out_of_range(filled: Any, refused: Refused) -> None:
    delete_records(filled.partition(1), 1)
    replicate(filled)
    filled.partition(2).log.request_start(2)  # each replica applies the retention by itself
    filled.produce(1)
    assert refused(read, filled, 2, 0) is ErrorCode.OFFSET_OUT_OF_RANGE
    assert refused(read, filled, 2, 1) is ELSEWHERE
    assert refused(read, filled, 2, 4) is ELSEWHERE


def test_a_follower_that_leaves_the_isr_sends_its_consumers_away(filled: Any, refused: Refused) -> None:
    wakes = Wakes(filled.partition(2))
    filled.fence(2)
    filled.apply_metadata()
    assert wakes.count
    assert refused(read, filled, 2, 0) is ELSEWHERE


def test_a_follower_serves_nothing_until_the_new_leader_accepts_its_log(
    filled: Any, refused: Refused
) -> None:
    filled.fence(1)
    filled.apply_metadata()
    assert refused(read, filled, 3, 0) is ELSEWHERE
    replicate(filled, 2, (3,))
    assert read(filled, 3, 0).records.next_offset == 3


def test_a_restarted_follower_does_not_trust_its_checkpoint(filled: Any, refused: Refused) -> None:
    filled.brokers[2].host.high_watermarks[filled.partition(2).log.directory] = 3
    filled.restart(2)
    assert filled.partition(2).high_watermark == 3
    assert refused(read, filled, 2, 0) is ELSEWHERE


def test_a_follower_that_is_copied_anew_serves_once_it_has_caught_up(filled: Any, refused: Refused) -> None:
    filled.partition(2).restart_at(0)
    filled.lose_connection(2, 1)
    for offset in range(3):
        assert refused(read, filled, 2, offset) is ELSEWHERE
        filled.fetch(2, 1, max_bytes=1)
    assert read(filled, 2, 0).records.next_offset == 3


def test_the_leader_chooses_a_near_in_sync_follower_that_has_the_offset(filled: Any) -> None:
    leader = filled.partition(1)
    assert leader.choose_follower(0, near(2)) == 2
    assert leader.choose_follower(0, near(4)) == -1
    assert filled.partition(3).choose_follower(0, near(2)) == -1
    filled.produce(1)
    filled.fetch(2, 1, times=2)
    assert leader.choose_follower(0, near(2, 3)) == 2
    assert leader.choose_follower(4, near(3)) == -1
    assert leader.choose_follower(4, near(2)) == 2, "a consumer at the end waits at the follower"
    filled.fence(2)
    filled.apply_metadata()
    assert leader.choose_follower(0, near(2)) == -1


def test_only_a_follower_with_consumers_gets_a_high_watermark_at_once(filled: Any) -> None:
    filled.partition(1).choose_follower(0, near(2))
    filled.produce(1)
    filled.fetch(2, 1, times=2)
    filled.fetch(3, 1)
    broker = filled.brokers[1]
    request = filled.next_fetch(3, 1, max_bytes=1)
    unread = broker.sessions.receive(request, broker.replicas.up_to_date, filled.now)
    assert unread.collect(1 << 20, may_wait=True) is None
    reply, _ = broker.sessions.of(2).collect(1 << 20, may_wait=True)
    assert [entry.high_watermark for entry in reply.partitions] == [4]
    assert broker.sessions.of(2).collect(1 << 20, may_wait=True) is None


def test_the_leader_names_the_end_of_a_consumers_last_epoch(filled: Any, refused: Refused) -> None:
    filled.fence(1)
    filled.apply_metadata()
    filled.produce(2)
    replicate(filled, 2, (3,))
    for offset in (4, 100):
        found = read(filled, 2, offset, last_epoch=0)
        assert (found.diverging, found.records.size) == (EpochEnd(0, 3), 0)
        assert refused(read, filled, 3, offset, last_epoch=0) is ELSEWHERE
    for broker in (2, 3):
        found = read(filled, broker, 3, last_epoch=0)
        assert (found.diverging, found.records.next_offset) == (None, 4)
    assert refused(read, filled, 2, 3, last_epoch=9) is ErrorCode.OFFSET_OUT_OF_RANGE
    assert refused(read, filled, 3, 3, last_epoch=9) is ELSEWHERE
