"""ListOffsets (key 2): a partition's start, end, or offset for a timestamp. Versions 1-11.

Negative timestamps mean positions: -1 the end, -2 the start, -3 the largest timestamp (KIP-734), -4 the start
on disk (KIP-405). Only a tiered topic has -5, the last uploaded offset (KIP-1005), and -6, the first offset
to upload (KIP-1023). A position that the request's version lacks gets UNSUPPORTED_VERSION. A repeated
partition gets INVALID_REQUEST.

Consumers ask the leader. With the replica id -2, any replica answers about its whole log, committed or not.
"""

import asyncio
import contextlib
from collections.abc import Iterator, Mapping

from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import LONG_REQUEST
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kafkawire.steps import Steps
from kafkawire.versions.follower_reads import ANY_REPLICA
from kafkawire.versions.offset_positions import (
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING_UPLOAD,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    known_code,
    means_something,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.fetched import READ_COMMITTED
from kraft.server.broker.handlers.request_timeouts import MAX_TIMEOUT
from kraft.server.broker.network.dispatch import Eventually, Request
from kraft.server.broker.record_work import RecordWork
from kraft.server.stepping.steps import collect
from logstore.disk.storage import StorageError
from logstore.log import TimestampOffset
from logstore.steps import guarded
from metadata.configs.remote_read_keys import SEARCH_TIMEOUT, effective
from replication.committed_reader import CommittedReader
from replication.partition import LocalReplica
from replication.tiers.limits import uploaded_end

REMOTE_SEARCHES = 8
"""Searches of one request that wait for the bucket at a time."""

_AskedPartition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition
_Partition = ListOffsetsResponse.ListOffsetsTopicResponse.ListOffsetsPartitionResponse

_UNKNOWN = -1


_NOTHING = TimestampOffset(_UNKNOWN, _UNKNOWN, _UNKNOWN)


class ListOffsetsHandler:
    """Handles ListOffsets requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._records = RecordWork(context.turns)

    def __call__(self, request: Request, message: ListOffsetsRequest) -> Eventually[ListOffsetsResponse]:
        is_long = len(request.body) >= LONG_REQUEST
        if is_long or any(_is_search(asked) for topic in message.topics for asked in topic.partitions):
            return self._search_and_respond(request, message)
        return self._respond(request, message, {})

    async def _search_and_respond(self, request: Request, message: ListOffsetsRequest) -> ListOffsetsResponse:
        searched: dict[PartitionName, _Partition] = {}
        searches = await self._context.turns.finish(_searches(message), request.connection)
        remote: list[PartitionName] = []

        async def search_remote(keys: Iterator[PartitionName]) -> None:
            for key in keys:
                searched[key] = await self._search(request, message, key[0], searches[key])
                await self._context.turns.lane.next_turn()

        for key, asked in searches.items():
            if request.connection.closed:
                break
            replica = self._context.replicas.get(*key)
            if replica is not None and replica.log.has_remote_head:
                remote.append(key)
                searched[key] = self._partition(key[1], ErrorCode.REQUEST_TIMED_OUT, _NOTHING)
            else:
                searched[key] = await self._search(request, message, key[0], asked)
            await self._context.turns.lane.next_turn()
        if remote:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._remote_timeout(message)), asyncio.TaskGroup() as tasks:
                    keys = iter(remote)
                    for _ in remote[:REMOTE_SEARCHES]:
                        tasks.create_task(search_remote(keys))
        return await self._context.turns.finish(self._respond(request, message, searched), request.connection)

    def _remote_timeout(self, message: ListOffsetsRequest) -> float:
        """The request's timeout in seconds (KIP-1075), or else the broker's."""
        default = self._context.configuration.current(self._context.metadata.image, SEARCH_TIMEOUT)
        timeout_ms = message.timeout_ms if message.timeout_ms > 0 else effective(SEARCH_TIMEOUT, default)
        return min(timeout_ms / 1000, MAX_TIMEOUT)

    async def _search(
        self, request: Request, message: ListOffsetsRequest, topic: str, asked: _AskedPartition
    ) -> _Partition:
        def check_wanted() -> None:
            if log.end_offset < end or request.connection.closed:
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

        try:
            partition = self._replica(request, message, topic, asked)
            log = partition.log
            end = _end(partition, message)
            timestamp = None if asked.timestamp == MAX_TIMESTAMP else asked.timestamp
            steps = CommittedReader(partition).search_by_time(timestamp, end)
            found = await self._records.search(guarded(steps, check_wanted))
        except KafkaError as error:
            return self._partition(asked.partition_index, known_code(request.version, error.code), _NOTHING)
        except StorageError as error:
            self._context.on_storage_failure(error)
            return self._partition(asked.partition_index, ErrorCode.KAFKA_STORAGE_ERROR, _NOTHING)
        request.connection.session.offset_listed(partition.key)
        return self._partition(asked.partition_index, ErrorCode.NONE, found or _NOTHING)

    def _replica(
        self, request: Request, message: ListOffsetsRequest, topic: str, asked: _AskedPartition
    ) -> LocalReplica:
        if not means_something(request.version, asked.timestamp):
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        partition = self._context.replicas.find(topic, asked.partition_index)
        partition.check_epoch(asked.current_leader_epoch)
        if message.replica_id != ANY_REPLICA:
            partition.leads()
        return partition

    def _respond(
        self, request: Request, message: ListOffsetsRequest, searched: Mapping[PartitionName, _Partition]
    ) -> Steps[ListOffsetsResponse]:
        make = ListOffsetsResponse.ListOffsetsTopicResponse
        topics: dict[str, dict[int, _Partition]] = {}
        for topic in message.topics:
            partitions = topics.setdefault(topic.name, {})
            yield
            for asked in topic.partitions:
                index = asked.partition_index
                partitions[index] = (
                    self._partition(index, ErrorCode.INVALID_REQUEST, _NOTHING)
                    if index in partitions
                    else searched.get((topic.name, index))
                    or self._look_up(request, message, topic.name, asked)
                )
                yield
        return ListOffsetsResponse(
            topics=(
                yield from collect(
                    make(name=name, partitions=list(results.values())) for name, results in topics.items()
                )
            ),
        )

    def _look_up(
        self, request: Request, message: ListOffsetsRequest, topic: str, asked: _AskedPartition
    ) -> _Partition:
        code = ErrorCode.NONE
        found = _NOTHING
        try:
            partition = self._replica(request, message, topic, asked)
            found = _position(partition, asked.timestamp, message)
            request.connection.session.offset_listed(partition.key)
        except KafkaError as error:
            code = known_code(request.version, error.code)
        return self._partition(asked.partition_index, code, found)

    @staticmethod
    def _partition(index: int, code: ErrorCode, found: TimestampOffset) -> _Partition:
        return _Partition(
            partition_index=index,
            error_code=code,
            timestamp=found.timestamp,
            offset=found.offset,
            leader_epoch=found.epoch,
        )


def _searches(message: ListOffsetsRequest) -> Steps[dict[PartitionName, _AskedPartition]]:
    """The first search of each partition."""
    searches: dict[PartitionName, _AskedPartition] = {}
    for topic in message.topics:
        yield
        for asked in topic.partitions:
            if _is_search(asked):
                searches.setdefault((topic.name, asked.partition_index), asked)
            yield
    return searches


def _is_search(asked: _AskedPartition) -> bool:
    """Whether the lookup needs the log's records."""
    return asked.timestamp not in (LATEST, EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD)


def _end(partition: LocalReplica, message: ListOffsetsRequest) -> int:
    """The end of the offsets that the request may see."""
    if message.replica_id == ANY_REPLICA:
        return partition.log.end_offset
    return partition.latest_offset(read_committed=message.isolation_level == READ_COMMITTED)


def _position(partition: LocalReplica, timestamp: int, message: ListOffsetsRequest) -> TimestampOffset:
    log = partition.log
    if timestamp == LATEST:
        return TimestampOffset(_UNKNOWN, _end(partition, message), partition.leader_epoch)
    offset = _boundary(partition, timestamp)
    return TimestampOffset(_UNKNOWN, offset, log.epoch_at(offset))


def _boundary(partition: LocalReplica, timestamp: int) -> int:
    log = partition.log
    if timestamp == EARLIEST:
        return log.start_offset
    if timestamp == EARLIEST_LOCAL:
        return log.local_start_offset
    if not log.config.remote_storage_enable:
        return _UNKNOWN
    uploaded = uploaded_end(partition)
    if log.has_remote_head and uploaded < log.local_start_offset:  # the catalog is not loaded yet
        return _UNKNOWN
    return uploaded - 1 if timestamp == LATEST_TIERED else max(uploaded, log.start_offset)
