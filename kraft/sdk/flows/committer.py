"""Commits a group member's progress in the background, together with the output of that progress.

Output waits in memory until its input is finished, so a transaction never waits for the application:

1. `add` collects the offsets and the output of finished records.
2. One transaction writes all that was collected, while `add` collects for the next transaction.
3. A failed transaction is written again. After an unknown outcome, the group's offsets tell whether the
   transaction was committed.

The coordinator refuses the offsets of an expelled member (KIP-447), which aborts the member's output too.
"""

import asyncio
import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.bell import Bell
from kraft.client.cluster import describe_topics
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.errors import OutcomeUnknownError
from kraft.client.group_consumer import GroupConsumer
from kraft.client.retries import Backoff
from kraft.sdk.errors import ClientClosedError, explained
from kraft.sdk.flows.writer import BURST_BYTES, TransactionWriter, encoded_size, explain_failure, is_transient
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.outputs import Outputs

_OUTPUT_INTERVAL = 0.1
"""Maximum seconds between transactions with output: the `commit.interval.ms` of Kafka Streams."""

_OVERDUE = 1.0
"""Seconds after which the application waits for a commit. The application may be blocking the event loop."""

_AFTER_DELETION = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.REQUEST_TIMED_OUT,
)
"""Errors of a commit for a deleted topic. A transaction retries its offsets until a timeout."""

_UNDECIDED = (
    "A commit got no response, and its outcome is unknown: the input topic was deleted, or a seek back "
    "led to the stored offsets again. Check whether the output of the last records is stored."
)


class _Progress(msgspec.Struct):
    offsets: dict[TopicPartition, int] = msgspec.field(default_factory=dict)
    output: list[EncodedRecord] = msgspec.field(default_factory=list)
    size: int = 0
    moved: set[TopicPartition] = msgspec.field(default_factory=set)
    """The partitions whose stored offset the commit changes. Only their offsets tell the commit's outcome."""
    may_be_committed: bool = False

    @property
    def is_empty(self) -> bool:
        return not self.offsets and not self.output


