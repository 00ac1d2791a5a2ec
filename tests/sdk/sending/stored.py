"""Reads a topic's raw records with the consumer of `kraft.client`."""

import asyncio

from kafkawire.records import DecodedRecord
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import Consumer, TopicPartition


async def stored(bootstrap: str, topic: str, count: int) -> list[list[DecodedRecord]]:
    """The records of each partition, as soon as `count` records were read in all."""
    async with ClusterClient(bootstrap) as cluster, Consumer(cluster) as consumer, asyncio.timeout(30):
        found: list[list[DecodedRecord]] = [[] for _ in range(await cluster.partition_count(topic))]
        consumer.assign({TopicPartition(topic, index): 0 for index in range(len(found))})
        while sum(map(len, found)) < count:
            for fetched in await consumer.poll(1):
                found[fetched.partition.partition] += fetched.records
        return found


async def stored_values(bootstrap: str, topic: str, count: int) -> list[bytes | None]:
    """The values of a topic with one partition."""
    (records,) = await stored(bootstrap, topic, count)
    return [record.value for record in records]
