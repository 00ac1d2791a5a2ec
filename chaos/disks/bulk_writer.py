"""A producer that is faster than a slow simulated disk."""

import asyncio
import contextlib

from chaos.cluster.clients.clients import SimulatedClient
from kafkawire.apis import ApiKey
from kafkawire.batches.builder import build_batch
from kafkawire.errors import KafkaError
from kafkawire.produce import ProducePartition, ProduceRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES

BULK = "bulk"
"""A topic with one partition, whose records the judge does not know."""
VALUE = bytes(4000)
PAUSE = 0.03
TIMEOUT = 3.0
"""Seconds."""


class BulkWriter(SimulatedClient):
    """Sends with `acks=1`, so that no follower slows the producer down."""

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
                await cluster.refresh([BULK])
                if (leader := cluster.known_leader(BULK, 0)) is not None:
                    await self._send_to(cluster, leader.node_id)
            await asyncio.sleep(10 * PAUSE)

    async def _send_to(self, cluster: ClusterClient, leader: int) -> None:
        while not self.stopping.is_set():
            batch = memoryview(build_batch([(self.now_ms(), None, VALUE)]))
            request = ProduceRequest(None, 1, 0, [ProducePartition(BULK, 0, batch)])
            if (await cluster.call(leader, ApiKey.PRODUCE, request, TIMEOUT)).results[0].error_code:
                return
            await asyncio.sleep(PAUSE)
