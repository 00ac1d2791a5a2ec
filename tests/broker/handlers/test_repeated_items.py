"""A small request does not multiply into a huge response or command."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from uuid import UUID

import pytest

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode
from kafkawire.messages import decode_response, encode_request
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kraft.launch.local_cluster import HOST, plan_cluster
from metadata.records import ConfigResourceType
from tests.own_nodes import OwnNodes


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[OwnNodes]:
    async with AsyncExitStack() as stack:
        own = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path)
        await own.start(own.plan.nodes)
        yield own


@pytest.fixture
async def ask(nodes: OwnNodes) -> AsyncIterator[Callable]:
    reader, writer = await asyncio.open_connection(HOST, nodes.plan.nodes[-1].kafka_port)

    async def call(key: ApiKey, request: Message) -> Message:
        version = APIS[key].max_version
        writer.write(encode_request(key, version, 1, request))
        size = int.from_bytes(await reader.readexactly(4))
        return decode_response(key, version, await reader.readexactly(size))

    yield call
    writer.close()


async def test_a_topic_id_is_described_once_under_any_name(ask: Callable) -> None:
    topics = [MetadataRequest.MetadataRequestTopic(name=name, topic_id=UUID(int=9)) for name in "abc"]
    assert len((await ask(ApiKey.METADATA, MetadataRequest(topics=topics))).topics) == 1


async def test_a_repeated_config_resource_is_described_once(ask: Callable) -> None:
    resource = DescribeConfigsRequest.DescribeConfigsResource(ConfigResourceType.GROUP, "g")
    response = await ask(ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest(resources=[resource] * 3))
    assert len(response.results) == 1


async def test_an_overlong_topic_name_is_not_forwarded_for_each_partition(ask: Callable) -> None:
    name = "x" * 32_000
    elect = ElectLeadersRequest(topic_partitions=[ElectLeadersRequest.TopicPartitions(name, [0, 1])])
    assert (await ask(ApiKey.ELECT_LEADERS, elect)).error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    topic = AlterPartitionReassignmentsRequest.ReassignableTopic
    move = AlterPartitionReassignmentsRequest(topics=[topic(name, [topic.ReassignablePartition(0)])])
    moved = await ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, move)
    assert moved.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
