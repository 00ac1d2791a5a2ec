"""The Raft safety rules that pysyncobj lacks, as functions of a message and the log.

Without any one rule, committed entries are lost or a state machine is rolled back. The simulation shows this
by disabling each rule in turn. The exception is `counts_vote`, since the simulated network duplicates no
messages. Section numbers refer to the Raft paper (Ongaro and Ousterhout, 2014).
"""

from collections.abc import Sequence
from typing import Protocol

import msgspec

from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft.messages import PREVIOUS_DIGEST, CommittedEntry, Entry
from kraft.server.quorum.voter_set import Voter, VoterSet


class LogView(Protocol):
    """A guard's view of the local entries, from `first_index` to `last_index`."""

    @property
    def first_index(self) -> int: ...

    @property
    def last_index(self) -> int: ...

    def term_at(self, index: int) -> int: ...

    def digest_at(self, index: int) -> int | None: ...

    def entry(self, index: int) -> Entry: ...


class Admitted(msgspec.Struct, frozen=True):
    """Pass `message` on. `reply_next`, if set, is the next index for the reply."""

    message: RaftMessage
    reply_next: int | None = None


class ForeignMessage(msgspec.Struct, frozen=True):
    """The message contradicts the committed log, so no leader of this cluster sent it."""

    reason: str


# 1. A follower truncates only at a conflict (§5.3, receiver rule 3). pysyncobj truncates everything after
# prevLogIdx, so a stale or repeated message would remove acknowledged entries.


def admit_append(log: LogView, committed: int, message: RaftMessage) -> Admitted | ForeignMessage:
    """Trim an append_entries of the current term to the entries that are missing locally.

    Neither the reply nor the commit index goes beyond the entries that the message covers.
    """
    previous: int = message["prevLogIdx"]
    if previous > log.last_index:
        return Admitted(message)
    if _differs(log, previous, message["prevLogTerm"], message.get(PREVIOUS_DIGEST)):
        if previous <= committed:
            return ForeignMessage(f"another entry {previous} is committed here")
        mismatch = message | {"prevLogTerm": -1}  # pysyncobj compares only the terms
        return Admitted(mismatch, reply_next=max(committed + 1, _start_of_term(log, previous)))
    entries: list[Entry] = message["entries"]
    known = 0
    for command, index, term in entries:
        if index > log.last_index:
            break
        if index >= log.first_index and log.term_at(index) != term:
            if index <= committed:
                return ForeignMessage(f"entry {index} is committed here in another term")
            break
        if index > committed and log.entry(index)[0] != command:
            break
        known += 1
    vouched = previous + known
    if known < len(entries):
        rest = {"prevLogIdx": vouched, "prevLogTerm": log.term_at(vouched), "entries": entries[known:]}
        return Admitted(message | rest)
    last = log.last_index
    nothing_new = {
        "prevLogIdx": last,
        "prevLogTerm": log.term_at(last),
        "entries": [],
        "commit_index": min(message["commit_index"], max(vouched, committed)),
    }
    return Admitted(message | nothing_new, reply_next=vouched + 1)


def _differs(log: LogView, index: int, term: int, digest: int | None) -> bool:
    """Whether the log is known to have another entry at `index`, which must not lie beyond its end."""
    if index < log.first_index:
        return False
    own = log.digest_at(index)
    return log.term_at(index) != term or (None not in (own, digest) and own != digest)


def _start_of_term(log: LogView, index: int) -> int:
    """The first index with the same term as the entry at `index` (end of §5.3)."""
    term = log.term_at(index)
    while index > log.first_index and log.term_at(index - 1) == term:
        index -= 1
    return index


# 2. A reply counts only in its request's term (§5.1); pysyncobj's replies carry no term.


def is_current_reply(reply_term: int, current_term: int) -> bool:
    """Whether a reply belongs to the current term."""
    return reply_term == current_term


def counts_vote(peer: int, counted: set[int]) -> bool:
    """Whether a vote of this term is the first of its voter (§5.2); pysyncobj counts messages."""
    return peer not in counted


# 3. A message is sent only when its state is durable (§5: "updated on stable storage before responding").


def may_send(required: int, synced: int) -> bool:
    """Whether a message that depends on the journal's first `required` changes may be sent."""
    return required <= synced


def counted_up_to(acknowledged: int, synced_index: int) -> int:
    """Cap a follower's acknowledgement at the leader's durable index.

    The cap is needed because pysyncobj assumes that the leader's entries are durable at once.
    """
    return min(acknowledged, synced_index)


def may_commit_alone(written: int, synced: int) -> bool:
    """Whether a single-voter quorum may commit. It has no follower acknowledgement to delay."""
    return written == synced


# 4. A proposal is valid only in its own term and at its own offset. pysyncobj forwards proposals to any later
# leader.


