"""Finds the number of a topic's partitions, and tells a missing topic from a topic that is being created."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.cluster import Backoff, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.events import TOPICS
from kraft.sdk.errors import CLOSED, ClientClosedError, UnknownTopicError, explained

_PROPAGATION = 5.0
"""Seconds in which every broker learns of a new topic."""
_CREATED = (
    "topic %r was unknown, so the client has asked the cluster to create it. "
    "To refuse a misspelt name instead, set allow_auto_create_topics=False"
)


class TopicLookup:
    """Callers share one lookup for each topic, and continue in their order of arrival.

    A lookup waits up to `max_block` seconds for a broker. Without `may_create`, no lookup creates a topic.
    """

    def __init__(self, cluster: ClusterClient, max_block: float, *, may_create: bool) -> None:
        self._cluster = cluster
        self._max_block = max_block
        self._may_create = may_create
        self._lookups: dict[tuple[str, bool], tuple[asyncio.Task[int], asyncio.Event]] = {}
        self._callers: Counter[str] = Counter()
        self._closed = False
        self.creators: dict[str, Callable[[], Awaitable[object]]] = {}
        """The functions that create missing topics, for the topics that need settings of their own."""

    async def restore(self, topic: str) -> int:
        """Create a missing topic as its first record would, and count its partitions.

        The topic's creator comes first, because the cluster would give the topic only the default settings.
        """
        if (create := self.creators.get(topic)) is not None:
            await create()
        return await self.partition_count(topic, create=True)

    async def partition_count(self, topic: str, partition: int | None = None, *, create: bool = False) -> int:
        """Count a topic's partitions; raises UnknownTopicError if the topic or its `partition` is missing.

        With `create`, a cluster with `auto.create.topics.enable` creates the topic.
        """
        known = self._cluster.topics.get(topic)
        count = 0 if known is None else len(known.partitions)
        if count <= (partition or 0) or self._callers.get(topic):
            self._callers[topic] += 1
            try:
                if count <= (partition or 0) or (topic, create) in self._lookups:
                    count = await self._share(topic, create)
                else:
                    await asyncio.sleep(0)  # the earlier callers are about to wake
            finally:
                self._callers[topic] -= 1
        if count <= (partition or 0):
            raise UnknownTopicError(f"Topic {topic!r} has no partition {partition}. Use 0 to {count - 1}.")
        return count

    async def _share(self, topic: str, create: bool) -> int:
        def ended(task: asyncio.Task[int]) -> None:
            self._lookups.pop((topic, create))[1].set()
            if not task.cancelled():
                task.exception()  # avoids asyncio's warning if all callers were cancelled

        while not self._closed:
            if (topic, create) not in self._lookups:
                task = asyncio.create_task(self._look_up(topic, create))
                task.add_done_callback(ended)
                self._lookups[topic, create] = task, asyncio.Event()
            lookup, has_ended = self._lookups[topic, create]
            await has_ended.wait()
            if not lookup.cancelled():
                return lookup.result()
        raise ClientClosedError(CLOSED)

    async def _look_up(self, topic: str, create: bool) -> int:
        now = asyncio.get_running_loop().time
        backoff = Backoff(self._cluster.options.retry)
        deadline = now() + self._max_block
        # The first request creates nothing. So the client knows that the topic was missing, and can say so.
        asks_to_create = False
        with explained():
            while True:
                is_last = now() >= deadline
                try:
                    if count := await self._ask(topic, create=asks_to_create):
                        if asks_to_create:
                            self._cluster.events.log(TOPICS, logging.WARNING, _CREATED, topic)
                        return count
                    if create and self._may_create and not asks_to_create:
                        asks_to_create = True
                        continue
                    deadline = min(deadline, now() + _PROPAGATION)
                except CONNECTION_FAILURES as failure:
                    if is_last:
                        raise
                    self._cluster.events.retry(ApiKey.METADATA, topic, failure, backoff)
                if is_last:
                    raise UnknownTopicError(
                        f"Topic {topic!r} does not exist. Check the name, or call topic.create()."
                    )
                await backoff.pause(until=deadline)

    async def _ask(self, topic: str, *, create: bool) -> int:
        """The number of partitions, or 0 while the topic is unknown."""
        request = MetadataRequest((topic,), create)
        response = await self._cluster.call_any(ApiKey.METADATA, request)
        for described in response.topics:
            code = ErrorCode.of(described.error_code)
            if code is ErrorCode.NONE:
                await self._cluster.refresh([topic])
            elif not code.retriable:
                raise KafkaError(code, f"the cluster refuses topic {topic!r}")
        known = self._cluster.topics.get(topic)
        return 0 if known is None else len(known.partitions)

    async def close(self) -> None:
        """Cancel all lookups. Their callers get ClientClosedError."""
        self._closed = True
        lookups = [lookup for lookup, _ in self._lookups.values()]
        for lookup in lookups:
            lookup.cancel()
        await asyncio.gather(*lookups, return_exceptions=True)
