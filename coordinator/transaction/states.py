"""The producer and transaction state of one transactional id.

    Empty ──────► Ongoing ──► PrepareCommit ──► CompleteCommit
      ▲             │ ▲                              │
      │             ▼ └──────────────────────────────┤
      │        PrepareAbort ──► CompleteAbort ───────┤
      └──────────────────────────────────────────────┘

A transition is a method that returns the next value. The shard decides whether a transition is allowed. Times
are wall clock milliseconds. Source: Kafka's `TransactionMetadata` and `TransactionState` (KIP-98, KIP-360).
"""

from enum import IntEnum
from typing import Final

import msgspec
from msgspec.structs import replace

from coordinator.decision import NO_PRODUCER_ID, TransactionOwner
from kafkawire.aliases import PartitionName
from kafkawire.records import ControlType

NO_EPOCH: Final = -1
NEVER: Final = -1
MAX_EPOCH: Final = 2**15 - 1
"""The largest epoch. This epoch fences the previous epoch, and is never given to a client."""


TRANSACTION_V2: Final = 2
"""The version in which each transaction has an epoch of its own (KIP-890, second part)."""


class TransactionStatus(IntEnum):
    """Kafka's numbers and names of the states.

    The last two never occur here: fencing and abort are one transition, and a dead id leaves only a
    tombstone.
    """

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6
    PREPARE_EPOCH_FENCE = 7

    @property
    def title(self) -> str:
        """Kafka's spelling: `PrepareCommit`."""
        return "".join(word.capitalize() for word in self.name.split("_"))


class NotBegun(msgspec.Struct, frozen=True):
    """A producer was initialised and has not begun a transaction."""


class Ongoing(msgspec.Struct, frozen=True):
    """A transaction is open on these partitions."""

    partitions: frozenset[PartitionName]
    started_ms: int


class PrepareCommit(msgspec.Struct, frozen=True):
    """The commit is irrevocable, and markers are being written."""

    partitions: frozenset[PartitionName]
    started_ms: int


class PrepareAbort(msgspec.Struct, frozen=True):
    """The abort is irrevocable, and markers are being written."""

    partitions: frozenset[PartitionName]
    started_ms: int


class CompleteCommit(msgspec.Struct, frozen=True):
    """All partitions have the commit marker."""

    started_ms: int


class CompleteAbort(msgspec.Struct, frozen=True):
    """All partitions have the abort marker."""

    started_ms: int


def successor(producer: TransactionOwner, next_producer_id: int) -> TransactionOwner:
    """The producer after its transaction, with the next producer id if one was assigned."""
    return producer if next_producer_id == NO_PRODUCER_ID else TransactionOwner(next_producer_id, 0)


Prepared = PrepareCommit | PrepareAbort
Idle = NotBegun | CompleteCommit | CompleteAbort
TransactionPhase = Idle | Ongoing | Prepared

STATUS: Final[dict[type[TransactionPhase], TransactionStatus]] = {
    NotBegun: TransactionStatus.EMPTY,
    Ongoing: TransactionStatus.ONGOING,
    PrepareCommit: TransactionStatus.PREPARE_COMMIT,
    PrepareAbort: TransactionStatus.PREPARE_ABORT,
    CompleteCommit: TransactionStatus.COMPLETE_COMMIT,
    CompleteAbort: TransactionStatus.COMPLETE_ABORT,
}


