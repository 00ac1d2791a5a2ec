"""Tracks pending proposals: first queued for the log, then awaiting their commit."""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from metadata.log import ProposalOutcome

ProposalDone = Callable[[ProposalOutcome], None]


class Proposal(NamedTuple):
    """An encoded batch, its term, and the callback for its outcome."""

    term: int
    command: bytes
    done: ProposalDone


class ResolvedProposal(NamedTuple):
    """A proposal whose outcome is known."""

    done: ProposalDone
    outcome: ProposalOutcome

    def notify(self) -> None:
        """Notify the proposer."""
        self.done(self.outcome)


class Proposals:
    """Resolves every accepted proposal exactly once."""

    def __init__(self, max_count: int, max_bytes: int) -> None:
        self._max_count = max_count
        self._max_bytes = max_bytes
        self._bytes = 0
        self._queued: deque[Proposal] = deque()
        self._appended: dict[int, Proposal] = {}

    def __len__(self) -> int:
        return len(self._queued) + len(self._appended)

    @property
    def has_queued(self) -> bool:
        """Whether a proposal waits to be appended."""
        return bool(self._queued)

    def queue(self, proposal: Proposal) -> bool:
        """Queue a proposal; False if it would exceed the count or byte limit."""
        if len(self) >= self._max_count or self._bytes + len(proposal.command) > self._max_bytes:
            return False
        self._bytes += len(proposal.command)
        self._queued.append(proposal)
        return True

    def take_queued(self) -> list[Proposal]:
        """Take all queued proposals. Each must be passed to `appended` or `forget`."""
        taken = list(self._queued)
        self._queued.clear()
        return taken

    def appended(self, index: int, proposal: Proposal) -> None:
        """Record that the proposal was appended at `index`."""
        self._appended[index] = proposal

    def forget(self, proposal: Proposal, outcome: ProposalOutcome) -> ResolvedProposal:
        """Stop tracking a proposal."""
        self._bytes -= len(proposal.command)
        return ResolvedProposal(proposal.done, outcome)

    def applied(self, index: int, term: int, outcome: ProposalOutcome) -> ResolvedProposal | None:
        """Resolve the proposal, if any, that waited for the applied entry at `index`."""
        proposal = self._appended.pop(index, None)
        if proposal is None:
            return None
        return self.forget(proposal, outcome if proposal.term == term else ProposalOutcome.REJECTED)

    def abandon(self) -> list[ResolvedProposal]:
        """Resolve all proposals after losing leadership. Only appended proposals may still commit."""
        resolved = [
            self.forget(proposal, ProposalOutcome.UNKNOWN) for _, proposal in sorted(self._appended.items())
        ]
        self._appended.clear()
        resolved += [self.forget(proposal, ProposalOutcome.REJECTED) for proposal in self.take_queued()]
        return resolved
