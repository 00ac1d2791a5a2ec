"""A static voter with an empty disk undoes no promise of its earlier disk, and gets its vote back."""

import pytest

from metadata.log import ProposalOutcome

SEEDS = range(4)


def restart_empty(node):
    node.crash(power_lost=True)
    node.replace_disk(keeps_voters=True)
    node.start()


def has_leader(nodes):
    return any(node.is_up and node.log.leading_term is not None for node in nodes)


def with_lagging_voter(cluster):
    """The leader and its first follower have committed the record b. The other follower is down."""
    cluster.commit([b"a"])
    cluster.run(1.0)
    leader = cluster.leader()
    follower, lagging = cluster.others(leader)
    lagging.crash(power_lost=False)
    cluster.commit([b"b"])
    return leader, follower, lagging


@pytest.mark.parametrize("seed", SEEDS)
def test_a_newcomer_and_a_lagging_voter_wait_for_the_third(make_cluster, seed):
    cluster = make_cluster(3, seed)
    leader, follower, lagging = with_lagging_voter(cluster)
    leader.crash(power_lost=False)
    restart_empty(follower)
    lagging.start()
    cluster.run(3.0)
    assert not has_leader(cluster.nodes)
    assert follower.log.newcomer.awaited == [leader.node_id]
    leader.start()
    cluster.commit([b"c"])
    cluster.until(lambda: all(node.records == [b"a", b"b", b"c"] for node in cluster.nodes))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_restart_does_not_end_the_wait(make_cluster, seed):
    cluster = make_cluster(3, seed, max_append_bytes=1)
    leader, follower, lagging = with_lagging_voter(cluster)
    restart_empty(follower)
    cluster.until(lambda: follower.log.log.last_index > 1)
    leader.crash(power_lost=False)
    cluster.run(1.0)
    follower.crash(power_lost=True)
    follower.start()
    lagging.start()
    cluster.run(3.0)
    assert not has_leader(cluster.nodes)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_deposed_leader_commits_nothing_with_a_newcomer(make_cluster, seed):
    cluster = make_cluster(3, seed)
    cluster.commit([b"a"])
    cluster.run(1.0)
    deposed = cluster.leader()
    deposed.pause()
    cluster.isolate(deposed.node_id)
    others = cluster.others(deposed)
    cluster.until(lambda: has_leader(others))
    successor, follower = sorted(others, key=lambda node: node.log.leading_term is None)
    cluster.run(0.2)
    successor.crash(power_lost=False)
    cluster.network.heal_all()
    restart_empty(follower)
    deposed.resume()
    outcomes = cluster.propose(deposed, [b"stale"])
    cluster.run(3.0)
    assert ProposalOutcome.COMMITTED not in outcomes
    assert not has_leader(cluster.nodes)


@pytest.mark.parametrize("snapshots", [2, 1000])
@pytest.mark.parametrize("count", [2, 3, 5])
def test_each_disk_can_be_replaced_in_turn(make_cluster, count, snapshots):
    cluster = make_cluster(count, snapshot_interval_records=snapshots)
    records = [b"a", b"b", b"c"]
    cluster.commit(records)
    cluster.run(1.0)
    for node in cluster.nodes:
        restart_empty(node)
        cluster.until(lambda node=node: node.records == records and not node.log.newcomer.is_waiting)
        cluster.run(0.1)
    cluster.commit([b"d"])


@pytest.mark.parametrize(("count", "present"), [(3, 2), (5, 3)])
def test_a_majority_begins_a_cluster_and_restarts_without_the_others(make_cluster, count, present):
    cluster = make_cluster(0)
    voters = tuple(range(1, count + 1))
    cluster.nodes = [cluster.new_node(node_id, voters) for node_id in voters[:present]]
    for record in (b"a", b"b"):
        for node in cluster.nodes:
            node.start()
        cluster.commit([record])
        for node in cluster.nodes:
            node.crash(power_lost=True)
