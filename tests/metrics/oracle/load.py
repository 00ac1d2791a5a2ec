"""One load for two brokers of any Kafka, after which most metrics have known values."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import msgspec

from interop.security.wire import error_codes
from kafkawire.apis import ApiKey
from kafkawire.consumer_protocol import Subscription, write_subscription
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.coordinators import Coordinator, CoordinatorType, top_error
from tests.metrics.scraping import KnownTraffic
from tests.waiting import PATIENCE, until

REPLICAS = {"orders": ([1, 2], [2, 1]), "aged": ([1],), "packed": ([2],)}
RECOMPRESSED = "packed"
"""The topic whose leader compresses the batches. Its size depends on the library."""
LONG_SESSION_MS = 600_000


class Load(KnownTraffic):
    """Sends each request that the metrics count exactly once."""

    async def ask(self, key: ApiKey, broker: int = 1, **fields: Any) -> Any:
        return await self.client.call(broker, key, msgspec.convert(fields, request_class(key)), PATIENCE)

    async def achieve(self, key: ApiKey, broker: int = 1, **fields: Any) -> None:
        await until(lambda: self.ask(key, broker, **fields), lambda it: not any(error_codes(it)))

    async def prepare(self) -> None:
        """Set quotas, and then create the topics. A broker that leads a partition has the quotas too."""
        await until(self.client.refresh, lambda _: len(self.client.brokers) == 2)
        await self.limit_rates()
        for name, replicas in REPLICAS.items():
            places = [{"partition_index": index, "broker_ids": each} for index, each in enumerate(replicas)]
            topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": places}
            codec = "gzip" if name == RECOMPRESSED else "producer"
            configs = {"max.message.bytes": "500", "compression.type": codec}
            topic["configs"] = [{"name": key, "value": value} for key, value in configs.items()]
            await self.achieve(ApiKey.CREATE_TOPICS, topics=[topic], timeout_ms=60_000)
            for index, (leader, *_) in enumerate(replicas):
                asked = {"topic": name, "partitions": [{"partition": index, "leader_epoch": 0}]}
                await self.achieve(ApiKey.OFFSET_FOR_LEADER_EPOCH, leader, replica_id=-1, topics=[asked])
        await self.client.refresh(list(REPLICAS))

    async def write_and_read(self) -> None:
        for broker, topic, partition in [(1, "orders", 0)] * 3 + [(2, "orders", 1)] + [(1, "aged", 0)] * 4:
            assert not await self.produce(broker, topic, partition)
        assert not await self.produce(2, RECOMPRESSED)
        large = build_batch([(0, None, bytes(1000))])
        assert await self.produce(1, "orders", batch=large) == ErrorCode.MESSAGE_TOO_LARGE
        assert await self.produce(2, "orders") == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert not await self.fetch(1, "orders", 5)
        assert not await self.fetch(1, "aged", 5)
        assert await self.fetch(1, "aged", 99) == ErrorCode.OFFSET_OUT_OF_RANGE

    async def lose_unread_records(self) -> None:
        await self.commit("late", "aged", 2)
        deleted = {"name": "aged", "partitions": [{"partition_index": 0, "offset": 20}]}
        await self.achieve(ApiKey.DELETE_RECORDS, topics=[deleted], timeout_ms=60_000)

    async def join(self, group: str) -> None:
        """Join a group of the classic protocol as its only member, whose session outlasts the test."""
        protocol = {"name": "range", "metadata": write_subscription(Subscription(0, ("orders",)))}
        times = {"session_timeout_ms": LONG_SESSION_MS, "rebalance_timeout_ms": LONG_SESSION_MS}
        joining = {"group_id": group, "protocol_type": "consumer", "protocols": [protocol], **times}
        with contextlib.closing(Coordinator(self.client, CoordinatorType.GROUP, group)) as coordinator:

            async def ask(key: ApiKey, fields: dict[str, Any]) -> Any:
                request = msgspec.convert(fields, request_class(key))
                return await coordinator.ask(key, request, top_error, PATIENCE, newest=3)

            joined = await ask(ApiKey.JOIN_GROUP, joining)
            member = {"member_id": joined.member_id, "generation_id": joined.generation_id}
            await ask(ApiKey.SYNC_GROUP, {"group_id": group, **member})

    async def fail_in_a_batch_of_topics(self) -> None:
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 9} for name in ("a", "b")]
        await self.ask(ApiKey.CREATE_TOPICS, topics=topics, timeout_ms=60_000)


@contextlib.asynccontextmanager
async def under_load(bootstrap: str) -> AsyncIterator[None]:
    """Apply the load. Its connections stay open until the exit."""
    async with ClusterClient(bootstrap, ClusterOptions(client_id="shop")) as client:
        load = Load(client)
        await load.prepare()
        await load.write_and_read()
        await load.commit("billing", "orders", 4, 5)
        await load.commit("ahead", "aged", 99)
        await load.commit("ahead", "orders", 15)  # and nothing in the second partition
        await load.lose_unread_records()
        await load.fail_in_a_batch_of_topics()
        await load.join("billing")
        yield
