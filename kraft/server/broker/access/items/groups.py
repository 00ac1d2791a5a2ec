"""Checks the groups of requests, and the topics that groups subscribe to."""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.authorized_operations import NOT_REQUESTED, bits
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.consumer_group_describe import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from kafkawire.protocol.groups.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from kafkawire.protocol.groups.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kafkawire.steps import Steps
from kafkawire.versions.groups import finds_share_coordinators
from kraft.server.broker.access.screening import Denial, Screening
from kraft.server.stepping.steps import collect, collect_nested

_Consumers = ConsumerGroupDescribeResponse.DescribedGroup

_KEY_TYPES: Final = {0: ResourceType.GROUP, 1: ResourceType.TRANSACTIONAL_ID}
_SHARE_KEY: Final = 2


async def find_coordinator(call: Screening, message: FindCoordinatorRequest) -> FindCoordinatorResponse:
    """Need DESCRIBE on each group or transactional id. The handler serves no other type of key."""

    def check(key: str) -> Denial | None:
        if message.key_type in _KEY_TYPES:
            return call.check(AclOperation.DESCRIBE, _KEY_TYPES[message.key_type], key)
        if message.key_type == _SHARE_KEY and finds_share_coordinators(call.request.version):
            return call.check(AclOperation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
        return None

    allowed, refused = await call.split(message.coordinator_keys or (), check)
    response = FindCoordinatorResponse()
    if allowed:  # the handler would create an internal topic even without a key
        response = await call.handle(replace(message, coordinator_keys=allowed))
    make = FindCoordinatorResponse.Coordinator
    response.coordinators += await call.finish(
        collect(make(key, -1, "", -1, *denial) for key, denial in refused)
    )
    return response


async def subscription(
    call: Screening, message: ConsumerGroupHeartbeatRequest
) -> ConsumerGroupHeartbeatResponse:
    """Need DESCRIBE on every subscribed name. The coordinator filters the matches of an expression."""
    if message.subscribed_topic_names and call.broker.groups.config.consumer.enabled:
        denial = await call.finish(first_hidden(call, message.subscribed_topic_names))
        if denial is not None:
            return ConsumerGroupHeartbeatResponse(error_code=denial.code, error_message=denial.message)
    response: ConsumerGroupHeartbeatResponse = await call.handle(message)
    return response


def first_hidden(call: Screening, topics: Iterable[str]) -> Steps[Denial | None]:
    """The denial of the first topic that the client may not describe."""
    for name in topics:
        if denial := call.check_topic(AclOperation.DESCRIBE, name):
            return denial
        yield
    return None


async def describe_groups(call: Screening, message: DescribeGroupsRequest) -> DescribeGroupsResponse:
    """Need DESCRIBE on each group."""
    make = DescribeGroupsResponse.DescribedGroup

    def shown(group: DescribeGroupsResponse.DescribedGroup) -> DescribeGroupsResponse.DescribedGroup:
        if group.authorized_operations is not None:
            group.authorized_operations = call.operations(ResourceType.GROUP, group.group_id)
        return group

    allowed, refused = await call.split(
        message.groups, lambda group: call.check(AclOperation.DESCRIBE, ResourceType.GROUP, group)
    )
    response: DescribeGroupsResponse = await call.handle(replace(message, groups=allowed))
    groups = await call.finish(collect(make(*denial, group) for group, denial in refused))
    response.groups = groups + await call.finish(collect(map(shown, response.groups)))
    return response


async def consumer_group_describe(
    call: Screening, message: ConsumerGroupDescribeRequest
) -> ConsumerGroupDescribeResponse:
    """Need DESCRIBE on each group, and on every topic that is assigned in the group."""

    def check(group: str) -> Denial | None:
        if not call.broker.groups.config.consumer.enabled:
            return Denial(ErrorCode.UNSUPPORTED_VERSION)
        return call.check(AclOperation.DESCRIBE, ResourceType.GROUP, group)

    allowed, refused = await call.split(message.group_ids, check)
    response: ConsumerGroupDescribeResponse = await call.handle(replace(message, group_ids=allowed))
    groups = await call.finish(collect(_Consumers(*denial, group) for group, denial in refused))
    response.groups = groups + await call.finish(
        collect_nested(_shown(call, described) for described in response.groups)
    )
    return response


def _shown(call: Screening, group: _Consumers) -> Steps[_Consumers]:
    assigned = (
        topic.topic_name
        for member in group.members
        for assignment in (member.assignment, member.target_assignment)
        for topic in assignment.topic_partitions
    )
    if denial := (yield from first_hidden(call, assigned)):
        return _Consumers(*denial, group.group_id)
    if group.authorized_operations != NOT_REQUESTED:
        group.authorized_operations = bits(call.operations(ResourceType.GROUP, group.group_id))
    return group


async def list_groups(call: Screening, message: ListGroupsRequest) -> ListGroupsResponse:
    """Show all groups with DESCRIBE on the cluster, or else the groups with DESCRIBE."""
    response: ListGroupsResponse = await call.handle(message)
    if not call.sees(ResourceType.CLUSTER, CLUSTER_NAME):
        response.groups = await call.keep(
            response.groups, lambda group: call.sees(ResourceType.GROUP, group.group_id)
        )
    return response


async def delete_groups(call: Screening, message: DeleteGroupsRequest) -> DeleteGroupsResponse:
    """Need DELETE on each group."""
    allowed, refused = await call.split(
        dict.fromkeys(message.groups_names),
        lambda group: call.check(AclOperation.DELETE, ResourceType.GROUP, group, "delete the group"),
    )
    response: DeleteGroupsResponse = await call.handle(replace(message, groups_names=allowed))
    make = DeleteGroupsResponse.DeletableGroupResult
    response.results += await call.finish(collect(make(group, *denial) for group, denial in refused))
    return response
