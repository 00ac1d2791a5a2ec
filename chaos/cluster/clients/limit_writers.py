"""A client whose requests are as large as the broker's defaults and the protocol allow."""

import contextlib

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.group_deleters import commit_once
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.producer import IdempotentProducer

TOPIC = "t" * 249
GROUP = "g" * 32767
LARGEST_VALUE = 1_048_588 - 72
"""Bytes of a value whose batch has exactly `max.message.bytes`, and exceeds `replica.fetch.max.bytes`."""
ROUNDS = 2


class LimitWriter(SimulatedClient):
    """Writes the largest batch to the topic with the longest name, and commits with the longest group id.

    The replication invariants check that every replica gets these records.
    """

    async def work(self, cluster: ClusterClient) -> None:
        for _ in range(ROUNDS):
            await self.sleep_until(self.now + self.rng.uniform(0.0, 10.0))
            with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):  # a fault may fail any request
                await create_topic(Admin(cluster), TOPIC, 1)
                if not await self._is_accepted(cluster, LARGEST_VALUE):
                    raise ViolationError("a batch of max.message.bytes was refused")
                if await self._is_accepted(cluster, LARGEST_VALUE + 1):
                    raise ViolationError("a batch above max.message.bytes was accepted")
                with contextlib.closing(Coordinator(cluster, CoordinatorType.GROUP, GROUP)) as coordinator:
                    await commit_once(coordinator, GROUP, {TopicPartition(TOPIC, 0): 1})

    async def _is_accepted(self, cluster: ClusterClient, size: int) -> bool:
        try:
            async with IdempotentProducer(cluster, clock_ms=self.now_ms) as producer:
                await producer.send(TOPIC, b"v" * size, partition=0)
                await producer.flush()
        except KafkaError as error:
            if error.code is not ErrorCode.MESSAGE_TOO_LARGE:
                raise
            return False
        return True
