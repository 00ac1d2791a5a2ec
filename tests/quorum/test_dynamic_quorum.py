"""Voters that change, move, and return with empty or damaged disks."""

from functools import partial
from uuid import UUID

import cbor2
import pytest

from chaos.quorum.node import DIRECTORY
from chaos.simulation.disk import PowerLossError
from kafkawire.errors import ErrorCode
from kraft.server.quorum import change_rules
from kraft.server.quorum.identity import SENDER, STAMP, RevertedError
from kraft.server.quorum.recovery import RecoveryError, plan_recovery, recover
from kraft.server.quorum.storage.repair import ASIDE, KEPT_ASIDE
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, MEMBER_FILE, STATE_FILE, QuorumStore
from kraft.server.quorum.storage.synced_mark import MARK_FILE
from kraft.server.quorum.voter_set import Voter, VoterSet, decode_voters, encode_voters
from logstore.disk.storage import StorageError

JOURNAL = f"{DIRECTORY}/{LOG_DIRECTORY}"
RECORDS = [b"%d" % number for number in range(7)]
RETRIED = (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_LEADER_OR_FOLLOWER)


def ask(node, change, *arguments):
    """Request a change; the list gets the outcome."""
    outcomes = []
    node.do(partial(getattr(node.log, change), *arguments, outcomes.append))
    return outcomes


def change(cluster, name, member=None):
    """Repeat a change at the leader until it is committed or finally refused. Returns the refusal."""
    arguments = () if member is None else (member.node_id, member.directory_id)
    for _ in range(100):
        outcomes = ask(cluster.leader(), name, *arguments)
        cluster.until(partial(bool, outcomes))
        if outcomes[0] is None or outcomes[0].code not in RETRIED:
            return outcomes[0]
        cluster.run(0.1)
    raise AssertionError(outcomes[0].message)


def learner(cluster, node_id):
    node = cluster.new_node(node_id, ())
    cluster.nodes.append(node)
    node.start()
    show_the_way(cluster, node)
    return node


def show_the_way(cluster, node):
    node.log.suggest({each.node_id: node.context.address_of(each.node_id) for each in cluster.nodes})


@pytest.fixture
def dynamic(make_cluster):
    def make(count, **settings):
        cluster = make_cluster(count, **settings)
        assert change(cluster, "make_dynamic") is None
        for record in RECORDS:
            cluster.commit([record])
        cluster.run(1.5)
        return cluster

    return make


def stop(*nodes):
    for node in nodes:
        node.crash(power_lost=False)


def flip(node, ending, position):
    """Flip a bit in the newest file with this ending, at a fraction of its size."""
    path = f"{JOURNAL}/{max(name for name in node.storage.list(JOURNAL) if name.endswith(ending))}"
    node.storage.flip_bit(path, int(8 * node.storage.open(path).size() * position))


def copies_aside(node):
    return [name for name in node.storage.list(DIRECTORY) if name.startswith(ASIDE)]


# Changes.


def test_a_fixed_quorum_keeps_its_messages_and_files(make_cluster):
    cluster = make_cluster(3, snapshot_interval_records=2)
    sent = []
    cluster.network.on_send = lambda _sender, _receiver, payload: sent.append(cbor2.loads(payload))
    for record in RECORDS:
        cluster.commit([record])
    assert {(SENDER in each, each["type"] == "hello", *each[STAMP][0]) for each in sent} == {
        (False, False, 1, 2, 3)
    }
    files = cluster.leader().storage.contents()
    assert not [path for path in files if path.endswith((MEMBER_FILE, MARK_FILE))]
    assert b"seat" not in files[f"{JOURNAL}/{STATE_FILE}"]
    assert {data[:6] for path, data in files.items() if path.endswith(".checkpoint")} == {b"KSNP\0\1"}
    assert change(cluster, "remove_voter", Voter(2)).code is ErrorCode.UNSUPPORTED_VERSION


