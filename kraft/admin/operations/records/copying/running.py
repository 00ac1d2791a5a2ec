"""Carries out a CopyPlan, topic by topic, and then commits the offsets of its groups."""

import asyncio
import math
from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.copy_journal import CopyCheckpoint, OffsetRun
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, translated
from kraft.admin.operations.records.copying.carried import CarriedRecords
from kraft.admin.operations.records.copying.codecs import CodecTrail
from kraft.admin.operations.records.copying.deleted_records import notes_on_deleted
from kraft.admin.operations.records.copying.group_offsets import (
    GroupCopy,
    TopicPair,
    commit_group,
    translate_groups,
)
from kraft.admin.operations.records.copying.interrupted import SendWindow, StoredPart, find_stored, write_rest
from kraft.admin.operations.records.copying.journal import CopyJournal, copy_id, wait_until_stable
from kraft.admin.operations.records.copying.older_records import OlderRecords
from kraft.admin.operations.records.copying.other_records import OtherRecords
from kraft.admin.operations.records.copying.planning import (
    CopyPlan,
    NewTopicCopy,
    TopicCopy,
    ranges_after,
    require_reachable,
)
from kraft.admin.operations.records.copying.topic_configs import refused_keys
from kraft.admin.operations.records.copying.writer import CopyWriter, WayBackWriter
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.producing import explain_write_failure
from kraft.admin.operations.records.query import BEGINNING
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.ranges import format_cursor, parse_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import apply_topic_change, create_topic, plan_topic_change
from kraft.admin.operations.topics.lookup import require_planned_topic
from kraft.client.producing.outbox import ignore
from kraft.sdk.reading.open_transactions import wait_deadline

_FENCED: Final = (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH)
_AT_LEAST_ONCE: Final = "an interrupted copy may repeat records"
_REFUSED_RECORD: Final = {
    ErrorCode.MESSAGE_TOO_LARGE: "Raise max.message.bytes",
    ErrorCode.RECORD_LIST_TOO_LARGE: "Raise segment.bytes",
    ErrorCode.INVALID_RECORD: "For a record without a key, set cleanup.policy=delete",
    ErrorCode.INVALID_TIMESTAMP: "Raise message.timestamp.before.max.ms or after.max.ms",
}
MAX_NOTES: Final = 10_000


class CopyReport(msgspec.Struct, frozen=True):
    """The work of one run so far. `records` are counted by destination, and `done` counts read offsets."""

    records: dict[str, int]
    exactly_once: bool
    done: int = 0
    created: tuple[str, ...] = ()
    groups: tuple[GroupCopy, ...] = ()
    notes: tuple[str, ...] = ()
    left_out: int = 0
    """The number of records without a key in compacted topics."""
    problems: dict[str, str] = {}
    """The reason for each destination that is incomplete."""


async def apply_copy(
    source: Target, receiver: Target, plan: CopyPlan, on_progress: Callable[[CopyReport], None] = ignore
) -> CopyReport:
    """Copy the records that no earlier run has copied. `on_progress` is called after each change.

    A failed topic becomes one of the report's `problems`. Raises OperationError if all topics fail.
    """
    run = CopyRun(source, receiver, plan, on_progress)
    with translated():
        await run.begin()
        run.waits_until = wait_deadline()
        for copy in plan.topics:
            try:
                await run.copy(copy)
            except FAILURES as error:
                failure = explain_copy_failure(error)
                if failure.code in _FENCED or (copy is plan.topics[-1] and not run.has_copies):
                    raise failure from error
                run.fail(copy.destination, failure)
                await require_reachable(source, receiver)
        await run.commit_groups(plan.groups)
    return run.report


def explain_copy_failure(error: Exception) -> OperationError:
    """Explain one of FAILURES."""
    failure = explain_write_failure(error)
    if failure.code in _FENCED:
        reason = "another run of this copy has taken over, or a transaction has timed out"
        return OperationError(FailureKind.CONFLICT, reason, "Run one copy at a time.", failure.code)
    if failure.code in _REFUSED_RECORD:
        advice = f"{_REFUSED_RECORD[failure.code]} of the destination, on the receiving cluster."
        return OperationError(failure.kind, failure.reason, advice, failure.code)
    return failure


