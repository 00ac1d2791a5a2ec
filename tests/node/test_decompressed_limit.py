"""`max.decompressed.message.bytes` holds from a node's file, as a default of all brokers, and for a topic."""

from contextlib import AsyncExitStack
from pathlib import Path

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import until

KEY = "max.decompressed.message.bytes"
TOPIC = 2
BROKER = 4


async def produce(client: ClusterClient, size: int) -> int:
    batch = build_batch([(1_700_000_000_000, None, bytes(size))], compression=Compression.ZSTD)
    request = ProduceRequest(None, 1, 5000, [ProducePartition("t", 0, memoryview(batch))])
    response = await client.call(1, ApiKey.PRODUCE, request, 10.0)
    return int(response.results[0].error_code)


async def set_limit(client: ClusterClient, kind: int, name: str, limit: int) -> None:
    make = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS)
    config = make.AlterConfigsResource.AlterableConfig(name=KEY, config_operation=0, value=f"{limit}")
    resource = make.AlterConfigsResource(resource_type=kind, resource_name=name, configs=[config])
    request = make(resources=[resource], validate_only=False)
    response = await client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, 20.0)
    assert response.responses[0].error_code == ErrorCode.NONE
    await until(lambda: Admin(client).effective_configs("t", [KEY]), lambda seen: seen == {KEY: f"{limit}"})


async def answers_around(client: ClusterClient, limit: int) -> list[int]:
    return [await produce(client, limit - 100), await produce(client, limit)]


async def test_each_place_overrides_the_one_before(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    expected = [ErrorCode.NONE, ErrorCode.INVALID_RECORD]
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, {KEY: "5000"}).start(plan.nodes)
        client = await stack.enter_async_context(ClusterClient(plan.bootstrap))
        await Admin(client).create_topic("t", partitions=1)
        await client.leader("t", 0)
        await until(lambda: produce(client, 1), lambda error: not error)  # the log is open
        assert await answers_around(client, 5000) == expected
        await set_limit(client, BROKER, "", 1000)
        assert await answers_around(client, 1000) == expected
        await set_limit(client, TOPIC, "t", 9000)
        assert await answers_around(client, 9000) == expected