def test_a_fixed_quorum_becomes_dynamic_only_with_all_voters_and_without_an_election(make_cluster):
    cluster = make_cluster(3)
    leader = cluster.leader()
    absent = cluster.others(leader)[0]
    term = leader.log.term
    stop(absent)
    ask(leader, "make_dynamic")
    cluster.run(1.0)
    assert ask(leader, "make_dynamic")[0].message.endswith(f"waits for {absent.node_id}.")
    absent.start()
    assert change(cluster, "make_dynamic") is None
    cluster.run(0.5)
    expected = VoterSet.dynamic(node.log.own for node in cluster.nodes)
    assert [node.log.committed_voters for node in cluster.nodes] == [expected] * 3
    assert leader.log.leading_term == term


@pytest.mark.parametrize("snapshots", [2, 1000])
def test_one_voter_grows_to_three_and_is_then_replaced(dynamic, snapshots):
    cluster = dynamic(1, snapshot_interval_records=snapshots)
    founder = cluster.node(1)
    for node_id in (2, 3):
        assert change(cluster, "add_voter", learner(cluster, node_id).log.own) is None
    assert change(cluster, "remove_voter", founder.log.own) is None
    cluster.commit([b"x"])
    cluster.until(lambda: founder.records == [*RECORDS, b"x"])
    assert not founder.log.is_voter
    stop(*cluster.nodes)
    for node in cluster.others(founder):
        node.start()
    assert (cluster.leader().log.voters.ids, cluster.leader().records) == ((2, 3), [*RECORDS, b"x"])


def test_learners_neither_stand_nor_count(dynamic):
    cluster = dynamic(2)
    leader = cluster.leader()
    learners = [learner(cluster, node_id) for node_id in (3, 4)]
    cluster.until(lambda: all(node.records == RECORDS for node in learners))
    term = leader.log.term
    stop(cluster.others(leader)[0])
    cluster.propose(leader, [b"x"])
    cluster.run(3.0)
    for node in (leader, *learners):
        assert (node.records, node.log.term, node.log.leading_term) == (RECORDS, term, None)


def test_learners_are_limited_and_forgotten(dynamic):
    cluster = dynamic(1, max_learners=1, learner_timeout=2.0)
    first = learner(cluster, 2)
    cluster.until(lambda: first.records == RECORDS)
    second = learner(cluster, 3)
    cluster.run(3.0)
    assert second.records == []
    stop(first)
    cluster.until(lambda: second.records == RECORDS)
    assert list(cluster.leader().log.addresses) == [3]


def test_a_second_change_waits_for_the_first(dynamic):
    cluster = dynamic(5)
    leader = cluster.leader()
    first, second = (
        ask(leader, "remove_voter", node.node_id, node.log.own.directory_id)
        for node in cluster.others(leader)[:2]
    )
    assert (first, second[0].code, leader.log.is_changing) == ([], ErrorCode.REQUEST_TIMED_OUT, True)
    cluster.run(0.5)
    assert (first, len(leader.log.committed_voters.ids)) == ([None], 4)


def test_a_truncation_undoes_a_change(dynamic):
    cluster = dynamic(3)
    old = cluster.leader()
    before = old.log.voters
    removed = cluster.others(old)[0].log.own
    cluster.isolate(old.node_id)
    outcomes = ask(old, "remove_voter", removed.node_id, removed.directory_id)
    assert old.log.voters == before.without(removed.node_id)
    cluster.run(4.0)
    cluster.network.heal_all()
    cluster.until(lambda: old.log.voters == before)
    assert [each.code for each in outcomes] == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


def test_impossible_changes_are_refused_and_change_nothing(dynamic, monkeypatch):
    cluster = dynamic(3)
    leader = cluster.leader()
    alive, dead = cluster.others(leader)
    before = leader.log.voters
    last = leader.log.log.last_index
    stop(dead)
    cluster.run(0.1)
    refusal = change(cluster, "remove_voter", alive.log.own)
    assert refusal.code is ErrorCode.INVALID_REQUEST
    assert f"no live majority: 1 of 2 voters. Start or remove {dead.node_id} first." in refusal.message
    assert change(cluster, "add_voter", alive.log.own).code is ErrorCode.DUPLICATE_VOTER
    assert change(cluster, "remove_voter", Voter(alive.node_id)).code is ErrorCode.VOTER_NOT_FOUND
    assert "has not caught up" in ask(leader, "add_voter", 9, UUID(int=9))[0].message
    assert ask(alive, "add_voter", 9, UUID(int=9))[0].code is ErrorCode.NOT_LEADER_OR_FOLLOWER
    monkeypatch.setattr(change_rules, "MAX_VOTERS", 3)
    assert "at most 3 voters" in change(cluster, "add_voter", Voter(9)).message
    assert (leader.log.voters, leader.log.log.last_index) == (before, last)


