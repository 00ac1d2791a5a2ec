"""Quorum invariants, checked after every event."""

import re
import zlib
from dataclasses import dataclass
from struct import Struct

import cbor2

from chaos.quorum.hard_cases import HardCases
from chaos.quorum.voter_invariants import InvariantError, VoterInvariants
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.storage.journal import Journal
from metadata.log import CommittedBatch, Leadership, ProposalOutcome

__all__ = ["InvariantError", "QuorumInvariants"]

_RECORD = Struct(">QqQI")
"""The proposal's number, term and offset, and the record's position in the proposal."""
_VOTE_TYPE = re.compile(rb"request_vote|response_vote")
_TYPE_END = 24
"""A message begins with its type."""
_STATE = Struct(">QI")
"""Next offset, and a checksum over all records before it."""


@dataclass(frozen=True, slots=True)
class TracedProposal:
    """A proposal whose records carry their intended term and offset."""

    number: int
    node_id: int
    term: int
    offset: int
    records: tuple[bytes, ...]


class EventChecksum:
    """A running checksum of all events. Two runs of one seed must produce the same checksum."""

    def __init__(self) -> None:
        self.checksum = 0
        self.events = 0

    def add(self, node_id: int, what: bytes) -> None:
        """Add a node's event to the checksum."""
        self.events += 1
        self.checksum = zlib.crc32(what, self.checksum ^ node_id)


