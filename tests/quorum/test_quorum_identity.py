"""A voter stays with its voters and its log, whatever its configuration and its peers say."""

import json

import pytest

from chaos.quorum.mistakes import forget_identity
from chaos.quorum.node import DIRECTORY
from chaos.quorum.simulation import run_history
from chaos.simulation.scenario import Scenario
from kraft.server.quorum.identity import STAMP, VotersChangedError
from kraft.server.quorum.storage.journal import QuorumIdentity, Vote
from kraft.server.quorum.storage.state_file import decode_state, encode_state
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, STATE_FILE
from kraft.server.quorum.storage.synced_mark import MARK_FILE
from logstore.disk.storage import StorageError
from tests.example_counts import stride

STATE = f"{DIRECTORY}/{LOG_DIRECTORY}/{STATE_FILE}"


def stop(*nodes):
    for node in nodes:
        node.crash(power_lost=False)


def used(make_cluster, count, **settings):
    """A stopped quorum that has committed three records."""
    cluster = make_cluster(count, **settings)
    for record in (b"a", b"b", b"c"):
        cluster.commit([record])
    cluster.run(1.0)
    stop(*cluster.nodes)
    return cluster


def begin_another_log(cluster, ids, voters):
    strangers = [cluster.new_node(each, voters) for each in ids]
    for stranger in strangers:
        stranger.start()
    cluster.until(lambda: any(each.log.leadership.leader_id == each.node_id for each in strangers))
    leader = next(each for each in strangers if each.log.leadership.leader_id == each.node_id)
    for number in range(8):
        cluster.propose(leader, [b"strange %d" % number])
        cluster.run(0.2)
    return strangers


@pytest.mark.parametrize(
    ("count", "voters"), [(1, (1, 2, 3)), (3, (1,)), (3, (1, 2)), (3, (1, 2, 4)), (3, (1, 2, 3, 4, 5))]
)
def test_other_voters_are_refused_before_any_message(make_cluster, count, voters):
    cluster = used(make_cluster, count)
    node = cluster.node(1)
    state = node.storage.read_text(STATE)
    with pytest.raises(VotersChangedError, match=f"belongs to the voters {'1' if count == 1 else '1,2,3'},"):
        node.start(voters)
    assert (node.is_up, node.storage.read_text(STATE)) == (False, state)
    for each in cluster.nodes:
        each.start(tuple(range(count, 0, -1)))
    assert cluster.leader().records == [b"a", b"b", b"c"]


def test_a_wrong_list_can_be_corrected_before_the_first_election(make_cluster):
    cluster = make_cluster(0)
    node = cluster.new_node(1, (1, 2, 4))
    node.start()
    cluster.run(2.0)
    stop(node)
    node.start((1, 2, 3))
    assert node.is_up


@pytest.mark.parametrize("snapshots", [2, 1000])
@pytest.mark.parametrize("release", ["this", "earlier"])
def test_an_empty_majority_does_not_overwrite_the_log(make_cluster, snapshots, release):
    cluster = used(make_cluster, 3, snapshot_interval_records=snapshots)
    node = cluster.node(1)
    if release == "earlier":
        forget_identity(node)
    strangers = begin_another_log(cluster, (2, 3), (1, 2, 3))
    node.start()
    said = node.refusals
    cluster.run(3.0)
    assert len(said) == 1, "one line, about the leader"
    assert "its metadata log has the id" in said[0][1]
    assert all("metadata log" in each.log.identity.refused[1] for each in strangers)
    stop(*strangers)
    for node_id in (2, 3):
        cluster.new_node(node_id, (1, 2, 3)).start()
        cluster.run(1.0)
    cluster.commit([b"d"])
    assert node.records == [b"a", b"b", b"c", b"d"]


@pytest.mark.parametrize("snapshots", [2, 1000])
def test_a_log_of_an_earlier_release_survives_more_voters_at_its_first_start(make_cluster, snapshots):
    cluster = used(make_cluster, 1, snapshot_interval_records=snapshots)
    node = cluster.node(1)
    forget_identity(node)
    strangers = begin_another_log(cluster, (2, 3), (1, 2, 3))
    node.start((1, 2, 3))
    cluster.run(3.0)
    stop(node, *strangers)
    node.start()
    assert cluster.leader().records == [b"a", b"b", b"c"]
    cluster.run(1.0)
    stop(node)
    with pytest.raises(VotersChangedError):
        node.start((1, 2, 3))


