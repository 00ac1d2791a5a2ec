"""A committed record is on two nodes, or on a disk: a leader that is alone in the ISR waits for its syncs."""

import pytest

from kafkawire.errors import ErrorCode
from logstore.disk.storage import StorageError
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from tests.replication.conftest import LAG, Bench

SYNCS = {"log.flush.single.copy.enable": "true"}


def cluster_with(replicas):
    bench = Bench(len(replicas), brokers=SYNCS)
    bench.create(replicas, min_insync_replicas=1)
    return bench


def with_absent_follower():
    """Broker 1 leads alone, and broker 2 is ready to come back."""
    bench = cluster_with((1, 2))
    bench.fence(2)
    bench.unfence(2)
    bench.apply_metadata()
    assert bench.state().isr == (1,)
    return bench


@pytest.mark.parametrize("acks", [-1, 0, 1])
def test_one_sync_commits_all_waiting_records_whatever_acks_is(acks):
    bench = cluster_with((1,))
    waiters = [bench.awaiting(1, bench.produce(1, acks=acks)) for _ in range(3)]
    assert bench.partition(1).high_watermark == 0
    bench.sync(1)
    assert [waiter.outcomes for waiter in waiters] == [[ErrorCode.NONE]] * 3
    bench.restart(1, power_lost=True)
    assert bench.partition(1).log.end_offset == 3


def test_two_copies_need_no_sync():
    bench = cluster_with((1, 2))
    waiter = bench.awaiting(1, bench.produce(1))
    bench.fetch(2, 1, times=2)
    assert waiter.outcomes == [ErrorCode.NONE]
    assert not any(broker.replicas.outbox.unsynced for broker in bench.brokers.values())


def fence_follower(bench):
    bench.fence(2)
    return 1


def fence_leader(bench):
    bench.fence(1)
    return 2


def let_follower_lag(bench):
    bench.produce(1)
    bench.now += LAG + 1
    bench.partition(1).tick(bench.now)
    assert bench.alter(1) == [ErrorCode.NONE]
    return 1


@pytest.mark.parametrize("leave_alone", [fence_follower, fence_leader, let_follower_lag])
def test_a_replica_that_is_left_alone_syncs_before_it_commits_more(leave_alone):
    bench = cluster_with((1, 2))
    bench.produce(1)
    bench.fetch(2, 1, times=3)
    bench.produce(1)  # the new ISR alone must not commit this record
    bench.fetch(2, 1)
    survivor = leave_alone(bench)
    bench.apply_metadata()
    replica = bench.partition(survivor)
    assert bench.state().isr == (survivor,)
    assert replica.high_watermark <= 1
    bench.sync(survivor)
    assert replica.high_watermark == replica.log.recovery_point == replica.log.end_offset


def test_a_follower_counts_only_once_the_controller_has_accepted_it():
    bench = with_absent_follower()
    bench.fetch(2, 1)
    waiter = bench.awaiting(1, bench.produce(1))
    bench.fetch(2, 1, times=2)
    assert waiter.outcomes == []
    assert bench.alter(1) == [ErrorCode.NONE]
    assert waiter.outcomes == [ErrorCode.NONE]
    assert bench.partition(1).log.recovery_point == 0


def test_records_from_before_a_kill_are_committed_after_their_sync():
    bench = cluster_with((1,))
    bench.produce(1)
    bench.restart(1)
    assert bench.partition(1).high_watermark == 0
    bench.sync(1)
    assert bench.partition(1).high_watermark == 1


@pytest.mark.parametrize("seed", range(12))
def test_a_failed_sync_leaves_no_hole_before_later_records(seed):
    """The kernel marks the pages of a failed sync clean, so no later sync would write them."""
    bench = cluster_with((1,))
    storage = bench.brokers[1].host.storage
    storage._rng.seed(seed)
    bench.produce(1)
    storage.fail_syncs()
    with pytest.raises(StorageError):
        bench.sync(1)
    bench.restart(1)
    bench.produce(1)
    bench.sync(1)
    bench.restart(1, power_lost=True)
    assert [offset for offset, _ in bench.log_of(1)] == [0, 1]


def test_a_request_times_out_while_the_sync_hangs():
    bench = cluster_with((1,))
    waiter = bench.awaiting(1, bench.produce(1), timeout=5.0)
    for _ in range(6):
        bench.now += 1
        bench.brokers[1].replicas.tick(bench.now)
    assert waiter.outcomes == [ErrorCode.REQUEST_TIMED_OUT]


def reassign(bench, target):
    """Ask for these replicas; None cancels."""
    reply = bench.controller.ask(AlterPartitionReassignments((Reassignment("t", 0, target),)), bench.now)
    assert reply.partitions[0].error_code is ErrorCode.NONE
    bench.apply_metadata()


def with_unsynced_commit(min_isr=1, brokers=SYNCS):
    """Three brokers have committed a record, and none has synced it."""
    bench = Bench(3, brokers=brokers)
    bench.create((1, 2, 3), min_insync_replicas=min_isr)
    bench.produce(1)
    bench.fetch(2, 1, times=2)
    bench.fetch(3, 1, times=2)
    assert bench.partition(1).high_watermark == 1
    return bench


