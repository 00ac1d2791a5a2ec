"""The SDK's replay of dead letters, for the commands and the console."""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing, closing, suppress
from typing import Final, Self

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, translated
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.producing import (
    Pacer,
    ProduceReport,
    WrittenRange,
    add_written,
    close_quietly,
    raise_with_outcome,
    writing_options,
)
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import (
    format_cursor,
    offsets_at,
    parse_cursor,
    require_online,
)
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import topic_id_of
from kraft.admin.operations.topics.offsets import EARLIEST
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.producer import IdempotentProducer
from kraft.sdk.flows.dead_letters import Origin
from kraft.sdk.flows.replay.marks import ReplayMarks, fetch_marks, replay_group
from kraft.sdk.flows.replay.sending import DeadLetterReplay, Letter, QueuedLetter
from kraft.sdk.outgoing import EncodedRecord

_DENIALS: Final = (ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
_LOOK_BACK: Final = 100
"""Offsets that are read before a range. Transaction markers there would keep runs of marks apart."""
_PACED_SECONDS: Final = 0.2
"""The time between the transactions of a replay with a rate."""


async def read_marks(target: Target, topic: str) -> dict[int, ReplayMarks]:
    """The marks of each partition, or no marks for a login that may not see them. Raises OperationError."""
    group = replay_group(topic)
    partitions = len((await known_topic(target, topic)).partitions)
    with translated(), closing(Coordinator(target.cluster, CoordinatorType.GROUP, group)) as coordinator:
        try:
            return await fetch_marks(coordinator, group, topic, partitions, target.timeout)
        except KafkaError as error:
            if error.code not in _DENIALS:
                raise
            return {}


def unmarked_note(topic: str) -> str:
    """The warning for a replay that cannot use the marks."""
    group = replay_group(topic)
    return (
        "another replay may send the same dead letters: remembering them needs READ on the group "
        f"{group}, and WRITE on the transactional id {group}-replay"
    )


def unsent_note(count: int, noun: str) -> str:
    """The remark for a replay that has sent `count` fewer than its preview."""
    missing = counted(count, f"previewed {noun}")
    return f"{missing} not sent: another replay has sent them meanwhile, or they are gone or outdated"


class ReplayedFlags:
    """Sets `replayed` in the dead letters of one search. Without marks, that field stays None."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._marks: dict[int, ReplayMarks] | None = None

    async def set_in(self, records: Iterable[FoundRecord]) -> tuple[FoundRecord, ...]:
        """The records with the flag. The marks are read at the first dead letter."""
        return tuple(
            [await self._flagged(record) if record.error or record.origin else record for record in records]
        )

    async def _flagged(self, record: FoundRecord) -> FoundRecord:
        if self._marks is None:
            self._marks = {}
            with suppress(OperationError, TimeoutError):
                async with asyncio.timeout(self._target.broker_timeout):
                    self._marks = await read_marks(self._target, record.topic)
        marks = self._marks.get(record.partition)
        return record if marks is None else replace(record, replayed=record.offset in marks)


class LetterSender(DeadLetterReplay):
    """Replays within the cursor of a preview; an async context manager that finishes after a normal exit.

    A login that may not store marks, or a caller without `may_mark`, sends without marks and transactions.
    A failure within the block becomes an OperationError that says how many records were written.
    """

    def __init__(
        self,
        target: Target,
        query: RecordQuery,
        topic_id: str,
        *,
        may_mark: bool,
        all_groups: bool,
        rate: float | None = None,
    ) -> None:
        self._pacer = None if rate is None else Pacer(rate)
        super().__init__(
            target.client.runtime,
            query.topic,
            replay_group(query.topic),
            target.timeout,
            all_groups=all_groups,
        )
        self.is_marking = may_mark
        self._orphans = 0
        self._target = target
        self._previewed = topic_id
        self._ranges = parse_cursor(query.cursor or "")
        self._uncommitted = query.uncommitted

    async def __aenter__(self) -> Self:
        self._target.require_unlocked()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            if error is None:
                await self.finish()
        except (*FAILURES, asyncio.CancelledError) as failure:
            error = failure
        finally:
            await self.close()
        if error is not None:
            raise_with_outcome(error, f"{counted(self.sent.total(), 'dead letter')} replayed")

    async def letters(self) -> AsyncGenerator[list[Letter]]:
        """Yield the records within the cursor, whatever the query's filter."""
        ranges = self._ranges
        wider = {
            partition: range(max(0, span.start - _LOOK_BACK), span.stop) for partition, span in ranges.items()
        }
        query = RecordQuery(self.topic, uncommitted=self._uncommitted, cursor=format_cursor(wider))
        scan = await TopicScan.prepare(self._target, query)
        topic = scan.resolved.topic
        found = scan.resolved.ranges
        require_online(self.topic, scan.resolved.offline)
        if topic_id_of(topic) != self._previewed or any(
            found[partition].start > span.start or found[partition].stop < span.stop
            for partition, span in ranges.items()
        ):
            reason = f"dead letters of {self.topic} were removed after the preview"
            raise OperationError(FailureKind.CONFLICT, reason, "Preview the replay again.")
        try:
            await self.open()
        except KafkaError as error:
            self._go_on_if_denied(error)
        log_starts = await offsets_at(self._target, topic, ranges, EARLIEST)
        self.begin({partition: span.start for partition, span in found.items()}, log_starts)
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                seen = (self.see(partition, record) for partition, record in matches)
                yield [letter for letter in seen if letter.record.offset in ranges[letter.partition]]

    async def restored(self, record: DecodedRecord, origin: Origin) -> EncodedRecord | None:
        """Also counts the tasks that are gone."""
        task = await super().restored(record, origin)
        self._orphans += task is None
        return task

    async def send(self, letter: Letter, outgoing: EncodedRecord, *, again: bool = False) -> None:
        """Also waits for the rate."""
        await super().send(letter, outgoing, again=again)
        if self._pacer:
            await self._pacer.wait()
            if len(self._queued) >= self._pacer.rate * _PACED_SECONDS:
                await self.flush()

    async def _write(self, queued: list[QueuedLetter]) -> list[EncodedRecord]:
        if self.is_marking:
            try:
                return await super()._write(queued)
            except KafkaError as error:
                self._go_on_if_denied(error)
        chosen = self._merged(queued)
        producer = IdempotentProducer(
            self._target.cluster, writing_options(self._target), on_acknowledged=self._acknowledged.append
        )
        try:
            for topic, value, key, headers, partition, timestamp in (
                queued_letter.outgoing for queued_letter in chosen
            ):
                await producer.send(
                    topic, value, key=key, partition=partition, timestamp_ms=timestamp, headers=headers
                )
            await producer.flush()
        except BaseException:
            for batch in self._acknowledged:
                self.sent[batch.topic] += batch.count
            raise
        finally:
            await close_quietly(producer)
        return self._note_sent(chosen)

    def _go_on_if_denied(self, error: KafkaError) -> None:
        if error.code not in _DENIALS:
            raise error
        self.is_marking = False

    def report(self, destination: str, previewed: int) -> ProduceReport:
        """The written records. The report has offsets only if all records went to one topic."""
        written: dict[int, WrittenRange] = {}
        if len(self.sent) == 1:
            for batch in self.stored:
                add_written(written, batch)
        partitions = tuple(written[partition] for partition in sorted(written))
        notes = self.notes
        if (missing := previewed - self.sent.total() - self._orphans) > 0:
            notes += (unsent_note(missing, "record"),)
        return ProduceReport(destination, self.sent.total(), partitions, notes)

    @property
    def notes(self) -> tuple[str, ...]:
        """The doubts about the finished replay."""
        notes = [] if self.is_marking else [unmarked_note(self.topic)]
        if self._orphans:
            notes.append(f"{counted(self._orphans, 'dead letter')} could not be replayed: the task is gone")
        return tuple(notes)
