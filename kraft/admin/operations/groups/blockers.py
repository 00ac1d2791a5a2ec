"""Names the open transactions at which the consumers of groups wait."""

from collections.abc import Collection, Sequence
from typing import Final

from kraft.admin.operations.groups.progress import OpenTransaction
from kraft.admin.operations.groups.unread import LogPosition
from kraft.admin.operations.target import Target
from kraft.admin.operations.transactions.hanging import open_transactions
from kraft.admin.operations.transactions.listing import list_transactions
from kraft.client.cluster import CachedTopic

BLOCKS_AFTER_MS: Final = 3000
"""Consumers wait at each transaction for a moment. A younger transaction therefore blocks nobody."""


async def find_blockers(
    target: Target, starts: Collection[LogPosition], topics: Sequence[CachedTopic], now_ms: int
) -> dict[LogPosition, OpenTransaction]:
    """The transactions that begin at these last stable offsets, and that have been open for a while."""
    if not starts:
        return {}
    partitions = {(start.topic, start.partition) for start in starts}
    in_partitions = {
        LogPosition(*transaction.position): transaction
        for transaction in (await open_transactions(target, partitions, topics)).transactions
        if transaction.position in starts
    }
    if not in_partitions:
        return {}
    producer_ids = {transaction.producer_id for transaction in in_partitions.values()}
    listed = await list_transactions(target, only_open=True, producer_ids=producer_ids)
    of_producer = {details.producer_id: details for details in listed.transactions}
    blockers = {}
    for start, transaction in in_partitions.items():
        details = of_producer.get(transaction.producer_id)
        if details is not None and details.started_ms is not None:
            blocker = OpenTransaction(
                details.producer_id, details.transactional_id, now_ms - details.started_ms
            )
        else:  # the transaction hangs, or the user may not see its id
            blocker = OpenTransaction(transaction.producer_id, None, now_ms - transaction.last_write_ms)
        if blocker.age_ms >= BLOCKS_AFTER_MS:
            blockers[start] = blocker
    return blockers
