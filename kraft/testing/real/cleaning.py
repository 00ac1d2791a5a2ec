"""Removes the quotas, users, ACLs, transactions, groups, topics and schemas that a test has left."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.registry import RegistryRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.configs.describe_client_quotas import DescribeClientQuotasRequest
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.configs.list_config_resources import ListConfigResourcesRequest
from kafkawire.protocol.groups.consumer_group_describe import ConsumerGroupDescribeRequest
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest
from kafkawire.protocol.groups.describe_groups import DescribeGroupsRequest
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kafkawire.protocol.share_groups.share_group_describe import ShareGroupDescribeRequest
from kafkawire.protocol.share_groups.share_group_heartbeat import ShareGroupHeartbeatRequest
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest
from kafkawire.protocol.transactions.list_transactions import ListTransactionsRequest
from kraft.client.cluster import ClusterClient
from kraft.launch.children import concurrently
from kraft.sdk.schemas.cluster_transport import ask_registry
from kraft.testing.observer import Observer
from kraft.testing.real.errors import ClusterError

if TYPE_CHECKING:
    from kraft.launch.secure.local_security import LocalSecurity

_SCHEMAS = "__kraft_schemas"
_UNFINISHED = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"]
_GROUP = 32
_SET_FOR_GROUP = 8
_DELETE = 1
_LEAVE = -1
"""A resource type, a config source, an operation on a config, and a member epoch."""


def _is_never(_: str) -> bool:
    return False


async def clean(
    observer: Observer,
    brokers: Sequence[int],
    security: LocalSecurity | None = None,
    *,
    keeps_schemas: bool = False,
) -> None:
    """Return when no broker has a leftover. Raises TimeoutError or ClusterError.

    Quotas go first, because they would slow the cleaning down. The pending offsets of transactions keep a
    group alive. Groups go before topics, because the deletion of a topic makes each coordinator write.
    """
    for broker in brokers:
        await observer.until(partial(_delete_quotas, observer.client, broker))
    if security is not None:
        await observer.until(partial(security.restore, observer.client, brokers))
    for remove in (_abort_transactions, _delete_groups, _delete_group_settings):
        await concurrently([observer.until(partial(remove, observer.client, broker)) for broker in brokers])
    await observer.until(partial(_delete_topics, observer, brokers))
    if not keeps_schemas:
        await observer.until(partial(_delete_schemas, observer, brokers))


async def expire_sessions(
    observer: Observer, brokers: Sequence[int], is_alive: Callable[[str], bool]
) -> None:
    """Abort open transactions and remove the members of groups, as their timeouts would. Raises TimeoutError.

    A transaction or a member stays if its id `is_alive`.
    """
    for end in (_abort_transactions, _remove_all_members):
        await concurrently(
            [observer.until(partial(end, observer.client, broker, is_alive)) for broker in brokers]
        )


async def _delete_schemas(observer: Observer, brokers: Sequence[int]) -> bool:
    """Delete the registry's modes, configs and versions; returns whether there was none.

    A read-only mode or a reference may refuse a deletion, which then succeeds in a later round.
    """
    if not any(
        topic.name == _SCHEMAS
        for metadata in await observer.metadata_of(brokers)
        for topic in metadata.topics
    ):
        return True

    async def ask(method: str, target: str) -> Any:
        response = await ask_registry(observer.client, RegistryRequest(method, target))
        if method == "GET" and response.status != 200:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, response.body.decode())
        return msgspec.json.decode(response.body)

    if scopes := await ask("GET", "/subjects?withSettings=true"):
        for route in ("mode", "config"):
            for scope in scopes:
                await ask("DELETE", f"/{route}/{quote(scope, safe='')}")
        return False
    subjects = await ask("GET", "/subjects?deleted=true")
    for path in (f"/subjects/{quote(subject, safe='')}/versions" for subject in subjects):
        for number in reversed(await ask("GET", f"{path}?deleted=true")):
            await ask("DELETE", f"{path}/{number}")
            await ask("DELETE", f"{path}/{number}?permanent=true")
    return not subjects


async def _delete_quotas(client: ClusterClient, broker: int) -> bool:
    """Delete the quotas that one broker lists; returns whether there was none."""
    listed = await client.call(broker, ApiKey.DESCRIBE_CLIENT_QUOTAS, DescribeClientQuotasRequest())
    entry = AlterClientQuotasRequest.EntryData
    removals = [
        entry(
            [entry.EntityData(part.entity_type, part.entity_name) for part in quota.entity],
            [entry.OpData(value.key, remove=True) for value in quota.values],
        )
        for quota in listed.entries or ()
    ]
    if removals:
        await client.call(broker, ApiKey.ALTER_CLIENT_QUOTAS, AlterClientQuotasRequest(removals))
    return not listed.error_code and not removals


async def _abort_transactions(
    client: ClusterClient, broker: int, is_alive: Callable[[str], bool] = _is_never
) -> bool:
    """Fence the producer of each unfinished transaction; returns whether there was none."""
    listed = await client.call(
        broker, ApiKey.LIST_TRANSACTIONS, ListTransactionsRequest(state_filters=_UNFINISHED)
    )
    abandoned = [state for state in listed.transaction_states if not is_alive(state.transactional_id)]
    for transaction in abandoned:
        request = InitProducerIdRequest(
            transactional_id=transaction.transactional_id, transaction_timeout_ms=1
        )
        await client.call(broker, ApiKey.INIT_PRODUCER_ID, request)
    return not listed.error_code and not abandoned


async def _delete_groups(client: ClusterClient, broker: int) -> bool:
    """Try to delete the groups of one coordinator; returns whether all are gone."""
    listed: ListGroupsResponse = await client.call(broker, ApiKey.LIST_GROUPS, ListGroupsRequest())
    for group in listed.groups:
        if group.group_state != "Empty":
            await _remove_members(client, broker, group)
    if not listed.groups:
        return not listed.error_code
    request = DeleteGroupsRequest(groups_names=[group.group_id for group in listed.groups])
    deleted = await client.call(broker, ApiKey.DELETE_GROUPS, request)
    return not listed.error_code and not any(result.error_code for result in deleted.results)


async def _remove_all_members(client: ClusterClient, broker: int, is_alive: Callable[[str], bool]) -> bool:
    """Remove the members of one coordinator's groups; returns whether the coordinator has listed them."""
    listed: ListGroupsResponse = await client.call(broker, ApiKey.LIST_GROUPS, ListGroupsRequest())
    for group in listed.groups:
        await _remove_members(client, broker, group, is_alive)
    return not listed.error_code


