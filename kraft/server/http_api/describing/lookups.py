"""Finds the topics and brokers that a caller may see, in this broker's metadata. Raises one of FAILURES."""

import asyncio
from typing import Any

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.clients import PATIENCE
from kraft.server.http_api.errors import RestCode, RestError
from kraft.server.security.audit import AuditedAction
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns
from metadata.image import BrokerImage, PartitionImage, TopicImage

_TOPIC_RESOURCE = 2


def _describing(topic: str) -> AuditedAction:
    return AuditedAction(AclOperation.DESCRIBE, ResourceType.TOPIC, topic)


async def visible_topics(call: RestCall) -> list[TopicImage]:
    """The topics that the caller may describe, by name. As in the REST Proxy, no internal topic is listed."""
    visible = [
        topic
        async for topic in in_turns(
            call.context.metadata.image.topics, call.context.clock, WorkClass.RESPONSES
        )
        if not topic.internal and call.callers.would_allow(call.caller, _describing(topic.name))
    ]
    return sorted(visible, key=lambda topic: topic.name)


async def named_topic(call: RestCall) -> TopicImage:
    """The topic of the path. A caller without the permission does not learn whether the topic exists."""
    name = call.path["topic"]
    call.callers.require(call.caller, _describing(name))
    await call.client.topic(name)  # waits for a topic that was just created
    if (topic := call.context.metadata.image.topics.get(name)) is None:
        raise RestError(RestCode.NO_TOPIC, f"Topic {name} not found.")
    return topic


def named_partition(call: RestCall, topic: TopicImage) -> tuple[int, PartitionImage]:
    """The partition of the path, with its index."""
    index = int(call.path["partition"])
    count = len(topic.partitions)
    if index not in range(count):
        reason = f"Partition {index} not found: {topic.name} has the partitions 0 to {count - 1}."
        raise RestError(RestCode.NO_PARTITION, reason)
    return index, topic.partitions[index]


def live_brokers(call: RestCall) -> list[BrokerImage]:
    """The brokers that a Kafka client would see, by id."""
    brokers = call.context.metadata.image.brokers
    return [brokers[broker_id] for broker_id in sorted(brokers) if not brokers[broker_id].fenced]


async def topic_configs(call: RestCall, topic: TopicImage) -> list[Any]:
    """The entries of DescribeConfigs, which needs the permission DESCRIBE_CONFIGS."""
    resource = DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=_TOPIC_RESOURCE, resource_name=topic.name, configuration_keys=None
    )
    request = DescribeConfigsRequest(resources=[resource], include_synonyms=True)
    async with asyncio.timeout(PATIENCE):
        response = await call.client.cluster.call_any(
            ApiKey.DESCRIBE_CONFIGS, request, first=call.context.node_id
        )
    (result,) = response.results
    if code := ErrorCode.of(result.error_code):
        raise KafkaError(code, f"{call.principal} cannot read the configs of {topic.name}")
    return list(result.configs)
