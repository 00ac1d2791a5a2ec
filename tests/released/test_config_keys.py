"""A node accepts every config key of 20c9c22, and reports the value that was set."""

import asyncio

import pytest

from kafkawire.apis import ApiKey
from kafkawire.messages import request_class
from kraft.client.admin import Admin
from kraft.client.cluster import Backoff, ClusterClient
from tests.released.running_node import NODE_ID, PATIENCE, RunningNode, properties

pytestmark = pytest.mark.cluster

BROKER = 4
GROUP = 32
"""Kafka's resource types."""
DEFAULT_SOURCE = 5


async def changed_configs(cluster: ClusterClient, kind: int, name: str) -> dict[str, str]:
    request = request_class(ApiKey.DESCRIBE_CONFIGS)
    resource = request.DescribeConfigsResource(
        resource_type=kind, resource_name=name, configuration_keys=None
    )
    (result,) = (await cluster.call_any(ApiKey.DESCRIBE_CONFIGS, request(resources=[resource]))).results
    return {each.name: each.value for each in result.configs if each.config_source != DEFAULT_SOURCE}


async def test_the_keys_of_a_node(node: RunningNode, cluster: ClusterClient) -> None:
    """`cluster.secret` excludes `cluster.secret.file`, so `test_commands.py` sets that key."""
    reported = await changed_configs(cluster, BROKER, f"{NODE_ID}")
    assert {key: reported.get(key) for key in node.settings} == node.settings


async def test_the_keys_of_a_topic(cluster: ClusterClient) -> None:
    admin = Admin(cluster, PATIENCE)
    await admin.create_topic("configured", configs=properties("topic"))
    await cluster.leader("configured", 0)
    assert await admin.topic_configs("configured") == properties("topic")


async def test_the_keys_of_a_group(cluster: ClusterClient) -> None:
    request = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS)
    resource = request.AlterConfigsResource
    wanted = properties("group")
    configs = [resource.AlterableConfig(name=key, config_operation=0, value=wanted[key]) for key in wanted]
    change = request(resources=[resource(resource_type=GROUP, resource_name="configured", configs=configs)])
    (result,) = (await cluster.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, change)).responses
    assert result.error_code == 0
    async with asyncio.timeout(PATIENCE):
        while not wanted.items() <= (await changed_configs(cluster, GROUP, "configured")).items():
            await Backoff().pause()