def test_a_voter_that_has_reconnected_is_not_live_before_it_replies(dynamic):
    cluster = dynamic(3)
    leader = cluster.leader()
    healthy, emptied = cluster.others(leader)

    def is_linked():
        return next(each.is_linked for each in leader.log.status().voters if each.node_id == emptied.node_id)

    stop(emptied)
    cluster.until(lambda: not is_linked())
    emptied.replace_disk()
    emptied.start()
    emptied.pause()
    cluster.until(is_linked)
    outcomes = ask(leader, "remove_voter", healthy.node_id, healthy.log.own.directory_id)
    assert len(leader.log.voters.ids) == 3
    assert "no live majority" in outcomes[0].message


def test_the_last_voter_stays(dynamic):
    cluster = dynamic(1)
    assert "last voter" in change(cluster, "remove_voter", cluster.node(1).log.own).message


def test_a_new_address_is_stored_once_the_voter_answers_there(dynamic):
    cluster = dynamic(3)
    leader = cluster.leader()
    moved = cluster.others(leader)[0]
    before = leader.log.voters
    moved.do(partial(moved.log.advertise, "unreachable", 1))
    cluster.run(3.0)
    assert leader.log.voters == before
    stop(moved)
    moved.context.moves[moved.node_id] = 1
    moved.start()
    cluster.until(lambda: leader.log.committed_voters == before.with_voter(moved.log.own) != before)


@pytest.mark.parametrize("data", [b"", b"{}", b'{"voters": [{"node_id": 1}]}', b"[1]"])
def test_only_a_whole_set_of_voters_is_read(data):
    voters = VoterSet.dynamic([Voter(2, UUID(int=2), "b", 2), Voter(1, UUID(int=1), "a", 1)], [Voter(3)])
    assert decode_voters(encode_voters(voters)) == voters
    with pytest.raises(ValueError, match="voters"):
        decode_voters(data)


# Lost and damaged disks.


def test_an_empty_disk_does_not_elect_a_voter_that_is_behind(dynamic):
    cluster = dynamic(3)
    leader = cluster.leader()
    behind, emptied = cluster.others(leader)
    stop(behind)
    cluster.commit([b"x"])
    stop(leader, emptied)
    emptied.replace_disk(keeps_voters=True)
    behind.start()
    emptied.start()
    cluster.run(3.0)
    assert (behind.log.leading_term, emptied.log.leading_term) == (None, None)
    leader.start()
    cluster.until(lambda: emptied.records == [*RECORDS, b"x"])
    assert not emptied.log.is_voter


def shorten(node, ending, size=None):
    """Remove the journal's files with this ending, or shorten them to `size` bytes."""
    for path in node.storage.contents(JOURNAL):
        if path.endswith(ending):
            node.storage.remove(path) if size is None else node.storage.open(path).truncate(size)


@pytest.mark.parametrize("size", [None, 20])
def test_a_leader_replaces_the_snapshot_that_it_cannot_send(make_cluster, size):
    cluster = make_cluster(3, snapshot_interval_records=2)
    cluster.commit([b"first"])
    leader = cluster.leader()
    behind = next(each for each in cluster.nodes if each is not leader)
    behind.crash(power_lost=False)
    for number in range(8):
        cluster.commit([b"%d" % number])
    cluster.run(1.0)
    shorten(leader, ".checkpoint", size)
    behind.start()
    cluster.until(lambda: behind.next_offset == leader.next_offset)


