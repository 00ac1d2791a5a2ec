"""Lists and describes groups with their lag. The number of requests does not grow with the groups."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kraft.admin.operations.coordinators import Coordinators, ask_all_coordinators
from kraft.admin.operations.errors import FailureKind, OperationError, not_found
from kraft.admin.operations.groups.members import CLASSIC, SHARE, Roster, fetch_rosters
from kraft.admin.operations.groups.offsets import StoredOffset, StoredOffsets, fetch_offsets
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag, with_lag, with_offsets
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, FoundOffsets, list_offsets
from kraft.client.cluster import CachedTopic
from kraft.client.coordinators import CoordinatorType

__all__ = [
    "GroupDetails",
    "GroupList",
    "PartitionLag",
    "describe_group",
    "find_group",
    "list_groups",
    "require_inactive",
]

_NO_OFFSET: Final = StoredOffset(None)
MAX_UNCOMMITTED: Final = 100_000
"""The partitions without an offset that one listing adds to its groups. A group for each partition of a large
topic would otherwise cost the square of their number."""
_TOO_MANY_UNCOMMITTED: Final = "the lag of some groups leaves out their partitions without an offset"


class GroupList(msgspec.Struct, frozen=True):
    """Groups sorted by id, and the reasons for missing groups or details."""

    groups: tuple[GroupDetails, ...]
    gaps: tuple[str, ...] = ()


async def list_groups(
    target: Target,
    *,
    lag: bool = True,
    where: Callable[[GroupDetails], bool] | None = None,
    topics: Sequence[CachedTopic] = (),
    starts: Mapping[PartitionKey, int] | None = None,
) -> GroupList:
    """All groups. Without `lag`, and for the filter `where`, a group has neither members nor offsets.

    A caller that has just read all `topics` or their `starts` passes them, which saves large requests.
    Other topics then get no lag. `observe_groups` adds the ages of the lags, and the stuck partitions.
    """
    responses, gaps = await ask_all_coordinators(
        target, CoordinatorType.GROUP, ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse
    )
    found = {
        group.group_id: _listed(group, broker) for broker, got in responses.items() for group in got.groups
    }
    found |= await _with_states(target, [group for group in found.values() if not group.state])
    groups = [group for _, group in sorted(found.items()) if where is None or where(group)]
    if lag and groups:
        groups = await _with_details(target, groups, topics, starts, strict=False)
        gaps += (gap for group in groups for gap in group.gaps)
    return GroupList(tuple(groups), tuple(dict.fromkeys(gaps)))


async def find_group(target: Target, group_id: str) -> GroupDetails | None:
    """A group with all its members and offsets, or None if its coordinator does not know the group."""
    coordinators = Coordinators(target, CoordinatorType.GROUP)
    response = await coordinators.ask_one(
        group_id, ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse, lambda got: got.error_code
    )
    broker = coordinators.brokers[group_id]
    found = [_listed(group, broker) for group in response.groups if group.group_id == group_id]
    return (await _with_details(target, found, strict=True))[0] if found else None


async def describe_group(target: Target, group_id: str) -> GroupDetails:
    """A group as in `find_group`. The error for an unknown group suggests the nearest id."""
    if group := await find_group(target, group_id):
        return group
    raise not_found(
        "group", group_id, (listed.group_id for listed in (await list_groups(target, lag=False)).groups)
    )


def require_inactive(group: GroupDetails) -> None:
    """Raise OperationError if the group has members."""
    if group.is_active:
        advice = (
            "Stop the group's consumers first; `kraft groups describe` shows their hosts. "
            "A killed consumer stays a member until its session timeout ends, by default 45 s."
        )
        raise OperationError(FailureKind.CONFLICT, f"group {group.group_id!r} has members", advice)


def _listed(group: ListGroupsResponse.ListedGroup, broker: int) -> GroupDetails:
    group_type = group.group_type.lower() or CLASSIC
    return GroupDetails(group.group_id, group_type, group.group_state, broker, group.protocol_type)


async def _with_states(target: Target, groups: Sequence[GroupDetails]) -> dict[str, GroupDetails]:
    """Ask for the states, which ListGroups lacks before version 4 (KIP-518)."""
    brokers = {group.group_id: group.coordinator for group in groups}
    coordinators = Coordinators(target, CoordinatorType.GROUP, brokers, target.broker_timeout)
    rosters = (await fetch_rosters(coordinators, {group.group_id: group.type for group in groups})).values
    return {
        group.group_id: replace(group, state=rosters[group.group_id].state)
        for group in groups
        if group.group_id in rosters
    }


async def _with_details(
    target: Target,
    groups: Sequence[GroupDetails],
    topics: Sequence[CachedTopic] = (),
    starts: Mapping[PartitionKey, int] | None = None,
    *,
    strict: bool,
) -> list[GroupDetails]:
    """Add members and offsets. With `strict`, a failure to read a group's offsets is raised."""
    brokers = {group.group_id: group.coordinator for group in groups}
    coordinators = partial(
        Coordinators, target, CoordinatorType.GROUP, brokers, None if strict else target.broker_timeout
    )
    types = {group.group_id: group.type for group in groups}
    rosters, stored = await asyncio.gather(
        fetch_rosters(coordinators(), types), fetch_offsets(coordinators(), types)
    )
    if strict and stored.failures:
        raise next(iter(stored.failures.values()))
    partitions = {key for offsets in stored.values.values() for key in offsets}
    partitions.update(key for roster in rosters.values.values() for key in _owners(roster))
    topics = topics or await fetch_topics(target, (name for name, _ in partitions))
    groups, uncommitted = _find_uncommitted(groups, stored.values, topics)
    partitions.update(*uncommitted.values())
    ends = await _log_ends(target, topics, partitions)  # after the offsets, so no commit is beyond its end
    if starts is None:
        used = [key for key, end in ends.offsets.items() if end > 0]
        unused = {key: 0 for key, end in ends.offsets.items() if end == 0}
        starts = unused | (await list_offsets(target, topics, EARLIEST, partitions=used)).offsets
    detailed = []
    for group in groups:
        name = group.group_id
        failures = [answers.failures[name] for answers in (rosters, stored) if name in answers.failures]
        # A group may be deleted or converted after the listing.
        gaps = tuple(
            failure.reason for failure in failures if failure.code is not ErrorCode.GROUP_ID_NOT_FOUND
        )
        roster = rosters.values.get(name) or Roster(group.state)
        offsets = stored.values.get(name, {})
        for key in uncommitted.get(name, ()):
            if key not in starts or starts[key] != ends.offsets.get(key):  # an empty log has nothing to show
                offsets[key] = _NO_OFFSET
        detailed.append(_combine(replace(group, gaps=group.gaps + gaps), roster, offsets, starts, ends))
    return detailed


