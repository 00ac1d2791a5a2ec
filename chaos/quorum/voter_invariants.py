"""Invariants of votes and of changing voters. They know each log by its directory id, also after its loss."""

from dataclasses import dataclass
from uuid import UUID

from kraft.server.quorum.commands import decode_voters_entry
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.voter_set import VoterSet


class InvariantError(Exception):
    """An invariant was violated."""


@dataclass(slots=True)
class _Seen:
    """A running node at its last check."""

    driver: QuorumDriver
    voters: VoterSet
    voters_index: int
    applied: int
    led: int | None = None


def _seats(voters: VoterSet) -> set[tuple[int, UUID]]:
    return {(voter.node_id, voter.directory_id) for voter in voters.voters}


class VoterInvariants:
    """Watches all nodes of one history. Every method raises InvariantError."""

    def __init__(self) -> None:
        self._seen: dict[int, _Seen] = {}
        self._drivers: dict[UUID, QuorumDriver] = {}
        """The last process that ran on each directory."""
        self._votes: dict[tuple[UUID, int], int] = {}
        self._committed: dict[int, VoterSet] = {}
        self._appended: set[tuple[int, VoterSet]] = set()

    @property
    def committed(self) -> VoterSet | None:
        """The newest committed set; None while the quorum is fixed."""
        return self._committed[max(self._committed)] if self._committed else None

    def possible_sets(self) -> list[VoterSet]:
        """The newest committed set, and each later set that some log has had."""
        since = max(self._committed, default=0)
        return [voters for index, voters in self._appended if index >= since]

    def has_replaced(self, node_id: int, voters: VoterSet) -> bool:
        """Whether a node runs on another directory than its seat in `voters` has, or has yet to catch up."""
        driver = self._seen[node_id].driver
        if not voters.is_dynamic:
            return driver.newcomer.is_waiting
        return (node_id, driver.own.directory_id) not in _seats(voters)

    def started(self, node_id: int, driver: QuorumDriver) -> None:
        """Check that a node which keeps its directory id has kept its entries."""
        earlier = self._drivers.get(driver.own.directory_id)
        if earlier is not None and earlier.voters.is_dynamic:
            durable = min(earlier.applied_index, earlier.log.synced_index)
            if driver.log.last_index < durable:
                raise InvariantError(f"node {node_id} has lost entry {durable}, and kept its identity")
        self._drivers[driver.own.directory_id] = driver
        self._seen[node_id] = _Seen(driver, driver.voters, driver.log.voters_index, driver.applied_index)

    def voted(self, node_id: int, term: int, candidate: int) -> None:
        """Check that a directory votes once in a term, for its own node or another node."""
        directory_id = self._seen[node_id].driver.own.directory_id
        if self._votes.setdefault((directory_id, term), candidate) != candidate:
            raise InvariantError(f"node {node_id} voted twice in term {term}")

    def after_event(self, node_id: int, term: int | None, applied: int) -> None:
        """Check a running node after an event. `term` is the term that the node leads, if any."""
        seen = self._seen[node_id]
        driver = seen.driver
        voters = seen.driver.voters
        is_changed = voters is not seen.voters
        if not (is_changed or (voters.is_dynamic and (term != seen.led or applied != seen.applied))):
            seen.applied = applied
            seen.led = term
            return
        if term is not None:
            if term != seen.led:
                self._check_election(node_id, seen.voters, term)
            if is_changed:
                self._check_change(node_id, seen, term)
            if applied > seen.applied:
                self._check_commit(node_id, voters if driver.log.voters_index <= applied else None, seen)
        if is_changed or applied > seen.applied:
            self._check_sets(node_id, seen)
        seen.voters = voters
        seen.voters_index = driver.log.voters_index
        seen.applied = applied
        seen.led = term

    def _check_election(self, leader: int, voters: VoterSet, term: int) -> None:
        if not voters.is_dynamic:
            return
        if self.has_replaced(leader, voters):
            raise InvariantError(f"node {leader} leads term {term}, and is no voter")
        others = [voter for voter in voters.voters if voter.node_id != leader]
        if (
            1 + sum(self._votes.get((voter.directory_id, term)) == leader for voter in others)
            < voters.majority
        ):
            raise InvariantError(f"node {leader} leads term {term} without a majority of {voters.ids}")

    def _check_change(self, leader: int, seen: _Seen, term: int) -> None:
        driver = seen.driver
        if driver.log.voters_index == seen.voters_index:
            return
        if seen.voters_index > driver.committed_index:
            raise InvariantError(f"node {leader} began a change of the voters during another change")
        if driver.log.term_at(driver.committed_index) != term:
            raise InvariantError(f"node {leader} changed the voters before a commit in its term")
        if seen.voters.is_dynamic and len(_seats(seen.voters) ^ _seats(driver.voters)) > 1:
            raise InvariantError(f"node {leader} changed more than one voter")

    def _check_commit(self, leader: int, voters: VoterSet | None, seen: _Seen) -> None:
        """The commit may be counted in the set before this event, unless it includes a later set."""
        index = seen.driver.applied_index
        log = seen.driver.log
        for voter_set in (seen.voters, seen.driver.voters) if voters is None else (voters,):
            logs = [
                self._drivers[voter.directory_id].log for voter in voter_set.voters if voter_set.is_dynamic
            ]
            holders = sum(
                index <= other.synced_index
                and (index < other.first_index or other.term_at(index) == log.term_at(index))
                for other in logs
            )
            if holders >= voter_set.majority or not voter_set.is_dynamic:
                return
        raise InvariantError(f"node {leader} committed entry {index} without a majority of the voters")

    def _check_sets(self, node_id: int, seen: _Seen) -> None:
        """Check the node's two sets against its entries, and against the sets that others have committed."""
        driver = seen.driver
        log = seen.driver.log
        applied = driver.applied_index
        newest = None
        for command, index, _ in log[max(0, seen.applied + 1 - log.first_index) :]:
            if (voters := decode_voters_entry(command)) is not None:
                newest = voters
                self._appended.add((index, voters))
                if index <= applied and self._committed.setdefault(index, voters) != voters:
                    raise InvariantError(f"node {node_id} committed other voters at entry {index}")
        earlier = [index for index in self._committed if index <= applied]
        committed = self._committed[max(earlier)] if earlier else None
        if committed is not None and driver.committed_voters != committed:
            raise InvariantError(f"node {node_id} has the wrong committed voters at entry {applied}")
        if (expected := newest or committed) is not None and driver.voters != expected:
            raise InvariantError(f"node {node_id} has other voters than its log")