class QuorumInvariants:
    """Watches all nodes of one history. Every method raises InvariantError."""

    def __init__(self, first_number: int = 0) -> None:
        self.trace = EventChecksum()
        self._truth: list[tuple[bytes, int]] = []
        """The record and term at each offset, as first delivered by any node."""
        self._checksums: list[int] = [0]
        """`_checksums[n]` is over the first `n` records."""
        self._positions: dict[int, int] = {}
        self._leaders: dict[int, int] = {}
        self.voters = VoterInvariants()
        self.hard_cases = HardCases()
        self._open: dict[int, TracedProposal] = {}
        self._rejected: set[int] = set()
        self._landed: set[int] = set()
        self._logs: dict[int, tuple[int, Journal]] = {}
        """The term and current log of each running node."""
        self._checked: dict[int, tuple[int, int, Journal, int]] = {}
        """For each follower: the term, the counted entry and the state of its log at the last check."""
        self._number = first_number
        self.acknowledged = 0

    @property
    def committed_records(self) -> int:
        """Number of records delivered by any node."""
        return len(self._truth)

    def after_recovery(self, survivor: int, stored: int) -> QuorumInvariants:
        """The invariants of a quorum that continues from `survivor`, whose disk has `stored` records."""
        kept = min(self._positions[survivor], stored)
        recovered = QuorumInvariants(first_number=1 << 32)
        recovered.trace = self.trace
        recovered.acknowledged = self.acknowledged
        recovered._truth = self._truth[:kept]
        recovered._checksums = self._checksums[: kept + 1]
        return recovered

    # Proposals and their outcomes.

    def new_proposal(self, node_id: int, term: int, offset: int, count: int) -> TracedProposal:
        """Create a proposal of unique records."""
        self._number += 1
        records = tuple(_RECORD.pack(self._number, term, offset, i) for i in range(count))
        proposal = TracedProposal(self._number, node_id, term, offset, records)
        self._open[self._number] = proposal
        return proposal

    def answered(self, number: int, outcome: ProposalOutcome) -> None:
        """Check that a proposal's outcome is reported once and correctly."""
        proposal = self._open.pop(number, None)
        self._check(proposal is not None, f"proposal {number} was answered twice")
        assert proposal is not None
        if outcome is ProposalOutcome.COMMITTED:
            self.acknowledged += 1
            end = proposal.offset + len(proposal.records)
            there = tuple(record for record, _ in self._truth[proposal.offset : end])
            self._check(there == proposal.records, f"acknowledged proposal {number} is not in the log")
        elif outcome is ProposalOutcome.REJECTED:
            self._check(number not in self._landed, f"rejected proposal {number} is in the log")
            self._rejected.add(number)

    def forget_proposals_of(self, node_id: int) -> None:
        """Drop the proposals of a dead node; their clients get no reply."""
        self._logs.pop(node_id, None)
        for number in [n for n, proposal in self._open.items() if proposal.node_id == node_id]:
            del self._open[number]

    # State machine events.

    def restarted(self, node_id: int) -> None:
        """A node begins with an empty state machine."""
        self._positions[node_id] = 0
        self._logs.pop(node_id, None)

    def started(self, node_id: int, driver: QuorumDriver) -> None:
        """A node has read its disk."""
        self.voters.started(node_id, driver)

    def delivered(self, node_id: int, batch: CommittedBatch) -> None:
        """A node's state machine got records."""
        self._check(
            batch.first_offset == self._positions[node_id], f"node {node_id}: a gap in the delivered records"
        )
        for offset, record in enumerate(batch.records, batch.first_offset):
            if offset == len(self._truth):
                self._first_delivery(offset, record, batch.term)
            self._check(
                self._truth[offset] == (record, batch.term), f"node {node_id} has another record at {offset}"
            )
        self._positions[node_id] += len(batch.records)
        self.trace.add(node_id, b"".join(batch.records))

    def _first_delivery(self, offset: int, record: bytes, term: int) -> None:
        number, proposed_term, proposed_offset, position = _RECORD.unpack(record)
        self._check(
            (proposed_term, proposed_offset + position) == (term, offset),
            f"proposal {number} ({proposed_term}, {proposed_offset}) landed in term {term} at {offset}",
        )
        self._check(number not in self._rejected, f"rejected proposal {number} was committed")
        self._landed.add(number)
        self._truth.append((record, term))
        self._checksums.append(zlib.crc32(record, self._checksums[-1]))

    def first_record_of(self, node_id: int) -> bytes | None:
        """The first record of a node's state machine, if it has any."""
        return self._truth[0][0] if self._positions[node_id] else None

    def state_of(self, node_id: int) -> bytes:
        """A node's state machine as a snapshot."""
        position = self._positions[node_id]
        return _STATE.pack(position, self._checksums[position])

    def restored(self, node_id: int, snapshot: bytes, next_offset: int) -> None:
        """A node's state machine was replaced by a snapshot."""
        self._check(
            next_offset >= self._positions[node_id], f"node {node_id}: a snapshot rolled the state back"
        )
        self._check(
            next_offset < len(self._checksums)
            and _STATE.unpack(snapshot) == (next_offset, self._checksums[next_offset]),
            f"node {node_id}: a snapshot of another history",
        )
        self._positions[node_id] = next_offset
        self.trace.add(node_id, snapshot)

    # Elections.

    def announced(self, node_id: int, leadership: Leadership) -> None:
        """Check a leadership announcement. A leader must have all records of earlier terms by then."""
        self.trace.add(node_id, b"%d" % leadership.term)
        if leadership.leader_id is None:
            return
        known = self._leaders.setdefault(leadership.term, leadership.leader_id)
        self._check(known == leadership.leader_id, f"two leaders in term {leadership.term}")
        if leadership.leader_id == node_id:
            missing = self._truth[self._positions[node_id] :]
            self._check(
                all(term >= leadership.term for _, term in missing),
                f"node {node_id} leads term {leadership.term} without all committed records",
            )

    def sent(self, sender: int, receiver: int, payload: bytes) -> None:
        """Check an outgoing message. A node votes once per term, for itself or another node."""
        if _VOTE_TYPE.search(payload, 0, _TYPE_END) is not None:
            message = cbor2.loads(payload)
            self.voters.voted(
                sender, message["term"], sender if message["type"] == "request_vote" else receiver
            )

    def after_event(self, node_id: int, driver: QuorumDriver) -> None:
        """Check a running node after an event.

        Runs a thousand times per history, so messages are formatted only on failure.
        """
        term = driver.leading_term
        log = driver.log
        applied = driver.applied_index
        if term is not None:
            known = self._leaders.setdefault(term, node_id)
            if known != node_id:
                raise InvariantError(f"two leaders in term {term}: {known} and {node_id}")
        if driver.next_offset != self._positions[node_id]:
            raise InvariantError(f"node {node_id} miscounted its delivered records")
        if log.last_index < applied:
            raise InvariantError(f"node {node_id} removed entries that it had delivered")
        self._logs[node_id] = (driver.term, log)
        if term is not None:
            self._check_counted_entries(node_id, driver, term)
        self.voters.after_event(node_id, term, applied)
        self.hard_cases.after_event(node_id, driver)

    def _check_counted_entries(self, leader: int, driver: QuorumDriver, term: int) -> None:
        """Check that a leader counts only synced entries, on its own disk and matching on its followers."""
        own = driver.log
        if driver.committed_index > max(1, own.synced_index):
            raise InvariantError(f"node {leader} committed entries that its disk lacks")
        for peer, counted in driver.counted_entries():
            peer_term, log = self._logs.get(peer, (-1, None))
            if log is None or peer_term > term:
                continue
            state = (term, counted, log, log.written)
            if self._checked.get(peer) == state:
                continue
            self._checked[peer] = state
            there = counted <= log.synced_index
            if there and counted >= max(log.first_index, own.first_index):
                there = log.term_at(counted) == own.term_at(counted)
            if not (there or self.voters.has_replaced(peer, driver.voters)):
                raise InvariantError(
                    f"node {leader} counts entry {counted} of node {peer}, which does not have it"
                )

    def _check(self, holds: bool, problem: str) -> None:
        if not holds:
            raise InvariantError(problem)
