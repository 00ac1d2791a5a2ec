"""Reads the state and the members of groups, with the request of each type of group."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.consumer_protocol import MalformedProtocolError, read_assignment
from kafkawire.protocol.groups.consumer_group_describe import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from kafkawire.protocol.groups.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kafkawire.protocol.share_groups.share_group_describe import (
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
)
from kraft.admin.operations.coordinators import CoordinatorQuery, CoordinatorResults, Coordinators
from kraft.admin.operations.errors import FailureKind, OperationError

CLASSIC: Final = "classic"
CONSUMER: Final = "consumer"
"""The type of a KIP-848 group."""
SHARE: Final = "share"


class GroupMember(msgspec.Struct, frozen=True):
    """A member, and its partitions by topic. Only a static member has an `instance_id`."""

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    assignment: dict[str, tuple[int, ...]]


class Roster(msgspec.Struct, frozen=True):
    """A group's state and members. The coordinator reports no epoch for a classic group."""

    state: str
    assignor: str = ""
    epoch: int | None = None
    members: tuple[GroupMember, ...] = ()


async def fetch_rosters(coordinators: Coordinators, types: Mapping[str, str]) -> CoordinatorResults[Roster]:
    """The rosters of groups, whose `types` are given by id."""
    rosters: CoordinatorResults[Roster] = CoordinatorResults({}, {})
    for group_type in dict.fromkeys(types.values()):
        ids = [group_id for group_id, its_type in types.items() if its_type == group_type]
        found = await _fetch_of_type(coordinators, ids, group_type)
        rosters.values.update(found.values)
        rosters.failures.update(found.failures)
    return rosters


async def _fetch_of_type(
    coordinators: Coordinators, ids: list[str], group_type: str
) -> CoordinatorResults[Roster]:
    if group_type == CLASSIC:
        return await coordinators.ask(ids, _DESCRIBE_CLASSIC)
    if group_type == CONSUMER:
        return await coordinators.ask(ids, _DESCRIBE_CONSUMER)
    if group_type == SHARE:
        return await coordinators.ask(ids, _DESCRIBE_SHARE)
    unknown = OperationError(FailureKind.UNSUPPORTED, f"the members of {group_type} groups are not shown")
    return CoordinatorResults({}, dict.fromkeys(ids, unknown))


def _classic_rosters(response: DescribeGroupsResponse) -> Iterator[tuple[str, int, Roster]]:
    for group in response.groups:
        members = tuple(
            GroupMember(
                member.member_id,
                member.group_instance_id,
                member.client_id,
                member.client_host.removeprefix("/"),
                _classic_assignment(group.protocol_type, member.member_assignment),
            )
            for member in group.members
        )
        yield group.group_id, group.error_code, Roster(group.group_state, group.protocol_data, None, members)


def _classic_assignment(protocol_type: str, assignment: bytes) -> dict[str, tuple[int, ...]]:
    """Decode an assignment.

    The bytes are opaque to the coordinator, and name partitions only for consumers.
    """
    if protocol_type == "consumer":
        with suppress(MalformedProtocolError):
            return {topic: tuple(sorted(indexes)) for topic, indexes in read_assignment(assignment).owned}
    return {}


def _modern_rosters(
    response: ConsumerGroupDescribeResponse | ShareGroupDescribeResponse,
) -> Iterator[tuple[str, int, Roster]]:
    for group in response.groups:
        members = tuple(
            GroupMember(
                member.member_id,
                getattr(member, "instance_id", None),  # share groups have no static members
                member.client_id,
                member.client_host.removeprefix("/"),
                {t.topic_name: tuple(sorted(t.partitions)) for t in member.assignment.topic_partitions},
            )
            for member in group.members
        )
        roster = Roster(group.group_state, group.assignor_name, group.group_epoch, members)
        yield group.group_id, group.error_code, roster


_DESCRIBE_CLASSIC: Final = CoordinatorQuery(
    ApiKey.DESCRIBE_GROUPS, DescribeGroupsRequest, DescribeGroupsResponse, _classic_rosters
)
_DESCRIBE_CONSUMER: Final = CoordinatorQuery(
    ApiKey.CONSUMER_GROUP_DESCRIBE,
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    _modern_rosters,
)
_DESCRIBE_SHARE: Final = CoordinatorQuery(
    ApiKey.SHARE_GROUP_DESCRIBE, ShareGroupDescribeRequest, ShareGroupDescribeResponse, _modern_rosters
)
