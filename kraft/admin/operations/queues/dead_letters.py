"""Reads the dead letters of a queue, and moves them back into the queue's topics."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import aclosing
from fnmatch import fnmatchcase
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.access.acls import AclOperation
from kafkawire.errors import ErrorCode
from kafkawire.records import DecodedRecord
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import FailureKind, OperationError, denial, invalid, translated
from kraft.admin.operations.queues.listing import share_group
from kraft.admin.operations.queues.settings import DEAD_LETTER_TOPIC
from kraft.admin.operations.records.decoding.values import DecodedValue
from kraft.admin.operations.records.query import RecordFilter, RecordQuery
from kraft.admin.operations.records.replay.letter_sending import (
    LetterSender,
    ReplayedFlags,
    read_marks,
    unmarked_note,
    unsent_note,
)
from kraft.admin.operations.records.scanning.ranges import format_cursor, parse_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.records.search import MAX_PAGE, FoundRecord, find_records
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import (
    PartitionKey,
    fetch_topics,
    require_topic,
    require_topics,
    topic_id_of,
)
from kraft.admin.operations.topics.offsets import EARLIEST, list_offsets
from kraft.admin.operations.topics.removal import PartitionTruncation, TruncationPlan, apply_truncation
from kraft.admin.operations.visibility import has_acls, lacks_on_topic
from kraft.client.producing.outbox import ignore
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.flows.dead_letters import QUEUE_PREFIX, Origin, header_number, is_bare, origin_of
from kraft.sdk.flows.replay.destinations import ReplayDestinations, audience_text
from kraft.sdk.flows.replay.failed_records import FailedRecords

GROUP_HEADER: Final = f"{QUEUE_PREFIX}group"


class DeadLetter(msgspec.Struct, frozen=True):
    """A task that has failed. `topic`, `partition` and `offset` name the task, not the dead letter.

    `reason` is the broker's: rejected, or out of attempts. `error` has ended the last attempt, if known.
    """

    timestamp: int
    topic: str | None
    partition: int | None
    offset: int | None
    deliveries: int | None
    reason: str | None
    key: DecodedValue
    value: DecodedValue
    error: str | None = None
    traceback: str | None = None
    replayed: bool | None = None


class DeadLetterPage(msgspec.Struct, frozen=True):
    """The latest dead letters of a queue, oldest first."""

    queue: str
    topic: str
    letters: tuple[DeadLetter, ...]
    notes: tuple[str, ...] = ()
    """Always empty. Scripts for earlier releases may read this field."""


class LetterReplay(msgspec.Struct, frozen=True):
    """A replay of `count` dead letters of `topic`, of which `removed` then leave that topic.

    `destinations` has the count for each of the chosen `topics`. `cursor` fixes the offsets, so dead letters
    that arrive after the preview stay. `replayed` counts the dead letters of earlier replays, which are only
    removed, unless the replay is `again`. `audience` says who reads the tasks. `superseded` counts the dead
    letters that are not sent either, because their keys have newer records in a compacted topic.
    """

    queue: str
    topic: str
    topic_id: str
    count: int
    removed: int
    destinations: dict[str, int]
    cursor: str | None
    keeps_letters: bool
    notes: tuple[str, ...]
    topics: tuple[str, ...]
    replayed: int
    again: bool
    all_groups: bool = False
    audience: str | None = None
    superseded: int = 0


async def dead_letter_topic(target: Target, queue: str) -> str:
    """The name of a queue's dead letter topic. Raises OperationError if the queue has none."""
    found = await describe_configs(target, ConfigScope.GROUP, [queue], [DEAD_LETTER_TOPIC])
    if not (name := found.resources[0].values().get(DEAD_LETTER_TOPIC)):
        advice = "Name one with `kraft queues alter QUEUE --dead-letters TOPIC`."
        raise OperationError(FailureKind.NOT_FOUND, f"queue {queue!r} has no dead letter topic", advice)
    if not await require_topics(target, [name], missing_ok=True):
        advice = shell_safe(t"Create it with `kraft queues alter QUEUE --dead-letters {name}`.")
        raise OperationError(
            FailureKind.NOT_FOUND, f"the dead letter topic of {queue!r} does not exist", advice
        )
    return name


async def latest_dead_letters(target: Target, queue: str, last: int, max_text: int | None) -> DeadLetterPage:
    """The `last` dead letters, with keys and values of at most `max_text` characters."""
    if not 0 < last <= MAX_PAGE:
        raise invalid(f"cannot show the last {last:,} dead letters", f"Ask for 1 to {MAX_PAGE:,} of them.")
    await share_group(target, queue)
    topic = await dead_letter_topic(target, queue)
    own = RecordFilter(headers=(f"{GROUP_HEADER}={queue}",))
    page = await find_records(target, RecordQuery(topic, last=last, filter=own, max_text=max_text))
    records = await ReplayedFlags(target).set_in(page.records)
    return DeadLetterPage(queue, topic, tuple(map(_dead_letter, records)))


