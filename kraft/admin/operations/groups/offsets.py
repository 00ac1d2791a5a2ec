"""Reads, writes and deletes the offsets of groups. A share group's offsets are its start offsets."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.group_client import OffsetCommitResponse
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic, OffsetCommitRequest
from kafkawire.private.queues import DESCRIBE_TASKS, TaskCounts
from kafkawire.protocol.cluster.private_call import PrivateCallRequest, PrivateCallResponse
from kafkawire.protocol.groups.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kafkawire.protocol.share_groups.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from kafkawire.protocol.share_groups.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
)
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kraft.admin.operations.coordinators import RETRIABLE, CoordinatorQuery, CoordinatorResults, Coordinators
from kraft.admin.operations.errors import FailureKind, OperationError, refusal, translated
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey
from kraft.client.coordinators import CoordinatorType

_IN_USE: Final = frozenset(
    {ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC}
)
"""Errors for a change of offsets that members are using."""


class StoredOffset(NamedTuple):
    """A group's offset in a partition. Only the coordinator of a share group reports a lag.

    Only kraft-node reports the age of the oldest task, and `tasks`.
    """

    offset: int | None
    lag: int | None = None
    lag_ms: int | None = None
    tasks: TaskCounts | None = None
    metadata: str = ""
    leader_epoch: int | None = None


StoredOffsets = dict[PartitionKey, StoredOffset]


async def fetch_offsets(
    coordinators: Coordinators, types: Mapping[str, str]
) -> CoordinatorResults[StoredOffsets]:
    """All offsets of groups, whose `types` are given by id."""
    committed = await coordinators.ask([name for name in types if types[name] != SHARE], _FETCH_COMMITTED)
    shared = await _fetch_shared(coordinators, [name for name in types if types[name] == SHARE])
    return CoordinatorResults(committed.values | shared.values, committed.failures | shared.failures)


async def _fetch_shared(coordinators: Coordinators, ids: list[str]) -> CoordinatorResults[StoredOffsets]:
    """Make the private call, and send Kafka's request to the coordinators that do not serve the call."""
    own = await coordinators.ask(ids, _FETCH_TASKS)
    failures = {
        name: error for name, error in own.failures.items() if error.code is not ErrorCode.UNSUPPORTED_VERSION
    }
    answered = own.values.keys() | failures.keys()
    rest = await coordinators.ask([name for name in ids if name not in answered], _FETCH_SHARED)
    return CoordinatorResults(own.values | rest.values, failures | rest.failures)


async def commit_offsets(
    target: Target,
    group_id: str,
    offsets: Mapping[PartitionKey, int],
    metadata: Mapping[PartitionKey, str] | None = None,
) -> None:
    """Commit for a classic or KIP-848 group without members. An unknown group is created."""
    texts = metadata or {}
    topics = [
        CommittedTopic(
            name,
            None,
            [CommittedPartition(i, offsets[name, i], -1, texts.get((name, i), "")) for i in indexes],
        )
        for name, indexes in _by_topic(offsets).items()
    ]
    response = await Coordinators(target, CoordinatorType.GROUP).ask_one(
        group_id,
        ApiKey.OFFSET_COMMIT,
        OffsetCommitRequest(group_id, -1, "", None, -1, topics),
        OffsetCommitResponse,
        lambda got: _first_retriable(result.error_code for result in got.results),
    )
    _check_all({f"{result.topic}-{result.partition}": result.error_code for result in response.results})


async def alter_share_offsets(target: Target, group_id: str, offsets: Mapping[PartitionKey, int]) -> None:
    """Set the start offsets of a share group without members."""
    topic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
    topics = [
        topic(name, [topic.AlterShareGroupOffsetsRequestPartition(i, offsets[name, i]) for i in indexes])
        for name, indexes in _by_topic(offsets).items()
    ]
    response = await Coordinators(target, CoordinatorType.GROUP).ask_one(
        group_id,
        ApiKey.ALTER_SHARE_GROUP_OFFSETS,
        AlterShareGroupOffsetsRequest(group_id, topics),
        AlterShareGroupOffsetsResponse,
        lambda got: (
            got.error_code or _first_retriable(p.error_code for t in got.responses for p in t.partitions)
        ),
    )
    _check_all(
        {
            f"{t.topic_name}-{p.partition_index}": p.error_code
            for t in response.responses
            for p in t.partitions
        }
    )


