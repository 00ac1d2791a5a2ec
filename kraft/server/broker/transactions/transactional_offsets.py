"""The port from transactions to the group coordinator.

1. AddOffsetsToTxn adds the group's partition of `__consumer_offsets` to the transaction.
2. TxnOffsetCommit writes the offsets there as transactional records.
3. The offsets stay pending until the transaction's marker reaches that partition.
"""

import asyncio
from typing import Protocol

from coordinator.decision import TransactionMarker


class TransactionalOffsets(Protocol):
    """The group coordinator's interface for transactions."""

    def partition_of(self, group_id: str) -> int:
        """The partition of `__consumer_offsets` that holds the group; -1 while there is no such topic."""

    def complete(self, index: int, marker: TransactionMarker) -> asyncio.Future[None] | None:
        """Write a marker to partition `index`, which commits or drops the producer's pending offsets.

        None if the log is busy: call again later.
        The future completes after the commit. Raises KafkaError NOT_COORDINATOR,
        COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, TRANSACTION_COORDINATOR_FENCED,
        INVALID_PRODUCER_EPOCH.
        """
