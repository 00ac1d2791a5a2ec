"""DeleteRecords (key 21): advances a partition's log start offset. Versions 0-2 (KIP-107).

The response is sent when every live replica has advanced durably, or when the request times out. As in Kafka,
the timeout limits only the wait for followers: the leader's own log always advances first.
"""

import asyncio
import contextlib
from collections.abc import Callable

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.request_timeouts import MAX_TIMEOUT, request_timeout
from kraft.server.broker.handlers.topic_names import by_topic
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.replica_watch import watching
from kraft.server.stepping.steps import clear_in_steps, in_chunks
from logstore.disk.storage import StorageError
from metadata.controller.topics.topic_names import check_not_internal
from replication.log_starts import delete_records, low_watermark
from replication.partition import LocalReplica

_Partition = DeleteRecordsResponse.DeleteRecordsTopicResult.DeleteRecordsPartitionResult

POLL_INTERVAL = 0.5
"""Seconds between checks. Polling is needed because a dying replica triggers no notification."""
_UNKNOWN = -1


class _Deletion(msgspec.Struct):
    """The progress of one partition. `partition` is None after an error."""

    topic: str
    index: int
    error: ErrorCode = ErrorCode.NONE
    low_watermark: int = _UNKNOWN
    wanted: int = _UNKNOWN
    partition: LocalReplica | None = None

    def poll(self) -> bool:
        """Update the low watermark; return True when the deletion is complete or has failed."""
        if self.partition is None:
            return True
        try:
            self.low_watermark = low_watermark(self.partition)
        except KafkaError as error:
            self.error = error.code
            self.low_watermark = _UNKNOWN
            self.partition = None
            return True
        return self.low_watermark >= self.wanted

    def has_left_leader(self) -> bool:
        """Like `poll`, but also True if only followers still have the records."""
        return self.poll() or self.partition is None or self.partition.log.start_offset >= self.wanted


async def _await_all(
    deletions: list[_Deletion], is_done: Callable[[_Deletion], bool], timeout: float
) -> None:
    """Wait until each deletion `is_done`, for at most `timeout` seconds."""
    partitions = [deletion.partition for deletion in deletions if deletion.partition is not None]
    with contextlib.suppress(TimeoutError), watching(partitions) as change:
        async with asyncio.timeout(timeout):
            while not all(map(is_done, deletions)):
                change.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(POLL_INTERVAL):
                        await change.wait()


async def _await_replicas(deletions: list[_Deletion], timeout: float) -> None:
    """Wait for all replicas. Partitions whose followers lag for `timeout` seconds get REQUEST_TIMED_OUT."""
    await _await_all(deletions, _Deletion.has_left_leader, MAX_TIMEOUT)
    await _await_all(deletions, _Deletion.poll, timeout)
    for deletion in deletions:
        if not deletion.poll():
            deletion.error = ErrorCode.REQUEST_TIMED_OUT


class DeleteRecordsHandler:
    """Handles DeleteRecords requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: DeleteRecordsRequest) -> DeleteRecordsResponse:
        turns = self._context.turns
        entries = (
            ((topic.name, asked.partition_index), asked.offset)
            for topic in message.topics
            for asked in topic.partitions
        )
        # As in Kafka, the last entry of a repeated partition wins.
        offsets: dict[tuple[str, int], int] = {}
        await turns.finish(in_chunks(offsets.update, entries))
        deletions = await turns.collect(self._delete(*key, offset) for key, offset in offsets.items())
        begun = [deletion for deletion in deletions if deletion.partition is not None]
        await _await_replicas(begun, request_timeout(message.timeout_ms))
        await self._make_durable(begun, request_timeout(message.timeout_ms))
        results = (
            (
                deletion.topic,
                _Partition(
                    partition_index=deletion.index,
                    low_watermark=deletion.low_watermark,
                    error_code=deletion.error,
                ),
            )
            for deletion in deletions
        )
        topics = await turns.finish(by_topic(DeleteRecordsResponse.DeleteRecordsTopicResult, results))
        await turns.finish(clear_in_steps(deletions))
        return DeleteRecordsResponse(topics=topics)

    async def _make_durable(self, deletions: list[_Deletion], timeout: float) -> None:
        advanced = {
            deletion.partition: deletion
            for deletion in deletions
            if deletion.partition is not None and not deletion.error
        }
        starts = {partition: deletion.wanted for partition, deletion in advanced.items()}
        is_saved = await self._context.durable_starts.save(starts, timeout)
        for deletion in advanced.values():
            is_complete = deletion.poll() and is_saved  # the poll notes a lost leadership
            if not is_complete and not deletion.error:
                deletion.error = ErrorCode.REQUEST_TIMED_OUT

    def _delete(self, topic: str, index: int, offset: int) -> _Deletion:
        try:
            partition = self._context.replicas.find(topic, index)
            check_not_internal(topic)
            wanted = delete_records(partition, offset)
        except KafkaError as error:
            return _Deletion(topic, index, error.code)
        except StorageError as error:
            self._context.on_storage_failure(error)
            return _Deletion(topic, index, ErrorCode.KAFKA_STORAGE_ERROR)
        return _Deletion(topic, index, wanted=wanted, partition=partition)