@pytest.mark.parametrize(
    ("voted_for", "evidence"), [(2, "voted for controller 2"), (None, "followed another")]
)
def test_the_vote_of_an_earlier_release_reveals_other_voters(make_cluster, voted_for, evidence):
    node = used(make_cluster, 3).node(1)
    vote, _ = decode_state(node.storage.read_text(STATE), STATE)
    node.storage.write_text_atomically(STATE, encode_state(Vote(vote.term, voted_for), None))
    with pytest.raises(VotersChangedError, match=evidence):
        node.start((1,))


def test_peers_with_other_voters_refuse_each_other_once(make_cluster):
    """A rolling restart with mixed files, on data of an earlier release."""
    cluster = used(make_cluster, 3)
    for node in cluster.nodes:
        forget_identity(node)
        node.start((1, 2, 3, 4) if node.node_id == 3 else None)
    newcomer = cluster.new_node(4, (1, 2, 3, 4))
    newcomer.start()
    said = cluster.node(1).refusals
    cluster.commit([b"d"])
    cluster.run(3.0)
    assert sorted(said) == [(peer, "its voters are 1,2,3,4, not 1,2,3") for peer in (3, 4)]
    assert (
        cluster.node(3).log.identity.refused[cluster.leader().node_id] == "its voters are 1,2,3, not 1,2,3,4"
    )
    assert cluster.node(3).records == newcomer.records == []
    stop(cluster.node(3))
    cluster.node(3).start()
    cluster.until(lambda: cluster.node(3).records == [b"a", b"b", b"c", b"d"])


def test_messages_of_an_earlier_release_have_no_stamp_and_count(make_cluster):
    cluster = used(make_cluster, 3)
    node = cluster.node(1)
    node.start()
    for stamp in ({STAMP: 5}, {STAMP: [[1, 2, 3], 5, True]}):
        node.log.receive(2, {"type": "stale_term", "term": 70} | stamp)
    node.log.receive(2, {"type": "stale_term", "term": 50})
    assert node.log.term == 50


def test_no_flipped_bit_changes_the_state_unnoticed():
    state = Vote(12, 102), QuorumIdentity((101, 102, 103), "c386bbc4-cd61-4e30-98f1-6adf91b7584a")
    text = encode_state(*state).encode()
    noticed = 0
    for bit in range(8 * len(text)):
        damaged = bytearray(text)
        damaged[bit // 8] ^= 1 << bit % 8
        try:
            assert decode_state(damaged.decode(errors="replace"), STATE) == state
        except StorageError:
            noticed += 1
    assert noticed > 7 * len(text)


def test_an_earlier_release_finds_its_fields_unchanged():
    earlier = json.loads(encode_state(Vote(2, 3), None))
    assert earlier.items() < json.loads(encode_state(Vote(2, 3), QuorumIdentity((1,), "x"))).items()


@pytest.mark.parametrize("seed", range(0, 12, stride()))
def test_histories_with_a_mistake_keep_every_invariant(seed):
    assert run_history(seed, Scenario(rates={"mistake": True, "length": 0.5})).problem is None


def test_the_only_voter_starts_without_its_damaged_state_file(make_cluster):
    cluster = used(make_cluster, 1)
    node = cluster.node(1)
    node.storage.write_text_atomically(STATE, node.storage.read_text(STATE).replace("voters", "voterr"))
    with pytest.raises(StorageError, match=STATE_FILE):
        node.start()
    node.storage.remove(STATE)
    node.start()
    cluster.commit([b"d"])
    assert node.records == [b"a", b"b", b"c", b"d"]


def test_one_of_several_fixed_voters_does_not_start_without_its_state_file(make_cluster):
    node = used(make_cluster, 3).node(1)
    node.storage.remove(STATE)
    with pytest.raises(StorageError, match=f"{STATE_FILE}: the file is missing"):
        node.start()


@pytest.mark.parametrize(("count", "advice"), [(1, "kraft-node recover"), (3, "Replace this controller's")])
@pytest.mark.parametrize("how", ["flipped", "cut", "removed"])
def test_a_fixed_voter_does_not_start_without_a_synced_entry(make_cluster, count, advice, how):
    cluster = used(make_cluster, count)
    journal = f"{DIRECTORY}/{LOG_DIRECTORY}"
    node = cluster.node(1)
    node.storage.open(f"{journal}/{MARK_FILE}", create=True).close()  # as from cluster.version 7 on
    for _ in range(2):
        node.start()
        stop(node)
    (path,) = (each for each in node.storage.contents(journal) if each.endswith(".log"))
    size = node.storage.open(path).size()
    if how == "flipped":
        node.storage.flip_bit(path, 8 * (size // 2))
    else:
        node.storage.remove(path) if how == "removed" else node.storage.open(path).truncate(size // 2)
    before = node.storage.contents(journal)
    with pytest.raises(StorageError, match=advice):
        node.start()
    assert node.storage.contents(journal) == before
