"""The synchronous topic."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, Unpack

from kafkawire.errors import KafkaError
from kraft.sdk.arrow.decimals import DECIMAL_SCALE
from kraft.sdk.outgoing import HeadersLike, RecordMetadata
from kraft.sdk.topic import AsyncTopic
from kraft.sync.loop_thread import LoopSource, LoopThread
from kraft.sync.queue import Queue
from kraft.sync.reader import Reader, with_blocking_callbacks
from kraft.sync.table import Table
from kraft.sync.transactions import Processor
from kraft.sync.typed_topic import SyncTypedTopic

if TYPE_CHECKING:
    import pyarrow

    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.queues.options import QueueOptions
    from kraft.sdk.reading.options import ProcessOptions, ReadOptions
    from kraft.sdk.reading.records import ConsumerRecord
    from kraft.sdk.sender import Pending, RecordSender

type SyncValues[V] = Iterable[V]


class SyncTopic[K, V](SyncTypedTopic[K, V]):
    """A topic with the type `K` of its keys and `V` of its values, from `Client.topic`."""

    def __init__(self, loops: LoopSource, twin: AsyncTopic[K, V]) -> None:
        super().__init__(twin)
        self._loops = loops
        self._prepared: tuple[LoopThread, RecordSender] | None = None

    @property
    def _loop(self) -> LoopThread:
        return self._loops.current()

    def send(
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
        """Send a record, and return when all in-sync replicas have stored the record."""
        return self._loop.call(
            self.twin.send,
            value,
            key=key,
            headers=headers,
            partition=partition,
            timestamp=timestamp,
            after=after,
            priority=priority,
            timeout=timeout,
        )

    def send_soon(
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
        """Queue a record without waiting for its acknowledgement. Waits only while the buffer is full."""
        loop, sender = self._prepared if self._prepared and self.twin.is_prepared else self._prepare()
        record = self.twin.encode_prepared(value, key, headers, partition, timestamp)
        is_diverted = after is not None or priority != 0
        if not is_diverted and on_failure is None and not loop.runtime.is_forked:
            with loop.busy:
                if sender.append(*record):
                    return
        if loop is not self._loop:
            loop, sender = self._prepare()
        if is_diverted:
            record = loop.call(self.twin._diverted, record, priority, after)
        loop.call(sender.send_soon, record, on_failure)

    def send_many(
        self,
        values: SyncValues[V],
        *,
        key: Callable[[V], K | None] | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        after: Duration | datetime | None = None,
        priority: int = 0,
    ) -> int:
        """Send all values, and return their number when all are acknowledged. This is the fastest way."""
        # The calling thread iterates: `values` may block, or belong to the thread, as a database cursor does.
        (loop, sender) = self._prepare()
        count = 0
        pending: Pending = deque()
        try:
            for chunk in self.twin.encode_chunks(values, key, headers, partition):
                loop.call(self.twin._queue_chunk, chunk, pending, after, priority)
                count += len(chunk.values)
        except Exception as error:
            loop.call(sender.acknowledged, pending)
            error.add_note(f"send_many stopped after {count} values.")
            raise
        loop.call(sender.acknowledged, pending)
        return count

    def _prepare(self) -> tuple[LoopThread, RecordSender]:
        loop = self._loop

        async def prepare() -> RecordSender:
            await self.twin.prepare_encoding()
            return loop.runtime.sender

        prepared = loop, loop.call(prepare)
        self._prepared = prepared
        return prepared

    def read(self, **options: Unpack[ReadOptions]) -> Reader[K, V]:
        """Make a reader: `with topic.read(group="billing") as records`."""
        options = with_blocking_callbacks(self._loop, options)
        return Reader(self._loop, self._loop.apply(lambda: self.twin.read(**options)))

    def queue(self, name: str, **options: Unpack[QueueOptions]) -> Queue[K, V]:
        """Make a worker of the queue `name`: `with topic.queue("resize") as queue`."""
        return Queue(self._loop, self._loop.apply(lambda: self.twin.queue(name, **options)))

    def values(self, *, stable_only: bool = False) -> list[V]:
        """Read all values that the topic has now, ordered by partition and offset. No group is involved."""
        return self._loop.call(self.twin.values, stable_only=stable_only)

    def table(self, *, stable_only: bool = False) -> Table[K, V]:
        """Load a mapping from each key to its latest value, which follows the topic until it is closed."""
        return Table(self._loop, self._loop.apply(lambda: self.twin.table(stable_only=stable_only)))

    def to_arrow(
        self,
        *,
        since: datetime | int | None = None,
        partitions: Collection[int] | None = None,
        headers: bool = False,
        decimal_scale: int = DECIMAL_SCALE,
        stable_only: bool = False,
    ) -> pyarrow.Table:
        """Read the records that the topic has now into an Arrow table. Needs the extra `arrow`."""
        return self._loop.call(
            self.twin.to_arrow,
            since=since,
            partitions=partitions,
            headers=headers,
            decimal_scale=decimal_scale,
            stable_only=stable_only,
        )

    def process(self, *, until_end: bool = False, **options: Unpack[ProcessOptions]) -> Processor[K, V]:
        """Turn records into records exactly once: `for tx in topic.process(group="billing")`."""
        keywords = with_blocking_callbacks(self._loop, {**options, "until_end": until_end})
        processor = self._loop.apply(lambda: self.twin.process(**keywords))
        return Processor(self._loop, processor)

    def replay(
        self,
        *,
        to: str | None = None,
        group: str | None = None,
        origins: Iterable[str] | None = None,
        again: bool = False,
        all_groups: bool = False,
    ) -> int:
        """Send each failed record of this topic back once, and return the number of records sent."""
        return self._loop.call(
            self.twin.replay, to=to, group=group, origins=origins, again=again, all_groups=all_groups
        )

    def deliver_delayed(self) -> None:
        """Deliver the records of `send(after=...)` when they are due, until Ctrl-C or the client's end."""
        self._loop.call(self.twin.deliver_delayed)

    def cancel_delayed(self, position: RecordMetadata | str) -> bool:
        """Withdraw a record of `send(after=...)`. True means that the record will not be delivered."""
        return self._loop.call(self.twin.cancel_delayed, position)

    def request[T](
        self,
        value: V,
        *,
        replies: SyncTypedTopic[Any, T],
        key: K | None = None,
        headers: HeadersLike | None = None,
        timeout: Duration = 30,
    ) -> T:
        """Send a record, and return the value of its first reply in the topic `replies`."""
        source = replies.twin if isinstance(replies, SyncTypedTopic) else replies
        return self._loop.call(
            lambda: self.twin.request(value, replies=source, key=key, headers=headers, timeout=timeout)
        )

    def reply(self, request: ConsumerRecord[Any, Any], value: V) -> RecordMetadata:
        """Send `value` to this topic, as the reply to a record of `request`."""
        return self._loop.call(self.twin.reply, request, value)

    def create(
        self,
        *,
        partitions: int | None = None,
        replicas: int | None = None,
        config: Mapping[str, str | float | bool] | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Create the topic. None selects the cluster's default; `config` has keys such as "retention.ms"."""
        self._loop.call(
            self.twin.create, partitions=partitions, replicas=replicas, config=config, exist_ok=exist_ok
        )

    def delete(self) -> None:
        """Delete the topic with all its records, including delayed records; raises UnknownTopicError."""
        self._loop.call(self.twin.delete)

    def partitions(self) -> int:
        """Ask the cluster for the number of the topic's partitions; raises UnknownTopicError."""
        return self._loop.call(self.twin.partitions)


Topic = SyncTopic
