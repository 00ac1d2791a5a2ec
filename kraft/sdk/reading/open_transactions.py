"""The wait for open transactions, which every read to the end shares: the SDK's, the commands' and SQL's.

A read to the end covers all records that were acknowledged when it began, so it ends at the high watermarks.
A `read_committed` fetch stops earlier, at the first record of the oldest open transaction: the last stable
offset. The read therefore waits for such transactions, and fails if they stay open.
"""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.offset_lookup import LATEST, OffsetLookup, TopicPartition
from kraft.client.retries import Backoff, RetryPolicy
from kraft.sdk.errors import OpenTransactionError, UnreachableError, explained

TRANSACTION_WAIT: Final = 70.0
"""Seconds. A dead producer's transaction times out after 60 s by default, and Kafka checks every 10 s."""
_LOOKS: Final = RetryPolicy(longest=0.25, share=1.0)
_NAMING_SECONDS: Final = 5.0

type PartitionOffsets = Mapping[TopicPartition, int]


def wait_deadline() -> float:
    """The time of the event loop until which a read that begins now waits for transactions."""
    return asyncio.get_running_loop().time() + TRANSACTION_WAIT


async def latest_offsets(
    cluster: ClusterClient, partitions: Collection[TopicPartition], *, stable: bool
) -> dict[TopicPartition, int]:
    """The high watermarks, or the last `stable` offsets. Raises UnreachableError or another KafkaError."""
    timeout = cluster.options.request_timeout
    lookup = OffsetLookup(cluster, min(timeout, _NAMING_SECONDS), committed_only=stable)
    with explained():
        try:
            async with asyncio.timeout(timeout):
                found = await lookup.by_time(partitions, LATEST)
        except TimeoutError:
            if leaderless := [key for key in partitions if cluster.known_leader(*key) is None]:
                topic, index = min(leaderless)
                raise UnreachableError(
                    f"{topic}-{index} has had no leader for {timeout:g} s. "
                    "Check that the brokers are running."
                ) from None
            raise
    return {partition: end.offset for partition, end in found.items()}


async def held_back(
    cluster: ClusterClient, ends: PartitionOffsets, deadline: float = 0.0
) -> dict[TopicPartition, int]:
    """Wait until no transaction is open before the `ends`, at most until `deadline`. Always looks once.

    Returns the last stable offset of each partition in which a transaction is still open.
    """
    now = asyncio.get_running_loop().time
    held = dict(ends)
    backoff = Backoff(_LOOKS)
    while held:
        stable = await latest_offsets(cluster, held, stable=True)
        held = {partition: offset for partition, offset in stable.items() if offset < ends[partition]}
        if not held or now() >= deadline:
            break
        await backoff.pause(until=deadline)
    return held


async def describe_held(cluster: ClusterClient, held: PartitionOffsets) -> str:
    """A clause that names the first held partition, its offset and, if the user may see it, the holder."""
    partition = min(held)
    offset = held[partition]
    transaction = "an open transaction"
    with suppress(KafkaError, *CONNECTION_FAILURES):
        async with asyncio.timeout(_NAMING_SECONDS):
            if (producer_id := await _producer_at(cluster, partition, offset)) is not None:
                transaction = f"the open transaction of producer {producer_id}"
                if (name := await _transactional_id(cluster, producer_id)) is not None:
                    transaction = f"the open transaction {name!r}"
    clause = f"{transaction} holds back {partition.topic}-{partition.partition} from offset {offset} on"
    return clause if len(held) == 1 else f"{clause} ({len(held):,} partitions are held back)"


async def require_stable(cluster: ClusterClient, ends: PartitionOffsets, deadline: float) -> None:
    """Wait like `held_back`, and raise OpenTransactionError if a transaction stays open."""
    if held := await held_back(cluster, ends, deadline):
        reason = f"Cannot read to the end: {await describe_held(cluster, held)}."
        advice = "End that transaction, or pass stable_only=True to read only the records before it."
        raise OpenTransactionError(f"{reason} {advice}", reason)


async def _producer_at(cluster: ClusterClient, partition: TopicPartition, offset: int) -> int | None:
    """The id of the producer whose open transaction begins at the offset, or before a later log start."""
    from kafkawire.protocol.transactions.describe_producers import DescribeProducersRequest

    if (leader := cluster.known_leader(*partition)) is None:
        return None
    asked = DescribeProducersRequest.TopicRequest(partition.topic, [partition.partition])
    request = DescribeProducersRequest([asked])
    response = await cluster.call(leader.node_id, ApiKey.DESCRIBE_PRODUCERS, request)
    for topic in response.topics:
        for described in topic.partitions:
            for producer in described.active_producers:
                if 0 <= producer.current_txn_start_offset <= offset:
                    return int(producer.producer_id)
    return None


async def _transactional_id(cluster: ClusterClient, producer_id: int) -> str | None:
    from kafkawire.protocol.transactions.list_transactions import ListTransactionsRequest

    request = ListTransactionsRequest([], [producer_id])
    for broker_id in list(cluster.brokers):
        with suppress(KafkaError, *CONNECTION_FAILURES):
            response = await cluster.call(broker_id, ApiKey.LIST_TRANSACTIONS, request)
            for listed in response.transaction_states:
                return str(listed.transactional_id)
    return None
