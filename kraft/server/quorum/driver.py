"""One voter or learner: implements `metadata.log.MetadataLog` on pysyncobj, without a clock or thread.

The owner feeds the driver events (ticks, messages, link changes), and calls `tick` at `next_deadline`.
Everything runs on one thread, except for disk work.
"""

import math
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any
from uuid import UUID

from msgspec import Struct
from msgspec.structs import replace

from kraft.server.quorum import change_rules
from kraft.server.quorum.commands import decode_batch, encode_batch
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.identity import (
    COMMITMENT,
    SENDER,
    STAMP,
    IdentityKeeper,
    QuorumListener,
    RevertedError,
    SupersededError,
    stamped_sender,
)
from kraft.server.quorum.links import QuorumLinks, RaftMessage
from kraft.server.quorum.members import Address, Members
from kraft.server.quorum.proposals import Proposal, ProposalDone, Proposals
from kraft.server.quorum.raft import ambient, guard
from kraft.server.quorum.raft.changes import ChangeDone, Rule, VoterChanges
from kraft.server.quorum.raft.elections import PASSED, Elections
from kraft.server.quorum.raft.guarded import GuardedTransport
from kraft.server.quorum.raft.hand_over import Ended, HandOver
from kraft.server.quorum.raft.heartbeats import QuorumHeartbeats
from kraft.server.quorum.raft.histories import Histories, own_commitment
from kraft.server.quorum.raft.messages import MalformedMessageError, parse, parse_commitment
from kraft.server.quorum.raft.newcomer import Newcomer
from kraft.server.quorum.raft.peers import PLAIN, RaftPeers, SenderClaims
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.raft.reception import Incoming, Reception
from kraft.server.quorum.status import Counters, QuorumStatus, VoterStatus, reachable_leader
from kraft.server.quorum.storage.compaction import RaftLogCompaction
from kraft.server.quorum.storage.disk import DiskWorker
from kraft.server.quorum.storage.journal import Journal
from kraft.server.quorum.storage.stored import QuorumStore
from kraft.server.quorum.voter_set import Voter, VoterSet
from metadata.log import CommittedBatch, Leadership, ProposalOutcome

QueuedCall = Callable[[], None]
_TICK = 1e-6
"""pysyncobj acts when a deadline lies in the past, not when it is reached."""


class DriverEvents(Struct, frozen=True):
    """Where a driver reports."""

    listener: QuorumListener
    on_reschedule: Callable[[], None]
    """`next_deadline` may have changed."""
    on_addresses: Callable[[], None]
    """`addresses` has changed."""
    on_voters: Callable[[], None]
    """`voters` or `committed_voters` has changed."""
    on_refusal: Callable[[int, str], None]
    """A peer has turned out to belong to another quorum. Called once for each reason."""
    on_failure: Callable[[Exception], None]
    """The disk, the listener or the driver has failed in the middle of an event. The node must stop."""


