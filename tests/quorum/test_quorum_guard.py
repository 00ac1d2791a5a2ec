"""The guards against a direct transcription of the Raft paper's rules."""

import cbor2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.guard import Admitted, ForeignMessage
from kraft.server.quorum.raft.messages import CommittedEntry
from kraft.server.quorum.storage.journal import Journal, Vote
from logstore.invariants import ViolatedInvariantError


def journal_of(terms, first=1):
    """A log whose entries from index `first` on have these terms."""
    return Journal([(b"\x01", index, term) for index, term in enumerate(terms, first)], Vote(9, None))


def append(prev, prev_term, terms, commit=0, term=9):
    entries = [(b"\x01", index, entry_term) for index, entry_term in enumerate(terms, prev + 1)]
    return {
        "type": "append_entries",
        "term": term,
        "commit_index": commit,
        "prevLogIdx": prev,
        "prevLogTerm": prev_term,
        "entries": entries,
    }


def as_pysyncobj_would(log, message):
    """pysyncobj's result: terms by index, the next requested index, and the commit limit."""
    entries = {index: term for _, index, term in log[:]}
    prev = message["prevLogIdx"]
    if entries.get(prev) != message["prevLogTerm"]:
        return entries, None, None
    kept = {index: term for index, term in entries.items() if index <= prev}
    kept |= {index: term for _, index, term in message["entries"]}
    asks = message["entries"][-1][1] + 1 if message["entries"] else prev + 1
    return kept, asks, min(message["commit_index"], max(kept))


def as_raft_says(log, message):
    """§5.3, receiver rules 2 to 4: remove at a conflict only, append what is not there."""
    entries = {index: term for _, index, term in log[:]}
    if entries.get(message["prevLogIdx"]) != message["prevLogTerm"]:
        return entries
    for _, index, term in message["entries"]:
        if index in entries and entries[index] != term:
            entries = {i: t for i, t in entries.items() if i < index}
        entries[index] = term
    return entries


@st.composite
def logs_and_messages(draw):
    """A log, its commit index, a leader's message, and the leader's log.

    The logs match up to some point past the committed entries, and share no term after it (Raft's log
    matching).
    """
    common = draw(st.lists(st.integers(0, 3), min_size=1, max_size=8).map(sorted))
    committed = draw(st.integers(1, len(common)))
    own_tail = draw(st.lists(st.sampled_from([4, 6, 8]), max_size=5).map(sorted))
    leaders = common + draw(st.lists(st.sampled_from([5, 7, 9]), max_size=5).map(sorted))
    prev = draw(st.integers(1, len(leaders)))
    end = draw(st.integers(prev, len(leaders)))
    commit = draw(st.integers(0, len(leaders)))
    return common + own_tail, committed, append(prev, leaders[prev - 1], leaders[prev:end], commit), leaders


@given(logs_and_messages())
def test_pysyncobj_behind_the_guard_does_what_raft_says(case):
    terms, committed, message, _ = case
    log = journal_of(terms)
    admission = guard.admit_append(log, committed, message)
    assert isinstance(admission, Admitted)
    after, _, _ = as_pysyncobj_would(log, admission.message)
    assert after == as_raft_says(log, message)


@given(logs_and_messages())
def test_a_reply_vouches_for_entries_that_are_the_leaders(case):
    terms, committed, message, leaders = case
    log = journal_of(terms)
    admission = guard.admit_append(log, committed, message)
    after, asks, commit_bound = as_pysyncobj_would(log, admission.message)
    if asks is None:
        return
    vouched = (admission.reply_next if admission.reply_next is not None else asks) - 1
    for index in range(1, max(vouched, commit_bound) + 1):
        assert after[index] == leaders[index - 1]


@given(logs_and_messages())
def test_what_is_committed_stays(case):
    terms, committed, message, _ = case
    log = journal_of(terms)
    after, _, _ = as_pysyncobj_would(log, guard.admit_append(log, committed, message).message)
    assert [after[index] for index in range(1, committed + 1)] == terms[:committed]


def test_a_repeated_message_removes_nothing():
    """Defect 1: after entries up to 6 were acknowledged, the message with 2 and 3 comes again."""
    log = journal_of([1, 1, 1, 1, 1, 1])
    admission = guard.admit_append(log, 2, append(1, 1, [1, 1], commit=6))
    assert admission.message["prevLogIdx"] == 6
    assert admission.message["entries"] == []
    assert admission.reply_next == 4
    assert admission.message["commit_index"] == 3


