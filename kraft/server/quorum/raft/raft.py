"""Wraps pysyncobj's SyncObj. No other file uses its private members.

Replaces SyncObj's unpickling of commands and dumps, its proposal queue and its log compaction. Node ids are
ints, so that sets iterate in the same order in every process.
"""

from collections.abc import Sequence
from typing import Any, Protocol

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.node import Node

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft import ambient
from kraft.server.quorum.raft.messages import PREVIOUS_DIGEST
from kraft.server.quorum.storage.journal import Journal
from kraft.server.quorum.storage.snapshots import OutgoingSnapshots
from logstore.invariants import violated

_FOLLOWER = 0
_CANDIDATE = 1
_LEADER = 2


class RaftNode(Node):  # type: ignore[misc]  # pysyncobj has no types
    """A voter or a learner. Its id is an int, and so is its hash."""

    _id: int

    def __hash__(self) -> int:
        return self._id

    def __str__(self) -> str:
        return str(self._id)


class StateMachine(Protocol):
    """The receiver of committed entries."""

    def apply_entry(self, index: int, term: int, command: bytes) -> None: ...


class _NoPoller:
    """Replaces the socket poll at the end of pysyncobj's tick, since there are no sockets."""

    def poll(self, timeout: float) -> None:
        """Nothing to wait for."""


def _configure(config: QuorumConfig) -> Any:
    return SyncObjConf(
        autoTick=False,
        raftMinTimeout=config.election_timeout_min,
        raftMaxTimeout=config.election_timeout_max,
        connectionTimeout=config.election_timeout_max,  # unused without sockets, but validated
        appendEntriesPeriod=config.heartbeat_interval,
        leaderFallbackTimeout=config.check_quorum_timeout,
        # The driver sends right after each append; batching only disables pysyncobj's own sends.
        appendEntriesUseBatch=True,
        dynamicMembershipChange=False,
        commandsWaitLeader=False,
        useFork=False,
        fullDumpFile=None,
        journalFile=None,
    )


