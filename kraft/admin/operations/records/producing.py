"""Writes records to a topic, and keeps count of the stored records through failures and interruptions."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Final, NoReturn, Self

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.admin.operations.errors import FAILURES, OperationError, denial, explain_failure, invalid
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import select_partitions
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.producing.partitioners import Partitioner
from kraft.sdk.settings.options import producer_options

_CATCH_UP_SECONDS: Final = 0.1
"""The longest delay that a rate limit catches up on. A longer pause of the input does not lead to a burst."""
_ADVICE: Final = {
    ErrorCode.MESSAGE_TOO_LARGE: "Raise the topic's max.message.bytes.",
    ErrorCode.INVALID_RECORD: "A compacted topic needs keys, and schema validation needs --format.",
    ErrorCode.INVALID_TIMESTAMP: "Check the topic's message.timestamp.before.max.ms and after.max.ms.",
    ErrorCode.REQUEST_TIMED_OUT: "Check the topic's leaders and in-sync replicas with `kraft doctor`.",
}


class RecordDraft(msgspec.Struct, frozen=True):
    """A record to write. By default, the key selects the partition, and the timestamp (ms) is the present."""

    value: bytes | None
    key: bytes | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()
    partition: int | None = None
    timestamp: int | None = None


class WrittenRange(msgspec.Struct, frozen=True):
    """The records that one partition has stored. Other producers' records may lie between the offsets."""

    partition: int
    count: int
    first_offset: int
    last_offset: int


class ProduceReport(msgspec.Struct, frozen=True):
    """The records that all in-sync replicas have acknowledged. `notes` name the doubts about their effect."""

    topic: str
    count: int
    partitions: tuple[WrittenRange, ...]
    notes: tuple[str, ...] = ()


def writing_options(target: Target) -> ProducerOptions:
    """The target's producer settings. By default, a record fails after the target's timeout."""
    return producer_options({"delivery_timeout_ms": target.timeout * 1000, **target.client.runtime.settings})


