"""The spans and metrics of one reader, processor or queue."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any

from opentelemetry import context
from opentelemetry.trace import Link, SpanContext, SpanKind, get_current_span, set_span_in_context

from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.fetcher import Fetched, Fetcher
from kraft.client.consuming.offset_lookup import LATEST, TopicPartition
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.telemetry.instruments import Attributes
from kraft.sdk.telemetry.operations import (
    BATCH_SIZE,
    ERROR,
    GROUP,
    OFFSET,
    PARTITION,
    TOPIC,
    ClientTelemetry,
    Operation,
    body_of,
    error_type,
)

LAG_INTERVAL = 5.0
"""Seconds between two lookups of the end offsets."""

_LOOKUP_TIMEOUT = 5.0
"""Seconds after which a silent leader's partitions keep their earlier end offsets."""

_FIRST_LOOKUP = 0.1
"""Seconds between checks for a reader's first assignment."""

_MOST_LINKS = 128
"""Links of a batch's span: the default limit of OpenTelemetry's SDK."""

AnyRecord = ConsumerRecord[Any, Any]
Handled = AnyRecord | Sequence[AnyRecord]


class ProcessSpan:
    """The span of one attempt at a record or a batch."""

    def __init__(self, operation: Operation, parent: context.Context) -> None:
        self.operation = operation
        self.context = set_span_in_context(operation.span, parent)
        self._token: Any = None

    def enter(self) -> None:
        """Make the span current in the calling task or thread."""
        self._token = context.attach(self.context)

    def end(self, error: BaseException | str | None) -> None:
        """End the span. In the task or thread that has entered the span, restore the earlier span."""
        if context.get_current() is self.context:
            context.detach(self._token)
        self.operation.end(error)