def test_a_mismatch_asks_for_the_first_entry_of_its_term():
    admission = guard.admit_append(journal_of([1, 1, 2, 2, 2]), 1, append(5, 3, []))
    assert admission.reply_next == 3


def test_a_mismatch_never_asks_for_what_is_committed():
    admission = guard.admit_append(journal_of([1, 1, 2, 2, 2]), 4, append(5, 3, []))
    assert admission.reply_next == 5


@pytest.mark.parametrize(
    "message",
    [append(2, 5, []), append(1, 1, [5]), append(1, 1, [1, 5])],
    ids=["previous", "first", "second"],
)
def test_a_leader_that_contradicts_what_is_committed_is_refused(message):
    assert isinstance(guard.admit_append(journal_of([1, 1, 1, 1]), 3, message), ForeignMessage)


def test_entries_below_a_compacted_log_are_known():
    log = journal_of([2, 2, 3], first=50)
    admission = guard.admit_append(log, 51, append(40, 1, [1] * 9 + [2, 2, 3, 3], commit=53))
    assert [index for _, index, _ in admission.message["entries"]] == [53]
    assert admission.message["prevLogIdx"] == 52


def test_a_message_that_ends_below_a_compacted_log_vouches_for_no_more():
    log = journal_of([2, 2, 3], first=50)
    admission = guard.admit_append(log, 51, append(40, 1, [1, 1], commit=60))
    assert admission.reply_next == 43
    assert admission.message["commit_index"] == 51


@pytest.mark.parametrize(
    ("index", "term", "admitted"),
    [(3, 1, False), (5, 2, False), (6, 2, False), (6, 3, True), (9, 3, True)],
    ids=["old", "committed", "already here", "conflict", "beyond the log"],
)
def test_snapshots_are_admitted_for_what_the_log_lacks(index, term, admitted):
    log = journal_of([1, 1, 1, 2, 2, 2])
    assert guard.admit_snapshot(log, 5, index, term) is admitted


@pytest.mark.parametrize(
    ("term", "expected", "is_deliverable"), [(3, 10, True), (2, 10, False), (3, 9, False), (3, 11, False)]
)
def test_a_batch_lands_in_its_term_at_its_offset_only(term, expected, is_deliverable):
    assert guard.is_deliverable(term, expected, entry_term=3, next_offset=10) is is_deliverable


def test_only_the_leader_of_the_term_accepts_a_proposal():
    assert guard.accepts_proposal(3, leading=3)
    assert not guard.accepts_proposal(3, leading=4)
    assert not guard.accepts_proposal(3, leading=None)


@pytest.mark.parametrize(
    ("own", "theirs", "leading", "has_forgotten"),
    [
        (None, None, 3, True),
        (None, None, 4, False),
        (None, None, None, False),
        (None, 5, 3, False),
        (5, None, None, True),
        (5, 6, None, True),
        (5, 5, None, False),
        (5, 4, None, False),
    ],
)
def test_who_must_have_had_an_entry(own, theirs, leading, has_forgotten):
    """`own` and `theirs` are the indexes since which the nodes are the only voters."""
    entries = CommittedEntry(7, 2, None, own), CommittedEntry(9, 3, None, theirs)
    assert guard.has_forgotten(*entries, leading) == has_forgotten


def test_a_follower_acknowledges_only_the_entries_that_a_message_covers(make_cluster):
    """The rest of its log may stem from a deposed leader. To count that rest could commit a lost entry."""
    cluster = make_cluster(3)
    for record in (b"a", b"b"):
        cluster.commit([record])
    cluster.run(0.5)
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    replies = []
    assert follower.log.log.last_index > 3
    cluster.network.on_send = lambda _sender, _receiver, payload: replies.append(cbor2.loads(payload))

    heartbeat = append(2, follower.log.log.term_at(2), [], term=leader.log.term)
    follower.do(lambda: follower.log.receive(leader.node_id, heartbeat))

    assert [(each["success"], each["next_node_idx"]) for each in replies] == [(True, 3)]


def test_each_proposal_at_a_wrong_offset_is_skipped_and_counted(make_cluster):
    cluster = make_cluster(1)
    leader = cluster.leader()
    outcomes = []
    for _ in range(2):
        leader.do(lambda: leader.log.propose(leader.log.term, 7, [b"a"], outcomes.append))
    cluster.until(lambda: len(outcomes) == 2)
    assert (leader.records, leader.log.counters.skipped_entries) == ([], 2)