def explain_write_failure(error: Exception) -> OperationError:
    """Explain one of FAILURES, with the next step for a refused record."""
    failure = explain_failure(error)
    code = error.code if isinstance(error, KafkaError) else ErrorCode.NONE
    if code in (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
        # A principal that may write no topic at all gets no producer id.
        named = denial(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "WRITE")
        return OperationError(
            named.kind, named.reason.replace("TOPIC_AUTHORIZATION_FAILED", code.name), named.next_step, code
        )
    return OperationError(failure.kind, failure.reason, _ADVICE.get(code, failure.next_step), failure.code)


async def close_quietly(producer: IdempotentProducer) -> None:
    """Close a producer without its log lines, for a caller that reports the failures itself."""
    await producer.outbox.close()
    with suppress(KafkaError):
        await producer.flush()
    await producer.close(wait=False)


def raise_with_outcome(error: BaseException, outcome: str) -> NoReturn:
    """Raise a failure as an OperationError that ends with `outcome`, and any other error with a note."""
    if isinstance(error, FAILURES):
        explained = explain_write_failure(error)
        explained.reason = f"{explained.reason.rstrip('.')}; {outcome}"
        raise explained from error
    error.add_note(outcome)
    raise error


def add_written(written: dict[int, WrittenRange], batch: Acknowledged) -> None:
    """Add a stored batch to the range of its partition."""
    earlier = written.get(batch.partition) or WrittenRange(batch.partition, 0, batch.base_offset, -1)
    last = batch.base_offset + batch.count - 1 if batch.base_offset >= 0 else earlier.last_offset
    written[batch.partition] = WrittenRange(
        batch.partition, earlier.count + batch.count, earlier.first_offset, last
    )


class Pacer:
    """Lets `rate` records a second pass. A rate that is not positive raises OperationError."""

    def __init__(self, rate: float) -> None:
        if not rate > 0:
            raise invalid(f"the rate is {rate:g}", "Pass a positive number of records per second.")
        self.rate = rate
        self._due: float | None = None

    async def wait(self) -> None:
        """Wait for the next record's turn."""
        now = asyncio.get_running_loop().time()
        self._due = now if self._due is None else max(self._due + 1 / self.rate, now - _CATCH_UP_SECONDS)
        if self._due > now:
            await asyncio.sleep(self._due - now)


class TopicWriter:
    """Writes up to `rate` records a second; an async context manager that flushes on every exit.

    A failure within the block becomes an OperationError with the `outcome`. A cancellation gets the outcome
    as a note.
    """

    def __init__(
        self,
        target: Target,
        topic: str,
        rate: float | None = None,
        partitioner: Partitioner = Partitioner.MURMUR2,
    ) -> None:
        self._target = target
        self._name = topic
        self._partitioner = partitioner
        self._pacer = None if rate is None else Pacer(rate)
        self._sent = 0
        self._written: dict[int, WrittenRange] = {}
        self._producer = IdempotentProducer(
            target.cluster, writing_options(target), on_acknowledged=partial(add_written, self._written)
        )

    async def __aenter__(self) -> Self:
        self.topic = await known_topic(self._target, self._name)
        if self.topic.internal:
            raise invalid(f"{self._name} is an internal topic", "Write to another topic.")
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            async with asyncio.timeout(
                self._target.broker_timeout if isinstance(error, asyncio.CancelledError) else None
            ):
                await self._producer.flush()
        except (KafkaError, TimeoutError, asyncio.CancelledError) as failure:
            error = error or failure
        await close_quietly(self._producer)
        if error is not None:
            raise_with_outcome(error, self.outcome)

    @property
    def report(self) -> ProduceReport:
        """The records that are acknowledged so far."""
        partitions = tuple(self._written[partition] for partition in sorted(self._written))
        return ProduceReport(self._name, sum(written.count for written in partitions), partitions)

    @property
    def outcome(self) -> str:
        """The numbers of written and of unacknowledged records, as a clause."""
        count = self.report.count
        rest = f", {self._sent - count:,} not acknowledged" if self._sent > count else ""
        return f"{counted(count, 'record')} written to {self._name}{rest}"

    def check(self, draft: RecordDraft) -> None:
        """Raise OperationError for a partition that the topic lacks, or an impossible timestamp."""
        if draft.partition is not None and not 0 <= draft.partition < len(self.topic.partitions):
            select_partitions(self.topic, [draft.partition])
        if draft.timestamp is not None and not -1 <= draft.timestamp < 2**63:
            raise invalid(f"the timestamp {draft.timestamp} is out of range", "Pass milliseconds since 1970.")

    async def send(self, draft: RecordDraft) -> None:
        """Check and queue a record. Waits for the rate, and while the buffer is full."""
        self._target.require_unlocked()
        self.check(draft)
        if self._pacer:
            await self._pacer.wait()
        partition = draft.partition
        # The producer itself hashes by murmur2, and for many keys at once.
        if partition is None and draft.key is not None and self._partitioner is not Partitioner.MURMUR2:
            partition = self._partitioner.partition_of(draft.key, len(self.topic.partitions))
        await self._producer.send(
            self._name,
            draft.value,
            key=draft.key,
            partition=partition,
            timestamp_ms=draft.timestamp,
            headers=list(draft.headers),
        )
        self._sent += 1

    async def flush(self) -> None:
        """Wait for the queued records."""
        await self._producer.flush()


async def produce_records(
    target: Target, topic: str, drafts: Iterable[RecordDraft], partitioner: Partitioner = Partitioner.MURMUR2
) -> ProduceReport:
    """Write records; raises OperationError, which says how many records were written."""
    async with TopicWriter(target, topic, None, partitioner) as writer:
        for draft in drafts:
            await writer.send(draft)
    return writer.report
