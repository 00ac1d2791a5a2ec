"""A topic as applications use it."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterable, Callable, Collection, Iterable, Mapping
from contextlib import aclosing
from datetime import datetime
from typing import TYPE_CHECKING, Any, Unpack, cast

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.errors import OutcomeUnknownError, replaced
from kraft.sdk.arrow.decimals import DECIMAL_SCALE
from kraft.sdk.arrow.extra import frame_builder
from kraft.sdk.errors import TopicExistsError, UsageError, explain, explained
from kraft.sdk.outgoing import (
    EncodedChunk,
    EncodedRecord,
    HeadersLike,
    RecordMetadata,
    checked_partition,
    epoch_ms,
)
from kraft.sdk.runs import in_runs
from kraft.sdk.typed_topic import TypedTopic, checked_name

if TYPE_CHECKING:
    import pyarrow

    from kraft.sdk.flows.delays import DelayedSending
    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.flows.processing import Processor
    from kraft.sdk.queues.options import QueueOptions
    from kraft.sdk.queues.priority_sending import PrioritySending
    from kraft.sdk.queues.queue import Queue
    from kraft.sdk.reading.options import ProcessOptions, ReadOptions
    from kraft.sdk.reading.reader import Reader
    from kraft.sdk.reading.records import ConsumerRecord
    from kraft.sdk.reading.table import Table
    from kraft.sdk.sender import Pending

type AsyncValues[V] = Iterable[V] | AsyncIterable[V]


class AsyncTopic[K, V](TypedTopic[K, V]):
    """A topic with the type `K` of its keys and `V` of its values, from `Client.topic`."""

    async def send(
        self,
        value: V,
        *,
        key: K | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        timestamp: datetime | int | None = None,
        after: Duration | datetime | None = None,
        priority: int = 0,
        timeout: Duration | None = None,
    ) -> RecordMetadata:
        """Send a record, and return when all in-sync replicas have stored the record.

        The key selects the partition as in Java's client. An int `timestamp` is milliseconds since 1970.
        After a cancellation or an OutcomeUnknownError, the record may be stored. After any other error, the
        record is not stored.

        With `after`, a timedelta, seconds or a datetime, the record waits in the topic's delay topic. The
        result is then the record's position in the delay topic.

        A `priority` from -9 to 9 is for queues, which take a higher priority first. The record then goes to
        that priority's topic, which readers of this topic do not read.

        `timeout` bounds the whole call. When the time is over, the call raises UnreachableError if the topic
        was not found yet. Otherwise the call raises OutcomeUnknownError, and a queued record stays queued.
        """
        if timeout is not None:
            from kraft.sdk.timed_sending import time_limit

            async with time_limit(self, timeout):
                return await self.send(
                    value,
                    key=key,
                    headers=headers,
                    partition=partition,
                    timestamp=timestamp,
                    after=after,
                    priority=priority,
                )
        while True:
            generation = self.runtime.cluster_generation
            record = await self.encode(
                value, key=key, headers=headers, partition=partition, timestamp=timestamp
            )
            try:
                return await self._send_encoded(record, priority, after)
            except KafkaError as error:
                is_replaced = self.runtime.cluster_generation != generation
                is_unsent = error.code is ErrorCode.INCONSISTENT_CLUSTER_ID and not isinstance(
                    error, OutcomeUnknownError
                )
                if not (is_replaced and is_unsent):  # otherwise the record is made anew, for the new cluster
                    raise

    async def _send_encoded(
        self, record: EncodedRecord, priority: int, after: Duration | datetime | None
    ) -> RecordMetadata:
        if priority != 0:
            return await self._priorities().send(record, priority, after)
        if after is not None:
            return await self._delays().send(record, after)
        return await self.runtime.sender.send(record)

    async def send_soon(
        self,
        value: V,
        *,
        key: K | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        timestamp: datetime | int | None = None,
        after: Duration | datetime | None = None,
        priority: int = 0,
        on_failure: Callable[[KafkaError], object] | None = None,
    ) -> None:
        """Queue a record without waiting for its acknowledgement. Waits only while the buffer is full.

        If the record fails later, the plain function `on_failure` gets the error. Without that function, the
        topic's next `send_soon`, or `Client.flush` or `Client.close`, raises the error. A reader or a queue
        whose loop or handler sends such a record finishes its input only once the record is stored.
        """
        runtime = self.runtime
        runtime.check()
        if self._prepared_in != runtime.cluster_generation:
            await self.prepare_encoding()
        # `encode_prepared` is spelled out: its calls and its result would cost a third of the time.
        data: Any = value if self._is_raw and type(value) is bytes else self.encode_value(value)
        key_data = None if key is None else self.encode_key(key)
        pairs = None if headers is None else self._encode_headers(headers)
        partition = None if partition is None else checked_partition(partition)
        timestamp = None if timestamp is None else epoch_ms(timestamp)
        is_plain = after is None and on_failure is None and priority == 0
        if is_plain and runtime.sender.append(self.name, data, key_data, pairs, partition, timestamp):
            return
        record = EncodedRecord(self.name, data, key_data, pairs, partition, timestamp)
        await runtime.sender.send_soon(await self._diverted(record, priority, after), on_failure)

    async def _diverted(
        self, record: EncodedRecord, priority: int, after: Duration | datetime | None
    ) -> EncodedRecord:
        if priority != 0:
            record = await self._priorities().divert(record, priority)
        return record if after is None else await self._delays().divert(record, after)

    def _priorities(self) -> PrioritySending:
        from kraft.sdk.queues.priority_sending import PrioritySending

        return self.runtime.part(PrioritySending)

    def _delays(self) -> DelayedSending:
        from kraft.sdk.flows.delays import DelayedSending

        return self.runtime.part(DelayedSending)

    async def _queue_chunk(
        self, chunk: EncodedChunk, pending: Pending, after: Duration | datetime | None, priority: int
    ) -> None:
        if self._writes_schema_ids and not self.is_prepared:
            raise explain(replaced(self.name))
        if priority != 0:
            chunk = await self._priorities().divert(chunk, priority)
        if after is None:
            await self.runtime.sender.queue_chunk(chunk, pending)
        else:
            await self._delays().queue_chunk(chunk, pending, after)

    async def send_many(
        self,
        values: AsyncValues[V],
        *,
        key: Callable[[V], K | None] | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        after: Duration | datetime | None = None,
        priority: int = 0,
    ) -> int:
        """Send all values, and return their number when all are acknowledged. This is the fastest way.

        `key` computes each record's key from its value. `values` may be an async iterable, and is consumed
        only as fast as the brokers take records. If a value is refused with SerializationError, exactly the
        values before it are stored.
        """
        await self.prepare_encoding()
        sender = self.runtime.sender
        count = 0
        pending: Pending = deque()
        try:
            async with aclosing(in_runs(values)) as runs:
                async for run in runs:
                    for chunk in self.encode_chunks(run, key, headers, partition):
                        await self._queue_chunk(chunk, pending, after, priority)
                        count += len(chunk.values)
        except Exception as error:
            await sender.acknowledged(pending)
            error.add_note(f"send_many stopped after {count} values.")
            raise
        await sender.acknowledged(pending)
        return count

    def read(self, **options: Unpack[ReadOptions]) -> Reader[K, V]:
        """Make a reader: `async with topic.read(group="billing") as records`.

        A group continues at its committed offsets. Otherwise reading starts at the first record, unless
        `auto_offset_reset="latest"`. Leaving the block commits the handled records and leaves the group.
        """
        from kraft.sdk.reading.reader import Reader

        return Reader(self.runtime, [self.name], lambda _: self, options)

    def queue(self, name: str, **options: Unpack[QueueOptions]) -> Queue[K, V]:
        """Make a worker of the queue `name`: `async with topic.queue("resize") as queue`.

        Any number of workers share the topic's records as tasks, whatever the number of partitions. The queue
        is a share group, and needs kraft-node or Apache Kafka 4.2.
        """
        from kraft.sdk.queues.queue import Queue

        return Queue(self, name, options)

    async def values(self, *, stable_only: bool = False) -> list[V]:
        """Read all values that the topic has now, ordered by partition and offset. No group is involved.

        The call waits up to 70 s for open transactions, and then raises OpenTransactionError. With
        `stable_only`, it reads each partition only up to its first open transaction.
        """
        from kraft.sdk.reading.whole_topic import values_of

        return await values_of(self, stable_only=stable_only)

    def table(self, *, stable_only: bool = False) -> Table[K, V]:
        """Make a mapping from each key to its latest value: `async with topic.table() as prices`.

        The block begins, and `await topic.table()` returns, when the table has the topic's present records.
        `stable_only` is as in `values`, and also applies to `catch_up`.
        """
        from kraft.sdk.reading.table import Table

        return Table(self, stable_only=stable_only)

    async def to_arrow(
        self,
        *,
        since: datetime | int | None = None,
        partitions: Collection[int] | None = None,
        headers: bool = False,
        decimal_scale: int = DECIMAL_SCALE,
        stable_only: bool = False,
    ) -> pyarrow.Table:
        """Read the records that the topic has now into an Arrow table. Needs the extra `arrow`.

        Each field of the values is a column, followed by `_key`, `_partition`, `_offset`, `_timestamp` and,
        with `headers`, `_headers`. Rows are ordered by partition and offset. `since` selects the records
        whose timestamp is at least that time; an int is milliseconds. `stable_only` is as in `values`.

        A `Decimal` gets 38 digits, `decimal_scale` of them after the point, and is never rounded.
        """
        from kraft.sdk.reading.whole_topic import read_whole

        frame = frame_builder(self, headers=headers, decimal_scale=decimal_scale)
        frame.since_ms = None if since is None else epoch_ms(since)
        await read_whole(
            self,
            lambda batch: frame.add(batch.topic_partition, batch._records),
            since=since,
            partitions=partitions,
            stable_only=stable_only,
        )
        return frame.table()

    def process(self, *, until_end: bool = False, **options: Unpack[ProcessOptions]) -> Processor[K, V]:
        """Turn records into records exactly once: `async for tx in topic.process(group="billing")`.

        The offset of `tx.record` and the records of `tx.send` are committed in one transaction. With
        `until_end`, the loop ends when the group has committed the records that existed at its start.
        """
        from kraft.sdk.flows.processing import Processor

        return Processor(self, cast("ReadOptions", options), until_end=until_end)

    async def replay(
        self,
        *,
        to: str | None = None,
        group: str | None = None,
        origins: Iterable[str] | None = None,
        again: bool = False,
        all_groups: bool = False,
    ) -> int:
        """Send each failed record of this topic back once, and return the number of records sent.

        A record goes to the partition in which it failed, or else `to` another topic. In its own topic, the
        SDK's groups in which the record has not failed skip it, unless `all_groups` is set. In a compacted
        topic, a record whose key has a newer record is left out.

        `group` remembers the replayed records, and is by default "kraft-replay." and this topic's name, as
        for the commands and the console. `again` also sends the replayed records. With `origins`, dead
        letters from other topics wait for a later replay. A cluster with ACLs needs `origins`, unless this
        topic is named after the dead letters' origin, or after a queue whose only topic is that origin.
        """
        from kraft.sdk.flows.replay.marks import replay_group
        from kraft.sdk.flows.replay.whole_topic import replay_topic

        if isinstance(origins, str) or (origins is not None and to is not None):
            raise UsageError(f"origins={origins!r} is wrong. Pass a list of topics, and leave out to=.")
        return await replay_topic(
            self,
            group or replay_group(self.name),
            None if to is None else checked_name(to),
            None if origins is None else [checked_name(origin) for origin in origins],
            again=again,
            all_groups=all_groups,
        )

    async def deliver_delayed(self) -> None:
        """Deliver the records of `send(after=...)` when they are due, until cancelled.

        The SDK's senders and readers of the topic do this by themselves while they are open.
        """
        await self._priorities().deliver_delayed(self.name)

    async def cancel_delayed(self, position: RecordMetadata | str) -> bool:
        """Withdraw the record for which `send(after=...)` has returned `position`, or pass its `token`.

        True means that the record will not be delivered. False means that the record was due already, or is
        gone from the delay topic.
        """
        from kraft.sdk.flows.waiting_records import cancel

        return await cancel(self.runtime, self.name, position)

    async def request[T](
        self,
        value: V,
        *,
        replies: TypedTopic[Any, T],
        key: K | None = None,
        headers: HeadersLike | None = None,
        timeout: Duration = 30,
    ) -> T:
        """Send a record, and return the value of its first reply in the topic `replies`.

        Raises ReplyTimeoutError after `timeout`.
        """
        from kraft.sdk.flows.replies import PendingRequests

        record = await self.encode(value, key=key, headers=headers)
        return await self.runtime.part(PendingRequests).request(record, replies, timeout)

    async def reply(self, request: ConsumerRecord[Any, Any], value: V) -> RecordMetadata:
        """Send `value` to this topic, as the reply to a record of `request`."""
        from kraft.sdk.flows.replies import reply_headers

        return await self.send(value, headers=reply_headers(request, self.name))

    async def create(
        self,
        *,
        partitions: int | None = None,
        replicas: int | None = None,
        config: Mapping[str, str | float | bool] | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Create the topic. None selects the cluster's default; `config` has keys such as "retention.ms".

        An existing topic raises TopicExistsError. With `exist_ok`, the existing topic stays as it is, and
        raises only if it has fewer `replicas`, or keeps records less safely than the `config` says.
        """
        self.runtime.check()
        for word, count, limit in (("partitions", partitions, 1 << 31), ("replicas", replicas, 1 << 15)):
            if count is not None and not (isinstance(count, int) and 0 < count < limit):
                raise UsageError(f"{word}={count!r} is wrong. Pass an int from 1 to {limit - 1}.")
        configs = {
            name: value if isinstance(value, str) else str(value).lower()
            for name, value in (config or {}).items()
        }
        existed = False
        try:
            with explained():
                await self.runtime.admin.create_topic(
                    self.name,
                    partitions=-1 if partitions is None else partitions,
                    replication_factor=-1 if replicas is None else replicas,
                    configs=configs,
                )
        except TopicExistsError:
            if not exist_ok:
                raise
            existed = True
        with explained():
            await self.runtime.cluster.partition_count(
                self.name, self.runtime.cluster.options.request_timeout
            )
        if existed and (replicas or configs):
            await self._require_as_safe(replicas, configs)

    async def _require_as_safe(self, replicas: int | None, configs: Mapping[str, str]) -> None:
        from kraft.sdk.existing_topics import shortfalls

        with explained():
            found = await shortfalls(self.runtime, self.name, replicas, configs)
        if found:
            raise TopicExistsError(
                f"Topic {self.name!r} exists, and is less safe than requested: it has {'; '.join(found)}. "
                "Change the topic with `kraft topics alter` or `kraft reassign`, or ask for less."
            )

    async def delete(self) -> None:
        """Delete the topic with all its records, also delayed records and those with a priority.

        Raises UnknownTopicError.
        """
        from kraft.sdk.flows.delays import delete_delayed

        self.runtime.check()
        with explained():
            await self.runtime.admin.delete_topic(self.name)
            self.runtime.cluster.topics.pop(self.name, None)
            await delete_delayed(self.runtime, self.name)
            await self._priorities().delete(self.name)

    async def partitions(self) -> int:
        """Ask the cluster for the number of the topic's partitions; raises UnknownTopicError."""
        self.runtime.check()
        with explained():
            await self.runtime.cluster.refresh([self.name])
        return await self.runtime.partition_count(self.name)


Topic = AsyncTopic
