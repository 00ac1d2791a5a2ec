"""Compares a mirror's topics with their sources, by the checksums of the batches, and the positions."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

import msgspec

from kafkawire.private.mirrors import (
    COMPARE_MIRROR,
    ComparedRange,
    GroupProgress,
    GroupState,
    LateChanges,
    LateRecords,
    MirrorState,
    ProblemKind,
    RangeComparison,
)
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.mirrors.calls import ask
from kraft.admin.operations.mirrors.obstacles import find_caveats, some_of
from kraft.admin.operations.mirrors.status import (
    MirroredTopic,
    MirrorStatus,
    describe_mirror,
    groups_with_differences,
)
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.requests import retry_while_unavailable
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topics
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets

Probe = Callable[[int], Awaitable[RangeComparison]]
"""Compares the batch at one offset."""


class VerifiedTopic(msgspec.Struct, frozen=True):
    """Counts of offsets, as in RangeComparison. `differences` has the first differing offset by partition."""

    name: str
    equal: int
    skipped: int
    lag: int | None
    differences: dict[int, int]


class Verification(msgspec.Struct, frozen=True):
    """The comparison of a mirror's topics."""

    name: str
    topics: tuple[VerifiedTopic, ...]
    without_source: tuple[str, ...] = ()
    """The topics that the source has deleted, which are not compared."""
    late: tuple[LateRecords, ...] = ()
    groups: tuple[GroupProgress, ...] = ()
    """The groups whose offsets here are lower or older than the source's."""
    warnings: tuple[str, ...] = ()
    """Clauses on the tasks that may run again, and on everything that was not compared."""


class CommonEnd(NamedTuple):
    """The end of the records that show no difference. The end `is_proven` if the batch before it is equal."""

    offset: int
    is_proven: bool


async def offset_ranges(target: Target, names: Iterable[str]) -> dict[str, dict[int, range]]:
    """The offsets from the log start to the high watermark, by topic and partition. Raises OperationError."""
    topics = await require_topics(target, names)
    starts = (await list_offsets(target, topics, EARLIEST)).complete()
    ranges: dict[str, dict[int, range]] = {}
    for (name, index), end in sorted((await list_offsets(target, topics, LATEST)).complete().items()):
        ranges.setdefault(name, {})[index] = range(starts[name, index], end)
    return ranges


async def verify_mirror(
    target: Target, name: str, words: Sequence[str], on_progress: Callable[[int, int], None]
) -> Verification:
    """Compare all copied records. `on_progress` gets the done and all offsets. Raises OperationError."""
    status = (await describe_mirror(target, name, refreshes=True)).narrowed(words)
    late = status.late or LateChanges()
    chosen = status.topics
    gone = {
        problem.topic
        for problem in status.problems
        if problem.kind in (ProblemKind.DELETED, ProblemKind.RECREATED)
    }.union(late.deleted)
    topics = [topic for topic in chosen if topic.name not in gone]
    ranges = await offset_ranges(target, (topic.name for topic in topics))
    for topic in topics:
        if topic.state is MirrorState.STOPPING:
            reason = f"topic {topic.name!r} is being promoted"
            raise OperationError(FailureKind.CONFLICT, reason, "Try again after the promotion.")
        if topic.state is not MirrorState.MIRRORING:
            own = ranges[topic.name]
            ranges[topic.name] = {
                index: range(own[index].start, end) for index, end in topic.stop_offsets.items()
            }
    total = sum(len(span) for spans in ranges.values() for span in spans.values())
    done = 0

    def advance(offsets: int) -> None:
        nonlocal done
        done += offsets
        on_progress(done, total)

    verified = [await _verify_topic(target, name, topic, ranges[topic.name], advance) for topic in topics]
    without_source = tuple(topic.name for topic in chosen if topic.name in gone)
    groups = groups_with_differences((*status.groups, *late.groups), {topic.name for topic in chosen})
    return Verification(
        name, tuple(verified), without_source, late.records, groups, tuple(_unchecked(status))
    )


async def _verify_topic(
    target: Target,
    mirror: str,
    topic: MirroredTopic,
    ranges: dict[int, range],
    advance: Callable[[int], None],
) -> VerifiedTopic:
    """Compare each partition up to its first difference. `advance` gets the number of newly done offsets."""
    equal = 0
    skipped = 0
    differences = {}
    for index, span in sorted(ranges.items()):
        offset = span.start
        while offset < span.stop:
            result = await _compare(target, ComparedRange(mirror, topic.name, index, offset, span.stop))
            equal += result.equal
            skipped += result.skipped
            if result.differs:
                differences[index] = result.next_offset
            next_offset = span.stop if result.differs else result.next_offset
            advance(next_offset - offset)
            offset = next_offset
    return VerifiedTopic(topic.name, equal, skipped, topic.lag, differences)


def _unchecked(status: MirrorStatus) -> Iterator[str]:
    names = {topic.name for topic in status.topics}
    yield from find_caveats(status, status.topics)
    yield from status.gaps
    yield from (problem.summary for problem in status.problems if problem.topic is None)
    behind = [
        group.group_id
        for group in status.groups
        if group.state is GroupState.BEHIND and not group.differences and names.intersection(group.topics)
    ]
    if behind:
        yield f"the offsets of {some_of(behind)} are not copied yet"
    if status.late is None:
        yield "late records and groups' offsets are not compared: the brokers are older than 0.11.0"


def probe_of(target: Target, name: str, topic: str, partition: int) -> Probe:
    """The probe of a partition of the mirror `name`. The probe raises OperationError."""
    return lambda offset: _compare(target, ComparedRange(name, topic, partition, offset, offset + 1, 1))


async def find_common_end(probe: Probe, end: int) -> CommonEnd:
    """Find the first difference below `end`, by a binary search.

    Two logs that differ at one offset differ at all later offsets too. So the search tries the last offset
    first: if that batch is equal, as usual, one probe is enough.
    """
    common = CommonEnd(0, is_proven=True)
    offset = end - 1
    while common.offset < end:
        result = await probe(offset)
        if result.differs:
            end = offset
        else:
            common = CommonEnd(offset + 1, is_proven=result.equal > 0)
        offset = (common.offset + end) // 2
    return common


async def _compare(target: Target, asked: ComparedRange) -> RangeComparison:
    """Ask the partition's leader, and follow a change of the leader."""

    async def attempt() -> RangeComparison:
        topic = target.cluster.topics.get(asked.topic)
        if topic is None or asked.partition >= len(topic.partitions):
            topic = await known_topic(target, asked.topic)
        try:
            return await ask(target, COMPARE_MIRROR, asked, topic.partitions[asked.partition].leader)
        except OperationError:
            await known_topic(target, asked.topic)
            raise

    try:
        return await retry_while_unavailable(target, attempt)
    except OperationError as error:
        if error.kind is FailureKind.UNAVAILABLE:
            error.next_step = shell_safe(t"See `kraft mirrors describe {asked.name}`.")
        raise
