"""Checks the resources of requests about configs. Brokers, loggers and metrics count as the cluster."""

from collections import Counter
from collections.abc import Iterator
from operator import attrgetter
from typing import Any, Final

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.alter_configs import AlterConfigsRequest, AlterConfigsResponse
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from kafkawire.protocol.configs.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.access.changes import name_of
from kraft.server.broker.access.screening import Denial, Screening
from kraft.server.stepping.steps import collect, in_chunks
from metadata.configs.bucket_keys import STORE_KEYS
from metadata.configs.keys import BROKER_KEYS, GROUP_KEYS, TOPIC_KEYS
from metadata.controller.commands.config_commands import AlterConfigOp
from metadata.records import ConfigResourceType

type _Alter = AlterConfigsRequest | IncrementalAlterConfigsRequest

_IDENTITY: Final = attrgetter("resource_type", "resource_name")
_OWN_RESOURCE: Final[dict[int, ResourceType]] = {
    ConfigResourceType.TOPIC: ResourceType.TOPIC,
    ConfigResourceType.GROUP: ResourceType.GROUP,
}
_OF_CLUSTER: Final = (
    ConfigResourceType.BROKER,
    ConfigResourceType.BROKER_LOGGER,
    ConfigResourceType.CLIENT_METRICS,
)


def _check(
    call: Screening, operation: AclOperation, resource: Any, change: str | None = None
) -> Denial | None:
    kind = resource.resource_type
    if kind in _OWN_RESOURCE:
        return call.check(operation, _OWN_RESOURCE[kind], resource.resource_name, change)
    if kind in _OF_CLUSTER:
        return call.check(operation, ResourceType.CLUSTER, CLUSTER_NAME, change)
    return Denial(ErrorCode.INVALID_REQUEST, f"Unsupported resource type {kind}")


async def describe_configs(call: Screening, message: DescribeConfigsRequest) -> DescribeConfigsResponse:
    """Need DESCRIBE_CONFIGS on each resource."""
    allowed, refused = await call.split(
        message.resources, lambda resource: _check(call, AclOperation.DESCRIBE_CONFIGS, resource)
    )
    response: DescribeConfigsResponse = await call.handle(replace(message, resources=allowed))
    make = DescribeConfigsResponse.DescribeConfigsResult
    response.results += await call.finish(
        collect(make(*denial, resource.resource_type, resource.resource_name) for resource, denial in refused)
    )
    return response


async def alter_configs(call: Screening, message: _Alter) -> Message:
    """Need ALTER_CONFIGS on each resource, before anything validates the values."""
    make: Any = (
        AlterConfigsResponse if isinstance(message, AlterConfigsRequest) else IncrementalAlterConfigsResponse
    )
    allowed, refused = await call.finish(_split(call, message))
    response = await call.handle(replace(message, resources=allowed)) if allowed else make()
    response.responses += await call.finish(
        collect(
            make.AlterConfigsResourceResponse(*denial, resource.resource_type, resource.resource_name)
            for resource, denial in refused
        )
    )
    result: Message = response
    return result


def _split(call: Screening, message: _Alter) -> Steps[tuple[list[Any], list[tuple[Any, Denial]]]]:
    """Check once for each key, so that each key has its line in the audit log."""
    allowed = []
    refused = []
    counts: Counter[tuple[int, str]] = Counter()
    yield from in_chunks(counts.update, map(_IDENTITY, message.resources))
    for resource in message.resources:
        if invalid := _invalid(message, resource, counts[_IDENTITY(resource)]):
            refused.append((resource, invalid))
            yield
            continue
        for change in _changes(message, resource):
            yield
            if denial := _check(call, AclOperation.ALTER_CONFIGS, resource, change):
                refused.append((resource, denial))
                break
        else:
            if denial := _check_store(call, resource):
                refused.append((resource, denial))
            else:
                allowed.append(resource)
    return allowed, refused


def _check_store(call: Screening, resource: Any) -> Denial | None:
    """The store gets all records and secrets. So its keys need the right that can grant all other rights."""
    is_broker = resource.resource_type == ConfigResourceType.BROKER
    is_store = is_broker and not frozenset(STORE_KEYS).isdisjoint(map(attrgetter("name"), resource.configs))
    if is_store and _check(call, AclOperation.ALTER, resource):
        return Denial(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "An object storage setting also needs ALTER.")
    return None


def _invalid(message: _Alter, resource: Any, count: int) -> Denial | None:
    """The mistakes that Kafka names before it looks at the client's rights."""
    if count > 1:
        return Denial(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
    if resource.resource_type == ConfigResourceType.BROKER_LOGGER and isinstance(
        message, AlterConfigsRequest
    ):
        return Denial(ErrorCode.INVALID_REQUEST, "Log levels are changed by IncrementalAlterConfigs.")
    return None


def _changes(message: _Alter, resource: Any) -> Iterator[str | None]:
    """At least one entry. None stands for a request that changes nothing."""
    kind = resource.resource_type
    place = f" of {name_of(ConfigResourceType, kind)} {resource.resource_name[:100] or '<default>'}"
    place = "" if kind in _OWN_RESOURCE else place
    replaces = isinstance(message, AlterConfigsRequest)
    if message.validate_only or not (replaces or resource.configs):
        yield None
        return
    if replaces:
        yield f"replace all configs{place}"
    for config in resource.configs:
        verb = "set" if replaces else name_of(AlterConfigOp, config.config_operation).lower()
        key = TOPIC_KEYS.get(config.name) or GROUP_KEYS.get(config.name) or BROKER_KEYS.get(config.name)
        is_shown = key is not None and not key.sensitive and config.value is not None
        yield f"{verb} {config.name}{place}" + (f" = {config.value}" if is_shown else "")
