"""A client that repeatedly deletes and recreates a topic while other clients produce and consume.

An acknowledged record must last as long as its incarnation and never appear in a later incarnation. The
history treats each incarnation as a separate topic whose offsets and readers start at 0.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from uuid import UUID

from chaos.cluster.clients.clients import (
    ClientContext,
    LastReader,
    SimulatedClient,
    SimulatedReader,
    Writer,
)
from chaos.cluster.clients.group_deleters import commit_once
from chaos.cluster.clients.incarnations import Incarnation, IncarnationCluster
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType

TOPIC = "recreated"
REPLICAS = 3
LIFETIME = (2.0, 5.0)
"""Lifetime of an incarnation in seconds: the minimum, and the mean additional time."""
FIRST_NUMBER = 200
"""First client number for the clients of incarnations."""
REQUEST_TIMEOUT = 3.0
"""Seconds before an admin request is retried."""
SETTINGS = {
    "replica.high.watermark.checkpoint.interval.ms": "1500",
    "log.flush.offset.checkpoint.interval.ms": "3000",
    "log.retention.check.interval.ms": "4000",
}
"""Make brokers checkpoint logs and remove deleted logs within the length of a history."""


class TopicRecreator(SimulatedClient):
    """Repeatedly deletes and recreates a topic. The last incarnation is not deleted."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.living: Incarnation | None = None
        self._partitions = self.rng.choice((1, 1, 2))
        self.groups: list[str] = []
        """Groups that committed offsets for a deleted incarnation."""
        self.before_deletion: Callable[[], object] | None = None
        """Called when a group has committed offsets of the incarnation that is about to be deleted."""
        self._gone: set[bytes] = set()
        self._clients = 0

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            self.living = await self._create(cluster)
            if self.living is None:
                await self.pause(0.2)
            else:
                await self._live(cluster, self.living)

    async def _create(self, cluster: ClusterClient) -> Incarnation | None:
        """Create the topic and return its current incarnation; None if unknown."""
        admin = Admin(cluster, REQUEST_TIMEOUT)
        try:
            await admin.create_topic(TOPIC, partitions=self._partitions, replication_factor=REPLICAS)
        except (KafkaError, *CONNECTION_FAILURES):
            pass  # this request or a late earlier request may still have created the topic
        try:
            found = await admin.topic(TOPIC)
        except (KafkaError, *CONNECTION_FAILURES):
            return None
        if found.topic_id in self._gone:
            return None  # the broker has not seen the deletion yet
        alias = f"{TOPIC}@{len(self._gone)}"
        return Incarnation(alias, TOPIC, found.topic_id, len(found.partitions))

    async def _live(self, cluster: ClusterClient, incarnation: Incarnation) -> None:
        """Use the incarnation until it is deleted or this client stops."""
        context = replace(self.context, topic=incarnation.alias, partitions=incarnation.partitions)
        self._clients += 2
        number = FIRST_NUMBER + self._clients
        clients: Sequence[Writer | SimulatedReader] = (
            Writer(context, number),
            SimulatedReader(context, number + 1),
        )
        options = ClusterOptions(client_id=self.name)
        async with IncarnationCluster(self.addresses, options, self.dial, incarnation) as view:
            tasks = [asyncio.create_task(client.work(view)) for client in clients]
            least, more = LIFETIME
            await self.sleep_until(self.now + least + self.rng.expovariate(1.0 / more))
            if self.stopping.is_set():
                for client in clients:
                    client.stopping.set()
            else:
                if self.before_deletion is not None:
                    await self._commit(cluster)
                    self.before_deletion()
                await self._delete(cluster, incarnation)
                for _ in range(2):  # the second cancellation ends a producer's last flush
                    for task in tasks:
                        task.cancel()
                    await asyncio.sleep(0.001)
            for outcome in await asyncio.gather(*tasks, return_exceptions=True):
                if isinstance(outcome, Exception):
                    raise outcome

    async def _commit(self, cluster: ClusterClient) -> None:
        """Commit offsets for a group that is unique to this incarnation."""
        group = f"settlers-{len(self._gone)}"
        coordinator = Coordinator(cluster, CoordinatorType.GROUP, group)
        try:
            await commit_once(coordinator, group, {TopicPartition(TOPIC, 0): 1 + self.rng.randrange(1000)})
            self.groups.append(group)
        except (KafkaError, *CONNECTION_FAILURES):
            pass  # the commit may still take effect
        finally:
            coordinator.close()

    async def _delete(self, cluster: ClusterClient, incarnation: Incarnation) -> None:
        """Delete by topic id, so that a late request cannot delete the next incarnation."""
        state = DeleteTopicsRequest.DeleteTopicState(name=None, topic_id=UUID(bytes=incarnation.topic_id))
        request = DeleteTopicsRequest(topics=[state], topic_names=[], timeout_ms=int(REQUEST_TIMEOUT * 1000))
        while True:
            try:
                response = await cluster.call_any(ApiKey.DELETE_TOPICS, request, REQUEST_TIMEOUT)
            except CONNECTION_FAILURES:
                await self.pause(0.2)
                continue
            if response.responses[0].error_code in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_ID):
                break
            await self.pause(0.2)
        self.living = None
        self._gone.add(incarnation.topic_id)


class LastReaderOfIncarnation(LastReader):
    """Reads all records of an incarnation at the end of a history."""

    def __init__(self, context: ClientContext, number: int, incarnation: Incarnation) -> None:
        super().__init__(replace(context, partitions=incarnation.partitions), number)
        self.topics = (incarnation.alias,)
        self._incarnation = incarnation

    def cluster(self) -> ClusterClient:
        """See `SimulatedClient`."""
        options = ClusterOptions(client_id=self.name)
        return IncarnationCluster(self.addresses, options, self.dial, self._incarnation)
