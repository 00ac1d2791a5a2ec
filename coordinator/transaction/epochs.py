"""Rules for a producer that asks for its next epoch (KIP-360)."""

from typing import NamedTuple

from coordinator.decision import NO_PRODUCER_ID, TransactionOwner
from coordinator.transaction.states import Prepared, TransactionMetadata
from kafkawire.errors import ErrorCode, KafkaError


class EpochBump(NamedTuple):
    """A producer's epoch bump request and its result, kept in case the producer retries."""

    asked: TransactionOwner
    given: TransactionOwner
    aborts: bool = False
    """Whether `given` only aborts the producer's open transaction. The retry gets the epoch after it."""


def may_bump(transaction: TransactionMetadata, producer: TransactionOwner, last: EpochBump | None) -> bool:
    """Whether no successor has fenced the producer. The end of its own transaction may have used an epoch."""
    current = transaction.producer
    return (
        producer == current
        or transaction.was_ended_by(producer)
        or last == EpochBump(producer, current, aborts=True)
    )


def next_epoch(transaction: TransactionMetadata, spare_producer_id: int) -> TransactionOwner | None:
    """The next epoch, or a new producer id if epochs are exhausted; None without a spare id."""
    if not transaction.epochs_exhausted:
        return TransactionOwner(transaction.producer_id, transaction.producer_epoch + 1)
    return None if spare_producer_id == NO_PRODUCER_ID else TransactionOwner(spare_producer_id, 0)


def check_not_successor(transaction: TransactionMetadata, producer: TransactionOwner | None) -> None:
    """Reject the successor producer id and epoch until the prepared transaction completes."""
    if isinstance(transaction.state, Prepared) and producer == transaction.successor:
        raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