class ProgressCommitter:
    """Commits every `interval` seconds, and gives up after `retry_timeout` seconds of failures.

    Without a `writer`, commits are plain and carry no output. Each commit first waits for the `sent` records.
    """

    def __init__(
        self,
        consumer: GroupConsumer,
        sent: Outputs,
        writer: TransactionWriter | None,
        interval: float,
        retry_timeout: float,
        measured: Callable[[], AbstractContextManager[None]],
    ) -> None:
        self._consumer = consumer
        self._sent = sent
        self._writer = writer
        self._interval = interval
        self._retry_timeout = retry_timeout
        self._measured = measured
        self._now = asyncio.get_running_loop().time
        self._stored: dict[TopicPartition, int] = {}
        self._collected = _Progress()
        self._writing: _Progress | None = None
        self._began = -math.inf
        self._awaited: _Progress | None = None
        self._due = Bell()
        self._attempted = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    @property
    def is_behind(self) -> bool:
        """Whether the application should wait for `flush` before it takes more records."""
        is_overdue = self._writing is not None and self._now() > self._began + _OVERDUE
        return is_overdue or self._collected.size > BURST_BYTES

    def add(self, partition: TopicPartition, offset: int, output: Sequence[EncodedRecord]) -> None:
        """Collect a partition's next offset to read, and the output of the newly finished records."""
        if self._task is None:
            self._task = asyncio.create_task(self._run())
            self._task.add_done_callback(lambda _: self._attempted.set())
        collected = self._collected
        if not collected.offsets or (output and not collected.output):
            self._due.ring()
        collected.offsets[partition] = offset
        if output:
            collected.output += output
            collected.size += sum(map(encoded_size, output))

    def check(self) -> None:
        """Raise the error if committing has failed permanently."""
        if self._task is not None and self._task.done():
            if self._task.cancelled():
                raise ClientClosedError("The client's own tasks were cancelled. Connect again.")
            self._task.result()

    async def flush(self) -> bool:
        """Wait until everything added so far is committed. Returns False if the member was expelled."""
        task = self._task
        last = self._writing if self._collected.is_empty else self._collected
        self._awaited = last
        self._due.ring()
        while last is not None and (last is self._collected or last is self._writing):
            self.check()
            if self.is_expelled:
                return False
            self._attempted.clear()
            await self._attempted.wait()
        return task is self._task

    def forget(self, partitions: Sequence[TopicPartition]) -> None:
        """Drop the offsets of revoked or deleted partitions, which may return changed. The output stays."""
        self._stored.clear()
        for progress in filter(None, (self._collected, self._writing)):
            for partition in partitions:
                progress.offsets.pop(partition, None)

    async def discard(self) -> None:
        """Forget all uncommitted progress, and abort its transaction."""
        task = self._task
        self._task = None
        self._collected = _Progress()
        self._writing = None
        self._stored.clear()
        if task is not None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
        if self._writer is not None:
            await self._writer.abort()

    @property
    def is_expelled(self) -> bool:
        """Whether the member has lost all its partitions. The member rejoins only after `on_lost`."""
        return not self._consumer.group_metadata.member_id

    async def _run(self) -> None:
        while True:
            while (due := self._next_commit()) > self._now():
                await self._due.wait(due)
            progress = self._collected
            self._writing = progress
            self._collected = _Progress()
            self._began = self._now()
            await self._sent.stored()
            await self._commit(progress)
            self._stored |= progress.offsets
            self._writing = None
            self._attempted.set()

    def _next_commit(self) -> float:
        if self._collected.is_empty:
            return self._now() + 3600
        if self._awaited is self._collected:
            return -math.inf
        return self._began + min(self._interval, _OUTPUT_INTERVAL if self._collected.output else math.inf)

    async def _commit(self, progress: _Progress) -> None:
        deadline = math.inf
        preface = f"Group {self._consumer.options.group_id!r} cannot commit. "
        backoff = Backoff(self._consumer.cluster.options.retry)
        while True:
            try:
                if not self.is_expelled:
                    with self._measured():
                        is_certain = await self._attempt(progress)
                    break
            except KafkaError as error:
                if not is_transient(error) or self._now() > deadline:
                    raise explain_failure(error, preface) from None
                deadline = min(deadline, self._now() + self._retry_timeout)
                if error.code in _AFTER_DELETION:
                    await self._notice_deletions()
            self._attempted.set()
            await backoff.pause(_OUTPUT_INTERVAL, until=deadline)  # each attempt writes all output again
        if not is_certain:
            raise OutcomeUnknownError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, preface + _UNDECIDED)

    async def _notice_deletions(self) -> None:
        """Refresh until each input topic is known or counts as missing. No poll does that during `flush`."""
        topics = self._consumer.topics
        cluster = self._consumer.cluster
        with suppress(KafkaError, *CONNECTION_FAILURES):
            await topics.refresh()
            while set(topics.names).difference(cluster.topics, topics.missing):
                await asyncio.sleep(cluster.options.metadata_timeout)
                await topics.refresh()

    async def _attempt(self, progress: _Progress) -> bool:
        """Commit, unless an earlier attempt succeeded. Returns False if no offset can show its outcome."""
        if self._writer is not None:
            await self._writer.prepare()
        ids = {partition.topic: self._consumer.fetcher.topic_id(partition) for partition in progress.offsets}
        known = self._consumer.cluster.topics
        topics = self._consumer.topics
        deleted = topics.missing + [name for name in ids if name not in topics.names]
        deleted += [name for name in ids if name in known and ids[name] not in (None, known[name].topic_id)]
        offsets = {
            partition: offset
            for partition, offset in progress.offsets.items()
            if partition.topic not in deleted
        }
        if self._writer is None:
            await self._consumer.commit(offsets)
            return True
        if progress.may_be_committed:
            stored = await self._consumer.committed(offsets)
            if {partition: found.offset for partition, found in stored.items()} == offsets:
                return not progress.output or not progress.moved.isdisjoint(offsets)
        elif progress.output:
            progress.moved = await self._moved(offsets)
        await self._writer.side_topics.fit_all(progress.output)
        check = partial(self._check_topics, {partition.topic: ids[partition.topic] for partition in offsets})
        with self._writer.side_topics.restoring(record.topic for record in progress.output):
            try:
                await self._writer.write(progress.output, (offsets, self._consumer.group_metadata), check)
            except OutcomeUnknownError:
                progress.may_be_committed = True
                raise
        return True

    async def _moved(self, offsets: Mapping[TopicPartition, int]) -> set[TopicPartition]:
        """The partitions whose stored offset would change. After a seek back, an offset may be unchanged."""
        if unknown := [partition for partition in offsets if partition not in self._stored]:
            self._stored |= {
                partition: at.offset for partition, at in (await self._consumer.committed(unknown)).items()
            }
        return {partition for partition, offset in offsets.items() if offset != self._stored.get(partition)}

    async def _check_topics(self, ids: Mapping[str, bytes | None]) -> None:
        """Fail the transaction if an input topic was recreated, since the group would skip its first records.

        TxnOffsetCommit names topics without their ids.
        """
        cluster = self._consumer.cluster
        with explained():
            for topic in describe_topics(await cluster.metadata(sorted(ids))):
                if ids[topic.name] not in (None, topic.topic_id):
                    await cluster.refresh()
                    raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, f"{topic.name} was recreated")
