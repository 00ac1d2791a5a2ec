"""Clients that send small requests all the time, so that every fault meets records in flight."""

import contextlib

from chaos.cluster.clients.clients import SimulatedClient, Writer
from chaos.judge.history import Outcome, Sent, Settled, encode_value
from kafkawire.apis import ApiKey
from kafkawire.batches.builder import build_batch
from kafkawire.errors import KafkaError
from kafkawire.produce import ProducePartition, ProduceRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import LATEST, Consumer, TopicPartition

EVERY = 0.15
"""Mean seconds between two requests of a client."""
TIMEOUT = 0.6
"""Seconds."""


class TrickleWriter(Writer):
    """Sends single records with an idempotent producer."""

    burst_sizes = (1,)
    mean_pause = EVERY


class LeaderOnlyWriter(SimulatedClient):
    """Sends each record once, with `acks=1`. A leader takes such records below min.insync.replicas too."""

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
                await self.send(cluster, self.rng.randrange(self.context.partitions))
            await self.pause(EVERY)

    async def send(self, cluster: ClusterClient, partition: int) -> None:
        """Send a record to the leader that some broker names. The record may get lost, or be overtaken."""
        topic = self.context.topic
        if cluster.known_leader(topic, partition) is None:
            await cluster.refresh([topic])
        if (leader := cluster.known_leader(topic, partition)) is None:
            return
        record = self.context.recorder.new_record()
        sender = f"{self.name}.{record}"  # the judge expects an order among the records of one sender
        self.note(Sent(sender, self.now, record, topic, partition, 0))
        self.note(Settled(sender, self.now, record, Outcome.UNKNOWN))
        batch = build_batch([(self.now_ms(), b"0", encode_value(record, sender, b"0"))])
        request = ProduceRequest(None, 1, 0, [ProducePartition(topic, partition, memoryview(batch))])
        with contextlib.suppress(*CONNECTION_FAILURES):
            response = await cluster.call(leader.node_id, ApiKey.PRODUCE, request, TIMEOUT)
            if not response.results[0].error_code:
                return
        await cluster.refresh([topic])


class EndOffsetReader(SimulatedClient):
    """Asks for the end offsets. The invariants check the leaders' answers (KIP-207)."""

    async def work(self, cluster: ClusterClient) -> None:
        partitions = [TopicPartition(self.context.topic, index) for index in range(self.context.partitions)]
        async with Consumer(cluster) as consumer:
            while not self.stopping.is_set():
                with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
                    await consumer.offsets(partitions, LATEST)
                await self.pause(EVERY)