def accepts_proposal(term: int, leading: int | None) -> bool:
    """Whether a proposal of `term` may be appended. `leading` is the term that this node leads, if any."""
    return leading is not None and term == leading


def is_deliverable(term: int, expected_offset: int, entry_term: int, next_offset: int) -> bool:
    """Whether a committed batch is delivered. Depends only on the log, so all nodes agree."""
    return term == entry_term and expected_offset == next_offset


# 5. is not a rule of Raft: nothing is ever unpickled (see `commands` and `messages`).

# 6. A snapshot replaces the log only if the log lacks its entries (§7, receiver rule 6). pysyncobj installs
# any snapshot. An old snapshot would roll back the state and drop acknowledged entries.


def admit_snapshot(log: LogView, committed: int, index: int, term: int) -> bool:
    """Whether a snapshot up to the entry (`index`, `term`) is to be installed."""
    if index <= committed:
        return False
    return not (log.first_index <= index <= log.last_index and log.term_at(index) == term)


# 7. A commit index applies only to entries that the same message covers (§5.3, receiver rule 5). A snapshot
# piece covers no entries. pysyncobj still commits the whole log, including entries that the leader may lack.


def as_bare_heartbeat(message: RaftMessage, committed: int) -> RaftMessage:
    """Reduce an append_entries to a claim of leadership: no snapshot piece, and the local commit index."""
    alive = {"type": message["type"], "term": message["term"], "commit_index": committed}
    return alive | {"serialized": None}


# 8. All of Raft's rules assume one set of voters, and logs with a common beginning (see `identity`).

REPLIES = ("next_node_idx", "response_vote", "pre_vote_reply", "stale_term")


def are_same_voters(some: Sequence[object], others: Sequence[int]) -> bool:
    """Whether two nodes, or two starts of a node, count the same majority."""
    return len(some) == len(others) and all(voter in some for voter in others)


def admits_origin(own: str | None, theirs: str | None, committed: bool, kind: object) -> bool:
    """Whether a node whose committed log has the origin `own` handles a message of type `kind`.

    `theirs` is the origin of the sender's log, which may be `committed`. A sender without the committed first
    record cannot be elected (§5.4), so only its replies and greetings count.
    """
    return own is None or own == theirs or (not committed and (kind in REPLIES or kind == "hello"))


# 9. The voters change one at a time (chapter 4 of Ongaro's thesis), and a voter is one disk (KIP-853).
# pysyncobj's own change of members keeps neither rule, and stays off.


def may_change_voters(voters_index: int, committed: int, *, has_committed_in_term: bool) -> bool:
    """Whether a leader may append a set of voters. The newest set is the entry at `voters_index`.

    A commit in the leader's term rules out the uncommitted sets of earlier leaders.
    """
    return has_committed_in_term and voters_index <= committed


def is_voter(voters: VoterSet, member: Voter) -> bool:
    """Whether `member` may stand for election, and whether its votes and acknowledgements count."""
    voter = voters.get(member.node_id)
    return voter is not None and (not voters.is_dynamic or is_same_disk(voter, member))


def is_same_disk(known: Voter, member: Voter) -> bool:
    """Whether `member` has the votes and the entries of `known`, which has the same node id."""
    return known.directory_id == member.directory_id


def admits_fixed_voter(own_fixed_voters: Sequence[int], kind: str) -> bool:
    """Whether a message of a node with static voters is handled.

    Such a candidate counts votes by node id. A new disk of a dynamic quorum would pass for its predecessor.
    """
    return bool(own_fixed_voters) or kind not in ("pre_vote", "request_vote")


# 10. A recovery begins a new generation of the log. Earlier generations may have committed other entries.


def is_superseded(generation: int, other: int) -> bool:
    """Whether a log of `generation` must give way to a log of the generation `other`."""
    return generation < other


# 11. No node forgets an entry, unless its machine is reverted to an earlier image (see `histories`).


def lacks(log: LogView, theirs: CommittedEntry) -> bool:
    """Whether the log is known to be without an entry that a peer has committed."""
    return theirs.index > log.last_index or _differs(log, theirs.index, theirs.term, theirs.digest)


def has_forgotten(own: CommittedEntry, theirs: CommittedEntry, leading: int | None) -> bool:
    """Whether a node that lacks the entry `theirs` must have had it. `leading` is the term that it leads.

    A leader has all entries of its term, and an only voter has all committed entries. Of two only voters,
    the voter with the later set has seen more of the quorum's life.
    """
    if own.alone_since is None:
        return leading == theirs.term and theirs.alone_since is None
    return theirs.alone_since is None or theirs.alone_since > own.alone_since


def may_lag(own: CommittedEntry, theirs: CommittedEntry) -> bool:
    """Whether a node that lacks the entry `theirs` can still get it from a leader."""
    return own.alone_since is None and theirs.index > own.index
