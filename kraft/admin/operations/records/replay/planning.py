"""Previews a replay."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from contextlib import aclosing
from typing import Final

from msgspec.structs import replace

from kraft.admin.operations.errors import invalid, translated
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.replay.letter_sending import read_marks, unmarked_note
from kraft.admin.operations.records.replay.plans import (
    UNCHANGED,
    HeaderChanges,
    LetterChoice,
    ReplayPlan,
    ReplayRoute,
    fits_header,
)
from kraft.admin.operations.records.required_keys import require_key
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.ranges import format_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan, payload_size
from kraft.admin.operations.records.write_checks import WriteCheck
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import refuse_internal, select_partitions
from kraft.client.producing.outbox import ignore
from kraft.client.producing.partitioners import Partitioner
from kraft.sdk.flows.dead_letters import is_bare
from kraft.sdk.flows.replay.destinations import REPLACES_VALUES, ReplayDestinations, audience_text
from kraft.sdk.flows.replay.failed_records import FailedRecords
from kraft.sdk.flows.replay.marks import ReplayMarks
from kraft.sdk.flows.replay.origins import ReplayOrigins

SAMPLE_RECORDS: Final = 5
_SAMPLE_TEXT: Final = 500
_MOST_GROUPS: Final = 100
"""The groups of one topic that a preview names."""


class _Selection:
    """The offsets and the size of the matches so far, and the patterns that have fitted no header."""

    def __init__(self, dropped: Iterable[str]) -> None:
        self.ranges: dict[int, range] = {}
        self.sample: list[Match] = []
        self.count = 0
        self.size = 0
        self.idle_patterns = list(dropped)

    def include(self, match: Match) -> None:
        partition = match[0]
        offset = match[1].offset
        known = self.ranges.get(partition, range(offset, offset))
        self.ranges[partition] = range(min(known.start, offset), max(known.stop, offset + 1))

    def add(self, matches: list[Match]) -> None:
        self.sample += matches[: SAMPLE_RECORDS - len(self.sample)]
        self.count += len(matches)
        self.size += payload_size(matches)
        if self.idle_patterns:
            names = {name for _, record in matches for name, _ in record.headers}
            self.idle_patterns = [
                pattern
                for pattern in self.idle_patterns
                if not any(fits_header(name, pattern) for name in names)
            ]

    @property
    def notes(self) -> tuple[str, ...]:
        return tuple(
            f"no record has a header {pattern!r} to drop" for pattern in self.idle_patterns if self.ranges
        )


class _Destinations:
    """Counts the records for each topic that they go to, and collects the doubts about writing them."""

    def __init__(self, target: Target, route: ReplayRoute) -> None:
        self.counts = Counter[str]()
        self.superseded = 0
        self._copied_to: set[str] = set()
        """The topics that get other records than dead letters."""
        self.shared = ReplayDestinations(target.client.runtime, route.topic, all_groups=route.all_groups)
        self._target = target
        self._route = route
        self._checks: dict[str, WriteCheck] = {}
        self._partitions: dict[str, set[int]] = defaultdict(set)

    async def check_for(self, topic: str) -> WriteCheck:
        if topic not in self._checks:
            refuse_internal(await known_topic(self._target, topic))
            self._checks[topic] = await WriteCheck.prepare(self._target, topic, self._route.partitioner)
            await self.shared.check(topic)
        return self._checks[topic]

    async def passes_over(self, match: Match) -> bool:
        """Whether a match is a superseded dead letter, which is then counted."""
        partition, record = match
        route = self._route
        if not route.is_letter(record) or (route.to is None and route.return_of(record) is None):
            return False
        topic, _ = route.draft(match)
        await self.check_for(topic)
        with translated():
            is_superseded = await self.shared.is_superseded(partition, record.offset, topic)
        if is_superseded:
            self.superseded += 1
            self.counts.setdefault(topic, 0)
        return is_superseded

    async def add(self, match: Match) -> None:
        route = self._route
        if route.to is None and route.return_of(match[1]) is None:
            reason = f"the record at offset {match[1].offset} of {route.topic}-{match[0]} names no origin"
            advice = f"Name the destination with --to. `--to {route.topic}` writes to the same topic again."
            raise invalid(reason, advice)
        topic, draft = route.draft(match)
        check = await self.check_for(topic)
        if check.is_compacted:
            require_key(route.topic, match, topic)
        self.counts[topic] += 1
        if not route.is_letter(match[1]):
            self._copied_to.add(topic)
        if draft.partition is not None:
            self._partitions[topic].add(draft.partition)
        was_there = topic == route.topic or route.return_of(match[1]) is not None
        if not was_there or draft.timestamp is not None or draft.partition is None:
            check.see(draft)

    async def notes(self) -> tuple[str, ...]:
        """Raises OperationError for a partition that a topic lacks, and for a harmful write."""
        notes = tuple(
            f"the configs of {topic} cannot be read; in a compacted topic, {REPLACES_VALUES}"
            for topic in self.shared.unreadable
        )
        for topic, check in self._checks.items():
            select_partitions(await known_topic(self._target, topic), self._partitions[topic])
            check.require_room()
            notes += await check.finish()
            if check.is_compacted and topic in self._copied_to:
                notes += (f"{topic} is compacted: {REPLACES_VALUES}, for all groups",)
        return notes


class _Letters:
    """Counts the dead letters among the matches, and looks up their marks."""

    def __init__(self, target: Target, route: ReplayRoute, *, again: bool) -> None:
        self.marks: dict[int, ReplayMarks] | None = None
        """None before the first dead letter."""
        self._target = target
        self._route = route
        self._again = again
        self._returning = 0
        self._replayed = 0
        self._merged = 0
        self._failed = FailedRecords()
        self._groups: dict[str, set[str | None]] = defaultdict(set)
        self._reads_tasks = False

    async def admit(self, match: Match) -> bool:
        """Whether a match is a part of the replay."""
        partition, record = match
        if not self._route.is_letter(record):
            return True
        if self.marks is None:
            self.marks = await read_marks(self._target, self._route.topic)
        if record.offset in self.marks.get(partition, ()):
            self._replayed += 1
            if not self._again:
                return False
        return True

    def is_first(self, match: Match) -> bool:
        """Count an admitted match. Returns False if an earlier dead letter returns the same record."""
        record = match[1]
        is_first = not self._route.is_letter(record) or self._failed.add(*match)
        self._merged += not is_first
        if (origin := self._route.return_of(record)) is not None:
            self._returning += is_first
            self._reads_tasks |= is_bare(record)
            if len(groups := self._groups[origin.topic]) < _MOST_GROUPS or origin.group is None:
                groups.add(origin.group)
        return is_first

    def choice(self, destinations: _Destinations) -> LetterChoice | None:
        if self.marks is None:
            return None
        addressees = [destinations.shared.addressees(*topic_groups) for topic_groups in self._groups.items()]
        return LetterChoice(
            destinations=dict(destinations.counts),
            returning=self._returning,
            replayed=self._replayed,
            again=self._again,
            reads_tasks=self._reads_tasks,
            merged=self._merged,
            audience=audience_text(addressees),
            superseded=destinations.superseded,
        )


async def plan_replay(
    target: Target,
    query: RecordQuery,
    destination: str | None,
    *,
    keep_partitions: bool = False,
    keep_timestamps: bool = False,
    partitioner: Partitioner | None = None,
    header_changes: HeaderChanges = UNCHANGED,
    again: bool = False,
    all_groups: bool = False,
    on_progress: Callable[[TopicScan], None] = ignore,
) -> ReplayPlan:
    """Count the matches. Without a `destination`, each match must be a dead letter that names its origin."""
    if keep_partitions and partitioner:
        raise invalid("kept partitions and a partitioner cannot be used together", "Pass one of them.")
    route = ReplayRoute(query.topic, destination, keep_partitions, keep_timestamps, partitioner, all_groups)
    destinations = _Destinations(target, route)
    letters = _Letters(target, route, again=again)
    if destination is not None:
        await destinations.check_for(destination)
    query = replace(query, follow=False, max_text=_SAMPLE_TEXT)
    scan = await TopicScan.prepare(target, query)
    if destination is None:
        refuse_internal(scan.resolved.topic)
    require_online(query.topic, scan.resolved.offline)
    found = _Selection(header_changes.drop)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            chosen: list[Match] = []
            for match in matches:
                if found.count + len(chosen) == query.limit:
                    break
                if is_admitted := await letters.admit(match):
                    found.include(match)
                if is_admitted and not await destinations.passes_over(match) and letters.is_first(match):
                    chosen.append(match)
                    await destinations.add(match)
                else:
                    scan.lift_limit()
            found.add(chosen)
            on_progress(scan)
            if found.count == query.limit:
                break
    scan.require_complete()
    choice = letters.choice(destinations)
    notes = scan.resolved.notes + scan.warnings + found.notes + await destinations.notes()
    if letters.marks == {}:
        notes += (unmarked_note(query.topic),)
    is_returning = choice is not None and choice.returning == found.count
    return ReplayPlan(
        query=replace(
            query, cursor=format_cursor(found.ranges), last=None, newest_first=False, max_seconds=None
        ),
        topic_id=scan.resolved.topic.topic_id.hex(),
        destination=destination or ", ".join(sorted(destinations.counts)) or query.topic,
        keep_partitions=keep_partitions
        or (not partitioner and (is_returning or destination in (None, query.topic))),
        keep_timestamps=keep_timestamps,
        count=found.count,
        size=found.size,
        sample=await scan.decoder.decode(found.sample),
        notes=notes + _notes_on_rest(scan),
        partitioner=route.hashing,
        header_changes=header_changes,
        letters=choice,
        route=route,
    )


def _notes_on_rest(scan: TopicScan) -> tuple[str, ...]:
    if not scan.cursor or scan.matched == scan.decoder.query.last:
        return ()
    return (f"the search stopped after {scan.done:,} of {scan.total:,} offsets; the rest is not replayed",)


async def require_known_origins(target: Target, plan: ReplayPlan) -> None:
    """Raise OperationError if the headers of dead letters could lead an unseen replay past an ACL."""
    if plan.letters is None or plan.route.to is not None:
        return
    origins = ReplayOrigins(target.client.runtime, plan.query.topic, None)
    for topic in plan.letters.destinations:
        with translated():
            if not await origins.is_evident(topic):
                reason = f"a dead letter names the origin {topic!r}, which its writer may have forged"
                raise invalid(reason, "See the preview. Name the topic with --to, and choose with --header.")