def _find_uncommitted(
    groups: Sequence[GroupDetails], stored: Mapping[str, StoredOffsets], topics: Sequence[CachedTopic]
) -> tuple[list[GroupDetails], dict[str, list[PartitionKey]]]:
    """The partitions without an offset in the topics in which each consumer group has offsets.

    Also returns the groups, of which those beyond MAX_UNCOMMITTED have a gap.
    """
    counts = {topic.name: len(topic.partitions) for topic in topics}
    room = MAX_UNCOMMITTED
    marked = []
    uncommitted = {}
    for group in groups:
        offsets = {} if group.type == SHARE else stored.get(group.group_id, {})
        read = {name: counts.get(name, 0) for name, _ in offsets}
        missing = sum(read.values()) - len(offsets)
        if missing > room:
            marked.append(replace(group, gaps=(_TOO_MANY_UNCOMMITTED,)))
            continue
        keys = ((name, index) for name, count in read.items() for index in range(count))
        uncommitted[group.group_id] = [key for key in keys if key not in offsets]
        room -= len(uncommitted[group.group_id])
        marked.append(group)
    return marked, uncommitted


async def _log_ends(
    target: Target, topics: Sequence[CachedTopic], partitions: set[PartitionKey]
) -> FoundOffsets:
    """The ends of the partitions that still exist."""
    counts = {topic.name: len(topic.partitions) for topic in topics}
    existing = sorted(key for key in partitions if key[1] < counts.get(key[0], 0))
    return await list_offsets(target, topics, LATEST, partitions=existing)


def _owners(roster: Roster) -> dict[PartitionKey, tuple[str, ...]]:
    owners: dict[PartitionKey, tuple[str, ...]] = {}
    for member in roster.members:
        for topic, indexes in member.assignment.items():
            for index in indexes:
                owners[topic, index] = (*owners.get((topic, index), ()), member.member_id)
    return owners


def _combine(
    group: GroupDetails,
    roster: Roster,
    stored: StoredOffsets,
    starts: Mapping[PartitionKey, int],
    ends: FoundOffsets,
) -> GroupDetails:
    owners = _owners(roster)
    offsets = []
    gaps = list(group.gaps)
    for key in sorted(stored.keys() | owners.keys()):
        (committed, lag, lag_ms, tasks, *_) = stored.get(key, _NO_OFFSET)
        end = ends.offsets.get(key)
        partition = with_lag(PartitionLag(*key, committed, end, lag, owners.get(key, ()), starts.get(key)))
        if group.type == SHARE:  # Kafka's start offset may trail the acknowledgements
            lag = partition.lag if lag is None and tasks is None else lag
            partition = replace(partition, lag=lag, lag_ms=0 if lag == 0 else lag_ms, deleted=0, tasks=tasks)
        elif committed is None and key in stored and end is not None and key in starts:
            partition = replace(partition, lag=max(0, end - starts[key]))
        if group.remembers_replays:  # its offsets only mark dead letters, and nobody owes any reading
            partition = replace(partition, lag=None, lag_ms=None, deleted=0)
        if key in ends.failures:
            gaps.append(ends.failures[key].reason)
        elif tasks is not None and tasks.in_flight is None:
            gaps.append("a partition's leader has not reported its tasks to the coordinator")
        offsets.append(partition)
    described = replace(
        group,
        state=roster.state,
        assignor=roster.assignor,
        epoch=roster.epoch,
        members=tuple(sorted(roster.members, key=lambda member: (member.client_id, member.member_id))),
        gaps=tuple(dict.fromkeys(gaps)),
    )
    return with_offsets(described, offsets)