class TransactionMetadata(msgspec.Struct, frozen=True):
    """The state of one transactional id."""

    transactional_id: str
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    state: TransactionPhase
    updated_ms: int
    previous_producer_id: int = NO_PRODUCER_ID
    """The producer id whose epochs were exhausted. Its owner may retry after a lost response."""
    next_producer_id: int = NO_PRODUCER_ID
    """The producer id that the client uses once the transaction is complete."""
    client_version: int = 0
    """The client's transaction version. After Prepare, TRANSACTION_V2 means that the end bumped the epoch."""

    @property
    def producer(self) -> TransactionOwner:
        return TransactionOwner(self.producer_id, self.producer_epoch)

    @property
    def successor(self) -> TransactionOwner:
        """The producer id and epoch for the next transaction."""
        return successor(self.producer, self.next_producer_id)

    def was_ended_by(self, producer: TransactionOwner) -> bool:
        """Whether this producer ended the transaction and got a new epoch or id.

        It may retry that request.
        """
        if self.client_version < TRANSACTION_V2:
            return False
        match self.state:
            case PrepareCommit() | PrepareAbort():
                return self.producer == TransactionOwner(producer.producer_id, producer.producer_epoch + 1)
            case CompleteCommit() | CompleteAbort():
                rotated = TransactionOwner(self.previous_producer_id, MAX_EPOCH - 1) == producer
                return self.producer == TransactionOwner(
                    producer.producer_id, producer.producer_epoch + 1
                ) or (rotated and self.producer_epoch == 0)
            case _:
                return False

    @property
    def status(self) -> TransactionStatus:
        return STATUS[type(self.state)]

    @property
    def partitions(self) -> frozenset[PartitionName]:
        """The partitions in the transaction; none when it is over."""
        if isinstance(self.state, Ongoing | PrepareCommit | PrepareAbort):
            return self.state.partitions
        return frozenset()

    @property
    def started_ms(self) -> int:
        """Start time of the current or last transaction; NEVER (-1) before the first."""
        return NEVER if isinstance(self.state, NotBegun) else self.state.started_ms

    @property
    def epochs_exhausted(self) -> bool:
        """Whether no epoch of this producer id is left for a client."""
        return self.producer_epoch >= MAX_EPOCH - 1

    # -- transitions ------------------------------------------------------------------------------

    def initialised(self, producer: TransactionOwner, timeout_ms: int, now_ms: int) -> TransactionMetadata:
        """The state after InitProducerId with this id and epoch."""
        rotated = producer.producer_id != self.producer_id
        return replace(
            self,
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            previous_producer_id=self.producer_id if rotated else self.previous_producer_id,
            timeout_ms=timeout_ms,
            state=NotBegun(),
            client_version=0,
            updated_ms=max(now_ms, self.updated_ms),
        )

    def with_partitions(
        self, partitions: frozenset[PartitionName], now_ms: int, client_version: int = 0
    ) -> TransactionMetadata:
        """The state after adding partitions. The first addition starts the transaction."""
        if isinstance(self.state, Ongoing):
            state = Ongoing(self.state.partitions | partitions, self.state.started_ms)
        else:
            state = Ongoing(partitions, now_ms)
        return replace(
            self, state=state, client_version=client_version, updated_ms=max(now_ms, self.updated_ms)
        )

    def fenced(self) -> TransactionMetadata:
        """The state with the current epoch fenced. The new epoch is only used to abort."""
        return replace(self, producer_epoch=min(self.producer_epoch + 1, MAX_EPOCH), client_version=0)

    def bumped(self, spare_producer_id: int) -> TransactionMetadata:
        """The state for ending the transaction with an epoch bump.

        If epochs are exhausted, the client gets `spare_producer_id`.
        """
        return replace(
            self,
            producer_epoch=self.producer_epoch + 1,
            next_producer_id=spare_producer_id if self.epochs_exhausted else NO_PRODUCER_ID,
            client_version=TRANSACTION_V2,
        )

    def unbumped(self) -> TransactionMetadata:
        """The state for ending the transaction without an epoch bump."""
        return replace(self, client_version=0)

    def ended(self, kind: ControlType, now_ms: int) -> TransactionMetadata:
        """The prepared state, with a timestamp that is unique for this id.

        An empty transaction may be aborted.
        """
        assert not isinstance(self.state, Prepared)
        make = PrepareCommit if kind is ControlType.COMMIT else PrepareAbort
        begun = isinstance(self.state, Ongoing)
        state = make(self.partitions, self.started_ms if begun else now_ms)
        return replace(self, state=state, updated_ms=max(now_ms, self.updated_ms + 1))

    def completed(self, now_ms: int) -> TransactionMetadata:
        """The state after all markers are written."""
        assert isinstance(self.state, Prepared)
        make = CompleteCommit if isinstance(self.state, PrepareCommit) else CompleteAbort
        rotates = self.next_producer_id != NO_PRODUCER_ID
        return replace(
            self,
            producer_id=self.successor.producer_id,
            producer_epoch=self.successor.producer_epoch,
            previous_producer_id=self.producer_id if rotates else self.previous_producer_id,
            next_producer_id=NO_PRODUCER_ID,
            state=make(self.state.started_ms),
            updated_ms=max(now_ms, self.updated_ms),
        )
