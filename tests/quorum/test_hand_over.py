"""A leader that hands over stops writing, and waits for its successor, but never for long."""

from collections.abc import Callable

import pytest

from metadata.log import ProposalOutcome
from tests.quorum.conftest import Cluster, MakeCluster, RecordingNode

SLOW = {"election_timeout_min": 2.4, "election_timeout_max": 4.8, "check_quorum_timeout": 2.0}
AT_ONCE = 0.5
"""Virtual seconds, far below the election timeout."""


def settled(make_cluster: MakeCluster, seed: int, size: int = 3) -> tuple[Cluster, RecordingNode]:
    cluster = make_cluster(size, seed, **SLOW)
    cluster.commit([b"a"])
    cluster.run(0.5)
    return cluster, cluster.leader()


def keep_writing(cluster: Cluster, leader: RecordingNode, holds: Callable[[], bool]) -> float:
    """Propose each millisecond until the condition holds. Returns the virtual seconds that this took."""
    began = cluster.queue.time()
    while not holds():
        assert cluster.queue.time() < began + 10
        cluster.propose(leader, [b"x"])
        due = cluster.queue.time() + 0.001
        cluster.queue.call_at(due, lambda: None)
        cluster.until(lambda due=due: cluster.queue.time() >= due)
    return cluster.queue.time() - began


def resign(leader: RecordingNode, successor: int | None = None) -> list[int | None]:
    """The list gets the leader that the resigning node knows at the end of its hand-over."""
    ended: list[int | None] = []
    assert leader.log.resign(successor, lambda: ended.append(leader.log.status().leader_id))
    return ended


@pytest.mark.parametrize("size", [2, 3, 5])
@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize("seed", range(5))
def test_a_busy_leader_hands_over_in_one_term(
    make_cluster: MakeCluster, seed: int, is_named: bool, size: int
) -> None:
    cluster, leader = settled(make_cluster, seed, size)
    term = leader.log.term
    last = leader.log.log.last_index
    keep_writing(cluster, leader, lambda: leader.log.log.last_index > last + 20)
    named = cluster.others(leader)[0].node_id if is_named else None
    ended = resign(leader, named)
    assert keep_writing(cluster, leader, lambda: bool(ended)) < AT_ONCE
    successor = cluster.leader()
    assert successor is not leader
    assert named in (None, successor.node_id)
    assert (ended, successor.log.term) == ([successor.node_id], term + 1)


@pytest.mark.parametrize("hanging", [0, 1])
def test_a_voter_that_hangs_is_not_chosen(make_cluster: MakeCluster, hanging: int) -> None:
    cluster, leader = settled(make_cluster, 1)
    followers = cluster.others(leader)
    followers.pop(hanging).pause()
    ended = resign(leader)
    assert cluster.until(lambda: bool(ended)) < AT_ONCE
    assert ended == [followers[0].node_id]


def test_a_leader_writes_again_if_nobody_has_taken_over_in_time(make_cluster: MakeCluster) -> None:
    cluster, leader = settled(make_cluster, 1)
    successor = cluster.others(leader)[0]
    successor.pause()
    ended = resign(leader, successor.node_id)
    outcomes = cluster.propose(leader, [b"b"])
    assert cluster.until(lambda: bool(ended)) == pytest.approx(SLOW["election_timeout_max"], abs=0.01)
    cluster.until(lambda: bool(outcomes))
    assert (ended, outcomes) == ([leader.node_id], [ProposalOutcome.COMMITTED])


@pytest.mark.parametrize("events", range(0, 24, 2))
def test_a_successor_that_dies_costs_no_election_timeout(make_cluster: MakeCluster, events: int) -> None:
    cluster, leader = settled(make_cluster, events)
    successor = cluster.others(leader)[0]
    ended = resign(leader, successor.node_id)
    for _ in range(events):
        cluster.queue.step(cluster.queue.time() + 1)
    successor.crash(power_lost=False)
    assert cluster.until(lambda: bool(ended)) < AT_ONCE
    began = cluster.queue.time()
    cluster.commit([b"b"])
    assert cluster.queue.time() - began < AT_ONCE


def test_a_leader_does_not_wait_for_voters_that_are_gone(make_cluster: MakeCluster) -> None:
    cluster, leader = settled(make_cluster, 1)
    ended = resign(leader)
    for follower in cluster.others(leader):
        follower.crash(power_lost=False)
    assert cluster.until(lambda: bool(ended)) < AT_ONCE
    assert not leader.log.resign()


def test_a_stop_ends_the_wait_for_a_hand_over(make_cluster: MakeCluster) -> None:
    _, leader = settled(make_cluster, seed=1)
    ended = resign(leader)
    leader.log.stop()
    assert len(ended) == 1