class ReadObserver:
    """Observes one reader, or one worker of a queue."""

    def __init__(self, telemetry: ClientTelemetry, group: str | None) -> None:
        self._telemetry = telemetry
        self._group = group
        self._watching: asyncio.Task[None] | None = None
        self._of_group: Attributes = {} if group is None else {GROUP: group}

    def _place(self, partition: TopicPartition) -> Attributes:
        return {TOPIC: partition.topic, PARTITION: str(partition.partition), **self._of_group}

    def _shared_place(self, records: Sequence[AnyRecord]) -> Attributes:
        """The topic and the partition, as far as all records have them in common."""
        partitions = {record.topic_partition for record in records}
        if len(partitions) == 1:
            return self._place(partitions.pop())
        topics = {partition.topic for partition in partitions}
        return {TOPIC: topics.pop(), **self._of_group} if len(topics) == 1 else self._of_group

    def _links(self, records: Sequence[AnyRecord]) -> list[Link]:
        origins: dict[int, SpanContext] = {}
        for headers in dict.fromkeys(tuple(record.headers) for record in records):
            if len(origins) == _MOST_LINKS:
                break
            if (origin := self._telemetry.headers.origin(headers)) is not None:
                origins[origin.span_id] = origin
        return [Link(context) for context in origins.values()]

    def fetched(self, runs: Sequence[Fetched]) -> None:
        """Count the records that leave the fetcher."""
        for run in runs:
            self.consumed(run.partition, len(run.records))

    def consumed(self, partition: TopicPartition, count: int) -> None:
        """Count records that were read."""
        attributes = self._telemetry.attributes("poll", self._place(partition))
        self._telemetry.instruments.consumed.add(count, attributes)

    def lost_locks(self, partitions: Sequence[TopicPartition]) -> None:
        """Count tasks whose lock or outcome is lost, given the partition of each."""
        for partition in partitions:
            self._telemetry.instruments.lost_locks.add(
                1, {**self._telemetry.common, **self._place(partition)}
            )

    def polled(self, records: Sequence[AnyRecord], seconds: float) -> None:
        """Report a `poll` that has returned records after `seconds`."""
        telemetry = self._telemetry
        began_ns = time.time_ns() - int(seconds * 1e9)
        attributes = telemetry.attributes("poll", self._shared_place(records))
        details = {BATCH_SIZE: len(records)}
        telemetry.begin(
            attributes, SpanKind.CLIENT, details, links=self._links(records), began_ns=began_ns
        ).end()
        telemetry.instruments.operation_duration.record(seconds, attributes)

    def begin(self, handled: Handled, attempt: int | None = None) -> ProcessSpan:
        """Start a span. A record's span continues the sender's trace; a batch's span links to the senders."""
        telemetry = self._telemetry
        parent = context.get_current()
        details = {} if attempt is None else {"kraft.attempt": attempt}
        if isinstance(handled, ConsumerRecord):
            records = [handled]
            own = {OFFSET: handled.offset, **body_of(handled.raw_value)}
            parent = telemetry.headers.context(handled.headers, parent)
        else:
            records = list(handled)
            own = {BATCH_SIZE: len(records)}
        links = self._links(records)
        outer = get_current_span()
        if outer is not get_current_span(parent) and outer.get_span_context().is_valid:
            links.append(Link(outer.get_span_context()))
        attributes = telemetry.attributes("process", self._shared_place(records))
        operation = telemetry.begin(attributes, SpanKind.CONSUMER, own | details, parent=parent, links=links)
        return ProcessSpan(operation, parent)

    @contextmanager
    def processing(self, handled: Handled) -> Iterator[None]:
        """Run a block in the span of a record or a batch."""
        span = self.begin(handled)
        span.enter()
        try:
            yield
        except BaseException as error:
            span.end(error)
            raise
        span.end(None)

    def retried(self, span: ProcessSpan) -> None:
        """Count a failed attempt, whose span has ended, as retried."""
        self._telemetry.instruments.retries.add(1, span.operation.attributes)

    def set_aside(self, span: ProcessSpan, topic: str, error: BaseException | None) -> None:
        """Show a dead letter below its last attempt. The dead letter keeps the record's trace context."""
        telemetry = self._telemetry
        cause = {} if error is None else {ERROR: error_type(error)}
        counted = {**span.operation.attributes, **cause, "kraft.dead_letter": topic}
        telemetry.instruments.dead_letters.add(1, counted)
        attributes = telemetry.attributes("create", {TOPIC: topic})
        telemetry.begin(
            attributes, SpanKind.PRODUCER, {"kraft.dead_letter": topic}, parent=span.context
        ).end()

    def committing(self) -> AbstractContextManager[None]:
        """Measure a commit of the reader's group."""
        return self._telemetry.committing(self._group)

    def watch_lag(self, fetcher: Fetcher, finished: Callable[[], Mapping[TopicPartition, int]]) -> None:
        """Measure the lag until `close`. `finished` gives each partition's first unfinished offset.

        A stuck reader fetches nothing, so the high watermarks of its fetches would hide a growing lag.
        """
        self._watching = asyncio.create_task(self._watch_lag(fetcher, finished))

    async def close(self) -> None:
        """Stop measuring the lag, and take the reader out of the gauge."""
        if self._watching is not None:
            self._watching.cancel()
            await asyncio.gather(self._watching, return_exceptions=True)

    async def _watch_lag(
        self, fetcher: Fetcher, finished: Callable[[], Mapping[TopicPartition, int]]
    ) -> None:
        lags = self._telemetry.lags
        ends: dict[TopicPartition, int] = {}
        try:
            while True:
                await asyncio.sleep(LAG_INTERVAL if ends else _FIRST_LOOKUP)
                ends = {partition: ends.get(partition, -1) for partition in fetcher.partitions}
                led = self._by_leader(list(ends))
                await asyncio.gather(
                    *(self._look_up(fetcher, ends, led_partitions) for led_partitions in led)
                )
                lags[self] = [
                    ({**self._telemetry.common, **self._place(partition)}, max(0, ends[partition] - offset))
                    for partition, offset in finished().items()
                    if ends.get(partition, -1) >= 0
                ]
        finally:
            lags.pop(self, None)

    def _by_leader(self, partitions: Sequence[TopicPartition]) -> list[list[TopicPartition]]:
        """Group the partitions, so that a dead leader leaves the lag of the other leaders current."""
        led: dict[int | None, list[TopicPartition]] = {}
        for partition in partitions:
            leader = self._telemetry.cluster.known_leader(*partition)
            led.setdefault(None if leader is None else leader.node_id, []).append(partition)
        return list(led.values())

    async def _look_up(
        self, fetcher: Fetcher, ends: dict[TopicPartition, int], partitions: Sequence[TopicPartition]
    ) -> None:
        with suppress(KafkaError, TimeoutError, *CONNECTION_FAILURES):  # the reader reports failures
            async with asyncio.timeout(_LOOKUP_TIMEOUT):
                found = await fetcher.lookup.by_time(partitions, LATEST)
            ends.update((partition, end.offset) for partition, end in found.items())

    def loop(self, step: Callable[[], object]) -> TracedLoop:
        """Wrap the `step` of a `for` statement."""
        return TracedLoop(self, step)


class TracedLoop:
    """Keeps the span of each item current in the body of one `for` statement.

    The statement holds the only reference to this object, so the last span ends when the loop is left.
    """

    def __init__(self, observer: ReadObserver, step: Callable[[], object]) -> None:
        self._observer = observer
        self._step = step
        self._span: ProcessSpan | None = None

    def __call__(self) -> object:
        self.end()
        item = self._step()
        return self._when_ready(item) if inspect.isawaitable(item) else self._begin(item)

    async def _when_ready(self, item: Awaitable[object]) -> object:
        return self._begin(await item)

    def _begin(self, item: Any) -> object:
        self._span = self._observer.begin(getattr(item, "record", item))  # a transaction has a record
        self._span.enter()
        return item

    def end(self, error: str | None = None) -> None:
        """End the current item's span."""
        span = self._span
        self._span = None
        if span is not None:
            span.end(error)

    def __del__(self) -> None:
        self.end()