def _dead_letter(record: FoundRecord) -> DeadLetter:
    texts = {
        header.name.removeprefix(QUEUE_PREFIX): header.value.text
        for header in record.headers
        if header.name.startswith(QUEUE_PREFIX)
    }
    partition, offset, deliveries = (
        header_number(texts.get(name)) for name in ("partition", "offset", "delivery.count")
    )
    source = texts.get("topic")
    reason = texts.get("message")
    error = texts.get("error")
    traceback = texts.get("traceback")
    return DeadLetter(
        timestamp=record.timestamp,
        topic=source,
        partition=partition,
        offset=offset,
        deliveries=deliveries,
        reason=reason,
        key=record.key,
        value=record.value,
        error=error,
        traceback=traceback,
        replayed=record.replayed,
    )


class _Sorter:
    """Decides which dead letters are replayed.

    A log loses only its start, so removal ends at a dead letter that stays.
    A dead letter goes only to a topic of the queue, whatever its headers say.
    """

    def __init__(self, queue: str, starts: Mapping[PartitionKey, int]) -> None:
        self.seen: dict[int, range] = {}
        self.removable = 0
        self.new_starts: dict[int, int] = {}
        self._foreign = 0
        self._orphans = 0
        self._queue = queue.encode()
        self._starts = starts
        self._blocked: set[int] = set()

    def origin_of(self, dead_letter: DecodedRecord) -> Origin | None:
        """The task of one of the queue's dead letters, if the task can be sent again."""
        if dict(dead_letter.headers).get(GROUP_HEADER) != self._queue:
            self._foreign += 1
            return None
        origin = origin_of(dead_letter.headers)
        if origin is not None and origin.offset is not None:
            start = self._starts.get((origin.topic, origin.partition))
            if start is not None and (origin.offset >= start or not is_bare(dead_letter)):
                return origin
        self._orphans += 1
        return None

    def take(self, partition: int, offset: int, *, is_done: bool) -> None:
        """Count a dead letter, which stays unless its task is sent again, now or earlier."""
        self.seen[partition] = range(self.seen.get(partition, range(offset, offset)).start, offset + 1)
        if not is_done:
            self._blocked.add(partition)
        elif partition not in self._blocked:
            self.new_starts[partition] = offset + 1
            self.removable = self.removable + 1

    def notes(self) -> Iterable[str]:
        if self._foreign:
            yield f"{counted(self._foreign, 'record')} of other queues will stay"
        if self._orphans:
            orphans = counted(self._orphans, "dead letter")
            yield f"{orphans} will stay: the task or its topic is gone or left out"


async def require_one_topic(target: Target, queue: str) -> None:
    """Raise OperationError if the headers of dead letters could lead an unseen replay past an ACL.

    A worker can add any topic that it sees to its queue, and may be able to write dead letters itself.
    """
    topics = {split_priority(topic)[0] for topic in (await share_group(target, queue)).topics}
    if len(topics) > 1 and await has_acls(target):
        advice = "See the preview, and name each topic that may get tasks with --topic."
        raise invalid(f"queue {queue!r} has {len(topics)} topics, and the cluster has ACLs", advice)


