"""Damaged replicas: a leader hands over, and a follower is copied anew, unless that could lose a batch."""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.errors import KafkaError
from logstore.log import EpochEnd
from logstore.steps import run
from metadata.levels import CLUSTER_VERSION, Level
from metadata.records import FeatureLevelRecord
from metadata.replay import replay
from replication.damaged_replicas import followers_without
from replication.fetches.fetch_messages import ReplicaHealth
from replication.fetches.fetcher import FIRST_RETRY_AFTER

MakeBench = Callable[..., Any]
WHOLE = [(offset, 0) for offset in range(4)]


def filled(make_bench: MakeBench, replicas: int = 3, min_isr: int = 2) -> Any:
    """Broker 1 leads, and all replicas have four batches."""
    bench = make_bench(replicas)
    bench.create(tuple(range(1, replicas + 1)), min_insync_replicas=min_isr)
    for _ in WHOLE:
        bench.produce(1)
    settle(bench)
    return bench


def settle(bench: Any, health: dict[int, int] | None = None, *, verifies: bool = True) -> None:
    """Do the work of the scrubbers, fetchers and ISR changes for some rounds. `health` overrides DAMAGED."""
    for _ in range(8):
        bench.now += 0.6
        leader = bench.state().leader
        for number, broker in bench.brokers.items():
            partition = bench.partition(number)
            integrity = partition.log.integrity
            integrity.age()
            while verifies and integrity.needs_scrub:
                run(integrity.scrub(4096))
            if integrity.damaged:
                broker.replicas.report_health(
                    partition, (health or {}).get(number, ReplicaHealth.DAMAGED), bench.now
                )
        for follower in bench.brokers.keys() - {leader}:
            bench.fetch(follower, leader)
        bench.brokers[leader].replicas.tick(bench.now)
        bench.alter(leader)
        bench.apply_metadata()
        state = bench.state()
        for number in (*state.isr, *state.elr):
            assert bench.partition(number).log.end_offset >= len(WHOLE), "an electable replica was emptied"


def rot(bench: Any, number: int, offset: int, *, is_noticed: bool = True) -> None:
    log = bench.partition(number).log
    found = log.read(offset, 1, up_to=log.end_offset)
    bench.brokers[number].host.storage.flip_bit(found.file.path, 8 * (found.position + found.size - 2))
    if is_noticed:
        with pytest.raises(KafkaError):
            found.verified()


def is_emptied(bench: Any, number: int) -> bool:
    return bool(bench.brokers[number].truncated)


@pytest.mark.parametrize(("replicas", "min_isr"), [(3, 2), (3, 3), (2, 1), (2, 2)])
def test_a_damaged_leader_hands_over_and_stays_in_sync(
    make_bench: MakeBench, replicas: int, min_isr: int
) -> None:
    bench = filled(make_bench, replicas, min_isr)
    rot(bench, 1, 1)
    settle(bench)
    assert (bench.state().leader, len(bench.state().isr), is_emptied(bench, 1)) == (2, replicas, False)


def test_an_uncommitted_batch_that_a_lone_leader_cannot_read_does_not_stop_the_partition(
    make_bench: MakeBench,
) -> None:
    bench = filled(make_bench)
    bench.produce(1)
    bench.fence(2, 3, 1)
    for number in (1, 2, 3):
        bench.unfence(number)
        bench.apply_metadata()
    assert bench.state().isr == (1,)
    rot(bench, 1, 4)
    settle(bench)
    assert (bench.state().leader != 1, len(bench.state().isr), bench.log_of(1)) == (True, 3, WHOLE)


