"""Reads the resources that a cluster has."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.describe_configs import DescribeConfigsResponse
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.quotas import list_quotas
from kraft.admin.operations.access.users import list_credentials
from kraft.admin.operations.as_code.mirror_entries import mirror_resource
from kraft.admin.operations.as_code.resources import (
    CONFIG_SCOPES,
    PARTITIONS,
    REPLICATION_FACTOR,
    Inventory,
    Kind,
    Resource,
    number_text,
)
from kraft.admin.operations.configs.changes import HIDDEN
from kraft.admin.operations.configs.reading import (
    ConfigScope,
    ResourceConfigs,
    describe_configs,
    describe_request,
    resource_configs,
    topic_values,
)
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.mirrors.status import read_listing
from kraft.admin.operations.reassignment.status import ongoing_moves
from kraft.admin.operations.requests import ask_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics, is_internal
from kraft.admin.operations.visibility import hidden_topics
from kraft.client.cluster import CachedTopic


class Snapshot(NamedTuple):
    """A cluster's resources. `unsupported` has the error of each kind that the cluster lacks."""

    inventory: Inventory
    unsupported: Mapping[Kind, OperationError]
    gaps: Sequence[str]


async def take_snapshot(
    target: Target, kinds: Collection[Kind], needs_configs: Callable[[str], bool]
) -> Snapshot:
    """Read the resources of some kinds. Of the topics, only those that `needs_configs` get their configs."""
    gaps: list[str] = []

    async def read(kind: Kind) -> list[Resource] | OperationError:
        try:
            if kind is Kind.TOPIC:
                gaps.extend(await hidden_topics(target))
                return await _topics(target, needs_configs)
            if kind is Kind.MIRROR:
                listing = await read_listing(target)
                return list(map(mirror_resource, listing.mirrors))
            if kind not in CONFIG_SCOPES:
                return await _access(target, kind)
            found = await describe_configs(target, CONFIG_SCOPES[kind])
        except OperationError as error:
            return error
        gaps.extend(found.gaps)
        return [
            Resource(kind, resource.name, _own_values(resource, found.scope)) for resource in found.resources
        ]

    inventory = Inventory()
    unsupported = {}
    ordered = [known_kind for known_kind in Kind if known_kind in kinds]
    for kind, found in zip(ordered, await asyncio.gather(*map(read, ordered)), strict=True):
        if isinstance(found, list):
            inventory.kinds.add(kind)
            inventory.resources.update((resource.key, resource) for resource in found)
        elif found.kind is FailureKind.UNSUPPORTED:
            unsupported[kind] = found
        else:
            raise found
    return Snapshot(inventory, unsupported, gaps)


def _own_values(resource: ResourceConfigs, scope: ConfigScope) -> dict[str, str]:
    own = (config for config in resource.configs if config.source == scope)
    return {config.key: HIDDEN if config.value is None else config.value for config in own}


async def _topics(target: Target, needs_configs: Callable[[str], bool]) -> list[Resource]:
    topics = [listed for listed in await fetch_topics(target) if not is_internal(listed)]
    names = [listed.name for listed in topics if needs_configs(listed.name)]
    configs = await _topic_configs(target, names)
    if missing := set(names).difference(configs):
        found = await topic_values(target, sorted(missing), ())
        configs |= {
            described.name: _own_values(described, ConfigScope.TOPIC) for described in found.resources
        }
        missing.difference_update(configs)
        if found.gaps:  # raises the error, with its kind and its next step
            await describe_configs(target, ConfigScope.TOPIC, sorted(missing))
        topics = [listed for listed in topics if listed.name not in missing]
    moving = await _replicas_after_moves(target, topics)

    def resource(topic: CachedTopic) -> Resource:
        factors = (
            moving.get((topic.name, partition.index), len(partition.replicas))
            for partition in topic.partitions
        )
        counts = {PARTITIONS: str(len(topic.partitions)), REPLICATION_FACTOR: str(min(factors, default=0))}
        return Resource(Kind.TOPIC, topic.name, counts | configs.get(topic.name, {}))

    return list(map(resource, topics))


async def _topic_configs(target: Target, names: Sequence[str]) -> dict[str, dict[str, str]]:
    """The configs that topics have set. A topic is left out if its broker fails or refuses.

    A broker describes some forty keys of each topic, so the brokers share the topics between them.
    """
    brokers = sorted(target.cluster.brokers)
    requests = {}
    for index, broker in enumerate(brokers[: len(names)]):
        requests[broker] = describe_request(ConfigScope.TOPIC, names[index :: len(brokers)], ())
        requests[broker].include_synonyms = False
    asked = await ask_brokers(target, ApiKey.DESCRIBE_CONFIGS, requests, DescribeConfigsResponse)
    return {
        result.resource_name: _own_values(resource_configs(result, ConfigScope.TOPIC), ConfigScope.TOPIC)
        for response in asked.responses.values()
        for result in response.results
        if not result.error_code
    }


async def _replicas_after_moves(target: Target, topics: Sequence[CachedTopic]) -> dict[PartitionKey, int]:
    """The replication factor of each moving partition, whose metadata list old and new replicas."""
    if any(
        len(partition.isr) < len(partition.replicas) for topic in topics for partition in topic.partitions
    ):
        with suppress(OperationError):
            return {move.key: len(move.after) for move in await ongoing_moves(target)}
    return {}


async def _access(target: Target, kind: Kind) -> list[Resource]:
    if kind is Kind.ACL:
        return [Resource(kind, acl) for acl in await list_acls(target)]
    if kind is Kind.QUOTA:
        return [
            Resource(kind, quotas.entity, {key: number_text(limit) for key, limit in quotas.limits.items()})
            for quotas in await list_quotas(target)
        ]
    users: dict[str, dict[str, str]] = {}
    for credential in await list_credentials(target):
        users.setdefault(credential.user, {})[credential.mechanism] = str(credential.iterations)
    return [Resource(kind, name, values) for name, values in users.items()]