DAMAGES = {
    "no segment": lambda node: shorten(node, (".log", ".checkpoint")),
    "empty segment": lambda node: shorten(node, (".log", ".checkpoint"), 0),
    "journal": lambda node: flip(node, ".log", 0.9),
    "vote": lambda node: flip(node, STATE_FILE, 0.08),
    "no vote": lambda node: node.storage.remove(f"{JOURNAL}/{STATE_FILE}"),
    "no journal": lambda node: node.storage.remove_directory(JOURNAL),
}


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("snapshots", [4, 1000])
def test_a_damaged_voter_returns_as_a_stranger(dynamic, damage, snapshots):
    cluster = dynamic(3, snapshot_interval_records=snapshots)
    node = cluster.others(cluster.leader())[0]
    old = node.log.own
    stop(node)
    DAMAGES[damage](node)
    damaged = node.storage.contents(JOURNAL)
    node.start()
    assert node.repair.has_new_identity
    assert node.log.own.directory_id != old.directory_id
    if damaged:
        assert list(node.storage.contents(node.repair.aside).values()) == list(damaged.values())
    assert change(cluster, "remove_voter", old) is None
    assert change(cluster, "add_voter", node.log.own) is None
    stop(node)
    node.start()
    cluster.until(lambda: node.records == RECORDS)
    assert (node.repair, node.log.is_voter) == (None, True)


def test_no_flipped_bit_of_the_journal_changes_an_entry_unnoticed(dynamic):
    cluster = dynamic(2)
    node = cluster.node(1)
    entries = node.log.log[:]
    files = node.storage.contents()
    stop(*cluster.nodes)
    (path,) = (each for each in files if each.endswith(".log"))
    for bit in range(0, 8 * len(files[path]), 29):
        node.storage.put_back(files)
        node.storage.flip_bit(path, bit)
        node.start()
        found = node.log.log[:]
        assert found == (entries if node.repair is None else entries[: len(found)]), bit
        stop(node)


@pytest.mark.parametrize("ending", [".checkpoint", STATE_FILE])
def test_the_only_voter_continues_if_it_has_lost_no_entry(dynamic, ending):
    cluster = dynamic(1, snapshot_interval_records=4)
    node = cluster.node(1)
    stop(node)
    flip(node, ending, 0.08)
    node.start()
    assert not node.repair.has_new_identity
    assert cluster.leader().records == RECORDS


def test_the_only_voter_keeps_its_damaged_journal_until_a_recovery(dynamic):
    cluster = dynamic(1)
    node = cluster.node(1)
    own = node.log.own
    stop(node)
    flip(node, ".log", 0.99)
    files = node.storage.contents()
    with pytest.raises(StorageError, match="is the only voter"):
        node.start()
    plan = plan_recovery(node.storage, DIRECTORY, own, {})
    assert (node.storage.contents(), plan.next_offset) == (files, len(RECORDS) - 1)
    recover(node.storage, DIRECTORY, plan, 1)
    node.start()
    assert cluster.leader().records == RECORDS[:-1]


def test_a_repair_survives_a_power_loss_at_every_step(dynamic):
    cluster = dynamic(3, snapshot_interval_records=4)
    node = cluster.node(1)
    old = node.log.own
    stop(*cluster.nodes)
    flip(node, ".log", 0.9)
    files = node.storage.contents()
    for operations in range(1000):
        node.storage.put_back(files)
        node.storage.lose_power_after(operations)
        try:
            node.start()
            break
        except PowerLossError:
            node.storage.crash()
        node.start()
        assert node.log.own.directory_id != old.directory_id
        assert copies_aside(node)
        stop(node)
    assert 10 < operations < 999


def test_the_first_and_the_latest_damaged_copies_are_kept(dynamic):
    node = dynamic(3).node(1)
    for _ in range(KEPT_ASIDE + 2):
        stop(node)
        DAMAGES["no vote"](node)
        node.start()
    assert copies_aside(node) == [f"{ASIDE}{number}" for number in (1, 4, 5)]


# Recovery.


@pytest.mark.parametrize("is_dynamic", [True, False])
def test_former_voters_stop_when_they_meet_the_recovered_quorum(make_cluster, is_dynamic):
    cluster = make_cluster(3)
    if is_dynamic:
        change(cluster, "make_dynamic")
    cluster.commit([b"kept"])
    cluster.run(0.5)
    survivor = cluster.node(1)
    former = cluster.nodes[1:]
    own = survivor.log.own
    addresses = dict(survivor.log.addresses)
    stop(survivor)
    cluster.commit([b"lost"])
    stop(*former)
    recover(survivor.storage, DIRECTORY, plan_recovery(survivor.storage, DIRECTORY, own, addresses), 1)
    for node in former:
        node.start()
    cluster.commit([b"of a second quorum"])
    survivor.start()
    cluster.until(lambda: all(node.is_superseded for node in former))
    cluster.commit([b"new"])
    for node in former:
        node.start()
        assert b"of a second quorum" in b"".join(node.storage.contents(node.repair.aside).values())
        assert node.log._store.identity.origin == survivor.origin, "it must not join another cluster"
        assert change(cluster, "add_voter", node.log.own) is None
    assert [node.records for node in cluster.nodes] == [[b"kept", b"new"]] * 3
    assert survivor.log.voters.former == ()