class Raft(SyncObj):  # type: ignore[misc]
    """One node's Raft. It has no peers until `regroup`. All times are the caller's clock, in seconds."""

    _SyncObj__raftState: int
    _SyncObj__raftCurrentTerm: int
    _SyncObj__raftLastApplied: int
    _SyncObj__raftCommitIndex: int
    _SyncObj__raftElectionDeadline: float
    _SyncObj__newAppendEntriesTime: float
    _SyncObj__transferInProgress: bool

    def __init__(
        self,
        config: QuorumConfig,
        journal: Journal,
        transport: Any,
        snapshots: OutgoingSnapshots,
        machine: StateMachine,
    ) -> None:
        self._machine = machine
        self._config = config
        self._journal = journal
        self._snapshots = snapshots
        self._by_id: dict[int, RaftNode] = {}
        """The peers that get entries: the counted voters and the learners."""
        self._counted: Sequence[int] = ()
        with ambient.constructing(journal):
            super().__init__(RaftNode(config.node_id), [], conf=_configure(config), transport=transport)
        self._SyncObj__serializer = None
        self._poller = _NoPoller()
        if self.term > journal.getCurrentTerm():
            # After a power loss, entries may be newer than the stored term. SyncObj adopts their term without
            # updating the journal. Replies would carry the stale term, and leaders would ignore them.
            self._SyncObj__setCurrentTerm(self.term, None)

    def __dir__(self) -> list[str]:
        """SyncObj searches its attributes for replicated methods; there are none."""
        return []

    # Overrides of SyncObj.

    def _SyncObj__doApplyCommand(self, command: bytes) -> None:  # noqa: N802
        index = self._SyncObj__raftLastApplied + 1
        term = self._journal.term_at(index)
        if index > self.commit_index:
            violated("only committed entries are applied", index=index, committed=self.commit_index)
        if self.is_leader and term == self.term:
            self._check_commit(index)
        self._machine.apply_entry(index, term, command)

    def _check_commit(self, index: int) -> None:
        """Check a commit that this leader has counted, before the state machine or a peer learns of it."""
        synced = self._journal.synced_index
        ends = [synced, *map(self.match_index, self._counted)]
        if 2 * sum(end >= index for end in ends) <= 1 + len(self._SyncObj__otherNodes):
            violated("a committed entry is durable on a majority", index=index, term=self.term, ends=ends)

    def _SyncObj__setCurrentTerm(self, term: int, voted_for: int | None) -> None:  # noqa: N802
        known = self._journal.getCurrentTerm()
        vote = self._journal.getVotedForNodeId()
        if term < known:
            violated("the term never falls", term=known, new_term=term)
        if term == known and vote is not None and voted_for != vote:
            violated("a voter votes once in a term", term=term, vote=vote, new_vote=voted_for)
        super()._SyncObj__setCurrentTerm(term, voted_for)

    def _SyncObj__onBecomeLeader(self) -> None:  # noqa: N802
        vote = self._journal.getVotedForNodeId()
        if vote != self._config.node_id:
            violated("a leader has voted for itself", term=self.term, vote=vote)
        for peer in self._by_id:  # SyncObj does not know the learners
            self.forget_progress(peer)
        super()._SyncObj__onBecomeLeader()

    def _SyncObj__deleteEntriesFrom(self, index: int) -> None:  # noqa: N802
        if index <= self.commit_index:
            violated("a committed entry is never removed", index=index, committed=self.commit_index)
        super()._SyncObj__deleteEntriesFrom(index)

    def _SyncObj__onSetCodeVersion(self, new_version: int) -> None:  # noqa: N802
        """No method of this class is replicated."""

    def _SyncObj__tryLogCompaction(self) -> None:  # noqa: N802
        """The driver decides when a snapshot is taken."""

    def _SyncObj__loadDumpFile(self, **_: Any) -> None:  # noqa: N802
        raise AssertionError("snapshots are installed by the driver")

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802
        """Send each connected peer its missing entries, or a heartbeat.

        SyncObj's version repeats empty messages while no snapshot piece is available. It also pickles and
        splits large entries.
        """
        self._SyncObj__newAppendEntriesTime = ambient.now() + self._config.heartbeat_interval
        for peer, node in list(self._by_id.items()):
            if self.isNodeConnected(node):
                # A removed voter that had the uncommitted removal would neither stand nor vote for a voter
                # without it. So learners get only committed entries.
                last = self._journal.last_index if peer in self._counted else self.commit_index
                self._send_missing_entries(node, last)

    def _send_missing_entries(self, node: RaftNode, last: int) -> None:
        next_indexes = self._SyncObj__raftNextIndex
        journal = self._journal
        while next_indexes[node] <= journal.first_index:
            piece = self._snapshots.next_piece(node)
            if not self._send(node, {"serialized": piece}) or piece is None:
                return
            if piece.last:
                next_indexes[node] = piece.last_index + 1
        while True:
            previous = next_indexes[node] - 1
            count = max(0, last - previous)
            entries = self._SyncObj__getEntries(previous + 1, count, self._config.max_append_bytes)
            at: RaftMessage = {"prevLogIdx": previous, "prevLogTerm": journal.term_at(previous)}
            if journal.voters is not None:  # the messages of a static quorum stay as they are
                at[PREVIOUS_DIGEST] = journal.digest_at(previous)
            if not self._send(node, at | {"entries": entries}) or not entries:
                return
            next_indexes[node] = entries[-1][1] + 1
            if next_indexes[node] > last:
                return

    def _send(self, node: RaftNode, fields: RaftMessage) -> bool:
        head = {"type": "append_entries", "term": self.term, "commit_index": self.commit_index}
        return bool(self._SyncObj__transport.send(node, head | fields))

    def _checkCommandsToApply(self) -> None:  # noqa: N802
        """Proposals wait in the driver, which knows their terms."""

    # Methods for the driver.

    @property
    def term(self) -> int:
        return self._SyncObj__raftCurrentTerm

    @property
    def is_leader(self) -> bool:
        return self._SyncObj__raftState == _LEADER

    @property
    def is_candidate(self) -> bool:
        return self._SyncObj__raftState == _CANDIDATE

    @property
    def leader_id(self) -> int | None:
        leader = self._SyncObj__raftLeader
        return None if leader is None else leader.id

    @property
    def last_applied(self) -> int:
        return self._SyncObj__raftLastApplied

    @property
    def commit_index(self) -> int:
        return self._SyncObj__raftCommitIndex

    @property
    def has_applied_own_no_op(self) -> bool:
        """For a leader: whether everything from before its term is committed and applied."""
        index = self._SyncObj__noopIDx
        return index is not None and self.last_applied >= index

    @property
    def election_deadline(self) -> float:
        """The time at which a follower stops waiting for a leader."""
        return self._SyncObj__raftElectionDeadline

    @election_deadline.setter
    def election_deadline(self, when: float) -> None:
        self._SyncObj__raftElectionDeadline = when

    def postpone_election(self, when: float) -> None:
        """Wait for a leader until `when`, even if the previous leader requested an election."""
        self._SyncObj__transferInProgress = False
        self.election_deadline = when

    @property
    def heartbeat_due(self) -> float:
        """The time of a leader's next heartbeat."""
        return self._SyncObj__newAppendEntriesTime

    @property
    def is_transfer_target(self) -> bool:
        """Whether the leader hands over to this node (Raft's TimeoutNow)."""
        return self._SyncObj__transferInProgress

    def node(self, peer: int) -> RaftNode:
        """pysyncobj's name for any other node."""
        return self._by_id.get(peer) or RaftNode(peer)

    @property
    def has_peers(self) -> bool:
        """Whether a leader has a voter or a learner to send entries to."""
        return bool(self._by_id)

    def has_peer(self, peer: int) -> bool:
        """Whether a leader sends entries to `peer`."""
        return peer in self._by_id

    def counts(self, peer: int) -> bool:
        """Whether the votes and acknowledgements of `peer` count."""
        return peer in self._counted

    def regroup(self, counted: Sequence[int], absent: int, learners: Sequence[int]) -> list[int]:
        """Replace the peers, and return the peers that have left.

        SyncObj counts its other nodes, so the learners are not among them. Each of the `absent` voters, whose
        node id is in use by a learner, is represented by a node with a negative id that never replies.
        """
        left = [peer for peer in self._by_id if peer not in counted and peer not in learners]
        for peer in left:
            node = self._by_id.pop(peer)
            self._snapshots.cancel(node)
            for by_node in self._progress:
                by_node.pop(node, None)
        for peer in (*counted, *learners):
            if peer not in self._by_id:
                self._by_id[peer] = RaftNode(peer)
                self.forget_progress(peer)
        others = {self.node(peer) for peer in (*counted, *range(-absent, 0))}
        for node in others:
            for by_node in self._progress:
                by_node.setdefault(node, 0)
        self._counted = counted
        self._SyncObj__otherNodes = others
        return left

    @property
    def _progress(self) -> tuple[dict[RaftNode, Any], ...]:
        return self._SyncObj__raftNextIndex, self._SyncObj__raftMatchIndex, self._SyncObj__lastResponseTime

    def forget_progress(self, peer: int) -> None:
        """Assume nothing about the log of `peer`."""
        node = self._by_id.get(peer)
        if node is not None:
            self._SyncObj__raftNextIndex[node] = self._journal.last_index + 1
            self._SyncObj__raftMatchIndex[node] = 0
            self._snapshots.cancel(node)

    def tick(self) -> None:
        """Run the work that is due: elect, commit, apply, send heartbeats."""
        if (
            self._SyncObj__raftState == _LEADER
            or self._SyncObj__raftCommitIndex > self._SyncObj__raftLastApplied
            or self._SyncObj__raftElectionDeadline < ambient.now()
        ):
            self.doTick(0)

    def elect_itself(self) -> None:
        """Elect the only voter. SyncObj's own election would commit before anything is durable."""
        self._SyncObj__setCurrentTerm(self.term + 1, self.selfNode.id)
        self._SyncObj__onBecomeLeader()

    def append(self, commands: Sequence[bytes]) -> int:
        """Append entries as the leader, and return the first index. `send_entries` sends them."""
        first = self._journal.last_index + 1
        for index, command in enumerate(commands, first):
            self._journal.add(command, index, self.term)
        return first

    def send_entries(self) -> None:
        """Send every peer its missing entries, or a heartbeat."""
        self._SyncObj__sendAppendEntries()

    def receive(self, transport: Any, peer: int, message: RaftMessage) -> None:
        """Let SyncObj handle a message that the guards admitted."""
        transport._onMessageReceived(self.node(peer), message)

    def receive_acknowledgement(
        self, transport: Any, peer: int, message: RaftMessage, next_index: int
    ) -> None:
        """Handle a successful append reply, without resending entries up to `next_index`.

        SyncObj would resend all in-flight entries after the acknowledged entry.
        """
        node = self._by_id[peer]
        sent = self._SyncObj__raftNextIndex.get(node, next_index)
        transport._onMessageReceived(node, message)
        if self.is_leader:
            goes_on_at = next_index if message["reset"] else max(sent, next_index)
            self._SyncObj__raftNextIndex[node] = goes_on_at

    def raise_match(self, peer: int, index: int) -> None:
        """Count the entries up to `index` as durable at `peer`."""
        node = self._by_id[peer]
        match = self._SyncObj__raftMatchIndex
        match[node] = max(match.get(node, 0), index)

    def match_index(self, peer: int) -> int:
        """For a leader: the last index known to be durable at `peer`."""
        return int(self._SyncObj__raftMatchIndex.get(self._by_id[peer], 0))

    def next_index(self, peer: int) -> int:
        """For a leader: the next index to send to `peer`."""
        return int(self._SyncObj__raftNextIndex.get(self._by_id[peer], 0))

    def last_response(self, peer: int) -> float:
        """For a leader: the time of the last reply from `peer`."""
        return float(self._SyncObj__lastResponseTime.get(self._by_id[peer], 0.0))

    def renew_follower(self, peer: int, last_index: int, now: float) -> bool:
        """For a leader: note the reply of a peer that is known to have all entries up to `last_index`.

        Returns False, without effect, for any other peer, or if `tick` has a deadline to handle.
        """
        node = self._by_id.get(peer)
        times = self._SyncObj__lastResponseTime
        silent_since = now - self._config.check_quorum_timeout
        if (
            self._SyncObj__raftMatchIndex.get(node) != last_index
            or self._SyncObj__raftNextIndex[node] != last_index + 1
            or self.heartbeat_due <= now
            or any(times[other_node] <= silent_since for other_node in self._SyncObj__otherNodes)
        ):
            return False
        times[node] = now
        return True

    def extend_follower_deadlines(self, seconds: float) -> None:
        """Extend the followers' reply deadlines by the time that this node was paused."""
        times = self._SyncObj__lastResponseTime
        for node in times:
            times[node] += seconds

    def adopt_term(self, term: int) -> None:
        """Adopt another node's later term."""
        if term > self.term:
            self._SyncObj__setCurrentTerm(term, None)
            self._SyncObj__setState(_FOLLOWER)
            self._SyncObj__raftLeader = None

    def forgo_vote(self, term: int) -> None:
        """Vote for no other node up to `term`, and follow no leader of an earlier term."""
        self.adopt_term(term)
        if self.term == term and self._journal.getVotedForNodeId() is None:
            self._SyncObj__setCurrentTerm(term, self._config.node_id)

    def step_down(self, deadline: float) -> None:
        """Stop leading in this term. Start no election before `deadline`."""
        self._SyncObj__setState(_FOLLOWER)
        self._SyncObj__raftLeader = None
        self.election_deadline = deadline

    def ask_to_succeed(self, voter: int) -> bool:
        """Ask a voter to start an election (TimeoutNow). False, without effect, if it lacks an entry."""
        reasons: list[int] = []
        self.transferLeadership(self.node(voter), lambda _, reason: reasons.append(reason))
        return reasons == [FAIL_REASON.SUCCESS]

    def start_from(self, last_index: int) -> None:
        """Start after `last_index`, up to which a snapshot has restored the state machine."""
        self._SyncObj__raftLastApplied = max(self.last_applied, last_index)
        self._SyncObj__raftCommitIndex = max(self.commit_index, last_index)

    def install(self, last_index: int) -> None:
        """Continue after `last_index`. Call this before a snapshot replaces the journal."""
        if last_index <= self.commit_index:
            violated("a snapshot never undoes a commit", index=last_index, committed=self.commit_index)
        self._SyncObj__raftLastApplied = last_index
        self._SyncObj__raftCommitIndex = last_index
