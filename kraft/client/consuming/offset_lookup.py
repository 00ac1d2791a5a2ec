"""Looks up offsets at partition leaders: earliest, latest, by timestamp, or the end of an epoch."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kafkawire.protocol.records.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from kafkawire.versions.offset_positions import EARLIEST, LATEST
from kraft.client.cluster import Backoff, ClusterClient, Leader
from kraft.client.connections import CONNECTION_FAILURES, DisconnectedError, watched
from kraft.client.events import listed
from kraft.client.retries import Patience, may_read_again

_AskedTime = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition
_AskedEpoch = OffsetForLeaderEpochRequest.OffsetForLeaderTopic.OffsetForLeaderPartition

__all__ = ["CONSUMER", "EARLIEST", "LATEST", "NO_EPOCH", "Found", "OffsetLookup", "TopicPartition"]

NO_EPOCH = -1
_MAX_TIMEOUT = 2_000_000.0
"""Seconds that fit into a request's int32 of milliseconds."""

CONSUMER = -1
"""The replica id in requests of consumers."""

_SEARCHES = "searches"
"""The purpose of the connections for searches by time, which would delay the requests behind them."""


class TopicPartition(NamedTuple):
    """A topic name and a partition index."""

    topic: str
    partition: int


class Found(NamedTuple):
    """An offset, -1 if there is none, and the epoch of the leader under which its record was written."""

    offset: int
    epoch: int = NO_EPOCH


class ByDuration(NamedTuple):
    """Starts at the first record of the last `ms` milliseconds, or at the end if there is none (KIP-1106)."""

    ms: int


OffsetReset = int | ByDuration
"""Where a partition without a valid offset starts: EARLIEST, LATEST or a duration."""

UNRESOLVED = Found(-1, -2)
"""The position of a partition whose starting offset still has to be looked up."""