class CopyRun:
    """Copies topics, and keeps the report. Different topics may be copied at once. Methods raise FAILURES."""

    def __init__(
        self, source: Target, receiver: Target, plan: CopyPlan, on_progress: Callable[[CopyReport], None]
    ) -> None:
        self.journal = CopyJournal(receiver)
        records = {copy.destination: 0 for copy in plan.topics}
        self.report = CopyReport(records, plan.transactions, notes=plan.warnings, problems=plan.problems)
        self.waits_until: float | None = None
        """The end of the wait for the source's open transactions, if all topics share one wait."""
        self._source = source
        self._receiver = receiver
        self._plan = plan
        self._on_progress = on_progress
        self._codec = None if plan.compression is None else Compression[plan.compression.upper()]
        self._copies: dict[str, tuple[str, TopicPair]] = {}
        """The ids of the copies whose groups can be translated, by destination."""

    @property
    def has_copies(self) -> bool:
        """Whether any topic has been copied without a failure."""
        return bool(self._copies)

    async def begin(self) -> None:
        """Prepare the receiving cluster."""
        if not self._plan.transactions:
            self.note(f"without transactions, {_AT_LEAST_ONCE}")
        await self.journal.create()

    async def copy(self, copy: TopicCopy, seconds: float = math.inf) -> bool:
        """Copy one topic. Returns False if records are left at the first commit after `seconds`."""
        name = copy.destination
        is_complete = True
        key = await self._prepare(copy)
        planned = parse_cursor(copy.query.cursor) if copy.query.cursor else {}
        has_start = copy.query.start.may_move or (copy.query.start == BEGINNING and any(copy.starts.values()))
        if planned or copy.leads_back or (has_start and not copy.resumes):
            writer_class = WayBackWriter if copy.leads_back else CopyWriter
            async with aclosing(writer_class(self._receiver, name, key)) as writer:
                await self._take_over(copy, key, writer)
                ranges = ranges_after(planned, self.journal.positions.get(key, {}))
                if any(ranges.values()):
                    is_complete = await self._transfer(copy, key, ranges, writer, seconds)
            await wait_until_stable(self._receiver, name, self._receiver.broker_timeout)
        self._copies[name] = key, TopicPair(copy.query.topic, name)
        if name in self.report.problems:
            self._update(
                problems={topic: why for topic, why in self.report.problems.items() if topic != name}
            )
            self.note(f"{name} is copied again")
        return is_complete

    async def commit_groups(self, groups: Sequence[GroupCopy], *, only_changed: bool = False) -> None:
        """Translate and commit the offsets that groups have in the copied topics."""
        await self.journal.require_stable()
        if not groups or not self._copies:
            return
        others = OtherRecords(self._receiver, exactly_once=self.report.exactly_once)
        earlier = {group.group_id: group for group in self.report.groups}
        results = []
        translated = await translate_groups(self._receiver, groups, dict(self._copies.values()), others)
        for original, group in zip(groups, translated, strict=True):
            if only_changed and earlier.get(group.group_id) == group:
                results.append(group)
            elif group.offsets:
                results.append(await commit_group(self._receiver, group, others, original))
        self._update(groups=tuple(results))

    def fail(self, name: str, failure: OperationError) -> None:
        """Report that a destination is incomplete. The groups keep their offsets there."""
        self._copies.pop(name, None)
        self._update(problems=self.report.problems | {name: str(failure)})
        self.note(f"{name} is not copied: {failure}")

    def note(self, *notes: str) -> None:
        """Add the new notes to the report, up to MAX_NOTES."""
        for note in notes:
            known = self.report.notes
            if len(known) <= MAX_NOTES and note not in known:
                self._update(
                    notes=(*known, note if len(known) < MAX_NOTES else "further warnings are left out")
                )

    def _update(self, **changes: object) -> None:
        self.report = replace(self.report, **changes)
        self._on_progress(self.report)

    async def _prepare(self, copy: TopicCopy) -> str:
        """Create the destination or its missing partitions, and return the copy's id."""
        receiver = self._receiver
        name = copy.destination
        topic = await require_planned_topic(self._source, copy.query.topic, copy.topic_id)
        if copy.create is not None:
            await self._create(copy, copy.create)
        destination = await known_topic(receiver, name)
        if len(destination.partitions) < copy.partitions:
            await apply_topic_change(
                receiver, await plan_topic_change(receiver, name, partitions=copy.partitions)
            )
            destination = await known_topic(receiver, name)
        return copy_id(topic, destination, copy.query, copy.promoted)

    async def _take_over(self, copy: TopicCopy, key: str, writer: CopyWriter) -> None:
        """Fence earlier runs. Only then are the journal's positions final."""
        if self.report.exactly_once and (code := await writer.use_transactions()):
            self._update(exactly_once=False)
            self.note(f"the destination refuses transactions ({code.name}), so {_AT_LEAST_ONCE}")
        await self.journal.catch_up()
        if key not in self.journal.positions:  # tells the next preview whose records the destination has
            equal = {
                partition: [OffsetRun(0, 0, offset)] for partition, offset in copy.promoted.items() if offset
            }
            start = copy.query.start
            from_ms = start.value if start.kind == "time" else None
            await writer.store(CopyCheckpoint(copy.starts, equal, from_ms=from_ms))
            await self.journal.catch_up()
        if key in self.journal.announcements:
            await writer.store(await self._interrupted_entry(copy, self.journal.announcements[key]))
            await self.journal.catch_up()
        if copy.passed_from_ms is not None:
            await writer.store(CopyCheckpoint({}, {}, passed_from_ms=copy.passed_from_ms))
            await self.journal.catch_up()
        if copy.promoted:
            others = OtherRecords(self._receiver, exactly_once=self.report.exactly_once)
            old = await known_topic(self._receiver, copy.destination)
            last_runs = self.journal.last_runs.get(key, {})
            carried_ends = self.journal.carried_ends.get(key, {})
            if await others.are_behind(old, last_runs, carried_ends):
                self.note(
                    f"{old.name}: the destination received writes after the promotion, which the source may "
                    "lack; the failback does not duplicate the records that you carry over"
                )

    async def _interrupted_entry(self, copy: TopicCopy, announcement: CopyCheckpoint) -> CopyCheckpoint:
        """The entry for the records that an interrupted run has stored after its announcement."""
        name = copy.destination
        parts = await self._complete_portion(copy, announcement)
        for partition, part in parts.items():
            if not part.is_certain:
                doubt = (
                    f"from offset {announcement.announced[partition][0].destination} of the destination "
                    f"{name}-{partition} on, an interrupted copy's records cannot be distinguished from "
                    "other records"
                )
                if not self._plan.append:
                    advice = "Pass --append to copy the uncertain records again, which may duplicate them."
                    raise OperationError(FailureKind.CONFLICT, doubt, advice)
                self.note(f"{doubt}; some records may now be there twice")
        runs = {partition: part.runs for partition, part in parts.items() if part.runs}
        positions = {partition: found[-1].source + found[-1].length for partition, found in runs.items()}
        # The carried records behind the new positions will be found again.
        carried = {
            partition: [run for run in left_out if run.source < positions.get(partition, 0)]
            for partition, left_out in announcement.carried.items()
        }
        passed = {partition: left_out for partition, left_out in carried.items() if left_out}
        return CopyCheckpoint(positions, runs, announcement.epochs, carried=passed)

    async def _complete_portion(self, copy: TopicCopy, announcement: CopyCheckpoint) -> dict[int, StoredPart]:
        """Find the stored records of an announcement, and write the others in the interrupted run's name.

        After a refusal, the topics are compared again. If nothing has changed, the interrupted run's producer
        is of no use, and this run's own producer will write the missing records.
        """
        topics = self._source, copy.query.topic, self._receiver, copy.destination
        window = SendWindow()
        parts = await find_stored(*topics, announcement)
        while True:
            try:
                written = await write_rest(*topics, announcement, parts, self._codec, window)
                break
            except KafkaError:
                window.reopen()
                earlier = parts
                parts = await find_stored(*topics, announcement)
                if parts == earlier:
                    return parts
        for partition, runs in written.items():
            stored = parts[partition].runs if partition in parts else []
            parts[partition] = StoredPart([*stored, *runs], is_certain=True)
            self._count(copy.destination, sum(run.length for run in runs), 0, 0)
        return parts

    async def _create(self, copy: TopicCopy, new: NewTopicCopy) -> None:
        name = copy.destination
        try:
            await create_topic(
                self._receiver,
                name,
                partitions=copy.partitions,
                replication_factor=-1 if new.has_default_factor else new.replication_factor,
                configs=new.configs,
            )
        except OperationError as error:
            refused = refused_keys(new.configs, error.reason)
            if error.code is not ErrorCode.INVALID_CONFIG or not refused:
                raise
            self.note(f"{name}: {refused[0]} is left out: {error.reason}")
            configs = {key: value for key, value in new.configs.items() if key != refused[0]}
            await self._create(copy, replace(new, configs=configs))
        else:
            self._update(created=(*self.report.created, name))

    async def _transfer(
        self, copy: TopicCopy, key: str, ranges: dict[int, range], writer: CopyWriter, seconds: float
    ) -> bool:
        scan = await TopicScan.prepare(self._source, replace(copy.query, cursor=format_cursor(ranges)))
        trail = CodecTrail()
        scan.trail = trail
        scan.waits_until = self.waits_until or scan.waits_until
        require_online(copy.query.topic, scan.resolved.offline)
        name = copy.destination
        uncounted = copy.offsets
        left_out = 0
        lost = sum(map(len, ranges.values())) - scan.total
        if lost and not copy.leads_back:
            self.note(f"{name}: {lost:,} offsets were deleted at the source after the preview")
        now = asyncio.get_running_loop().time
        is_complete = True
        deadline = now() + seconds
        older = OlderRecords(self._receiver, name, self.note)
        await older.load(self._source, copy.query.topic)
        carried = CarriedRecords()
        if copy.promoted:
            await carried.load(self._receiver, name, self.journal.copied.get(key, {}))
        async with aclosing(older), aclosing(scan.matches()) as steps:
            async for matches in steps:
                if scan.decoder.warnings and not self._plan.skip_undecodable:
                    advice = "Supply the schema, or pass --skip-undecodable."
                    raise OperationError(FailureKind.REFUSED, f"{name}: {scan.decoder.warnings[0]}", advice)
                summed_up = trail.losses if copy.leads_back else ()
                self.note(*(f"{name}: {warning}" for warning in scan.warnings if warning not in summed_up))
                left_out += await self._send(carried.without_carried(matches), trail, older, writer)
                left = scan.total - scan.done
                if writer.is_due or not left:
                    written = await writer.commit(scan.positions, trail.epochs, carried.take_found())
                    self._count(name, written, uncounted - left, left_out)
                    uncounted = left
                    left_out = 0
                    for partition, position in scan.positions.items():  # a filter may match nothing for long
                        trail.advance(partition, position)
                    if left and scan.done and now() >= deadline:
                        is_complete = False
                        break
        if copy.leads_back and (lost or trail.losses):
            self.note(*(f"{name}: {note}" for note in await notes_on_deleted(self._source, copy.query.topic)))
        return is_complete

    async def _send(
        self, matches: list[Match], trail: CodecTrail, older: OlderRecords, writer: CopyWriter
    ) -> int:
        """Queue records, and return the number of records that are left out."""
        kept = older.storable(matches)
        codec = self._codec
        codecs = [
            trail.advance(partition, record.offset) if codec is None else codec for partition, record in kept
        ]
        await older.admit(kept, codecs)
        await writer.send(kept, codecs)
        return len(matches) - len(kept)

    def _count(self, name: str, records: int, offsets: int, left_out: int) -> None:
        report = self.report
        counts = report.records | {name: report.records.get(name, 0) + records}
        self._update(records=counts, done=report.done + offsets, left_out=report.left_out + left_out)
