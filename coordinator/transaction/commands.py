"""Commands and replies of the transaction coordinator."""

from typing import Final, NamedTuple

import msgspec

from coordinator.decision import NO_PRODUCER_ID, TransactionOwner
from coordinator.transaction.states import NEVER, TransactionMetadata, TransactionStatus, successor
from kafkawire.aliases import PartitionName
from kafkawire.records import ControlType

DAY_MS: Final = 86_400_000


class TransactionSettings(msgspec.Struct, frozen=True):
    """The configuration of the transaction coordinator."""

    max_timeout_ms: int = 900_000
    """`transaction.max.timeout.ms`"""
    expiration_ms: int = 7 * DAY_MS
    """`transactional.id.expiration.ms`"""
    expiration_interval: float = 3600.0
    """`transaction.remove.expired.transaction.cleanup.interval.ms`, in seconds"""
    first_producer_id: int = 0
    """Lower producer ids are from before a restore. The origin may have given any of their epochs."""


class InitProducer(msgspec.Struct, frozen=True):
    """Initialise a producer for a transactional id.

    `expected` is the client's current id and epoch, None for a new client (KIP-360). `spare_producer_id` is
    an unused id for the shard to assign, or -1.
    """

    transactional_id: str
    timeout_ms: int
    expected: TransactionOwner | None = None
    spare_producer_id: int = -1


class ProducerIdNeeded(msgspec.Struct, frozen=True):
    """A reply that asks for a retry with a spare producer id. The command changed nothing."""


class AddPartitions(msgspec.Struct, frozen=True):
    """Add partitions to the transaction. The first addition starts the transaction."""

    transactional_id: str
    producer: TransactionOwner
    partitions: frozenset[PartitionName]
    client_version: int = 0
    """The client's transaction version: TRANSACTION_V2 if brokers add partitions for it."""


class VerifyPartitions(msgspec.Struct, frozen=True):
    """Ask which of the partitions are part of the open transaction (KIP-890)."""

    transactional_id: str
    producer: TransactionOwner
    partitions: tuple[PartitionName, ...]


class EndTransaction(msgspec.Struct, frozen=True):
    """Commit or abort.

    With `bumps_epoch` the client continues with the next epoch. If epochs are exhausted, it gets
    `spare_producer_id`; -1 means that no spare id is available (KIP-890, second part).
    """

    transactional_id: str
    producer: TransactionOwner
    kind: ControlType
    bumps_epoch: bool = False
    spare_producer_id: int = NO_PRODUCER_ID


class Decided(msgspec.Struct, frozen=True):
    """A prepared transaction, and the partitions that need its marker."""

    transactional_id: str
    producer: TransactionOwner
    kind: ControlType
    partitions: frozenset[PartitionName]
    coordinator_epoch: int
    sealed_ms: int
    """The time of the Prepare record, which distinguishes otherwise equal transactions."""
    bumped: bool = False
    """Whether the marker has a higher epoch than the transaction's records."""
    next_producer_id: int = NO_PRODUCER_ID

    @property
    def successor(self) -> TransactionOwner:
        """The producer id and epoch for the next transaction."""
        return successor(self.producer, self.next_producer_id)


class ListFilter(msgspec.Struct, frozen=True):
    """The filters of ListTransactions. An empty set, or `min_duration_ms` -1, matches everything."""

    states: frozenset[TransactionStatus] = frozenset()
    producer_ids: frozenset[int] = frozenset()
    min_duration_ms: int = -1

    def passes(self, transaction: TransactionMetadata, now_ms: int) -> bool:
        """Whether the transaction is listed."""
        duration_ms = -1 if transaction.started_ms == NEVER else now_ms - transaction.started_ms
        return (
            (not self.states or transaction.status in self.states)
            and (not self.producer_ids or transaction.producer_id in self.producer_ids)
            and (self.min_duration_ms < 0 or duration_ms > self.min_duration_ms)
        )


class Listed(NamedTuple):
    """One transactional id in a list."""

    transactional_id: str
    producer_id: int
    status: TransactionStatus
