"""Finds transactions that are open in a partition, and that no coordinator will end.

1. The leaders name the open transactions.
2. The coordinators name the partitions of those producers' transactions.
3. The leaders are asked again, because a healthy transaction may have ended between steps 1 and 2.
"""

import time
from collections.abc import Collection, Iterator, Sequence
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.private.mirrors import MirrorState
from kafkawire.protocol.transactions.describe_producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
)
from kraft.admin.operations.errors import refusal
from kraft.admin.operations.requests import ask_brokers, repeat_until
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics, require_topics, select_partitions
from kraft.admin.operations.topics.mirrored import read_only_topics, visible_mirrors
from kraft.admin.operations.topics.offsets import LEADER_CHANGES, by_leader
from kraft.admin.operations.transactions.listing import TransactionList, hides_transactions, list_transactions
from kraft.client.cluster import CachedTopic

DEFAULT_AGE_MS: Final = 900_000
"""Kafka's default of `transaction.max.timeout.ms`."""


class PartitionTransaction(msgspec.Struct, frozen=True):
    """An open transaction in one partition. `read_committed` consumers stop at its `start_offset`."""

    topic: str
    partition: int
    leader: int
    start_offset: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    last_write_ms: int

    @property
    def position(self) -> tuple[str, int, int]:
        """Topic, partition and start offset, which identify the transaction."""
        return self.topic, self.partition, self.start_offset


class PartitionTransactions(msgspec.Struct, frozen=True):
    """Transactions sorted by position, and the reasons why the search is incomplete."""

    transactions: tuple[PartitionTransaction, ...]
    gaps: tuple[str, ...] = ()


async def find_hanging(
    target: Target, older_than_ms: int = DEFAULT_AGE_MS, topics: Sequence[str] = ()
) -> PartitionTransactions:
    """The hanging transactions in `topics` or in all topics, without a write for `older_than_ms`."""
    described = await (require_topics(target, topics) if topics else fetch_topics(target))
    return await hanging_in(target, described, older_than_ms)


async def hanging_in(
    target: Target, topics: Sequence[CachedTopic], older_than_ms: int
) -> PartitionTransactions:
    """The hanging transactions of topics that are already described."""
    partitions = [key for topic in topics for key in select_partitions(topic)]
    found = await open_transactions(target, partitions, topics)
    latest = time.time() * 1000 - older_than_ms
    old = [
        transaction
        for transaction in found.transactions
        if not older_than_ms or transaction.last_write_ms <= latest
    ]
    hanging = await hanging_among(target, old)
    return PartitionTransactions(hanging.transactions, tuple(dict.fromkeys(found.gaps + hanging.gaps)))


async def hanging_among(target: Target, candidates: Sequence[PartitionTransaction]) -> PartitionTransactions:
    """Take steps 2 and 3 for open transactions."""
    copied = await copied_topics(target) if candidates else {}
    if not (candidates := [transaction for transaction in candidates if transaction.topic not in copied]):
        return PartitionTransactions(())
    known = await list_transactions(
        target, producer_ids={transaction.producer_id for transaction in candidates}
    )
    if abandoned(candidates, known) and await hides_transactions(target):
        gap = "this principal may not describe all transactional ids"
        known = TransactionList(known.transactions, (*known.gaps, gap))
    suspects = {transaction.position for transaction in abandoned(candidates, known)}
    again = await open_transactions(target, sorted({position[:2] for position in suspects}))
    hanging = tuple(transaction for transaction in again.transactions if transaction.position in suspects)
    return PartitionTransactions(hanging, known.gaps + again.gaps)


async def copied_topics(target: Target) -> dict[str, str]:
    """The mirror of each topic whose open transactions belong to the source's coordinators."""
    topics = read_only_topics(await visible_mirrors(target))
    return {name: topic.mirror for name, topic in topics.items() if topic.state is not MirrorState.PREPARING}


def abandoned(
    candidates: Sequence[PartitionTransaction], known: TransactionList
) -> list[PartitionTransaction]:
    """The candidates that no coordinator tracks.

    If the listing has gaps, an unlisted producer is left out.
    """
    tracked = {transaction.producer_id: transaction.partitions for transaction in known.transactions}
    return [
        transaction
        for transaction in candidates
        if (transaction.producer_id in tracked or not known.gaps)
        and transaction.partition not in tracked.get(transaction.producer_id, {}).get(transaction.topic, ())
    ]


async def open_transactions(
    target: Target, partitions: Collection[PartitionKey], described: Sequence[CachedTopic] = ()
) -> PartitionTransactions:
    """The open transactions of partitions, from one request for each leader. A moved leader is followed."""
    found: list[PartitionTransaction] = []
    failures: dict[PartitionKey, str] = {}
    pending = list(partitions)

    async def attempt() -> bool:
        known = () if failures else described
        led = by_leader(known or await fetch_topics(target, (name for name, _ in pending)), pending)
        pending.clear()
        requests = {leader: _request(topics) for leader, topics in led.items() if leader >= 0}
        asked = await ask_brokers(target, ApiKey.DESCRIBE_PRODUCERS, requests, DescribeProducersResponse)
        for leader in sorted(led.keys() - asked.responses.keys()):
            reason = asked.failures[leader].reason if leader >= 0 else "a partition has no leader"
            failures.update({(name, i): reason for name, indexes in led[leader].items() for i in indexes})
        for leader, response in asked.responses.items():
            found.extend(_open_in(response, leader))
            codes = {(t.name, p.partition_index): p.error_code for t in response.topics for p in t.partitions}
            for key, code in codes.items():
                failures[key] = (
                    refusal(code, "a leader does not list its producers", needs="READ").reason if code else ""
                )
            pending.extend(key for key, code in codes.items() if code in LEADER_CHANGES)
        return not pending

    await repeat_until(attempt, bool, target.broker_timeout)
    gaps = tuple(dict.fromkeys(filter(None, failures.values())))
    return PartitionTransactions(tuple(sorted(found, key=lambda transaction: transaction.position)), gaps)


def _request(topics: dict[str, list[int]]) -> DescribeProducersRequest:
    return DescribeProducersRequest(
        [DescribeProducersRequest.TopicRequest(*topic_indexes) for topic_indexes in topics.items()]
    )


def _open_in(response: DescribeProducersResponse, leader: int) -> Iterator[PartitionTransaction]:
    return (
        PartitionTransaction(
            topic=topic.name,
            partition=partition.partition_index,
            leader=leader,
            start_offset=producer.current_txn_start_offset,
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            coordinator_epoch=producer.coordinator_epoch,
            last_write_ms=producer.last_timestamp,
        )
        for topic in response.topics
        for partition in topic.partitions
        for producer in partition.active_producers
        if producer.current_txn_start_offset >= 0
    )