class OffsetLookup:
    """Queries leaders, and retries across leader changes.

    A request may first take `timeout` seconds, and longer after each timeout. A search by time may read
    tiered storage, so it may take the cluster's `request_timeout` while the leader stays.
    """

    def __init__(self, cluster: ClusterClient, timeout: float, *, committed_only: bool = False) -> None:
        self._cluster = cluster
        self._timeout = timeout
        self._isolation_level = int(committed_only)

    @property
    def _longest(self) -> float:
        return min(max(self._timeout, self._cluster.options.request_timeout), _MAX_TIMEOUT)

    async def by_time(
        self, partitions: Iterable[TopicPartition], timestamp: int
    ) -> dict[TopicPartition, Found]:
        """The first offsets at or after `timestamp` (ms, EARLIEST or LATEST); raises KafkaError."""

        def request(led: Mapping[TopicPartition, Leader]) -> ListOffsetsRequest:
            topic_class = ListOffsetsRequest.ListOffsetsTopic
            topics: dict[str, list[_AskedTime]] = {}
            for (topic, index), leader in led.items():
                asked = topic_class.ListOffsetsPartition(
                    partition_index=index,
                    current_leader_epoch=leader.epoch,
                    timestamp=timestamp,
                    max_num_offsets=1,
                )
                topics.setdefault(topic, []).append(asked)
            return ListOffsetsRequest(
                replica_id=CONSUMER,
                isolation_level=self._isolation_level,
                topics=[
                    topic_class(name=name, partitions=asked_partitions)
                    for name, asked_partitions in topics.items()
                ],
                timeout_ms=int(self._longest * 1000),
            )

        def results(response: ListOffsetsResponse) -> Iterable[tuple[TopicPartition, int, Found]]:
            for topic in response.topics:
                for partition in topic.partitions:
                    found = Found(partition.offset, partition.leader_epoch)
                    yield TopicPartition(topic.name, partition.partition_index), partition.error_code, found

        return await self._ask(partitions, ApiKey.LIST_OFFSETS, request, results, is_search=timestamp >= 0)

    async def after_reset(
        self, partitions: Sequence[TopicPartition], reset: OffsetReset
    ) -> dict[TopicPartition, Found]:
        """The positions that `reset` chooses, without their epochs. Raises KafkaError."""
        if isinstance(reset, ByDuration):
            # The ends come first, so that no record is skipped that arrives between the two requests.
            found = await self.by_time(partitions, LATEST)
            recent = await self.by_time(partitions, max(0, time.time_ns() // 1_000_000 - reset.ms))
            found |= {partition: position for partition, position in recent.items() if position.offset >= 0}
        else:
            found = await self.by_time(partitions, reset)
        return {partition: Found(position.offset) for partition, position in found.items()}

    async def starts(
        self, partitions: Sequence[TopicPartition], reset: OffsetReset | None
    ) -> dict[TopicPartition, Found]:
        """The positions that `reset` chooses, or UNRESOLVED without `reset` or if a leader is silent.

        The fetcher resolves such positions one by one, so that healthy partitions are read.
        """
        if reset is None:
            return dict.fromkeys(partitions, UNRESOLVED)
        try:
            async with asyncio.timeout(self._timeout):
                return await self.after_reset(partitions, reset)
        except TimeoutError:
            return dict.fromkeys(partitions, UNRESOLVED)

    async def epoch_ends(self, epochs: Mapping[TopicPartition, int]) -> dict[TopicPartition, Found]:
        """Each partition's largest epoch up to the given epoch, with its end offset (KIP-320).

        Raises KafkaError.
        """

        def request(led: Mapping[TopicPartition, Leader]) -> OffsetForLeaderEpochRequest:
            topic_class = OffsetForLeaderEpochRequest.OffsetForLeaderTopic
            topics: dict[str, list[_AskedEpoch]] = {}
            for partition, leader in led.items():
                asked = topic_class.OffsetForLeaderPartition(
                    partition=partition.partition,
                    current_leader_epoch=leader.epoch,
                    leader_epoch=epochs[partition],
                )
                topics.setdefault(partition.topic, []).append(asked)
            return OffsetForLeaderEpochRequest(
                replica_id=CONSUMER,
                topics=[
                    topic_class(topic=name, partitions=asked_partitions)
                    for name, asked_partitions in topics.items()
                ],
            )

        def results(response: OffsetForLeaderEpochResponse) -> Iterable[tuple[TopicPartition, int, Found]]:
            for topic in response.topics:
                for partition in topic.partitions:
                    found = Found(partition.end_offset, partition.leader_epoch)
                    yield TopicPartition(topic.topic, partition.partition), partition.error_code, found

        return await self._ask(epochs, ApiKey.OFFSET_FOR_LEADER_EPOCH, request, results)

    async def _ask(
        self,
        partitions: Iterable[TopicPartition],
        key: ApiKey,
        request: Callable[[Mapping[TopicPartition, Leader]], Message],
        results: Callable[[Any], Iterable[tuple[TopicPartition, int, Found]]],
        *,
        is_search: bool = False,
    ) -> dict[TopicPartition, Found]:
        wanted = dict.fromkeys(partitions)
        found: dict[TopicPartition, Found] = {}
        failed: dict[TopicPartition, Leader] = {}
        backoff = Backoff(self._cluster.options.retry)
        patience = Patience(self._timeout, self._longest)
        while wanted:
            by_leader = await self._by_leader(wanted, failed)
            cause: int | OSError = ErrorCode.LEADER_NOT_AVAILABLE
            for node_id, led in by_leader.items():
                try:
                    if is_search:
                        response = await self._search(node_id, request(led), led)
                    else:
                        response = await self._cluster.call(node_id, key, request(led), patience.seconds)
                except CONNECTION_FAILURES as failure:
                    if isinstance(cause := failure, TimeoutError):
                        patience.timed_out()
                    failed.update(led)
                    continue
                for partition, code, result in results(response):
                    if code == ErrorCode.NONE:
                        found[partition] = result
                        wanted.pop(partition, None)
                    elif not may_read_again(ErrorCode.of(code)):
                        raise KafkaError(ErrorCode.of(code), f"{partition.topic}-{partition.partition}")
                    elif partition in led:
                        failed[partition] = led[partition]
                        cause = code
            if wanted:
                self._cluster.events.retry(key, listed(wanted), cause, backoff)
                await backoff.pause()
        return found

    async def _search(self, node_id: int, request: Message, led: Mapping[TopicPartition, Leader]) -> Any:
        """Send ListOffsets, and wait while the broker still leads. Raises one of CONNECTION_FAILURES."""
        cluster = self._cluster
        now = asyncio.get_running_loop().time
        connection = await cluster.connection(node_id, _SEARCHES)
        deadline = now() + connection.throttle_left + self._longest

        async def check_stall() -> OSError | None:
            with suppress(KafkaError, *CONNECTION_FAILURES):
                await cluster.refresh(partition.topic for partition in led)
            if any(cluster.known_leader(*partition) != leader for partition, leader in led.items()):
                return DisconnectedError("the leader has changed")
            return TimeoutError() if now() >= deadline else None

        try:
            reply = connection.send(ApiKey.LIST_OFFSETS, request)
            return await watched(reply, cluster.options.stall_check, check_stall)
        except (asyncio.CancelledError, *CONNECTION_FAILURES):
            connection.close()  # a late response would block later searches
            raise

    async def _by_leader(
        self, partitions: Iterable[TopicPartition], failed: dict[TopicPartition, Leader]
    ) -> dict[int, dict[TopicPartition, Leader]]:
        """Group partitions by leader, refreshing stale metadata first. Leaderless partitions are omitted."""
        known = {partition: self._cluster.known_leader(*partition) for partition in partitions}
        stale = {
            partition.topic
            for partition, leader in known.items()
            if leader is None or leader == failed.get(partition)
        }
        if stale:
            try:
                await self._cluster.refresh(stale)
            except CONNECTION_FAILURES:
                return {}
            self._cluster.check_topics(sorted(stale))
            failed.clear()
        led: dict[int, dict[TopicPartition, Leader]] = {}
        for partition in partitions:
            leader = self._cluster.known_leader(*partition)
            if leader is not None:
                led.setdefault(leader.node_id, {})[partition] = leader
        return led
