"""Finds leaders that do not know that they were replaced.

A broker that is disconnected from its cluster answers fetches without an error, and names itself as the
leader.
"""

import asyncio
from contextlib import suppress

from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kraft.client.bell import Bell
from kraft.client.cluster import CachedTopic, ClusterClient, describe_topics
from kraft.client.connections import CONNECTION_FAILURES

_INTERVAL = 5.0
"""Seconds between two routine checks. Each check asks one broker for the list of brokers."""


class LeaderCheck:
    """Adopts the metadata of a broker that knows a higher leader epoch, and then rings `bell`."""

    def __init__(self, cluster: ClusterClient, bell: Bell) -> None:
        self._cluster = cluster
        self._bell = bell
        self._due: float | None = None
        self._rotation = 0
        self._asking: dict[tuple[int, bool], asyncio.Task[None]] = {}

    def look(self) -> None:
        """Ask the next broker in the background, if a routine check is due."""
        now = asyncio.get_running_loop().time()
        brokers = self._cluster.brokers
        if self._due is None:
            self._due = now + _INTERVAL
        elif now > self._due and len(brokers) > 1:
            self._due = now + _INTERVAL
            self._rotation = self._rotation + 1
            self._start(list(brokers)[self._rotation % len(brokers)], routine=True)

    async def ask_all(self) -> None:
        """Ask all brokers, and wait up to the connect timeout. Concurrent callers share the requests."""
        if len(self._cluster.brokers) > 1:
            tasks = [self._start(node_id, routine=False) for node_id in self._cluster.brokers]
            await asyncio.wait(tasks, timeout=self._cluster.options.connect_timeout)

    @property
    def tasks(self) -> list[asyncio.Task[None]]:
        """The running checks, for the owner to cancel."""
        return [task for task in self._asking.values() if not task.done()]

    def _start(self, node_id: int, *, routine: bool) -> asyncio.Task[None]:
        task = self._asking.get((node_id, routine))
        if task is None or task.done() or task.cancelling():
            task = asyncio.create_task(self._ask(node_id, routine=routine))
            self._asking[node_id, routine] = task
        return task

    async def _ask(self, node_id: int, *, routine: bool) -> None:
        cluster = self._cluster
        with suppress(KafkaError, *CONNECTION_FAILURES):
            if routine:
                listed = (await self._metadata(node_id, ())).brokers
                if cluster.brokers.keys() <= {broker.node_id for broker in listed}:
                    return
            response = await self._metadata(node_id, tuple(cluster.topics))
            if any(map(self._is_newer, describe_topics(response))):
                cluster.take_brokers(response)
                cluster.take_topics(response)
                self._bell.ring()
            elif routine and response.brokers:  # an omitted coordinator may still accept heartbeats
                cluster.take_brokers(response)

    async def _metadata(self, node_id: int, topics: tuple[str, ...]) -> MetadataResponse:
        response: MetadataResponse = await self._cluster.call(
            node_id, ApiKey.METADATA, MetadataRequest(topics)
        )
        return response

    def _is_newer(self, topic: CachedTopic) -> bool:
        known = self._cluster.topics.get(topic.name)
        if known is None or known.topic_id != topic.topic_id:
            return False
        pairs = zip(topic.partitions, known.partitions, strict=False)
        return any(new.leader_epoch > old.leader_epoch for new, old in pairs)
