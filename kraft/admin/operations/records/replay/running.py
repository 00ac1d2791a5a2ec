"""Writes the records of a previewed replay."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from msgspec.structs import replace

from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.decoding.decoders import RecordDecoder
from kraft.admin.operations.records.producing import ProduceReport, TopicWriter
from kraft.admin.operations.records.replay.letter_sending import LetterSender
from kraft.admin.operations.records.replay.plans import ReplayPlan
from kraft.admin.operations.records.scanning.matching import RecordMatcher
from kraft.admin.operations.records.scanning.ranges import parse_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import id_text
from kraft.client.producing.outbox import ignore
from kraft.sdk.flows.replay.sending import Letter
from kraft.sdk.outgoing import EncodedRecord


async def apply_replay(
    target: Target,
    plan: ReplayPlan,
    *,
    rate: float | None = None,
    may_mark: bool = True,
    on_progress: Callable[[int], None] = ignore,
) -> ProduceReport:
    """Write the plan's records, oldest first. An OperationError says how many records were written."""
    query = plan.query
    if query.cursor is None:
        return ProduceReport(plan.destination, 0, ())
    if plan.letters is not None:
        topic_id = id_text(bytes.fromhex(plan.topic_id))
        sender = LetterSender(
            target, query, topic_id, may_mark=may_mark, all_groups=plan.route.all_groups, rate=rate
        )
        async with sender:
            await _send_letters(target, plan, sender, on_progress)
        return sender.report(plan.destination, plan.count)
    scan = await TopicScan.prepare(target, query)
    require_online(query.topic, scan.resolved.offline)
    if (scan.resolved.topic.topic_id.hex(), scan.resolved.ranges) != (
        plan.topic_id,
        parse_cursor(query.cursor),
    ):
        reason = f"records of {query.topic} were deleted after the preview"
        raise OperationError(FailureKind.CONFLICT, reason, "Preview the replay again.")
    async with (
        TopicWriter(target, plan.destination, rate, plan.partitioner) as writer,
        aclosing(scan.matches()) as steps,
    ):
        async for matches in steps:
            for match in matches:
                _, draft = plan.route.draft(match)
                await writer.send(replace(draft, headers=plan.header_changes.applied(draft.headers)))
            on_progress(scan.matched)
        if scan.matched < plan.count:
            reason = f"only {scan.matched:,} of the {plan.count:,} previewed records are left"
            raise OperationError(FailureKind.CONFLICT, reason, "Check the topic's retention and compaction.")
    return writer.report


async def _chosen_letters(
    target: Target, plan: ReplayPlan, sender: LetterSender
) -> AsyncGenerator[tuple[Letter, bool]]:
    """Read the plan's dead letters. Each comes with whether it is sent in spite of a mark."""
    assert plan.letters is not None
    route = plan.route
    matcher = RecordMatcher(await RecordDecoder.load(target, plan.query))
    async with aclosing(sender.letters()) as steps:
        async for letters in steps:
            matching = set(map(id, await matcher.matches([letter.record for letter in letters])))
            for letter in (letter for letter in letters if id(letter.record) in matching):
                again = plan.letters.again or not route.is_letter(letter.record)
                is_previewed = route.draft((letter.partition, letter.record))[0] in plan.letters.destinations
                if is_previewed and (again or not sender.is_replayed(letter)):
                    yield letter, again


async def _send_letters(
    target: Target, plan: ReplayPlan, sender: LetterSender, on_progress: Callable[[int], None]
) -> None:
    route = plan.route
    async with aclosing(_chosen_letters(target, plan, sender)) as letters:
        async for letter, _ in letters:
            if route.is_letter(letter.record):
                await sender.choose(letter, route.draft((letter.partition, letter.record))[0])
    async with aclosing(_chosen_letters(target, plan, sender)) as letters:
        async for letter, again in letters:
            topic, draft = route.draft((letter.partition, letter.record))
            if route.is_letter(letter.record) and await sender.passes_over(letter, topic):
                continue
            outgoing = EncodedRecord(topic, draft.value, draft.key, list(draft.headers))
            if origin := route.return_of(letter.record):
                if (restored := await sender.restored(letter.record, origin)) is None:
                    continue
                outgoing = restored
            partition = draft.partition
            if partition is None and outgoing.key is not None:
                count = await target.client.runtime.lookup.partition_count(topic)
                partition = plan.partitioner.partition_of(outgoing.key, count)
            headers = list(plan.header_changes.applied(outgoing.headers or ()))
            outgoing = outgoing._replace(headers=headers, partition=partition, timestamp_ms=draft.timestamp)
            before = sender.sent.total()
            await sender.send(letter, outgoing, again=again)
            if sender.sent.total() > before:
                on_progress(sender.sent.total())