def test_the_later_of_two_recoveries_prevails(dynamic):
    cluster = dynamic(3)
    members = [node.log.own for node in cluster.nodes]
    stop(*cluster.nodes)
    for now_ms, (node, own) in enumerate(zip(cluster.nodes[:2], members, strict=False), 1):
        recover(node.storage, DIRECTORY, plan_recovery(node.storage, DIRECTORY, own, {}), now_ms)
        node.start()
    cluster.until(lambda: cluster.node(1).is_superseded)
    assert cluster.leader() is cluster.node(2)


def test_a_recovery_needs_a_log_and_a_lost_voter(dynamic):
    node = dynamic(1).node(1)
    own = node.log.own
    stop(node)
    with pytest.raises(RecoveryError, match="already the only voter"):
        plan_recovery(node.storage, DIRECTORY, own, {})
    node.replace_disk()
    with pytest.raises(RecoveryError, match="no intact metadata"):
        plan_recovery(node.storage, DIRECTORY, own, {})


# Machines that go back to an earlier image.


def revert(node, image):
    stop(node)
    node.storage.put_back(image)
    node.context.invariants.forget_starts()


def run_alone(cluster, node, *records):
    """Start a reverted only voter without a network, and let it commit records."""
    cluster.isolate(node.node_id)
    node.start()
    cluster.until(lambda: node.log.leadership.leader_id == node.node_id)
    for record in records:
        cluster.until(partial(bool, cluster.propose(node, [record])))


def reconnect(cluster, node):
    for other in cluster.others(node):
        cluster.network.heal(node.node_id, other.node_id)
        cluster.network.heal(other.node_id, node.node_id)


@pytest.mark.parametrize("own_records", [0, 1, 30])
@pytest.mark.parametrize("starts", [1, 5])
@pytest.mark.parametrize("others_restart", [False, True])
def test_a_founder_from_before_the_others_joined_stops(dynamic, own_records, starts, others_restart):
    cluster = dynamic(1)
    founder = cluster.node(1)
    image = founder.storage.contents()
    for node_id in (2, 3):
        assert change(cluster, "add_voter", learner(cluster, node_id).log.own) is None
    cluster.commit([b"real"])
    for _ in range(starts):
        revert(founder, image)
        run_alone(cluster, founder, *[b"ghost"] * own_records)
        image = founder.storage.contents()
    if others_restart:
        for node in cluster.others(founder):
            stop(node)
            node.start()
    reconnect(cluster, founder)
    with pytest.raises(RevertedError, match="earlier image"):
        cluster.run(3.0)
    stop(founder)
    cluster.commit([b"later"])
    cluster.until(lambda: all(node.records == [*RECORDS, b"real", b"later"] for node in cluster.nodes[1:]))


def test_a_restarted_only_voter_awaits_calls_before_it_leads(dynamic):
    cluster = dynamic(1, lone_voter_delay=0.2)
    voter = cluster.node(1)
    stop(voter)
    voter.start()
    cluster.run(0.19)
    assert voter.log.leading_term is None
    cluster.run(0.05)
    assert voter.log.leading_term is not None


def fork(cluster):
    """Give the only voter and its learner different entries of one index and term. Returns the learner."""
    voter = cluster.node(1)
    follower = learner(cluster, 2)
    image = voter.storage.contents()
    stop(voter)
    voter.start()
    for record in (b"real", b"same"):
        cluster.commit([record])
    cluster.until(lambda: follower.records == voter.records)
    end = voter.log.log[-1]
    revert(voter, image)
    run_alone(cluster, voter, b"fake", b"same")
    assert voter.log.log[-1] == end
    return follower


def test_the_only_voter_stops_if_its_learner_has_committed_other_entries(dynamic):
    cluster = dynamic(1)
    reconnect(cluster, fork(cluster))
    with pytest.raises(RevertedError, match="controller 2 has the committed entry"):
        cluster.run(3.0)


