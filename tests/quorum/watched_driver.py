"""A driver that checks its own conduct, as its peers and its owner see it. It changes no history.

The simulation's invariants find a mistake only once it has cost an entry or an election. These rules find the
first wrong message or report. `conftest.py` gives this driver to the simulated nodes of this folder's tests.
"""

import contextlib
import math
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from msgspec.structs import astuple, replace

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.driver import DriverEvents, QuorumDriver
from kraft.server.quorum.links import QuorumLinks, RaftMessage
from kraft.server.quorum.raft.messages import MalformedMessageError, parse
from kraft.server.quorum.storage.disk import DiskWorker
from kraft.server.quorum.storage.stored import QuorumStore

MARGIN = 0.001


class _TappedLinks:
    def __init__(self, links: QuorumLinks, tap: Callable[[int, RaftMessage], None]) -> None:
        self._links = links
        self._tap = tap

    def send(self, peer: int, message: RaftMessage) -> bool:
        self._tap(peer, message)
        return self._links.send(peer, message)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._links, name)


class WatchedDriver(QuorumDriver):
    """Raises AssertionError at the first breach of a rule."""

    def __init__(
        self,
        config: QuorumConfig,
        store: QuorumStore,
        events: DriverEvents,
        links: QuorumLinks,
        disk: DiskWorker,
        clock: Callable[[], float],
        rng: Any,
    ) -> None:
        def on_reschedule() -> None:
            self._check_state()
            events.on_reschedule()

        def on_addresses() -> None:
            assert self.addresses != self._told_addresses, "a notice without a change"
            self._told_addresses = dict(self.addresses)
            events.on_addresses()

        def on_voters() -> None:
            assert (self.voters, self.committed_voters) != self._told_voters, "a notice without a change"
            self._told_voters = self.voters, self.committed_voters
            events.on_voters()

        watched = replace(events, on_reschedule=on_reschedule, on_addresses=on_addresses, on_voters=on_voters)
        super().__init__(config, store, watched, _TappedLinks(links, self._check_message), disk, clock, rng)
        self._told_addresses = dict(self.addresses)
        self._told_voters = self.voters, self.committed_voters
        self._deserving: set[tuple[str, int, int]] = set()
        """The type, sender and term or round of each request for a vote whose log was good enough."""
        self._supporters: dict[tuple[str, int], set[int]] = defaultdict(set)
        """The senders of the votes of each term, and of the pre-votes in the term before it."""
        self._asked_to_stand: set[int] = set()
        self._stood: set[int] = set()
        self._was_newcomer = self.newcomer.is_waiting
        self._led: int | None = None
        self._rising = self._never_falling()
        if store.snapshot is not None:
            assert self.committed_voters == self.identity.voters_at(store.snapshot.id[0])

    def receive(self, peer: int, message: RaftMessage) -> None:
        with contextlib.suppress(MalformedMessageError):
            self._note(peer, parse(message))
        super().receive(peer, message)

    def _note(self, peer: int, message: RaftMessage) -> None:
        kind = message["type"]
        term = message["term"]
        if kind in ("request_vote", "pre_vote"):
            theirs = message["last_log_term"], message["last_log_index"]
            is_as_good = theirs >= (self.log.last_term, self.log.last_index)
            if is_as_good and (kind == "request_vote" or self.leading_term is None):
                self._deserving.add((kind, peer, message.get("round", term)))
        elif kind == "response_vote":
            self._supporters["vote", term].add(peer)
        elif kind == "pre_vote_reply" and message["granted"]:
            self._supporters["pre_vote", self.term + 1].add(peer)
        elif kind == "timeout_now":
            self._asked_to_stand.add(term + 1)

    def _has_majority(self, kind: str, term: int) -> bool:
        voters = {voter.node_id for voter in self.voters.voters}
        return 2 * len(voters & {self.node_id, *self._supporters[kind, term]}) > len(voters)

    # Messages.

    def _check_message(self, peer: int, sent: RaftMessage) -> None:
        message = parse(sent)
        assert message["term"] == self.term, "a message of another term"
        match message["type"]:
            case "append_entries":
                assert (self.leading_term, message["commit_index"]) == (self.term, self.committed_index)
                self._check_load(peer, message)
            case "next_node_idx" if message["success"]:
                assert message["next_node_idx"] - 1 <= self.log.synced_index, "an unsynced acknowledgement"
            case "response_vote":
                assert ("request_vote", peer, self.term) in self._deserving, "a vote for a worse log"
            case "pre_vote_reply" if message["granted"]:
                assert ("pre_vote", peer, message["round"]) in self._deserving, "an undeserved pre-vote"
            case "timeout_now":
                assert dict(self.counted_entries())[peer] == self.log.last_index, "a successor lacks entries"

    def _check_load(self, peer: int, message: RaftMessage) -> None:
        if "serialized" in message:
            piece = message["serialized"]
            assert piece is None or len(piece.data) <= self._config.snapshot_piece_bytes
            return
        entries = message["entries"]
        assert message["prevLogTerm"] == self.log.term_at(message["prevLogIdx"])
        assert all(self.log.term_at(index) == term for _, index, term in entries)
        assert sum(len(command) for command, *_ in entries[:-1]) < self._config.max_append_bytes
        if entries and self.voters.get(peer) is None:
            assert entries[-1][1] <= self.committed_index, "a learner gets an uncommitted entry"

    # The state after each event.

    def _check_state(self) -> None:
        if self._stopped or not self._is_started:
            return
        before = self._rising
        self._rising = self._never_falling()
        assert all(old <= new for old, new in zip(before, self._rising, strict=True)), (before, self._rising)
        assert self.log.first_index <= self.applied_index <= self.committed_index <= self.log.last_index
        self._check_elections(earlier_term=before[0])
        self._check_notices()
        self._check_status()
        self._check_deadline()

    def _never_falling(self) -> tuple[int, ...]:
        progress = self.committed_index, self.applied_index, self.next_offset, self.log.first_index
        return self.term, *progress, *astuple(self.counters)

    def _check_elections(self, earlier_term: int) -> None:
        term = self.term
        is_alone = len(self.voters.voters) == 1
        has_own_vote = term > earlier_term and self.log.getVotedForNodeId() == self.node_id
        has_forgone_vote = self._was_newcomer and self.counters.elections == len(self._stood)
        self._was_newcomer = self.newcomer.is_waiting
        if has_own_vote and not is_alone and not has_forgone_vote:
            assert self.is_voter, "a learner stands"
            assert term in self._asked_to_stand or self._has_majority("pre_vote", term), "a needless election"
            self._stood.add(term)
        assert self.counters.elections == len(self._stood)
        if self.leading_term not in (None, self._led):
            assert self._has_majority("vote", term), "a leader without a majority"
            self._led = term

    def _check_notices(self) -> None:
        assert self._told_addresses == self.addresses, "the owner has missed an address"
        assert self._told_voters == (self.voters, self.committed_voters), "the owner has missed a voter"
        assert self.committed_voters == self.identity.voters_at(self.applied_index)
        assert self.leadership.term == self.term

    def _check_status(self) -> None:
        status = self.status()
        now = self._clock()
        assert (status.term, status.high_watermark) == (self.term, self.committed_index + 1)
        assert (status.next_offset, status.log_start_offset) == (self.next_offset, self.log.first_index)
        members = status.voters if self.is_voter else status.learners
        (own,) = [each for each in members if each.node_id == self.node_id]
        assert (own.log_end_offset, own.is_live) == (self.log.last_index + 1, True)
        if self.leading_term is None:
            assert len(status.voters + status.learners) == 1
            return
        assert [each.node_id for each in status.voters] == sorted(each.node_id for each in self.voters.voters)
        counted = dict(self.counted_entries())
        linked = self._links.connected()
        for each in status.voters:
            if each.node_id in counted:
                assert each.log_end_offset == counted[each.node_id] + 1
                assert each.is_linked == (each.node_id in linked)
                caught_up = -math.inf if each.last_caught_up is None else each.last_caught_up
                assert caught_up <= now
                is_recent = now - caught_up <= self._config.live_within + MARGIN
                assert not each.is_live or (each.is_linked and is_recent)

    def _check_deadline(self) -> None:
        """A node that waits too long misses its heartbeat or its election."""
        config = self._config
        wait = self.next_deadline - self._clock()
        if len(self.voters.voters) > 1:
            longest = config.election_timeout_max if self.leading_term is None else config.heartbeat_interval
            assert wait <= longest + MARGIN, wait