def assert_others_stay_until_sync(bench, survivor):
    for _ in range(3):  # the followers lag meanwhile, which must not end the reassignment either
        bench.alter(survivor)
        bench.apply_metadata()
        assert len(bench.state().replicas) > 1
        bench.now += LAG + 1
        bench.brokers[survivor].replicas.tick(bench.now)
    bench.sync(survivor)
    assert bench.alter(survivor) == [ErrorCode.NONE]
    assert bench.state().replicas == (survivor,)
    assert not bench.state().removing
    bench.restart(survivor, power_lost=True)
    assert [offset for offset, _ in bench.log_of(survivor)] == [0]


@pytest.mark.parametrize("min_isr", [1, 2])
@pytest.mark.parametrize("survivor", [1, 2])
def test_the_last_replica_syncs_before_the_others_are_removed(survivor, min_isr):
    bench = with_unsynced_commit(min_isr)
    reassign(bench, (survivor,))
    assert_others_stay_until_sync(bench, survivor)


@pytest.mark.parametrize("min_isr", [1, 2])
def test_replicas_that_have_just_stopped_stay_until_the_sync(min_isr):
    bench = with_unsynced_commit(min_isr)
    bench.fence(2, 3)
    reassign(bench, (1,))
    assert_others_stay_until_sync(bench, 1)


def test_a_last_replica_that_lags_leads_once_it_is_in_sync():
    bench = with_unsynced_commit()
    bench.fence(2)
    bench.unfence(2)
    reassign(bench, (2,))
    assert bench.state().leader == 1
    bench.now += 1
    bench.partition(1).tick(bench.now)
    bench.fetch(2, 1, times=2)
    assert bench.alter(1) == [ErrorCode.NEW_LEADER_ELECTED]
    bench.apply_metadata()
    assert_others_stay_until_sync(bench, 2)


def half_grown(min_isr=1):
    """The first replica and one of two new replicas have committed a record, and none has synced it."""
    bench = Bench(3, brokers=SYNCS)
    bench.create((1,), min_insync_replicas=min_isr)
    reassign(bench, (1, 2, 3))
    bench.fetch(2, 1, times=2)
    assert bench.alter(1) == [ErrorCode.NONE]
    bench.apply_metadata()
    bench.produce(1)
    bench.fetch(2, 1, times=2)
    assert bench.partition(1).high_watermark == 1
    return bench


@pytest.mark.parametrize(("target", "survivor"), [(None, 1), ((2,), 2)])
def test_a_growth_that_is_given_up_waits_for_the_sync_too(target, survivor):
    bench = half_grown()
    reassign(bench, target)
    assert_others_stay_until_sync(bench, survivor)


@pytest.mark.parametrize("min_isr", [1, 2])
def test_a_cancellation_keeps_a_new_replica_that_has_just_stopped(min_isr):
    bench = half_grown(min_isr)
    bench.fence(2)
    reassign(bench, None)
    assert_others_stay_until_sync(bench, 1)


def test_a_cancellation_keeps_a_new_replica_while_the_first_one_is_down():
    bench = half_grown(min_isr=2)
    bench.fence(1)
    reassign(bench, None)
    state = bench.state()
    assert (state.replicas, state.removing, state.leader) == ((1, 2), (2,), 2)


def test_a_cancellation_drops_replicas_that_were_never_in_sync_at_once():
    bench = Bench(2, brokers=SYNCS)
    bench.create((1,), min_insync_replicas=1)
    reassign(bench, (1, 2))
    reassign(bench, None)
    assert bench.state().replicas == (1,)


def test_the_last_replica_commits_only_synced_records_while_its_proposal_travels():
    bench = with_unsynced_commit()
    reassign(bench, (1,))
    bench.sync(1)
    assert bench.proposals(1)  # the request is lost
    waiter = bench.awaiting(1, bench.produce(1))
    bench.fetch(2, 1, times=2)
    bench.fetch(3, 1, times=2)
    assert waiter.outcomes == []
    bench.now += 1
    bench.brokers[1].replicas.tick(bench.now)
    assert bench.alter(1) == [ErrorCode.NONE]
    assert bench.state().replicas == (1,)


def test_an_idle_last_replica_repeats_a_refused_proposal():
    bench = cluster_with((1, 2))
    bench.fetch(2, 1, times=2)
    reassign(bench, (1,))
    ((replica, change),) = bench.proposals(1)
    replica.isr_change_refused(change, ErrorCode.INELIGIBLE_REPLICA, bench.now)
    for _ in range(10):
        bench.now += 0.1
        bench.brokers[1].replicas.tick(bench.now)
    assert bench.alter(1) == [ErrorCode.NONE]
    assert bench.state().replicas == (1,)


def test_a_cancellation_overtakes_the_last_replicas_proposal():
    bench = with_unsynced_commit()
    reassign(bench, (1,))
    bench.sync(1)
    ((_, change),) = bench.proposals(1)
    reassign(bench, None)
    assert bench.decide(1, change).error_code is ErrorCode.INVALID_UPDATE_VERSION
    assert bench.state().isr == (1, 2, 3)
    assert not bench.partition(1).awaits_syncs


def test_the_last_replica_needs_no_sync_if_single_copies_need_none():
    bench = with_unsynced_commit(brokers={"log.flush.single.copy.enable": "false"})
    reassign(bench, (2,))
    bench.alter(2)
    assert bench.state().replicas == (2,)
