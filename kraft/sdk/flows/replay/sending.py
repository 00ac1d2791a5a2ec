"""Sends failed records again, each one once. A transaction has records, and the marks of their dead letters.

All replays of a group use one transactional id, so that they exclude each other:

1. A replay takes over the id. This ends the open transaction of any other replay, also of a killed one.
2. The replay reads the marks, and leaves out the dead letters that have a mark by now.
3. The replay commits. If another replay has taken over since step 1, the commit fails, and step 1 follows.

A record that has failed in several groups has several dead letters. The first of them takes the others along:
their marks are in the same transaction, and the record is addressed to their groups too. Marks beyond the
replay's position need room in the commit. Without that room, each dead letter returns for its own group.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress
from itertools import chain
from typing import Final, NamedTuple

from kafkawire.errors import KafkaError
from kafkawire.records import DecodedRecord
from kraft.client.cluster import describe_topics
from kraft.client.consuming.addresses import address_headers
from kraft.client.consuming.membership import GroupMetadata
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.errors import OutcomeUnknownError, SecurityError
from kraft.client.producing.lanes import Acknowledged
from kraft.client.retries import Backoff
from kraft.sdk.errors import UnknownTopicError, UsageError, explained
from kraft.sdk.flows.dead_letters import Origin, is_bare, origin_of, own_headers
from kraft.sdk.flows.replay.destinations import ReplayDestinations
from kraft.sdk.flows.replay.failed_records import FailedRecords, Failure
from kraft.sdk.flows.replay.marks import MAX_METADATA, ReplayMarks, fetch_marks
from kraft.sdk.flows.replay.tasks import TaskReader
from kraft.sdk.flows.writer import (
    BURST_BYTES,
    BURST_TIMEOUT_MS,
    TransactionWriter,
    encoded_size,
    explain_failure,
    is_transient,
)
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.runtime import ClientRuntime

_LEAST_PAUSE: Final = 0.1
"""Seconds before another attempt, in which a replay that has taken over can commit."""


class Letter(NamedTuple):
    """A dead letter. `span` ends with its offset, and includes the offsets without a record before it."""

    partition: int
    span: range
    record: DecodedRecord


class QueuedLetter(NamedTuple):
    """The arguments of `DeadLetterReplay.send`, and the `others` that the dead letter takes along."""

    letter: Letter
    outgoing: EncodedRecord
    again: bool
    others: tuple[Failure, ...] = ()


class DeadLetterReplay:
    """One replay of a dead letter topic. The methods raise KafkaError, after `patience` seconds of retries.

    Call `open`, and read the topic twice. Each time call `begin`, and pass each record of a partition to
    `see` in order. Pass the chosen dead letters first to `choose`, and the second time to `passes_over`
    and `send`. End with `finish` and `close`.
    """

    def __init__(
        self, runtime: ClientRuntime, topic: str, group: str, patience: float, *, all_groups: bool = False
    ) -> None:
        self.topic = topic
        self.destinations = ReplayDestinations(runtime, topic, all_groups=all_groups)
        self.marks: dict[int, ReplayMarks] = {}
        self.sent = Counter[str]()
        """The number of committed records for each topic."""
        self.stored: list[Acknowledged] = []
        """The batches of those records."""
        self.superseded = 0
        """The number of dead letters that were left out for a newer record of their key."""
        self._runtime = runtime
        self._group = group
        self._patience = patience
        self._topic_id = b""
        self._coordinator = Coordinator(runtime.cluster, CoordinatorType.GROUP, group)
        self._tasks = TaskReader(runtime.cluster)
        self._acknowledged: list[Acknowledged] = []
        self._writer = self._writer_for(group)
        self._other_prefix = runtime.settings.get("transactional_id")
        self._positions: dict[int, int] = {}
        self._empty_spans: dict[int, list[range]] = defaultdict(list)
        self._queued: list[QueuedLetter] = []
        self._size = 0
        self._failed = FailedRecords()
        self._sent_letters: set[tuple[int, int]] = set()
        """The partitions and offsets of the dead letters that have shared a committed record."""

    def _writer_for(self, prefix: str) -> TransactionWriter:
        name = f"{prefix}-replay"
        on_acknowledged = self._acknowledged.append
        return TransactionWriter(
            self._runtime, name, BURST_TIMEOUT_MS, copies=True, on_acknowledged=on_acknowledged
        )

    async def open(self) -> None:
        """Read the `marks`."""
        partitions = await self._runtime.lookup.partition_count(self.topic)
        self._topic_id = self._runtime.cluster.topics[self.topic].topic_id
        with explained():
            await self._fetch_marks(partitions)

    async def _fetch_marks(self, partitions: int) -> None:
        self.marks = await fetch_marks(self._coordinator, self._group, self.topic, partitions, self._patience)

    def begin(self, positions: Mapping[int, int], log_starts: Mapping[int, int]) -> None:
        """Name the offsets from which the partitions are read, and the offsets at which their logs start."""
        self._positions = dict(positions)
        self._empty_spans.clear()
        for partition, start in log_starts.items():
            self._empty_spans[partition].append(range(start))

    def see(self, partition: int, record: DecodedRecord) -> Letter:
        """Take note of a partition's next record."""
        span = range(self._positions[partition], record.offset + 1)
        self._positions[partition] = span.stop
        letter = Letter(partition, span, record)
        if self.is_replayed(letter) and span.start not in self.marks[partition]:
            self._empty_spans[partition].append(span)
        return letter

    def is_replayed(self, letter: Letter) -> bool:
        """Whether a dead letter has a mark."""
        return letter.record.offset in self.marks.get(letter.partition, ())

    async def restored(self, record: DecodedRecord, origin: Origin) -> EncodedRecord | None:
        """The failed record of a dead letter, for its former partition. None if that record is gone."""
        await self._runtime.lookup.partition_count(origin.topic, origin.partition)
        if origin.offset is not None and is_bare(record):
            with explained():
                task = await self._tasks.read(TopicPartition(origin.topic, origin.partition), origin.offset)
            if task is None:
                return None
            record = task
        return EncodedRecord(
            origin.topic, record.value, record.key, own_headers(record.headers), origin.partition
        )

    async def choose(self, letter: Letter, destination: str) -> None:
        """Announce a dead letter that `send` will get, and check its destination."""
        if not await self.destinations.is_superseded(letter.partition, letter.record.offset, destination):
            self._failed.add(letter.partition, letter.record)

    async def passes_over(self, letter: Letter, destination: str) -> bool:
        """Whether a chosen dead letter is superseded. It then gets a mark, and must not go to `send`."""
        if not await self.destinations.is_superseded(letter.partition, letter.record.offset, destination):
            return False
        self.superseded += 1
        self._empty_spans[letter.partition].append(letter.span)
        return True

    async def send(self, letter: Letter, outgoing: EncodedRecord, *, again: bool = False) -> None:
        """Queue the record for a dead letter. Without `again`, a replayed dead letter is left out."""
        if self._size > BURST_BYTES:
            await self.flush()
        await self.destinations.check(outgoing.topic)
        self._queued.append(QueuedLetter(letter, outgoing, again))
        self._size += encoded_size(outgoing)

    async def finish(self) -> None:
        """Commit the rest, and wait until readers of committed records see all records."""
        await self.flush()
        if self.sent and self._writer.is_ready:
            with suppress(KafkaError):  # the records are committed in any case
                await self._writer.producer.init()  # returns once the last transaction has its markers

    async def flush(self) -> None:
        """Commit the queued records. On Kafka, that also restarts the time until the marks expire."""
        queued = self._queued
        self._queued = []
        self._size = 0
        self._acknowledged.clear()
        records = await self._write(queued)
        self.sent.update(record.topic for record in records)
        self.stored += self._acknowledged if records else ()
        self._empty_spans.clear()

    async def _write(self, queued: list[QueuedLetter]) -> list[EncodedRecord]:
        """Returns the records that this replay has committed."""
        now = asyncio.get_running_loop().time
        backoff = Backoff(self._runtime.cluster.options.retry)
        deadline = now() + self._patience
        chosen = queued
        may_be_committed = False
        while True:
            is_writing = False
            try:
                await self._take_over()
                await self._fetch_marks(len(self.marks))
                if may_be_committed and all(
                    self.is_replayed(queued_letter.letter) for queued_letter in chosen
                ):
                    break
                chosen = self._merged(queued)
                if any(queued_letter.others for queued_letter in chosen) and not self._has_room(
                    queued, chosen
                ):
                    chosen = self._merged(queued, takes_along=False)
                is_writing = True
                may_be_committed = False
                await self._commit(queued, chosen)
                break
            except KafkaError as error:
                may_be_committed |= is_writing and isinstance(error, OutcomeUnknownError)
                # A mark from an earlier replay cannot show the outcome of this commit.
                if may_be_committed and any(
                    queued_letter.again and self.is_replayed(queued_letter.letter) for queued_letter in chosen
                ):
                    raise
                if isinstance(error, UnknownTopicError) or not is_transient(error) or now() > deadline:
                    raise explain_failure(error, f"Cannot replay {self.topic!r}. ") from None
            await backoff.pause(_LEAST_PAUSE, until=deadline)
        return self._note_sent(chosen)

    def _merged(self, queued: list[QueuedLetter], *, takes_along: bool = True) -> list[QueuedLetter]:
        """One dead letter for each record that is still to be sent, with the record's address."""
        chosen: list[QueuedLetter] = []
        taken: set[tuple[int, int]] = set()

        def is_due(failure: Failure, *, again: bool) -> bool:
            is_marked = failure.offset in self.marks.get(failure.partition, ())
            return (
                (again or not is_marked)
                and failure[:2] not in taken
                and failure[:2] not in self._sent_letters
            )

        for letter, outgoing, again, _ in queued:
            own = Failure.of_letter(letter.partition, letter.record)
            if is_due(own, again=again):
                candidates = self._failed.others(letter.partition, letter.record) if takes_along else ()
                others = tuple(candidate for candidate in candidates if is_due(candidate, again=again))
                taken.update(copy[:2] for copy in (own, *others))
                chosen.append(
                    QueuedLetter(letter, self._addressed(letter, outgoing, (own, *others)), again, others)
                )
        return chosen

    def _addressed(
        self, letter: Letter, outgoing: EncodedRecord, failures: tuple[Failure, ...]
    ) -> EncodedRecord:
        """Only a record that returns to its origin gets an address: another topic has other groups."""
        origin = origin_of(letter.record.headers)
        topic = outgoing.topic
        if origin is None or origin.topic != topic:
            return outgoing
        groups = self.destinations.addressees(topic, [failure.group for failure in failures])
        address = address_headers(topic, groups) if groups else ()
        return outgoing._replace(headers=[*(outgoing.headers or ()), *address])

    def _note_sent(self, chosen: list[QueuedLetter]) -> list[EncodedRecord]:
        for letter, _, _, others in chosen:
            if others:
                self._sent_letters |= {
                    (letter.partition, letter.record.offset),
                    *(failure[:2] for failure in others),
                }
        return [queued_letter.outgoing for queued_letter in chosen]

    def _marks_after(self, queued: list[QueuedLetter], chosen: list[QueuedLetter]) -> dict[int, ReplayMarks]:
        spans = {partition: [*self._empty_spans[partition]] for partition in self.marks}
        for queued_letter in queued:
            spans[queued_letter.letter.partition].append(queued_letter.letter.span)
        for partition, offset, _ in chain.from_iterable(queued_letter.others for queued_letter in chosen):
            spans[partition].append(range(offset, offset + 1))
        return {partition: marks.with_spans(spans[partition]) for partition, marks in self.marks.items()}

    def _has_room(self, queued: list[QueuedLetter], chosen: list[QueuedLetter]) -> bool:
        """Half of the room stays free, so that the replay's later commits fit too."""
        marks = self._marks_after(queued, chosen).values()
        return all(len(mark.metadata()) <= MAX_METADATA // 2 for mark in marks)

    async def _take_over(self) -> None:
        """A client that may use only the ids of its own `transactional_id` gets one of those."""
        try:
            await self._writer.prepare()
        except SecurityError:
            if self._other_prefix is None:
                raise
            await self._writer.close()
            self._writer = self._writer_for(f"{self._other_prefix}-{self._group}")
            self._other_prefix = None
            await self._writer.prepare()

    async def _commit(self, queued: list[QueuedLetter], chosen: list[QueuedLetter]) -> None:
        offsets = {}
        metadata = {}
        for index, marks in self._marks_after(queued, chosen).items():
            partition = TopicPartition(self.topic, index)
            if len(text := marks.metadata()) <= MAX_METADATA:
                offsets[partition] = marks.first_unmarked
                metadata[partition] = text
            elif not all(queued_letter.again for queued_letter in chosen):
                raise UsageError(
                    f"Too many replayed dead letters of {self.topic}-{index} lie between others to be "
                    "remembered. Replay the others too, or truncate the topic."
                )
        self._acknowledged.clear()
        records = [queued_letter.outgoing for queued_letter in chosen]
        await self._writer.write(records, (offsets, GroupMetadata(self._group)), self._check_topic, metadata)

    async def _check_topic(self) -> None:
        """A commit names no topic id, and would mark the dead letters of a recreated topic."""
        with explained():
            found = describe_topics(await self._runtime.cluster.metadata([self.topic]))
        if any(topic.topic_id != self._topic_id for topic in found):
            raise UnknownTopicError("The topic was deleted and created again. Start another replay.")

    async def close(self) -> None:
        """Drop the queued records, and disconnect."""
        self._coordinator.close()
        try:
            await self._writer.close()
        finally:
            await self._tasks.close()
