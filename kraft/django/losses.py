"""Fails the tasks whose records are gone: dead letters, and cancelled, purged or expired tasks.

One rule finds them all. A worker stores a task's outcome before it accepts the record. So a task is lost if
it was sent, does not wait in the delay topic, and is unchanged after the group has finished its whole topic.
A task whose topic or cluster was replaced is not lost: `resending` takes such a task first.
"""

import asyncio
import logging
from collections.abc import Collection
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple
from uuid import UUID

from django.db.models import Q
from django.utils import timezone

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.share_groups.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, OffsetLookup, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.django.database import in_database
from kraft.django.errors import TaskLostError
from kraft.django.models import FAILED, READY, RUNNING, stored_tasks
from kraft.django.options import BackendOptions
from kraft.django.resending import mark_for_resending
from kraft.django.results import announce_failure, stored_error
from kraft.django.sending import ensure_topic
from kraft.django.sessions import end_sessions
from kraft.sdk.flows.delay_format import delay_topic, with_delay_topics
from kraft.sdk.flows.side_feeds import next_records, side_feed
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_BATCH = 500
"""Tasks of one check."""
_END_CHECK = 0.02
"""Seconds between checks for the delay topic's end. The position passes a marker without any record."""

_LOST = (
    "The task has left its queue without an outcome. It was cancelled or deleted, or is a dead letter: "
    "its workers died or could not start it."
)


class _Suspect(NamedTuple):
    id: UUID
    attempts: int
    ticket: UUID | None
    run_after: object
    sent_to: str | None


def due_tasks(alias: str) -> Any:
    """The unfinished rows whose records should be in their queues."""
    is_due = Q(run_after__isnull=True) | Q(run_after__lte=timezone.now())
    return stored_tasks().filter(is_due, backend=alias, status__in=(READY, RUNNING), send_at__isnull=True)


class LossCheck:
    """Looks for the lost tasks of one queue and priority. Asks the cluster every `interval` seconds."""

    def __init__(
        self, runtime: ClientRuntime, options: BackendOptions, queue: str, priority: int, interval: float
    ) -> None:
        self._runtime = runtime
        self._options = options
        self._queue = queue
        self._priority = priority
        self._interval = interval

    async def run(self) -> None:
        """Check the oldest tasks, until a check finds no loss. A check lasts as long as the backlog."""
        topic = await ensure_topic(self._runtime, self._options, self._queue, self._priority)
        while suspects := await in_database(self._oldest):
            await self._await_group(topic)
            suspects &= await in_database(self._oldest)
            # Only now, and so rarely, because this reads the whole delay topic.
            if delayed := {
                str(suspect.id).encode(): suspect for suspect in suspects if suspect.run_after is not None
            }:
                suspects -= {delayed[key] for key in await self._waiting(topic, delayed)}
                await self._await_group(topic)
            if not suspects:
                return
            await mark_for_resending(self._runtime, self._options, [self._queue])
            await in_database(partial(self._fail, suspects))

    def _oldest(self) -> set[_Suspect]:
        rows = due_tasks(self._options.alias).filter(queue_name=self._queue, priority=self._priority)
        return {
            _Suspect(*row) for row in rows.order_by("enqueued_at").values_list(*_Suspect._fields)[:_BATCH]
        }

    def _fail(self, suspects: Collection[_Suspect]) -> None:
        alias = self._options.alias
        for suspect in suspects:
            unchanged = due_tasks(alias).filter(
                pk=suspect.id, attempts=suspect.attempts, ticket=suspect.ticket, sent_to=suspect.sent_to
            )
            # The flag comes first, so that a living attempt does not store the end of its session.
            if not unchanged.update(is_lost=True) or (row := unchanged.first()) is None:
                continue
            warning = end_sessions(row.id, row.attempts, row.worker_ids)
            error = TaskLostError(_LOST + warning)
            row.status = FAILED
            row.finished_at = timezone.now()
            row.errors = [*row.errors, stored_error(error)]
            if unchanged.update(status=FAILED, finished_at=row.finished_at, errors=row.errors):
                _log.warning(
                    "task %s has left its queue without an outcome, and is marked as failed.%s", row, warning
                )
                announce_failure(row, error)

    async def _offsets(self, topic: str, which: int, *, committed_only: bool = False) -> dict[int, int]:
        cluster = self._runtime.cluster
        count = await self._runtime.partition_count(topic)
        lookup = OffsetLookup(cluster, cluster.options.request_timeout, committed_only=committed_only)
        async with asyncio.timeout(cluster.options.request_timeout):
            found = await lookup.by_time([TopicPartition(topic, index) for index in range(count)], which)
        return {partition.partition: place.offset for partition, place in found.items()}

    async def _await_group(self, topic: str) -> None:
        """Wait until the group has finished the topic's present records, also the uncommitted records."""
        ends = await self._offsets(topic, LATEST)
        while True:
            finished = await self._finished(topic)
            if all(finished.get(index, 0) >= end for index, end in ends.items()):
                return
            await asyncio.sleep(self._interval)
            newer = await self._offsets(topic, LATEST)  # lower in a topic that was created anew
            ends = {index: min(end, newer.get(index, 0)) for index, end in ends.items()}

    async def _finished(self, topic: str) -> dict[int, int]:
        """The offset of each partition before which all records are finished or deleted."""
        partitions = await self._offsets(topic, EARLIEST)
        readable = await self._offsets(topic, LATEST, committed_only=True)
        cluster = self._runtime.cluster
        name = self._options.namespace
        group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
        asked = group(name, [group.DescribeShareGroupOffsetsRequestTopic(topic, list(partitions))])
        with closing(Coordinator(cluster, CoordinatorType.GROUP, name)) as coordinator:
            response = await coordinator.ask(
                ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
                DescribeShareGroupOffsetsRequest([asked]),
                lambda response: ErrorCode.of(response.groups[0].error_code),
                cluster.options.request_timeout,
            )
        for partition in (partition for found in response.groups[0].topics for partition in found.partitions):
            if not partition.error_code and partition.start_offset >= 0:
                # Apache Kafka's start offset stays behind the latest acknowledgement, but its lag does not.
                index = partition.partition_index
                partitions[index] = max(
                    partitions[index], partition.start_offset, 0 if partition.lag else readable[index]
                )
        return partitions

    async def _waiting(self, topic: str, keys: Collection[bytes]) -> set[bytes]:
        """The keys whose records wait in the delay topic."""
        partition = TopicPartition(delay_topic(topic), 0)
        waiting = set[bytes]()
        if not await with_delay_topics(self._runtime, [topic]):
            return waiting
        end = (await self._offsets(partition.topic, LATEST))[0]
        async with side_feed(
            self._runtime, partition.topic, isolation_level="read_committed", auto_offset_reset="earliest"
        ) as feed:
            while feed.handout.positions().get(partition, 0) < end:
                for record in await next_records(feed, _END_CHECK, 1000):
                    if record.raw_key is not None and record.raw_key in keys:
                        (waiting.discard if record.raw_value is None else waiting.add)(record.raw_key)
        return waiting