@pytest.mark.parametrize("later", [[], [b"later"]])
def test_a_restored_learner_drops_its_other_entries_of_the_same_index_and_term(dynamic, later):
    cluster = dynamic(1)
    follower = fork(cluster)
    stop(follower)
    for record in later:
        cluster.commit([record])
    reconnect(cluster, follower)
    follower.start()
    cluster.until(lambda: follower.records == [*RECORDS, b"fake", b"same", *later])


def test_of_two_only_voters_the_reverted_voter_stops(dynamic):
    cluster = dynamic(1)
    founder = cluster.node(1)
    heir = learner(cluster, 2)
    image = founder.storage.contents()
    assert change(cluster, "add_voter", heir.log.own) is None
    assert change(cluster, "remove_voter", founder.log.own) is None
    revert(founder, image)
    run_alone(cluster, founder, *[b"ghost"] * 30)
    reconnect(cluster, founder)
    show_the_way(cluster, founder)
    with pytest.raises(RevertedError, match="controller 2 has"):
        cluster.run(3.0)
    stop(founder)
    cluster.commit([b"later"])
    assert heir.records == [*RECORDS, b"later"]


def test_a_reverted_voter_is_not_credited_with_the_entries_that_it_has_forgotten(dynamic):
    cluster = dynamic(3)
    leader = cluster.leader()
    node = cluster.others(leader)[0]
    image = node.storage.contents()
    end = node.log.log.last_index
    cluster.commit([b"x"])
    cluster.run(0.5)
    revert(node, image)
    node.start()
    cluster.until(lambda: dict(leader.log.counted_entries())[node.node_id] <= end)
    cluster.until(lambda: node.records == [*RECORDS, b"x"])
    assert node.log.is_voter


def test_a_stopped_node_refuses_a_change(dynamic):
    leader = dynamic(1).leader()
    leader.log.stop()
    (refusal,) = ask(leader, "make_dynamic")
    assert refusal.code is ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_voter_that_has_lost_its_identity_supersedes_nobody(dynamic):
    cluster = dynamic(3)
    node = cluster.others(cluster.leader())[0]
    stop(node)
    for path in (f"{JOURNAL}/{STATE_FILE}", f"{DIRECTORY}/{MEMBER_FILE}"):
        node.storage.write_text_atomically(path, "rot")
    node.start()
    show_the_way(cluster, node)
    assert node.log.generation == 0
    cluster.commit([b"x"])
    cluster.until(lambda: node.records == [*RECORDS, b"x"])


def test_a_start_restores_the_second_copy_of_the_identity(dynamic):
    node = dynamic(1).node(1)
    path = f"{DIRECTORY}/{MEMBER_FILE}"
    stop(node)
    text = node.storage.read_text(path)
    node.storage.remove(path)
    QuorumStore.open(node.storage, DIRECTORY, max_entry_bytes=4096, now_ms=0).close()
    assert node.storage.read_text(path) == text is not None


@pytest.mark.parametrize("has_committed", [True, False])
def test_only_a_later_generation_that_has_committed_supersedes(dynamic, has_committed):
    cluster = dynamic(2)
    sent = {}
    cluster.network.on_send = lambda sender, _, payload: sent.update({sender: cbor2.loads(payload)})
    cluster.commit([b"x"])
    message = sent[1]
    node = cluster.node(2)
    message[SENDER][0] = 1
    message[STAMP][2] = has_committed
    node.do(partial(node.log.receive, 1, message))
    cluster.run(0.5)
    assert node.is_superseded == has_committed


def test_the_pre_vote_of_a_new_disk_starts_no_election(dynamic):
    cluster = dynamic(3)
    leader = cluster.leader()
    replaced, other = cluster.others(leader)
    stop(replaced)
    replaced.replace_disk()
    replaced.start(())
    show_the_way(cluster, replaced)
    cluster.until(lambda: replaced.records == RECORDS)
    term = other.log.term
    stop(leader)
    cluster.run(5.0)
    assert other.log.term == term


def test_the_status_of_a_quorum_at_rest_has_one_log_end(dynamic):
    status = dynamic(3).leader().log.status()
    assert [each.log_end_offset for each in status.voters] == [status.high_watermark] * 3
