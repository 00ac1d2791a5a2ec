"""DeleteRecords (key 21): advances a partition's log start offset. Versions 0-2 (KIP-107).

The response is sent when every live replica has advanced, or when the request times out.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from kraft.broker.context import BrokerContext
from kraft.broker.handlers.request_timeouts import request_timeout
from kraft.broker.network.dispatch import Eventually, Request
from metadata.controller.topics.topic_names import check_not_internal
from replication.log_starts import delete_records, low_watermark
from replication.partition import LocalReplica

_Partition = DeleteRecordsResponse.DeleteRecordsTopicResult.DeleteRecordsPartitionResult

LOOK_INTERVAL = 0.5
"""Seconds between checks. Polling is needed because a dying replica triggers no notification."""
MANY = 50
"""Number of partitions above which a request is processed in steps."""
_UNKNOWN = -1


class _Deletion(msgspec.Struct):
    """The progress of one partition. `partition` is None after an error."""

    topic: str
    index: int
    error: ErrorCode = ErrorCode.NONE
    low_watermark: int = _UNKNOWN
    wanted: int = _UNKNOWN
    partition: LocalReplica | None = None

    def look(self) -> bool:
        """Update the low watermark; return True when the deletion is complete or has failed."""
        if self.partition is None:
            return True
        try:
            self.low_watermark = low_watermark(self.partition)
        except KafkaError as error:
            self.error, self.low_watermark, self.partition = error.code, _UNKNOWN, None
            return True
        return self.low_watermark >= self.wanted


class _Waiting:
    """A request that waits for replicas; woken by the partitions (see `Watcher`)."""

    def __init__(self, deletions: list[_Deletion]) -> None:
        self._deletions = deletions
        self._news = asyncio.Event()

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`."""
        self._news.set()

    async def wait(self, timeout: float) -> None:
        """Wait for all replicas. Partitions that lag after `timeout` seconds get REQUEST_TIMED_OUT."""
        watched = [each.partition for each in self._deletions if each.partition is not None]
        for partition in watched:
            partition.watchers[self] = None
        try:
            async with asyncio.timeout(timeout):
                while self._behind():
                    self._news.clear()
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(LOOK_INTERVAL):
                            await self._news.wait()
        except TimeoutError:
            for each in self._behind():
                each.error = ErrorCode.REQUEST_TIMED_OUT
        finally:
            for partition in watched:
                partition.watchers.pop(self, None)

    def _behind(self) -> list[_Deletion]:
        return [each for each in self._deletions if not each.look()]


class DeleteRecordsHandler:
    """Handles DeleteRecords requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(self, request: Request, message: DeleteRecordsRequest) -> Eventually[DeleteRecordsResponse]:
        # As in Kafka, the last entry of a repeated partition wins.
        offsets = {
            (topic.name, asked.partition_index): asked.offset
            for topic in message.topics
            for asked in topic.partitions
        }
        if len(offsets) > MANY:
            return self._delete_many(offsets, request_timeout(message.timeout_ms))
        deletions = [self._delete(*place, offset) for place, offset in offsets.items()]
        if [each for each in deletions if not each.look()]:
            return self._answer_later(deletions, request_timeout(message.timeout_ms))
        return self._answer(deletions)

    async def _delete_many(
        self, offsets: Mapping[tuple[str, int], int], timeout: float
    ) -> DeleteRecordsResponse:
        """Delete in steps. The work continues if the client disconnects."""
        deletions = await self._context.turns.each(
            lambda each: self._delete(*each[0], each[1]), offsets.items()
        )
        return await self._answer_later(deletions, timeout)

    async def _answer_later(self, deletions: list[_Deletion], timeout: float) -> DeleteRecordsResponse:
        await _Waiting(deletions).wait(timeout)
        return self._answer(deletions)

    def _delete(self, topic: str, index: int, offset: int) -> _Deletion:
        try:
            partition = self._context.replicas.find(topic, index)
            check_not_internal(topic)
            wanted = delete_records(partition, offset)
        except KafkaError as error:
            return _Deletion(topic, index, error.code)
        return _Deletion(topic, index, wanted=wanted, partition=partition)

    def _answer(self, deletions: list[_Deletion]) -> DeleteRecordsResponse:
        make = DeleteRecordsResponse.DeleteRecordsTopicResult
        topics: dict[str, list[_Partition]] = {}
        for each in deletions:
            topics.setdefault(each.topic, []).append(
                _Partition(
                    partition_index=each.index, low_watermark=each.low_watermark, error_code=each.error
                )
            )
        return DeleteRecordsResponse(
            topics=[make(name=name, partitions=partitions) for name, partitions in topics.items()],
        )