async def plan_dead_letter_replay(
    target: Target,
    queue: str,
    *,
    limit: int | None = None,
    keeps_letters: bool = False,
    again: bool = False,
    all_groups: bool = False,
    max_seconds: float | None = None,
    only: Collection[str] = (),
) -> LetterReplay:
    """Preview the replay of all dead letters, or of the oldest `limit`. `only` has patterns of topics."""
    if limit is not None and limit < 1:
        raise invalid(f"the limit is {limit}", "Ask for one dead letter or more.")
    names = (await share_group(target, queue)).topics
    for pattern in only:
        if not any(_is_named(name, pattern) for name in names):
            raise invalid(f"queue {queue!r} has no topic {pattern!r}", "See `kraft queues describe`.")
    chosen = [name for name in names if any(_is_named(name, pattern) for pattern in only or ["*"])]
    topics = await fetch_topics(target, chosen)
    topic = await require_topic(target, await dead_letter_topic(target, queue))
    if not keeps_letters and await lacks_on_topic(target, topic.name, AclOperation.DELETE):
        raise denial(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED, "DELETE", f"replayed dead letters leave {topic.name}"
        )
    sorter = _Sorter(queue, (await list_offsets(target, topics, EARLIEST)).complete())
    scan = await TopicScan.prepare(target, RecordQuery(topic.name, max_seconds=max_seconds))
    require_online(topic.name, scan.resolved.offline)
    marks = await read_marks(target, topic.name)
    destinations = Counter[str]()
    replayed = 0
    superseded = 0
    failed = FailedRecords()
    checks = ReplayDestinations(target.client.runtime, topic.name, all_groups=all_groups)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            for partition, dead_letter in matches:
                if destinations.total() == limit:
                    break
                origin = sorter.origin_of(dead_letter)
                sorter.take(partition, dead_letter.offset, is_done=origin is not None)
                if origin is not None:
                    is_replayed = dead_letter.offset in marks.get(partition, ())
                    replayed += is_replayed
                    if is_replayed and not again:
                        continue
                    with translated():
                        is_superseded = await checks.is_superseded(
                            partition, dead_letter.offset, origin.topic
                        )
                    superseded += is_superseded
                    if not is_superseded and failed.add(partition, dead_letter):
                        destinations[origin.topic] += 1
            if destinations.total() == limit:
                break
    removed = 0 if keeps_letters else sorter.removable
    notes = list(sorter.notes())
    if not marks and removed < destinations.total():
        notes.append(unmarked_note(topic.name))
    if scan.cursor and destinations.total() != limit:
        notes.append(f"the search stopped after {scan.done:,} of {scan.total:,} dead letters; the rest stays")
    return LetterReplay(
        queue=queue,
        topic=topic.name,
        topic_id=topic_id_of(topic),
        count=destinations.total(),
        removed=removed,
        destinations=dict(destinations),
        cursor=format_cursor(sorter.seen),
        keeps_letters=keeps_letters,
        notes=tuple(notes),
        topics=tuple(chosen),
        replayed=replayed,
        again=again,
        all_groups=all_groups,
        audience=audience_text([checks.addressees(destination, [queue]) for destination in destinations]),
        superseded=superseded,
    )


def _is_named(topic: str, pattern: str) -> bool:
    """A topic's name also stands for the topic's priorities."""
    return fnmatchcase(topic, pattern) or fnmatchcase(split_priority(topic)[0], pattern)


async def _choose(sender: LetterSender, sorter: _Sorter) -> None:
    async with aclosing(sender.letters()) as steps:
        async for letters in steps:
            for letter in letters:
                if origin := sorter.origin_of(letter.record):
                    await sender.choose(letter, origin.topic)


async def apply_dead_letter_replay(
    target: Target, plan: LetterReplay, on_progress: Callable[[int], None] = ignore, *, may_mark: bool = True
) -> LetterReplay:
    """Send the tasks again, and remove their dead letters once all are stored. Returns the final counts."""
    if plan.cursor is None or not (plan.count or plan.removed):
        return plan
    topics = await fetch_topics(target, plan.topics)
    starts = (await list_offsets(target, topics, EARLIEST)).complete()
    sorter = _Sorter(plan.queue, starts)
    query = RecordQuery(plan.topic, cursor=plan.cursor)
    sender = LetterSender(target, query, plan.topic_id, may_mark=may_mark, all_groups=plan.all_groups)
    async with sender, aclosing(sender.letters()) as steps:
        await _choose(sender, _Sorter(plan.queue, starts))
        async for letters in steps:
            for letter in letters:
                origin = sorter.origin_of(letter.record)
                is_due = plan.again or not sender.is_replayed(letter)
                if origin is not None and is_due and not await sender.passes_over(letter, origin.topic):
                    if task := await sender.restored(letter.record, origin):
                        await sender.send(letter, task, again=plan.again)
                    else:
                        origin = None
                sorter.take(letter.partition, letter.record.offset, is_done=origin is not None)
            on_progress(sender.sent.total())
    count = sender.sent.total()
    removed = 0 if plan.keeps_letters else sorter.removable
    if removed:
        ranges = parse_cursor(plan.cursor)
        truncations = tuple(
            PartitionTruncation(partition, ranges[partition].start, new_start, new_start)
            for partition, new_start in sorter.new_starts.items()
        )
        try:
            await apply_truncation(target, TruncationPlan(plan.topic, plan.topic_id, removed, truncations))
        except OperationError as error:
            error.reason = (
                f"{counted(count, 'task')} sent again, but dead letters stay in {plan.topic}: {error.reason}"
            )
            raise
    notes = tuple(dict.fromkeys(plan.notes + (() if removed == plan.count else sender.notes)))
    if count < plan.count:
        notes += (unsent_note(plan.count - count, "task"),)
    return replace(
        plan,
        count=count,
        removed=removed,
        destinations=dict(sender.sent),
        notes=notes,
        superseded=sender.superseded,
    )