async def delete_offsets(target: Target, group_id: str, partitions: Iterable[PartitionKey]) -> None:
    """Delete offsets of a classic or KIP-848 group, in topics that no member subscribes to."""
    topic = OffsetDeleteRequest.OffsetDeleteRequestTopic
    topics = [
        topic(name, list(map(topic.OffsetDeleteRequestPartition, indexes)))
        for name, indexes in _by_topic(partitions).items()
    ]
    response = await Coordinators(target, CoordinatorType.GROUP).ask_one(
        group_id,
        ApiKey.OFFSET_DELETE,
        OffsetDeleteRequest(group_id, topics),
        OffsetDeleteResponse,
        lambda got: got.error_code,
    )
    _check_all({f"{t.name}-{p.partition_index}": p.error_code for t in response.topics for p in t.partitions})


async def delete_share_offsets(target: Target, group_id: str, topics: Iterable[str]) -> None:
    """Delete the offsets that a share group without members has in some topics."""
    asked = list(map(DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic, topics))
    response = await Coordinators(target, CoordinatorType.GROUP).ask_one(
        group_id,
        ApiKey.DELETE_SHARE_GROUP_OFFSETS,
        DeleteShareGroupOffsetsRequest(group_id, asked),
        DeleteShareGroupOffsetsResponse,
        lambda got: got.error_code,
    )
    _check_all({result.topic_name: result.error_code for result in response.responses})


def _by_topic(partitions: Iterable[PartitionKey]) -> dict[str, list[int]]:
    topics: dict[str, list[int]] = {}
    for name, index in partitions:
        topics.setdefault(name, []).append(index)
    return topics


def _first_retriable(codes: Iterable[int]) -> int:
    return next((code for code in codes if code in RETRIABLE), 0)


def _check_all(codes: Mapping[str, int]) -> None:
    """Raise the first refusal, which says how much of the change has taken effect."""
    for subject, code in codes.items():
        if code:
            done = f"{list(codes.values()).count(0)} of {len(codes)} changes took effect"
            if code in _IN_USE:
                reason = f"the group's members use {subject}; {done}"
                raise OperationError(FailureKind.CONFLICT, reason, "Stop the group's consumers first.")
            raise refusal(code, f"the coordinator refused {subject}; {done}", needs="READ")


def _committed(response: OffsetFetchResponse) -> Iterator[tuple[str, int, StoredOffsets]]:
    for group in response.groups:
        offsets = {
            (topic.name, partition.partition_index): StoredOffset(
                partition.committed_offset,
                metadata=partition.metadata or "",
                leader_epoch=_known(partition.committed_leader_epoch),
            )
            for topic in group.topics
            for partition in topic.partitions
            if partition.committed_offset >= 0
        }
        yield group.group_id, group.error_code, offsets


def _shared(response: DescribeShareGroupOffsetsResponse) -> Iterator[tuple[str, int, StoredOffsets]]:
    for group in response.groups:
        partitions = {(t.topic_name, p.partition_index): p for t in group.topics for p in t.partitions}
        code = next(
            (partition.error_code for partition in partitions.values() if partition.error_code),
            group.error_code,
        )
        offsets = {key: StoredOffset(_known(p.start_offset), _known(p.lag)) for key, p in partitions.items()}
        yield group.group_id, code, offsets


def _tasks(response: PrivateCallResponse) -> Iterator[tuple[str, int, StoredOffsets]]:
    with translated():
        groups = () if response.error_code else DESCRIBE_TASKS.decode_reply(bytes(response.reply))
    for group in groups:
        offsets = {
            (p.topic, p.partition): StoredOffset(p.start_offset, p.depth, p.oldest_ms, p.counts)
            for p in group.partitions
        }
        yield group.group_id, group.error_code, offsets


def _known(number: int) -> int | None:
    return number if number >= 0 else None


def _committed_request(ids: list[str]) -> OffsetFetchRequest:
    group = OffsetFetchRequest.OffsetFetchRequestGroup
    return OffsetFetchRequest(groups=[group(group_id, topics=None) for group_id in ids])


def _shared_request(ids: list[str]) -> DescribeShareGroupOffsetsRequest:
    group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
    return DescribeShareGroupOffsetsRequest([group(group_id, topics=None) for group_id in ids])


def _tasks_request(ids: list[str]) -> PrivateCallRequest:
    return PrivateCallRequest(DESCRIBE_TASKS.name, msgspec.json.encode(ids))


_FETCH_TASKS: Final = CoordinatorQuery(ApiKey.PRIVATE_CALL, _tasks_request, PrivateCallResponse, _tasks)
_FETCH_COMMITTED: Final = CoordinatorQuery(
    ApiKey.OFFSET_FETCH, _committed_request, OffsetFetchResponse, _committed, since=2, batched_since=8
)
_FETCH_SHARED: Final = CoordinatorQuery(
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, _shared_request, DescribeShareGroupOffsetsResponse, _shared
)