async def _remove_members(
    client: ClusterClient,
    broker: int,
    group: ListGroupsResponse.ListedGroup,
    is_alive: Callable[[str], bool] = _is_never,
) -> None:
    name = group.group_id
    if group.group_type.lower() == "share":
        found = await client.call(broker, ApiKey.SHARE_GROUP_DESCRIBE, ShareGroupDescribeRequest([name]))
        for member in found.groups[0].members:
            leaving = ShareGroupHeartbeatRequest(name, member.member_id, _LEAVE)
            await client.call(broker, ApiKey.SHARE_GROUP_HEARTBEAT, leaving)
        return
    if group.group_type.lower() == "consumer":
        request = ConsumerGroupDescribeRequest(group_ids=[name])
        described = await client.call(broker, ApiKey.CONSUMER_GROUP_DESCRIBE, request)
    else:
        described = await client.call(broker, ApiKey.DESCRIBE_GROUPS, DescribeGroupsRequest(groups=[name]))
    members = [
        LeaveGroupRequest.MemberIdentity(member_id=member.member_id)
        for member in described.groups[0].members
        if not is_alive(member.member_id)
    ]
    if members:
        await client.call(broker, ApiKey.LEAVE_GROUP, LeaveGroupRequest(group_id=name, members=members))


async def _delete_group_settings(client: ClusterClient, broker: int) -> bool:
    """Delete the settings that groups have by one broker's metadata; returns whether there was none."""
    listed = await client.call(broker, ApiKey.LIST_CONFIG_RESOURCES, ListConfigResourcesRequest([_GROUP]))
    if not listed.config_resources:
        return not listed.error_code
    asked = DescribeConfigsRequest.DescribeConfigsResource
    request = DescribeConfigsRequest(
        [asked(_GROUP, config_resource.resource_name, None) for config_resource in listed.config_resources]
    )
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    changes = []
    for group in (await client.call(broker, ApiKey.DESCRIBE_CONFIGS, request)).results:
        if keys := [config.name for config in group.configs if config.config_source == _SET_FOR_GROUP]:
            removals = [resource.AlterableConfig(key, _DELETE) for key in keys]
            changes.append(resource(_GROUP, group.resource_name, removals))
    if changes:
        await client.call(broker, ApiKey.INCREMENTAL_ALTER_CONFIGS, IncrementalAlterConfigsRequest(changes))
    return not changes


async def _delete_topics(observer: Observer, brokers: Sequence[int]) -> bool:
    """Delete the topics that any broker lists; returns whether all are gone."""
    names = await _topic_names(observer, brokers)
    if not names:
        return True
    request = DeleteTopicsRequest(
        topics=[DeleteTopicsRequest.DeleteTopicState(name=name) for name in names],
        timeout_ms=int(observer.timeout * 1000),
    )
    response = await observer.client.call_any(ApiKey.DELETE_TOPICS, request, observer.timeout)
    if any(result.error_code == ErrorCode.TOPIC_DELETION_DISABLED for result in response.responses):
        raise ClusterError("cannot delete the topics: delete.topic.enable is false. Start a new cluster.")
    return not await _topic_names(observer, brokers)


async def _topic_names(observer: Observer, brokers: Sequence[int]) -> set[str | None]:
    responses = await observer.metadata_of(brokers)
    return {topic.name for response in responses for topic in response.topics if not topic.internal}