class QuorumDriver:
    """Drives one member. `clock` returns monotonic seconds; `rng` draws election timeouts.

    Raises VotersChangedError if `store` was written among other voters.
    """

    def __init__(
        self,
        config: QuorumConfig,
        store: QuorumStore,
        events: DriverEvents,
        links: QuorumLinks,
        disk: DiskWorker,
        clock: Callable[[], float],
        rng: ambient.ElectionRandomness,
    ) -> None:
        self._config = config
        self._owner = events
        listener = events.listener
        self._listener = listener
        self._links = links
        self._disk = disk
        self._clock = clock
        self._rng = rng
        self._store = store
        self.counters = Counters()
        self._events: deque[QueuedCall] = deque()
        self._notices: deque[Callable[[], None]] = deque()
        self._journal = Journal(store.entries, store.vote, store.snapshot)
        self._journal.anchor = config.anchor
        self._compaction = RaftLogCompaction(config, self._journal, store, listener, self.counters)
        self.log_end_of = self._compaction.log_end_of
        self.identity = IdentityKeeper(config, store, self._journal, listener, events.on_refusal)
        self._assemble()
        self._proposals = Proposals(config.max_pending_proposals, config.max_pending_bytes)
        self._leadership = Leadership(self._raft.term, None)
        self._leading: int | None = None
        self._reported_addresses = self._members.addresses
        self._reported_voters = self._members.voters
        self._committed_voters = self.identity.voters_at(
            1 if store.snapshot is None else store.snapshot.id[0]
        )
        self._is_started = False
        self._inside = False
        self._stopped = False
        self._committed_at_start = 0
        self._write_began = math.inf
        self._now = clock()

    def _assemble(self) -> None:
        config = self._config
        journal = self._journal
        identity = self.identity
        links = self._links
        own = Voter(config.node_id, identity.directory_id, config.host, config.port)
        members = Members(config, own, identity.voters)
        self._members = members
        snapshots = self._compaction.outgoing
        send = stamped_sender(
            links, identity, members, lambda: own_commitment(journal, self._raft.commit_index, members)
        )
        ambient.enter(self._clock(), self._rng)
        try:
            transport = GuardedTransport(send, journal, snapshots)
            raft = Raft(config, journal, transport, snapshots, self)
        finally:
            ambient.leave()
        self.newcomer = Newcomer(config, raft, journal, transport, identity)
        elections = Elections(
            config=config,
            raft=raft,
            journal=journal,
            transport=transport,
            links=links,
            rng=self._rng,
            members=members,
            newcomer=self.newcomer,
        )
        reception = Reception(
            config=config,
            raft=raft,
            journal=journal,
            transport=transport,
            elections=elections,
            newcomer=self.newcomer,
            compaction=self._compaction,
            counters=self.counters,
        )
        self._transport = transport
        self._raft = raft
        self._elections = elections
        self._reception = reception
        self._heartbeats = QuorumHeartbeats(
            config=config,
            raft=raft,
            journal=journal,
            transport=transport,
            elections=elections,
            reception=reception,
            now=self._clock(),
        )
        self._peers = RaftPeers(
            config=config,
            raft=raft,
            members=members,
            identity=identity,
            elections=elections,
            reception=reception,
            links=links,
        )
        self._histories = Histories(raft, journal, members, identity)
        later = self._notices.append
        self._hand_over = HandOver(config, raft, members, self._peers, links, later)
        self._changes = VoterChanges(
            config=config,
            raft=raft,
            journal=journal,
            members=members,
            peers=self._peers,
            hand_over=self._hand_over,
            later=later,
        )

    # The MetadataLog interface.

    @property
    def node_id(self) -> int:
        return self._config.node_id

    @property
    def leadership(self) -> Leadership:
        return self._leadership

    @property
    def next_offset(self) -> int:
        return self._compaction.next_offset

    @property
    def max_batch_bytes(self) -> int:
        return self._config.max_entry_bytes - 1 - len(encode_batch(0, 0, []))

    def propose(self, term: int, expected_offset: int, records: Sequence[bytes], done: ProposalDone) -> None:
        """See `metadata.log.MetadataLog`. A proposal beyond the size or count limit is REJECTED."""
        command = encode_batch(term, expected_offset, records)
        proposal = Proposal(term, command, done)
        leading = None if self._stopped else self.leading_term
        accepted = guard.accepts_proposal(term, leading) and len(command) < self._config.max_entry_bytes
        if not (accepted and self._proposals.queue(proposal)):
            self._notices.append(partial(done, ProposalOutcome.REJECTED))
        if not self._inside:
            self._owner.on_reschedule()

    # The members.

    @property
    def own(self) -> Voter:
        """This node's id, directory id and address."""
        return self._members.own

    @property
    def voters(self) -> VoterSet:
        """The voters in force. The set may be uncommitted."""
        return self._members.voters

    @property
    def committed_voters(self) -> VoterSet:
        """The voters as of the last applied entry."""
        return self._committed_voters

    @property
    def is_voter(self) -> bool:
        return self._members.is_voter

    @property
    def is_changing(self) -> bool:
        """Whether the newest set of voters is not known to be committed."""
        return self._journal.voters_index > self._raft.commit_index

    @property
    def last_committed(self) -> tuple[int, int]:
        """The index and term of the last entry that is known to be committed."""
        index = self._journal.surely_committed(self._raft.commit_index)
        return index, self._journal.term_at(index)

    @property
    def generation(self) -> int:
        """A number that rises with each recovery of the quorum; 0 before the first."""
        return self.identity.generation

    @property
    def addresses(self) -> Mapping[int, Address]:
        """The nodes that this node needs links to."""
        return self._members.addresses

    def knows(self, node_id: int) -> bool:
        """Whether the node is a voter, or has sent a message lately."""
        return node_id in self._members.contacts or self.voters.get(node_id) is not None

    def suggest(self, addresses: Mapping[int, Address]) -> None:
        """Replace the addresses from the configuration or a bootstrap server. May precede `start`."""
        self._members.suggest(addresses, self._clock())
        self._regroup()

    def advertise(self, host: str, port: int) -> None:
        """Replace this node's own address. May precede `start`."""
        self._members.own = replace(self.own, host=host, port=port)
        self._regroup()

    def _regroup(self) -> None:
        if self._is_started:
            self._handle(self._peers.regroup)
        else:
            self._peers.regroup()

    def add_voter(self, node_id: int, directory_id: UUID, done: ChangeDone) -> None:
        """Promote a learner. `done` gets a KafkaError (see `change_rules`), or None after the commit."""
        self._change(lambda situation: change_rules.adding(situation, node_id, directory_id), done)

    def remove_voter(self, node_id: int, directory_id: UUID, done: ChangeDone) -> None:
        """Make a voter a learner. A leader that is to be removed hands over, and refuses the change."""
        self._change(lambda situation: change_rules.removing(situation, node_id, directory_id), done)

    def make_dynamic(self, done: ChangeDone) -> None:
        """Store the static voters in the log. No voter may run an earlier release.

        The first call asks the other voters for their directory ids, and is refused for the moment.
        """
        self._members.asks_for_directories |= self._raft.is_leader
        self._change(change_rules.made_dynamic, done)

    def _change(self, rule: Rule, done: ChangeDone) -> None:
        self._changes.request(rule, done)
        if self._stopped:
            self._changes.resolve(is_stopping=True)
            self._report()
        self._handle(lambda: self._changes.begin(self._now))

    # Methods for the owner.

    def start(self) -> None:
        """Deliver the stored snapshot. Call once. Until then, the driver ignores the events of links."""
        self._is_started = True
        self._compaction.start(self._raft, self._transport)
        self._committed_at_start = self._raft.commit_index
        if self._members.is_alone:
            delay = self._config.lone_voter_delay
            self._raft.election_deadline = self._clock() + delay if delay else PASSED
        for peer in sorted(self._links.connected()):
            self.link_opened(peer)
        self.tick()

    def stop(self) -> None:
        """Stop handling events. Pending proposals become UNKNOWN. Started disk writes may still finish."""
        if not self._stopped:
            self._stopped = True
            self._notices.extend(resolved.notify for resolved in self._proposals.abandon())
            self._changes.resolve(is_stopping=True)
            self._hand_over.end()
            self._report()

    @property
    def leading_term(self) -> int | None:
        """The term that this node leads, from its election on; `leadership` waits for earlier records."""
        return self._raft.term if self._raft.is_leader else None

    @property
    def term(self) -> int:
        """The latest term that this node knows of."""
        return self._raft.term

    @property
    def log(self) -> Journal:
        """The local entries, for reading only."""
        return self._journal

    @property
    def applied_index(self) -> int:
        """The last entry that was delivered, or skipped."""
        return self._raft.last_applied

    @property
    def committed_index(self) -> int:
        """The last entry that is known to be committed."""
        return self._raft.commit_index

    @property
    def disk_stalled(self) -> bool:
        """Whether a write to the disk is overdue."""
        return self._disk_stalled(self._clock())

    def counted_entries(self) -> list[tuple[int, int]]:
        """The last entry that the leader knows each other voter to have."""
        return [(peer, self._raft.match_index(peer)) for peer in self._members.counted]

    @property
    def next_deadline(self) -> float:
        """The time for the next `tick`; a past time means at once."""
        if self._stopped or not self._may_tick():
            return math.inf
        if self._notices or self._may_append:
            return PASSED
        return min(self._raft_deadline, self._hand_over.deadline) + _TICK

    @property
    def _raft_deadline(self) -> float:
        if not self._raft.is_leader:
            return self._raft.election_deadline
        if not self._raft.has_peers:
            return math.inf
        return min(self._raft.heartbeat_due, self._write_began + self._config.disk_stall_timeout)

    @property
    def _may_append(self) -> bool:
        """Whether proposals are queued, and no hand-over holds them back."""
        return self._proposals.has_queued and not self._hand_over.is_running

    def tick(self) -> None:
        """Handle expired deadlines."""
        self._handle(lambda: None)  # a tick has no event of its own

    def receive(self, peer: int, message: RaftMessage) -> None:
        """Handle a message. An invalid message is dropped and counted, and its link is closed."""
        if not self._is_started:
            return
        envelope = PLAIN
        has_history = True
        if isinstance(message, dict) and STAMP in message:  # earlier releases send no stamp
            message = dict(message)
            stamp = message.pop(STAMP)
            introduction = message.pop(SENDER, None)
            if not self._admits(peer, stamp, introduction, message):
                self.counters.refused_messages += 1
                return
            has_history = stamp[2]
            if introduction is not None:
                envelope = SenderClaims(introduction, stamp[0] is not None, stamp[2])
        now = self._clock()
        has_work = self._proposals.has_queued or self._compaction.installs or self._hand_over.is_running
        is_busy = self._inside or self._stopped or has_work or self.identity.is_newcomer
        members = self._members
        is_known = not (is_busy or members.moved) and members.renew(peer, envelope.introduction, now)
        if not (is_known and self._heartbeats.handle(peer, message, now)):
            self._handle(partial(self._received, peer, message, envelope, has_history=has_history))
            return
        self._compaction.outgoing.allow_round(now)
        if not self._raft.is_leader:
            self._owner.on_reschedule()

    def _admits(self, peer: int, stamp: Any, introduction: object, message: RaftMessage) -> bool:
        """Whether the sender's log fits the local log. Takes the commitment out of the message."""
        identity = self.identity
        theirs = parse_commitment(message.pop(COMMITMENT, None))
        if not identity.admits(peer, stamp, message.get("type")):
            return False
        if theirs is not None and identity.is_of_own_history(stamp, introduction) and not self._stopped:
            try:
                if not self._histories.admits(peer, theirs):
                    return False
            except RevertedError as error:
                self._fail(error)
                return False
        identity.refused.pop(peer, None)
        return True

    def refuses(self, peer: int) -> bool:
        """Whether the latest messages from `peer` have come from another quorum."""
        return peer in self.identity.refused

    def link_opened(self, peer: int) -> None:
        """Messages can be exchanged with `peer`."""
        if self._is_started:
            self._handle(partial(self._link_opened, peer))

    def link_closed(self, peer: int) -> None:
        """The link to `peer` closed, and its in-flight messages are lost."""
        if self._is_started:
            self._handle(partial(self._link_closed, peer))

    def resign(self, successor: int | None = None, ended: Ended | None = None) -> bool:
        """Begin to transfer leadership to a live voter, or only to `successor`; see `hand_over`.

        False if there is none, or this node does not lead. Otherwise `ended` is called once, at the end.
        """
        if self._stopped or not self._hand_over.begin(self._clock(), successor, ended):
            return False
        self._handle(self._send_heartbeats)
        return True

    def _send_heartbeats(self) -> None:
        if self._raft.is_leader:
            self._raft.send_entries()

    def status(self) -> QuorumStatus:
        """This node's view of the quorum."""
        raft = self._raft
        own = self._config.node_id
        now = self._clock()
        itself = VoterStatus.of(self.own, self._journal.last_index + 1, now, now, is_live=True)
        voters, learners = ([itself], []) if self.is_voter else ([], [itself])
        if raft.is_leader:
            voters += self._peers.voter_statuses(now)
            learners += self._peers.learner_statuses(now)
        return QuorumStatus(
            node_id=own,
            leader_id=reachable_leader(self._leadership.leader_id, own, self._links.connected()),
            term=raft.term,
            high_watermark=raft.commit_index + 1,
            next_offset=self.next_offset,
            log_start_offset=self._journal.first_index,
            voters=tuple(sorted(voters, key=lambda voter: voter.node_id)),
            learners=tuple(learners),
        )

    # Events, one at a time.

    def _handle(self, event: QueuedCall) -> None:
        if self._stopped:
            return
        self._events.append(event)
        if self._inside:
            return
        self._inside = True
        try:
            while self._events and not self._stopped:
                event = self._events.popleft()
                self._now = self._clock()
                ambient.enter(self._now, self._rng)
                try:
                    event()
                    self._advance(self._now)
                finally:
                    ambient.leave()
                self._report()
        except Exception as error:  # noqa: BLE001 - the root of all events: their callers cannot recover
            self._fail(error)
        finally:
            self._inside = False
        self._owner.on_reschedule()

    def _report(self) -> None:
        while self._notices:
            self._notices.popleft()()

    def _received(
        self, peer: int, message: RaftMessage, envelope: SenderClaims, *, has_history: bool
    ) -> None:
        members = self._members
        now = self._now
        is_blank = self._journal.last_index == 1 and not self._compaction.installs
        try:
            parsed = parse(message)
            is_admitted = self._peers.admit(peer, envelope, parsed["type"], now, is_blank=is_blank)
        except MalformedMessageError:
            self.counters.malformed_messages += 1
            self._links.disconnect(peer)
            return
        is_stranger = envelope is PLAIN and members.is_fixed and peer not in members.other_voters
        if not is_admitted:
            self.counters.refused_messages += 1
            return
        self.newcomer.hear(peer, parsed, has_history=has_history)
        if is_stranger or not self._reception.handle(Incoming(peer, parsed, now, self._disk_stalled(now))):
            self.counters.refused_messages += 1
            self._links.disconnect(peer)

    def _link_opened(self, peer: int) -> None:
        self._transport._onNodeConnected(self._raft.node(peer))
        self._peers.link_opened(peer, self._now)
        self._elections.link_opened(self._now)
        self.newcomer.ask(peer)
        if self._members.voters.is_dynamic or self.generation:  # the peer may be reverted, or superseded
            self._elections.greet(peer)
        if self._raft.is_leader:
            self._raft.send_entries()

    def _link_closed(self, peer: int) -> None:
        node = self._raft.node(peer)
        self._transport._onNodeDisconnected(node)
        self._compaction.outgoing.cancel(node)
        self._peers.link_closed(peer)
        self._elections.link_closed(peer, self._now)

    # After each event.

    def _may_tick(self) -> bool:
        """Whether Raft may tick. A lone voter waits for its disk, because its tick commits."""
        journal = self._journal
        return not self._members.is_alone or guard.may_commit_alone(journal.written, journal.synced)

    def _disk_stalled(self, now: float) -> bool:
        return now - self._write_began >= self._config.disk_stall_timeout

    def _advance(self, now: float) -> None:
        raft = self._raft
        members = self._members
        if self.identity.voters is not members.voters or now >= members.next_expiry:
            members.expire(now)
            self._peers.regroup()
        stalled = self._disk_stalled(now)
        if stalled and raft.is_leader and not members.is_alone:
            raft.step_down(now + self._config.election_timeout_max)
        self._hand_over.advance(now)
        self.newcomer.advance(now)
        if self._may_tick():
            self._heartbeats.allow_for_own_pause(now)
            self._elections.before_tick(now, stalled)
            self._compaction.outgoing.allow_round(now)
            if members.is_alone and not raft.is_leader and raft.election_deadline < now:
                raft.elect_itself()
            else:
                self._tick()
        if members.moved:
            self._changes.store_new_address()
        self._note_members()
        self._note_leadership()
        self.identity.remember(has_committed=self._raft.commit_index > self._committed_at_start)
        self._compact()
        self._flush(now)
        self._transport.release()

    def _tick(self) -> None:
        raft = self._raft
        committed = raft.commit_index
        term = raft.term
        raft.tick()
        if raft.term != term:
            self.counters.elections += 1
        appended = self._may_append and self._append_queued()
        if (appended or raft.commit_index != committed) and raft.is_leader:
            raft.send_entries()

    def _append_queued(self) -> bool:
        leading = self.leading_term
        accepted: list[Proposal] = []
        for proposal in self._proposals.take_queued():
            if guard.accepts_proposal(proposal.term, leading):
                accepted.append(proposal)
            else:
                self._notices.append(self._proposals.forget(proposal, ProposalOutcome.REJECTED).notify)
        if accepted:
            first = self._raft.append([proposal.command for proposal in accepted])
            for index, proposal in enumerate(accepted, first):
                self._proposals.appended(index, proposal)
        return bool(accepted)

    def apply_entry(self, index: int, term: int, command: bytes) -> None:
        """Called by pysyncobj for each committed entry, in order."""
        outcome = ProposalOutcome.REJECTED
        batch = decode_batch(command)
        if batch is not None:
            if guard.is_deliverable(batch.term, batch.expected_offset, term, self.next_offset):
                committed = CommittedBatch(self.next_offset, term, batch.records)
                self._compaction.applied(index, len(batch.records), len(command))
                self._listener.on_committed(committed)
                outcome = ProposalOutcome.COMMITTED
            else:
                self.counters.skipped_entries += 1
        resolved = self._proposals.applied(index, term, outcome)
        if resolved is not None:
            self._notices.append(resolved.notify)

    def _note_members(self) -> None:
        members = self._members
        if members.addresses is not self._reported_addresses:
            if members.addresses != self._reported_addresses:
                self._notices.append(self._owner.on_addresses)
            self._reported_addresses = members.addresses
        if not (members.voters is self._reported_voters is self._committed_voters):
            voters = members.voters, self.identity.voters_at(self._raft.last_applied)
            if voters != (self._reported_voters, self._committed_voters):
                self._notices.append(self._owner.on_voters)
            self._reported_voters, self._committed_voters = voters
        self._changes.resolve()

    def _note_leadership(self) -> None:
        raft = self._raft
        term = raft.term
        is_leader = raft.is_leader
        leading = term if is_leader else None
        if leading != self._leading:
            self._notices.extend(resolved.notify for resolved in self._proposals.abandon())
            self._reception.forget_acknowledgements()
            self._leading = leading
            self._changes.leads_since = self._now
        leader = None if is_leader and not raft.has_applied_own_no_op else raft.leader_id
        known = self._leadership
        if known.term != term or known.leader_id != leader:
            self._leadership = Leadership(term, leader)
            self._notices.append(partial(self._listener.on_leadership, self._leadership))

    # The disk.

    def _flush(self, now: float) -> None:
        if self._journal.has_changes and not self._journal.is_writing:
            changes = self._journal.take()
            self._write_began = now
            self._disk.run(partial(self._store.apply, changes), partial(self._done, self._write_finished))

    def _write_finished(self) -> None:
        self._journal.mark_synced()
        self._write_began = math.inf
        self._reception.count_acknowledgements()

    def _compact(self) -> None:
        """Start encoding or storing a pending snapshot."""
        job = self._compaction.next_job()
        if job is not None:
            run = self._disk.compute if job.computes else self._disk.run
            run(job.work, partial(self._done, job.finished))

    def _done(self, event: QueuedCall, error: Exception | None) -> None:
        if error is None:
            self._handle(event)
        elif not self._stopped:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        self.stop()
        if isinstance(error, SupersededError):
            remember = partial(self._store.apply, [self.identity.superseded(error.generation)])
            self._disk.run(remember, lambda disk_error: self._owner.on_failure(disk_error or error))
        else:
            self._owner.on_failure(error)
