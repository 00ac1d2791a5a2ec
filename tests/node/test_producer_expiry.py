"""DescribeProducers shows a producer with its batch's timestamp, until the producer expires."""

from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.messages import request_class
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until

OLD_MS = 1_700_000_000_000
EXPIRATION_MS = 59_000
"""Less than a jump of the clock, by which a broker expires nothing."""
SETTINGS = {"producer.id.expiration.check.interval.ms": "20", "producer.id.expiration.ms": str(EXPIRATION_MS)}


async def producers(client: ClusterClient) -> list[Any]:
    make = request_class(ApiKey.DESCRIBE_PRODUCERS)
    request = make(topics=[make.TopicRequest(name="t", partition_indexes=[0])])
    response = await client.call_any(ApiKey.DESCRIBE_PRODUCERS, request)
    return list(response.topics[0].partitions[0].active_producers)


async def test_producers_expire_by_their_own_check_interval(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, SETTINGS)
        await nodes.start(plan.nodes)
        client = await stack.enter_async_context(ClusterClient(plan.bootstrap))
        await Admin(client).create_topic("t", partitions=1)
        await client.leader("t", 0)
        batch = build_batch([(OLD_MS, None, b"v")], producer_id=5, producer_epoch=0, base_sequence=0)
        request = ProduceRequest(None, 1, 5000, [ProducePartition("t", 0, memoryview(batch))])
        await until(
            lambda: client.call(1, ApiKey.PRODUCE, request, PATIENCE),
            lambda response: not response.results[0].error_code,
        )
        found = await producers(client)
        assert [each.last_timestamp for each in found] == [OLD_MS]
        nodes.disks[1].clock.wall_ahead_ms += EXPIRATION_MS
        await until(lambda: producers(client), lambda found: not found)
