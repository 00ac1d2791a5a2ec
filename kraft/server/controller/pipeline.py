"""Proposes one term's decisions to the metadata log, in order.

Decisions from one event loop pass share a proposal, up to its size limit. The bytes in flight are bounded,
because the log rejects proposals beyond its memory limit. A rejection would invalidate all later decisions.
"""

import asyncio
from collections.abc import Callable, Sequence

import msgspec

from metadata.controller.commands.all_commands import Reply
from metadata.controller.controller import Deciding
from metadata.controller.repeats import Attempt
from metadata.image import MetadataImage
from metadata.log import MetadataLog, ProposalOutcome
from metadata.records import MetadataRecord, NoOpRecord

MAX_RECORDS_PER_PROPOSAL = 2000
MAX_BYTES_IN_LOG = 8 * 1024 * 1024
"""Limit of uncommitted proposal bytes; further proposals queue here. A single proposal may exceed it."""


class DecidedCommand(msgspec.Struct, frozen=True):
    """A command in progress, and the recipient of its reply."""

    name: str
    deciding: Deciding
    future: asyncio.Future[Reply]
    urgent: bool = False
    """Whether the steps bypass queued client commands, because a failover may be waiting."""
    attempt: Attempt | None = None
    """None for a command that nobody repeats."""

    def step(self, image: MetadataImage) -> tuple[Sequence[MetadataRecord], Reply | None]:
        """The next step's records, and the reply if the step is the last. Raises KafkaError.

        The reply to a numbered command waits for a commit, if only of an empty record. A deposed controller
        cannot commit. It would otherwise reply from its old image, for example that an ACL is already gone.
        """
        records = self.deciding.step(image)
        if self.attempt is None:
            return records, self.deciding.reply
        records, reply = self.attempt.record(records, self.deciding.reply)
        return records if records or reply is None else [NoOpRecord()], reply


class EncodedStep(msgspec.Struct, frozen=True):
    """A step's encoded records and its command. `size` is the step's share of a proposal."""

    command: DecidedCommand
    reply: Reply | None
    records: Sequence[bytes]
    size: int


class _Proposal(msgspec.Struct, eq=False):
    """The steps that share one proposal's outcome."""

    decided: list[EncodedStep]
    size: int
    proposed_at: float = 0.0


class CommitTimes(msgspec.Struct):
    """The number of committed proposals, and their total commit latency in seconds of the clock `now`."""

    now: Callable[[], float]
    count: int = 0
    seconds: float = 0.0


OnSettled = Callable[[ProposalOutcome, Sequence[EncodedStep]], None]


class Pipeline:
    """Proposes in `term`, starting at `next_offset`. Calls `settled` with each outcome."""

    def __init__(
        self, log: MetadataLog, term: int, next_offset: int, settled: OnSettled, times: CommitTimes
    ) -> None:
        self._times = times
        self._log = log
        self._term = term
        self._offset = next_offset
        self._settled = settled
        self._waiting: list[EncodedStep] = []
        self._last: _Proposal | None = None
        self._in_log = 0
        self._bytes_in_log = 0
        self.count = 0
        """Steps that have no outcome yet."""
        self.size = 0
        """The bytes of the steps without an outcome."""

    @property
    def is_in_log(self) -> bool:
        """Whether the log has proposals of this leadership that may still be committed."""
        return self._in_log > 0

    def add(self, decided: EncodedStep) -> None:
        """Queue a step for the proposal of this event loop pass."""
        if not self._waiting:
            asyncio.get_running_loop().call_soon(self._propose)
        self._waiting.append(decided)
        self.count += 1
        self.size += decided.size

    def stop(self) -> list[EncodedStep]:
        """Stop proposing, and return the steps that are still queued."""
        waiting = self._waiting
        self._waiting = []
        self._forget(waiting)
        return waiting

    def _propose(self) -> None:
        while self._waiting:
            share = self._next_share()
            if self._in_log and self._bytes_in_log + share.size > MAX_BYTES_IN_LOG:
                return
            del self._waiting[: len(share.decided)]
            self._propose_share(share.decided, share.size)

    def _next_share(self) -> _Proposal:
        """Take the steps that fit into one proposal."""
        count = 0
        records = 0
        size = 0
        for decided in self._waiting:
            larger = size + decided.size
            if count and (records >= MAX_RECORDS_PER_PROPOSAL or larger > self._log.max_batch_bytes):
                break
            records += len(decided.records)
            size = larger
            count += 1
        return _Proposal(self._waiting[:count], size)

    def _propose_share(self, share: list[EncodedStep], size: int) -> None:
        records = [record for decided in share for record in decided.records]
        if records:
            proposal = _Proposal(share, size, self._times.now())
            self._last = proposal
            self._in_log += 1
            self._bytes_in_log += size
            offset = self._offset
            self._offset = self._offset + len(records)
            self._log.propose(self._term, offset, records, lambda outcome: self._done(proposal, outcome))
        elif self._last is not None:
            # A reply without records still waits, since it may depend on earlier in-flight records.
            self._last.decided += share
        else:
            self._forget(share)
            self._settled(ProposalOutcome.COMMITTED, share)

    def _done(self, proposal: _Proposal, outcome: ProposalOutcome) -> None:
        if self._last is proposal:
            self._last = None
        if outcome is ProposalOutcome.COMMITTED:
            self._times.count += 1
            self._times.seconds += self._times.now() - proposal.proposed_at
        self._in_log -= 1
        self._bytes_in_log -= proposal.size
        self._forget(proposal.decided)
        self._settled(outcome, proposal.decided)
        self._propose()

    def _forget(self, settled: Sequence[EncodedStep]) -> None:
        self.count -= len(settled)
        self.size -= sum(decided.size for decided in settled)
