"""The controller's interface to the replicated metadata log.

`kraft.server.quorum` implements it with Raft. Offsets count metadata records from 0 without gaps,
independently of Raft indexes. A record's offset is known when it is decided, and each proposal states its
expected offset.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Protocol

import msgspec


class ProposalOutcome(Enum):
    """The outcome of a proposal, as reported to the proposer."""

    COMMITTED = auto()
    REJECTED = auto()
    """The proposal was appended in the wrong term or at the wrong offset. Every node skips it."""
    UNKNOWN = auto()
    """Leadership was lost first, so the proposal may or may not be committed."""


class Leadership(msgspec.Struct, frozen=True):
    """The quorum leader as known to this node. `leader_id` is None without a leader."""

    term: int
    leader_id: int | None


class CommittedBatch(msgspec.Struct, frozen=True):
    """Records that a majority holds: `records[i]` (encoded) has offset `first_offset + i`."""

    first_offset: int
    term: int
    records: Sequence[bytes]


def batch_bytes(records: Sequence[bytes]) -> int:
    """The size of encoded records in a proposal, including a four-byte length for each."""
    return sum(map(len, records)) + 4 * len(records)


class MetadataLogListener(Protocol):
    """The state machine's callbacks. Called in order, never concurrently, never from inside `propose`."""

    def on_committed(self, batch: CommittedBatch) -> None: ...

    def load_snapshot(self, snapshot: bytes, next_offset: int) -> Callable[[], None]:
        """Decode the state of the records before `next_offset`, and change nothing.

        Only this callback may run on another thread. The returned function replaces the whole state.
        """

    def on_leadership(self, leadership: Leadership) -> None:
        """Called when the leader or the term changes.

        If this node is the leader, `on_committed` has already delivered all records committed in earlier
        terms.
        """

    def take_snapshot(self) -> Callable[[], bytes]:
        """Capture the state after the last delivered record.

        The returned function encodes that state on another thread, while the listener continues.
        """


class MetadataLog(Protocol):
    """One node's view of the metadata log."""

    @property
    def node_id(self) -> int: ...

    @property
    def leadership(self) -> Leadership: ...

    @property
    def next_offset(self) -> int:
        """The offset of the first record that is not yet committed here."""

    @property
    def max_batch_bytes(self) -> int:
        """The size limit of a proposal, as measured by `batch_bytes`."""

    def propose(
        self,
        term: int,
        expected_offset: int,
        records: Sequence[bytes],
        done: Callable[[ProposalOutcome], None],
    ) -> None:
        """Append `records` if this node leads `term`; they commit only at `expected_offset`.

        `done` is called exactly once, later: COMMITTED after `on_committed` delivered the batch. Proposals of
        one term are appended in the order of the calls, so that several can be in flight.
        """
