"""Looks up the offsets of many partitions, with one request for each leader."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kafkawire.versions.offset_positions import MAX_TIMESTAMP
from kraft.admin.operations.errors import FailureKind, OperationError, refusal
from kraft.admin.operations.requests import api_version, ask_brokers, repeat_until, timeout_ms
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics
from kraft.client.cluster import CachedTopic

EARLIEST: Final = -2
LATEST: Final = -1
_MAX_TIMESTAMP_SINCE: Final = 7
"""The first version of ListOffsets that finds the largest timestamp (KIP-734, Kafka 3.0)."""
LEADER_CHANGES: Final = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
)
"""Errors of a broker that is becoming a partition's leader, or has just ceased to lead."""
_RETRIED: Final = LEADER_CHANGES | {ErrorCode.UNKNOWN_SERVER_ERROR}  # as after a failure of tiered storage


class FoundOffsets(msgspec.Struct, frozen=True):
    """An offset or a failure for each partition. The offset is -1 if no record is as late as a given time."""

    offsets: dict[PartitionKey, int]
    failures: dict[PartitionKey, OperationError]
    timestamps: dict[PartitionKey, int] = {}

    @property
    def gaps(self) -> tuple[str, ...]:
        """The distinct reasons of the failures."""
        return tuple(dict.fromkeys(error.reason for error in self.failures.values()))

    def complete(self) -> dict[PartitionKey, int]:
        """The offsets of all partitions; raises the first failure."""
        for (topic, index), error in self.failures.items():
            raise OperationError(error.kind, f"{topic}-{index}: {error.reason}", error.next_step, error.code)
        return self.offsets


def by_leader(
    topics: Iterable[CachedTopic], partitions: Iterable[PartitionKey]
) -> dict[int, dict[str, list[int]]]:
    """Partition indexes by leader and topic. Partitions that are unknown or have no leader are under -1."""
    known = {topic.name: topic.partitions for topic in topics}
    grouped: dict[int, dict[str, list[int]]] = {}
    for name, index in partitions:
        leader = known[name][index].leader if 0 <= index < len(known.get(name, ())) else -1
        grouped.setdefault(leader, {}).setdefault(name, []).append(index)
    return grouped


async def list_offsets(
    target: Target,
    topics: Sequence[CachedTopic],
    timestamp: int,
    *,
    partitions: Iterable[PartitionKey] | None = None,
    committed_only: bool = False,
) -> FoundOffsets:
    """The offsets at a time, EARLIEST or LATEST, of `partitions` or else of all partitions of `topics`.

    A leader that has moved is followed. With `committed_only`, LATEST is the last stable offset.
    """
    found = FoundOffsets({}, {})
    if partitions is None:
        partitions = ((topic.name, partition.index) for topic in topics for partition in topic.partitions)
    pending = list(partitions)

    async def attempt() -> bool:
        nonlocal pending
        current = await fetch_topics(target, (name for name, _ in pending)) if found.failures else topics
        await _ask_leaders(target, by_leader(current, pending), timestamp, committed_only, found)
        pending = [key for key, error in found.failures.items() if error.code in _RETRIED]
        return not pending

    await repeat_until(attempt, bool, target.broker_timeout)
    return found


async def checked_offsets(
    target: Target, topics: Sequence[CachedTopic], timestamp: int, partitions: Iterable[PartitionKey]
) -> dict[PartitionKey, int]:
    """Like `list_offsets`, but raises OperationError for a failure, or for a -1 that may be wrong.

    Apache Kafka searches only the first segment that has held a record as late as the time.
    If that record is before the log start offset, the result is -1 despite later segments.
    """

    async def ask(position: int, keys: Iterable[PartitionKey]) -> FoundOffsets:
        found = await list_offsets(target, topics, position, partitions=keys)
        found.complete()
        return found

    offsets = (await ask(timestamp, partitions)).offsets
    missed = [key for key, offset in offsets.items() if offset < 0]
    if not missed or await api_version(target, ApiKey.LIST_OFFSETS) < _MAX_TIMESTAMP_SINCE:
        return offsets
    starts = (await ask(EARLIEST, missed)).offsets
    ends = (await ask(LATEST, missed)).offsets
    newest = await ask(MAX_TIMESTAMP, (key for key in missed if 0 < starts[key] < ends[key]))
    doubted = [key for key, latest in newest.timestamps.items() if latest >= timestamp]

    async def ask_again() -> list[PartitionKey]:
        offsets.update((await ask(timestamp, doubted)).offsets)
        return [key for key in doubted if offsets[key] < 0]

    def is_final(left: list[PartitionKey]) -> bool:  # a record above the high watermark is found later
        return all(newest.offsets[key] < ends[key] for key in left)

    for name, index in await repeat_until(ask_again, is_final, target.broker_timeout):
        reason = f"{name}-{index}: the leader finds no record from that time on, but has a later timestamp"
        raise OperationError(FailureKind.REFUSED, reason, "Give an offset instead of a time.")
    return offsets


async def _ask_leaders(
    target: Target,
    led: Mapping[int, Mapping[str, list[int]]],
    timestamp: int,
    committed_only: bool,
    found: FoundOffsets,
) -> None:
    topic_class = ListOffsetsRequest.ListOffsetsTopic
    requests = {
        leader: ListOffsetsRequest(
            isolation_level=int(committed_only),
            timeout_ms=timeout_ms(target),
            topics=[
                topic_class(
                    name=name,
                    partitions=[
                        topic_class.ListOffsetsPartition(partition_index=index, timestamp=timestamp)
                        for index in indexes
                    ],
                )
                for name, indexes in topics.items()
            ],
        )
        for leader, topics in led.items()
        if leader >= 0
    }
    timeout = target.timeout if timestamp >= 0 else None  # a search by time may read tiered storage
    asked = await ask_brokers(target, ApiKey.LIST_OFFSETS, requests, ListOffsetsResponse, timeout=timeout)
    leaderless = OperationError(FailureKind.UNAVAILABLE, "a partition has no leader", "See `kraft doctor`.")
    for leader, error in {-1: leaderless, **asked.failures}.items():
        for name, indexes in led.get(leader, {}).items():
            found.failures.update({(name, index): error for index in indexes})
    for topic in (topic for response in asked.responses.values() for topic in response.topics):
        for partition in topic.partitions:
            key = topic.name, partition.partition_index
            if partition.error_code:
                found.failures[key] = refusal(
                    partition.error_code, "a leader does not list its offsets", needs="DESCRIBE"
                )
            else:
                found.offsets[key] = partition.offset
                found.timestamps[key] = partition.timestamp
                found.failures.pop(key, None)
