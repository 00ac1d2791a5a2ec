"""Reads and changes the configuration of a topic, a broker or a group."""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any

from kafkawire.access.acls import AclOperation
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.topics.describe_topic_partitions import DescribeTopicPartitionsRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.errors import SettingsError
from kraft.client.retries import Backoff

TOPIC = 2
BROKER = 4
GROUP = 32
"""The kinds of resources."""
SILENT_BROKER = 3.0
"""Seconds to wait for one broker's view of a configuration."""


def describing(kind: int, name: str, keys: list[str] | None) -> DescribeConfigsRequest:
    """Make the request for one resource's `keys`, or for all its keys."""
    return DescribeConfigsRequest([DescribeConfigsRequest.DescribeConfigsResource(kind, name, keys)])


async def describe_configs(
    cluster: ClusterClient, kind: int, name: str, keys: list[str] | None = None
) -> Any:
    """The entries of one resource. Retries until the caller's timeout."""
    return (await _ask(cluster, ApiKey.DESCRIBE_CONFIGS, describing(kind, name, keys), "results")).configs


async def alter_configs(cluster: ClusterClient, kind: int, name: str, changes: Mapping[str, str]) -> None:
    """Set keys of one resource. Retries until the caller's timeout; a refused value raises SettingsError."""
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [resource.AlterableConfig(name=key, value=value) for key, value in changes.items()]
    request = IncrementalAlterConfigsRequest([resource(kind, name, configs)])
    try:
        await _ask(cluster, ApiKey.INCREMENTAL_ALTER_CONFIGS, request, "responses")
    except KafkaError as error:
        if error.code not in (
            ErrorCode.INVALID_CONFIG,
            ErrorCode.INVALID_REQUEST,
            ErrorCode.POLICY_VIOLATION,
        ):
            raise
        raise SettingsError(f"The cluster refuses the settings of {name!r}: {error.message}") from None


async def _ask(cluster: ClusterClient, key: ApiKey, request: object, field: str) -> Any:
    """The result for a request's only resource. Retries until the caller's timeout."""
    backoff = Backoff(cluster.options.retry)
    while True:
        cause: ErrorCode | OSError
        try:
            (result,) = getattr(await cluster.call_any(key, request, cluster.options.request_timeout), field)
        except CONNECTION_FAILURES as failure:
            cause = failure
        else:
            if (cause := ErrorCode.of(result.error_code)) is ErrorCode.NONE:
                return result
            if not cause.retriable:
                raise KafkaError(cause, result.error_message or "")
        cluster.events.retry(key, "a configuration", cause, backoff)
        await backoff.pause()


async def await_configs(
    cluster: ClusterClient, brokers: Collection[int], kind: int, name: str, values: Mapping[str, str]
) -> None:
    """Wait until these brokers know the values, each for at most `SILENT_BROKER` seconds."""
    request = describing(kind, name, list(values))

    async def await_broker(broker: int) -> None:
        backoff = Backoff(cluster.options.retry)
        with suppress(*CONNECTION_FAILURES):  # also the timeout: another worker may have changed a value
            async with asyncio.timeout(SILENT_BROKER):
                while True:
                    (result,) = (await cluster.call(broker, ApiKey.DESCRIBE_CONFIGS, request)).results
                    if {config.name: config.value or "" for config in result.configs} == values:
                        return
                    await backoff.pause()

    await asyncio.gather(*map(await_broker, sorted(brokers)))


def leaders_of(cluster: ClusterClient, topic: str) -> set[int]:
    """The known leaders of a topic's partitions."""
    known = cluster.topics.get(topic)
    return cluster.brokers.keys() & {partition.leader for partition in (known.partitions if known else ())}


async def lacks_permission(cluster: ClusterClient, topic: str, operation: AclOperation) -> bool:
    """Whether the broker says that it would refuse the operation on the topic, and then log a denial."""
    request = DescribeTopicPartitionsRequest([DescribeTopicPartitionsRequest.TopicRequest(topic)], 1)
    try:
        response = await cluster.call_any(ApiKey.DESCRIBE_TOPIC_PARTITIONS, request)
    except (KafkaError, *CONNECTION_FAILURES):
        return False
    granted = (described.topic_authorized_operations for described in response.topics)
    return any(operations > 0 and not operations & 1 << operation for operations in granted)