def test_a_barred_replica_that_wins_an_election_takes_no_records(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    log = bench.partition(2).log
    log.producers.incomplete = True
    rot(bench, 2, 3)
    bench.fence(1)
    bench.apply_metadata()
    assert bench.state().leader == 2
    with pytest.raises(KafkaError, match="NOT_LEADER_OR_FOLLOWER"):
        bench.produce(2)


def test_the_fetches_of_a_follower_that_refuses_a_fresh_batch_show_the_leader_its_damage(
    make_bench: MakeBench,
) -> None:
    bench = filled(make_bench)
    bench.produce(1)
    rot(bench, 1, len(WHOLE), is_noticed=False)
    integrity = bench.partition(1).log.integrity
    found = []
    for _ in range(2):
        bench.fetch(2, 1)
        found.append(bool(integrity.damaged))
        bench.now += 2 * FIRST_RETRY_AFTER
    assert (found, bench.partition(2).log.end_offset) == ([False, True], len(WHOLE))


def test_the_successor_is_intact(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    rot(bench, 2, 2)
    settle(bench)
    rot(bench, 1, 1)
    settle(bench)
    assert (bench.state().leader, bench.state().leader_epoch) == (3, 1)


def test_an_uncommitted_batch_that_the_followers_refuse_ends_with_the_leadership(
    make_bench: MakeBench,
) -> None:
    bench = filled(make_bench)
    bench.produce(1)
    rot(bench, 1, 4, is_noticed=False)
    settle(bench)
    assert (bench.state().leader, len(bench.state().isr), bench.log_of(1)) == (2, 3, WHOLE)
    assert not bench.partition(1).log.integrity.damaged


@pytest.mark.parametrize(("replicas", "min_isr"), [(3, 2), (2, 1)])
def test_a_follower_beyond_repair_is_copied_anew(make_bench: MakeBench, replicas: int, min_isr: int) -> None:
    bench = filled(make_bench, replicas, min_isr)
    rot(bench, 2, 1)
    settle(bench, {2: ReplicaHealth.BEYOND_REPAIR}, verifies=False)
    assert (len(bench.state().isr), is_emptied(bench, 2)) == (replicas, False)
    settle(bench, {2: ReplicaHealth.BEYOND_REPAIR})
    assert (len(bench.state().isr), bench.log_of(2)) == (replicas, WHOLE)
    assert not bench.partition(2).log.integrity.damaged


@pytest.mark.parametrize("is_noticed", [True, False])
def test_no_replica_is_emptied_for_a_damaged_leader(make_bench: MakeBench, is_noticed: bool) -> None:
    """Each replica has the last good copy of the other's batch."""
    bench = filled(make_bench, 2, 1)
    rot(bench, 2, 1)
    settle(bench)
    rot(bench, 1, 2, is_noticed=is_noticed)
    settle(bench, dict.fromkeys((1, 2), ReplicaHealth.BEYOND_REPAIR))
    assert (bench.state().leader_epoch, bench.state().isr) == (0, (1, 2))
    assert not is_emptied(bench, 1)
    assert not is_emptied(bench, 2)


def test_a_follower_that_the_writes_need_is_not_emptied(make_bench: MakeBench) -> None:
    bench = filled(make_bench, 2, 2)
    rot(bench, 2, 1)
    settle(bench, {2: ReplicaHealth.BEYOND_REPAIR})
    assert (bench.state().isr, is_emptied(bench, 2)) == ((1, 2), False)


@pytest.mark.parametrize("lost_from", [1, 3])
def test_a_follower_in_sync_keeps_its_committed_offsets_when_it_truncates(
    make_bench: MakeBench, lost_from: int
) -> None:
    bench = filled(make_bench, 3, 3)
    bench.produce(1)
    bench.fetch(2, 1)
    follower = bench.partition(2)
    found = follower.log.read(lost_from, 1, up_to=5)
    found.file.truncate(found.position)
    follower.truncate_to_agreement(EpochEnd(0, len(WHOLE)))
    assert follower.log.end_offset == follower.high_watermark == len(WHOLE)


def test_an_emptied_follower_does_not_join_by_its_old_log_end(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    rot(bench, 2, 1)
    bench.fence(2)
    bench.apply_metadata()
    bench.brokers[2].replicas.report_health(bench.partition(2), ReplicaHealth.BEYOND_REPAIR, bench.now)
    bench.fetch(2, 1)
    run(bench.partition(1).log.integrity.scrub(4096))
    bench.brokers[2].replicas.report_health(bench.partition(2), ReplicaHealth.BEYOND_REPAIR, bench.now)
    bench.fetch(2, 1)
    assert is_emptied(bench, 2)
    bench.now += 1
    bench.partition(1).note_health(2, ReplicaHealth.INTACT, bench.now)  # as by a fetch below the log start
    bench.unfence(2)
    bench.apply_metadata()
    assert bench.proposals(1) == []


def test_health_is_not_reported_to_earlier_releases(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    older = replay(
        bench.image, [FeatureLevelRecord(CLUSTER_VERSION, Level.BEST_COPY - 1)], bench.image.next_offset
    )
    bench.brokers[2].replicas.apply(older, bench.now)
    bench.brokers[2].replicas.report_health(bench.partition(2), ReplicaHealth.DAMAGED, bench.now)
    assert bench.partition(2).health == ReplicaHealth.INTACT


def test_no_consumer_is_sent_to_a_damaged_follower(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    assert bench.partition(1).choose_follower(0, lambda broker: broker == 2) == 2
    rot(bench, 2, 1)
    settle(bench)
    assert bench.partition(1).choose_follower(0, lambda broker: broker == 2) == -1


def test_a_leader_names_the_followers_that_cannot_repair_an_offset(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    bench.produce(1)
    bench.fetch(2, 1, times=2)
    assert [followers_without(bench.leader(1), offset) for offset in (3, 4)] == [(), (3,)]
    assert followers_without(bench.partition(2).role, 4) == ()


def test_followers_beyond_repair_take_turns_if_the_writes_need_one(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    rot(bench, 2, 1)
    rot(bench, 3, 2)
    for _ in range(2):
        settle(bench, dict.fromkeys((2, 3), ReplicaHealth.BEYOND_REPAIR))
    assert (len(bench.state().isr), bench.log_of(2), bench.log_of(3)) == (3, WHOLE, WHOLE)
    assert not any(bench.partition(broker).log.integrity.damaged for broker in (2, 3))


def test_the_stop_of_a_leader_that_no_follower_can_pass_frees_the_partition(make_bench: MakeBench) -> None:
    """The doctor's advice. The leader's epoch begins past a damaged batch that only the leader has."""
    bench = filled(make_bench, replicas=2)
    bench.fence(2)
    bench.apply_metadata()
    bench.produce(1, acks=1)
    rot(bench, 1, 4)
    for step in (bench.fence, bench.unfence):
        step(1)
        bench.apply_metadata()
    bench.unfence(2)
    bench.apply_metadata()
    settle(bench)
    assert followers_without(bench.leader(1), 4) == (2,)
    for step in (bench.fence, bench.unfence):
        step(1)
        bench.apply_metadata()
    settle(bench)
    assert (len(bench.state().isr), bench.log_of(1)) == (2, WHOLE)


def test_a_leaders_periodic_check_notices_its_own_health(make_bench: MakeBench) -> None:
    bench = filled(make_bench)
    leader = bench.partition(1)
    leader.health = ReplicaHealth.DAMAGED
    leader.tick(bench.now)
    assert bench.leader(1).damaged == {1: ReplicaHealth.DAMAGED}
