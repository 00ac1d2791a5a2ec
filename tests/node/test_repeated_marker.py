"""A marker retried after a lost acknowledgement must not end the next transaction (KIP-890, part 2)."""

import asyncio
import gc
import itertools
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from coordinator.decision import TransactionOwner
from coordinator.transaction.marker_queue import Marker
from kafkawire import messages
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.transaction_client import EndTxnRequest
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import ControlType, build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.server.broker.transactions.markers import MarkerWriter
from tests.waiting import until

ID = "who-repeats"


class Client:
    """A transactional producer of version 2 on a cluster of one node."""

    def __init__(self, cluster: ClusterClient, topic: str) -> None:
        self.cluster = cluster
        self.topic = topic
        self.producer = TransactionOwner(-1, -1)

    async def call(self, key: ApiKey, **values: Any) -> Any:
        return await self.cluster.call(1, key, messages.request_class(key)(**values), 10.0)

    async def start(self) -> None:
        """Wait for the coordinator and initialise the producer."""

        async def init() -> Any:
            await self.call(ApiKey.FIND_COORDINATOR, key_type=1, coordinator_keys=[ID])
            return await self.call(
                ApiKey.INIT_PRODUCER_ID,
                transactional_id=ID,
                transaction_timeout_ms=60_000,
                producer_id=-1,
                producer_epoch=-1,
            )

        reply = await until(init, lambda reply: not reply.error_code)
        self.producer = TransactionOwner(reply.producer_id, reply.producer_epoch)

    async def produce(self, value: bytes) -> None:
        batch = build_batch(
            [(0, None, value)],
            producer_id=self.producer.producer_id,
            producer_epoch=self.producer.producer_epoch,
            base_sequence=0,
            transactional=True,
        )
        request = ProduceRequest(ID, -1, 5000, [ProducePartition(self.topic, 0, memoryview(batch))])
        async with asyncio.timeout(15):
            for _ in itertools.count():
                (result,) = (await self.cluster.call(1, ApiKey.PRODUCE, request, 10.0)).results
                if result.error_code != ErrorCode.NOT_ENOUGH_REPLICAS:
                    assert result.error_code == ErrorCode.NONE
                    return

    async def commit(self) -> None:
        producer = self.producer
        request = EndTxnRequest(ID, producer.producer_id, producer.producer_epoch, commit=True)
        reply = await self.cluster.call(1, ApiKey.END_TXN, request, 10.0)
        assert reply.error_code == ErrorCode.NONE
        self.producer = TransactionOwner(reply.producer_id, reply.producer_epoch)


@pytest.mark.parametrize("kind", list(ControlType)[:2])
async def test_a_repeated_marker_does_not_end_the_next_transaction(
    start_nodes: Callable[[int, int], Awaitable[Any]], kind: ControlType
) -> None:
    topic = f"marked-{kind.name}"
    nodes = await start_nodes(1, 1)
    async with ClusterClient(nodes.plan.bootstrap) as cluster:
        await Admin(cluster).create_topic(topic, partitions=1, replication_factor=1)
        await cluster.refresh([topic])
        client = Client(cluster, topic)
        await client.start()
        await client.produce(b"first")
        await client.commit()
        await client.produce(b"second")
        # Writers from other tests may remain.
        writers = (each for each in gc.get_objects() if isinstance(each, MarkerWriter))
        (writer,) = (each for each in writers if each._replicas.get(topic, 0) is not None)
        partition = writer._replicas.find(topic, 0)
        assert (partition.log.first_undecided(), partition.log.end_offset) == (2, 3)
        again = Marker(client.producer, kind, 1000, ((topic, 0),), bumped=True)
        assert await writer.write([again]) == [[ErrorCode.NONE]]
        assert (partition.log.first_undecided(), partition.log.end_offset) == (2, 3)
        await client.commit()
        await until(partition.log.first_undecided, lambda offset: offset is None)
        assert partition.log.end_offset == 4
