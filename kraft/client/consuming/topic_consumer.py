"""A consumer of whole topics, without a group."""

import asyncio
import math
from collections.abc import Collection

from kraft.client.cluster import ClusterClient
from kraft.client.consumer import Consumer
from kraft.client.consuming.fetcher import Fetched, FetchOptions
from kraft.client.consuming.offset_lookup import Found, TopicPartition
from kraft.client.consuming.watched_topics import TopicSelection, WatchedTopics


class TopicConsumer(Consumer):
    """Reads all partitions of its topics, or the partitions with the given `indexes`.

    Partitions that appear after `start` are read from their first record.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        topics: TopicSelection,
        options: FetchOptions,
        metadata_max_age: float,
        indexes: Collection[int] | None = None,
    ) -> None:
        super().__init__(cluster, options)
        self.topics = WatchedTopics(cluster, topics, metadata_max_age, self._bell)
        self._indexes = indexes
        self._counts: dict[str, int] = {}
        self.polled_at = math.inf
        """The loop's time at the end of the last poll; infinite before the first poll, and during a poll."""

    async def start(self) -> None:
        """Position the partitions that the metadata list, by the options' `reset`."""
        partitions = self._new_partitions()
        topic_ids = self.topics.ids(partitions)
        self.fetcher.add(await self.fetcher.lookup.starts(partitions, self.options.reset), topic_ids)

    async def poll(self, max_wait: float | None = None, max_records: int | None = None) -> list[Fetched]:
        """`Consumer.poll`, which also sets `polled_at`."""
        loop = asyncio.get_running_loop()
        self.polled_at = math.inf
        try:
            return await super().poll(max_wait, max_records)
        finally:
            self.polled_at = loop.time()

    async def close(self) -> None:
        """Stop fetching records and metadata."""
        try:
            await super().close()
        finally:
            await self.topics.close()

    def _before_fetching(self) -> None:
        self.topics.look(asyncio.get_running_loop().time())
        for topic in (
            *self.topics.missing,
            *sorted({partition.topic for partition in self.fetcher.recreated}),
        ):
            self.fetcher.remove(TopicPartition(topic, index) for index in range(self._counts.pop(topic, 0)))
        if new := self._new_partitions():
            self.fetcher.add(dict.fromkeys(new, Found(0)), self.topics.ids(new))

    def _new_partitions(self) -> list[TopicPartition]:
        new: list[TopicPartition] = []
        for name in self.topics.names:
            topic = self.cluster.topics.get(name)
            known = self._counts.get(name, 0)
            if topic is not None and len(topic.partitions) > known:
                self._counts[name] = len(topic.partitions)
                indexes = range(known, len(topic.partitions))
                new += (
                    TopicPartition(name, n) for n in indexes if self._indexes is None or n in self._indexes
                )
        return new
