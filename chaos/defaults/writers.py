"""Writers that create their own topics during the faults, each in another way, and name no config."""

from collections.abc import Mapping
from dataclasses import replace

from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import ClientContext, LastReader, Writer
from chaos.defaults.faults import FULL_SIZE
from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.sharing.priorities import priority_topic
from kraft.sdk.client import connect
from kraft.sdk.flows.delay_format import delay_topic
from kraft.sdk.flows.delays import ensure_delay_topic
from kraft.sdk.queues.priority_topics import ensure_priority_topic
from kraft.sdk.runtime import ClientRuntime

REQUEST_TIMEOUT = 3.0
MEAN_DELAY = 1.0
"""Seconds before each attempt to create a topic."""


class CreatingWriter(Writer):
    """Creates a topic of one partition, and writes to it."""

    topic: str
    burst_sizes = (1, 3)
    mean_pause = 0.8

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(replace(context, topic=self.topic, partitions=1), number)
        self.has_topic = False

    async def work(self, cluster: ClusterClient) -> None:
        while not self.has_topic and not self.stopping.is_set():
            await self.pause(MEAN_DELAY)
            try:
                await self.create(cluster)
                await cluster.refresh([self.topic])
            except (KafkaError, *CONNECTION_FAILURES):
                continue
            self.has_topic = self.topic in cluster.topics
        await super().work(cluster)

    async def create(self, cluster: ClusterClient) -> None:
        """Try to create the topic. Raises KafkaError, or one of CONNECTION_FAILURES."""
        raise NotImplementedError


class ThreeReplicasWriter(CreatingWriter):
    """Asks for three replicas, which a smaller cluster refuses until it has grown."""

    topic = "three-replicas"

    async def create(self, cluster: ClusterClient) -> None:
        await create_topic(Admin(cluster, REQUEST_TIMEOUT), self.topic, 1, replicas=FULL_SIZE)


class FirstUseWriter(CreatingWriter):
    """Has the topic created by a request for its metadata, as a producer does."""

    topic = "first-use"

    async def create(self, cluster: ClusterClient) -> None:
        await cluster.call_any(ApiKey.METADATA, MetadataRequest((self.topic,), True))


class SideTopicWriter(CreatingWriter):
    """Has the SDK create the topic `served`, and then a side topic for it."""

    served: str

    async def create(self, cluster: ClusterClient) -> None:
        del cluster
        client = connect(self.addresses)
        client.runtime.cluster._dial = self.dial
        async with client:
            await client.topic(self.served).create(exist_ok=True)
            await self.create_side_topic(client.runtime)

    async def create_side_topic(self, runtime: ClientRuntime) -> None:
        """Create the topic as the SDK does for its first record."""
        raise NotImplementedError


class PriorityWriter(SideTopicWriter):
    """A priority topic copies the configs of its topic."""

    served = "jobs"
    topic = priority_topic(served, 1)

    async def create_side_topic(self, runtime: ClientRuntime) -> None:
        await ensure_priority_topic(runtime, self.served, 1)


class DelayWriter(SideTopicWriter):
    """A delay topic has configs of its own, as a dead letter topic has."""

    served = "reminders"
    topic = delay_topic(served)

    async def create_side_topic(self, runtime: ClientRuntime) -> None:
        await ensure_delay_topic(runtime, self.served)


WRITERS: Mapping[str, type[CreatingWriter]] = {
    "three-replicas": ThreeReplicasWriter,
    "first-use": FirstUseWriter,
    "priorities": PriorityWriter,
    "delays": DelayWriter,
}
"""By their names in `ClusterShape.rare_clients`."""


class LastReaderOfCreated(LastReader):
    """Reads all records of a `CreatingWriter` at the end of a history."""

    def __init__(self, writer: CreatingWriter, number: int) -> None:
        super().__init__(writer.context, number)
        self.topics = (writer.topic,)