@pytest.mark.parametrize("size", [2, 3, 4])
def test_a_commit_without_a_majority_violates_an_invariant(make_cluster, size):
    cluster = make_cluster(size)
    leader = cluster.leader()
    for node in cluster.others(leader)[size // 2 - 1 :]:
        node.crash(power_lost=False)
    cluster.propose(leader, [b"a"])
    cluster.run(0.1)
    with pytest.raises(ViolatedInvariantError, match="majority"):
        leader.log._raft._check_commit(leader.log.log.last_index)


def test_a_follower_that_is_always_a_little_behind_counts_as_caught_up_a_little_earlier(make_cluster):
    cluster = make_cluster(3)
    cluster.commit([b"a"])
    cluster.run(0.5)
    leader = cluster.leader()
    peer = cluster.others(leader)[0].node_id
    times = []
    cluster.isolate(peer)
    for _ in range(3):
        reply = {"term": leader.log.term, "next_node_idx": leader.log.log.last_index + 1}
        cluster.commit([b"b"])
        times.append(cluster.queue.time())
        leader.log.receive(peer, {"type": "next_node_idx", "success": True, "reset": False, **reply})
    assert leader.log._reception.caught_up_at(peer) == pytest.approx(
        times[-2] + leader.log._clock() - times[-1]
    )


@pytest.mark.parametrize("alone_since", [None, 5])
@pytest.mark.parametrize("their_index", [6, 7, 8])
def test_only_a_node_with_other_voters_can_get_a_later_commit(alone_since, their_index):
    own = CommittedEntry(7, 2, None, alone_since)
    theirs = CommittedEntry(their_index, 3, None, None)
    assert guard.may_lag(own, theirs) == ((alone_since, their_index) == (None, 8))


@pytest.mark.parametrize(
    ("anchor", "committed"), [((3, 2), 3), ((4, 2), 4), ((3, 1), 2), ((5, 2), 2), ((1, 1), 2)]
)
def test_a_commit_of_an_earlier_process_counts_if_the_log_has_its_entry(anchor, committed):
    journal = journal_of([1, 1, 2, 2])
    journal.anchor = anchor
    assert journal.surely_committed(2) == committed


def sent_in_answer(cluster, node, peer, message):
    sent = []
    cluster.network.on_send = lambda _sender, _receiver, payload: sent.append(cbor2.loads(payload))
    node.do(lambda: node.log.receive(peer.node_id, message))
    return sent


def test_a_deposed_leader_is_told_the_term(make_cluster):
    cluster = make_cluster(3)
    leader = cluster.leader()
    cluster.run(0.5)
    follower, deposed = cluster.others(leader)
    sent = sent_in_answer(cluster, follower, deposed, append(1, 0, [], term=leader.log.term - 1))
    assert [(each["type"], each["term"]) for each in sent] == [("stale_term", leader.log.term)]


def test_a_follower_that_rejects_entries_gets_the_earlier_ones_at_once(make_cluster):
    cluster = make_cluster(3)
    cluster.commit([b"a"])
    cluster.run(0.5)
    leader = cluster.leader()
    fields = {"term": leader.log.term, "next_node_idx": 2, "success": False, "reset": True}
    sent = sent_in_answer(cluster, leader, cluster.others(leader)[0], {"type": "next_node_idx", **fields})
    assert 1 in [each["prevLogIdx"] for each in sent]


@pytest.mark.parametrize("asked", [(6, 4, 6), (6, 5, 4, 5, 6), (6, 6, 4)])
def test_the_leader_goes_back_to_the_earliest_entry_that_a_rejection_has_named(make_cluster, asked):
    """A follower rejects each message of a batch, and only its first rejection leads further back."""
    cluster = make_cluster(3)
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    cluster.isolate(follower.node_id)
    for record in (b"a", b"b", b"c", b"d", b"e"):
        cluster.commit([record])
    rejection = {"type": "next_node_idx", "term": leader.log.term, "success": False, "reset": True}

    for index in asked:  # the first causes a resend, and the others arrive within `resend_interval`
        sent = sent_in_answer(cluster, leader, follower, rejection | {"next_node_idx": index})
    cluster.run(0.1)

    assert min(each["prevLogIdx"] for each in sent if each["type"] == "append_entries") == 3
