"""Transcripts of histories that exposed a bug. Each must pass, and must fail with its bug planted.

The steps wait for states, so the seed only varies delays.
"""

import pytest

from chaos.quorum.node import DIRECTORY
from chaos.simulation.planting import Mutant
from kraft.server.quorum.raft.elections import Elections
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, STATE_FILE
from logstore.disk.storage import StorageError
from logstore.recovery import recovery
from metadata.log import ProposalOutcome

TERM_FILE = f"{DIRECTORY}/{LOG_DIRECTORY}/{STATE_FILE}"
SEEDS = range(8)


def successor_reaches_nobody(cluster):
    """A follower is asked to take over while it can receive but not send."""
    cluster.commit([b"a"])
    cluster.run(1.0)
    leader = cluster.leader()
    for follower in cluster.others(leader):
        for peer in cluster.others(follower):
            cluster.network.disconnect(follower.node_id, peer.node_id)
            cluster.network.reset(follower.node_id, peer.node_id)
    cluster.run(0.02)
    assert leader.log._raft.ask_to_succeed(cluster.others(leader)[0].node_id)
    second = cluster.queue.time() + 1.0
    assert not all(cluster.queue.step(second) for _ in range(2000)), "a voter spins"
    cluster.network.heal_all()
    cluster.run(2.0)
    cluster.commit([b"b"])


def power_loss_keeps_entries_and_loses_their_term(cluster):
    """The term has its own file. The follower must answer the leader in the term of its last entry."""
    cluster.commit([b"a"])
    cluster.run(1.0)
    old = cluster.leader()
    earlier = {node: node.storage.read_text(TERM_FILE) for node in cluster.others(old)}
    old.crash(power_lost=False)
    cluster.commit([b"b"])
    (follower,) = (node for node in earlier if node is not cluster.leader())
    old.start()
    cluster.run(1.0)
    assert follower.records == [b"a", b"b"]
    follower.crash(power_lost=True)
    assert follower.storage.read_text(TERM_FILE) != earlier[follower]
    follower.storage.write_text_atomically(TERM_FILE, earlier[follower])
    follower.start()
    cluster.run(1.0)
    old.crash(power_lost=False)
    outcomes = cluster.propose(cluster.leader(), [b"c"])
    cluster.run(1.0)
    assert outcomes == [ProposalOutcome.COMMITTED], "the follower is not counted"


def power_loss_follows_a_failed_sync(cluster):
    """The kernel marks pages clean when their sync fails. They stay readable, and later syncs skip them."""
    (node,) = cluster.nodes
    for _ in range(10):  # a power loss may spare unsynced bytes
        cluster.commit([b"synced"])
        node.storage.fail_syncs(1, path=".log")
        with pytest.raises(StorageError):
            cluster.commit([b"only in the page cache"])
        node.crash(power_lost=False)
        node.start()
        cluster.commit([b"synced behind it"])
        committed = list(node.records)
        node.crash(power_lost=True)
        node.start()
        cluster.run(2.0)
        assert node.records == committed, "committed records are lost"


def stand_at_any_price(self, *args, before_tick=Elections.before_tick):
    if not self._raft.is_transfer_target:
        before_tick(self, *args)


def start_without_storing_the_term(self, *args, start=Raft.__init__):
    self._SyncObj__setCurrentTerm = lambda *_: None
    start(self, *args)
    del self._SyncObj__setCurrentTerm


TRANSCRIPTS = {
    successor_reaches_nobody: (3, Mutant("a voter spins", ((Elections, "before_tick", stand_at_any_price),))),
    power_loss_keeps_entries_and_loses_their_term: (
        3,
        Mutant("the follower is not counted", ((Raft, "__init__", start_without_storing_the_term),)),
    ),
    power_loss_follows_a_failed_sync: (
        1,
        Mutant("committed records are lost", ((recovery, "_write_again", lambda *_: None),)),
    ),
}
"""The number of voters, and the bug, described by the assertion that it fails."""


@pytest.fixture
def watched_drivers() -> None:
    """A transcript must notice its bug by itself. A watched driver would fail earlier."""


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("transcript", TRANSCRIPTS)
def test_a_transcript_fails_only_with_its_bug(make_cluster, transcript, seed):
    voters, bug = TRANSCRIPTS[transcript]
    transcript(make_cluster(voters, seed))
    with bug.applied(), pytest.raises(AssertionError, match=bug.description):
        transcript(make_cluster(voters, seed))
