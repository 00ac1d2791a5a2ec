"""Lists and describes mirrors: merges the metadata with the progress that each broker reports.

`lag` counts offsets, and `lag_ms` is the longest delay of a partition. Either is None if it is unknown for a
partition that is not promoted. The lag is a minimum while the source does not answer, as during a pause or
between the fetches of a throttled mirror.

Each function raises OperationError; its kind is UNSUPPORTED for Apache Kafka.
"""

from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Literal

import msgspec
from msgspec.structs import replace

from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import (
    DESCRIBE_MIRROR,
    LIST_MIRRORS,
    GroupProgress,
    LateChanges,
    ListedMirror,
    ListedTopic,
    MirrorListing,
    MirrorProgress,
    MirrorSettings,
    MirrorState,
    PartitionProgress,
    ProgressQuery,
    is_every_duty_done,
)
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, not_found, suggestion
from kraft.admin.operations.mirrors.calls import ask, ask_each
from kraft.admin.operations.mirrors.problems import Problem, with_remedies
from kraft.admin.operations.name_patterns import matching
from kraft.admin.operations.target import Target


class MirroredPartition(msgspec.Struct, frozen=True):
    """A partition as its leader reports it. `open_transaction` is the oldest open transaction's offset."""

    partition: int
    leader: int
    start: int
    end: int
    source_end: int | None
    lag: int | None
    lag_ms: int | None
    open_transaction: int | None
    lag_is_minimum: bool = False


class MirroredTopic(msgspec.Struct, frozen=True):
    """A mirror's topic. No broker has reported the partitions in `unreported`.

    A STOPPED topic has no lag and nothing unreported, and has `partitions` only in a refreshed description.
    """

    name: str
    state: MirrorState
    partition_count: int
    lag: int | None
    lag_ms: int | None
    partitions: tuple[MirroredPartition, ...]
    unreported: tuple[int, ...]
    stop_offsets: dict[int, int]
    stopped_ms: int | None
    skipped: int = 0
    """The offsets that the source had deleted before the copy, as far as running brokers have seen."""
    missed_tombstones: tuple[int, ...] = ()
    """The partitions that may keep keys which the source has deleted."""
    lag_is_minimum: bool = False


class MirrorStatus(msgspec.Struct, frozen=True):
    """A mirror with its progress. `source` is an address, and `gaps` says which reports are missing."""

    name: str
    state: Literal["mirroring", "paused", "stopped"]
    source: str
    source_cluster_id: str
    uses_tls: bool
    mechanism: str
    username: str
    settings: MirrorSettings
    lag: int | None
    lag_ms: int | None
    copied_bytes: int
    topics: tuple[MirroredTopic, ...]
    groups: tuple[GroupProgress, ...]
    problems: tuple[Problem, ...]
    gaps: tuple[str, ...]
    schema_versions: int | None = None
    """The versions of the source's registry, if all of them are copied."""
    blind_spots: tuple[str, ...] = ()
    """Clauses on the things that the comparison with the source cannot see."""
    late: LateChanges | None = None
    """The differences in the promoted topics. None if the source was not asked."""
    schema_warnings: tuple[str, ...] = ()
    """Clauses on the copied schemas that this registry cannot parse, and on deletions that may not follow."""
    lag_is_minimum: bool = False

    def select(self, words: Sequence[str]) -> tuple[MirroredTopic, ...]:
        """The topics with these names or patterns; all topics without a word. Raises OperationError."""
        known = {topic.name: topic for topic in self.topics}
        names = matching("mirrored topic", words, known)
        for name in names:
            if name not in known:
                advice = suggestion(name, known) or shell_safe(t"See `kraft mirrors describe {self.name}`.")
                reason = f"mirror {self.name!r} has no topic {name!r}"
                raise OperationError(FailureKind.NOT_FOUND, reason, advice)
        return tuple(known[name] for name in names) or self.topics

    def narrowed(self, words: Sequence[str]) -> MirrorStatus:
        """The status with only these topics and their late changes. Raises OperationError."""
        topics = self.select(words)
        late = self.late
        if words and late is not None:
            names = {topic.name for topic in topics}
            late = replace(
                late,
                records=tuple(records for records in late.records if records.topic in names),
                groups=groups_with_differences(late.groups, names),
                deleted=tuple(name for name in late.deleted if name in names),
            )
        return replace(self, topics=topics, late=late)


class MirrorList(msgspec.Struct, frozen=True):
    """The mirrors by name."""

    mirrors: tuple[MirrorStatus, ...] = ()
    gaps: tuple[str, ...] = ()


def groups_with_differences(
    groups: Iterable[GroupProgress], topics: Container[str]
) -> tuple[GroupProgress, ...]:
    """The groups that have differences in these topics, each with only those differences."""
    narrowed = (
        replace(
            group,
            differences=tuple(difference for difference in group.differences if difference.topic in topics),
        )
        for group in groups
    )
    return tuple(group for group in narrowed if group.differences)


async def read_listing(target: Target) -> MirrorListing:
    """The mirrors and their topics without any progress, by one call."""
    return await ask(target, LIST_MIRRORS, Nothing())


def find_mirror(listing: MirrorListing, name: str) -> ListedMirror:
    """The named mirror. The error for an unknown name suggests the nearest name."""
    for mirror in listing.mirrors:
        if mirror.name == name:
            return mirror
    raise not_found("mirror", name, (mirror.name for mirror in listing.mirrors))


async def list_mirrors(target: Target) -> MirrorList:
    """Describe all mirrors, without asking their sources. A cluster without mirrors gets one call."""
    listing = await read_listing(target)
    mirrors = []
    for mirror in sorted(listing.mirrors, key=attrgetter("name")):
        asked = await ask_each(target, DESCRIBE_MIRROR, ProgressQuery(mirror.name), target.broker_timeout)
        mirrors.append(merge_progress(mirror, listing.topics, asked.responses, asked.gaps))
    return MirrorList(tuple(mirrors), tuple(dict.fromkeys(gap for mirror in mirrors for gap in mirror.gaps)))


async def describe_mirror(target: Target, name: str, *, refreshes: bool = False) -> MirrorStatus:
    """Describe a mirror. With `refreshes`, the brokers first ask the source, which may take long."""
    timeout = None if refreshes else target.broker_timeout
    asked = await ask_each(target, DESCRIBE_MIRROR, ProgressQuery(name, refreshes), timeout)
    listing = await read_listing(target)  # afterwards, because a refresh may add topics and partitions
    return merge_progress(find_mirror(listing, name), listing.topics, asked.responses, asked.gaps)


async def describe_with_late_changes(target: Target, name: str) -> MirrorStatus:
    """Describe a mirror. If it has promoted topics, give the source a short time to show its late changes."""
    return await with_late_changes(target, await describe_mirror(target, name))


async def with_late_changes(target: Target, status: MirrorStatus) -> MirrorStatus:
    """Add the late changes of the promoted topics to a status, as far as the source shows them in time."""
    if not any(topic.state is MirrorState.STOPPED and topic.stop_offsets for topic in status.topics):
        return status
    asked = await ask_each(
        target, DESCRIBE_MIRROR, ProgressQuery(status.name, refreshes=True), target.broker_timeout
    )
    unknown = ("the source or a broker has not answered in time",) if asked.gaps else _undone(asked.responses)
    late = _merge_late(asked.responses, unknown) or LateChanges(
        unknown=("the brokers are older than 0.11.0",)
    )
    return replace(status, late=late, blind_spots=_blind_spots(status.settings, asked.responses))


def merge_progress(
    mirror: ListedMirror,
    listed: Iterable[ListedTopic],
    shares: Mapping[int, MirrorProgress],
    gaps: tuple[str, ...] = (),
) -> MirrorStatus:
    """Merge the `shares` of the brokers. If two leaders report a partition, the higher end counts."""
    reported: dict[str, dict[int, MirroredPartition]] = {}
    for broker_id, share in shares.items():
        for partition in share.partitions:
            known = reported.setdefault(partition.topic, {})
            if partition.partition not in known or known[partition.partition].end < partition.end:
                known[partition.partition] = _partition(broker_id, partition)
    own = sorted((topic for topic in listed if topic.mirror == mirror.name), key=attrgetter("name"))
    skipped = sum((Counter(share.skipped) for share in shares.values()), Counter[str]())
    topics = tuple(_topic(topic, reported.get(topic.name, {}), skipped[topic.name]) for topic in own)
    groups = {group.group_id: group for share in shares.values() for group in share.groups}
    counts = (share.schema_versions for share in shares.values())
    return MirrorStatus(
        name=mirror.name,
        state=_state_of(mirror),
        source=mirror.source.bootstrap,
        source_cluster_id=mirror.source_cluster_id,
        uses_tls=mirror.source.uses_tls,
        mechanism=mirror.source.mechanism,
        username=mirror.source.username,
        settings=mirror.settings,
        lag=_total(sum, [topic.lag for topic in topics]),
        lag_ms=_total(max, [topic.lag_ms for topic in topics]),
        lag_is_minimum=any(topic.lag_is_minimum for topic in topics),
        copied_bytes=sum(share.copied_bytes for share in shares.values()),
        topics=topics,
        groups=tuple(groups[group_id] for group_id in sorted(groups)),
        problems=with_remedies(
            mirror.name, (problem for share in shares.values() for problem in share.problems)
        ),
        gaps=gaps or _undone(shares),
        schema_versions=max((count for count in counts if count is not None), default=None),
        blind_spots=_blind_spots(mirror.settings, shares),
        late=_merge_late(shares, ()),
        schema_warnings=tuple(clause for share in shares.values() for clause in share.schema_warnings),
    )


def _undone(shares: Mapping[int, MirrorProgress]) -> tuple[str, ...]:
    if is_every_duty_done(shares.values()):
        return ()
    return ("no broker has compared some of the groups or topics yet",)


def _state_of(mirror: ListedMirror) -> Literal["mirroring", "paused", "stopped"]:
    if mirror.is_stopped:
        return "stopped"
    return "paused" if mirror.settings.is_paused else "mirroring"


def _blind_spots(settings: MirrorSettings, shares: Mapping[int, MirrorProgress]) -> tuple[str, ...]:
    found = [clause for share in shares.values() for clause in share.blind_spots]
    if not settings.groups:
        found.append("the mirror copies and compares no groups")
    elif "*" not in settings.groups:
        found.append("groups that match none of the mirror's patterns are neither copied nor compared")
    return tuple(dict.fromkeys(found))


def _merge_late(shares: Mapping[int, MirrorProgress], unknown: tuple[str, ...]) -> LateChanges | None:
    """Each broker reports all late records, and its own groups. The highest end of a range counts."""
    reports = [share.late for share in shares.values() if share.late is not None]
    if not reports and not unknown:
        return None
    if len(reports) < len(shares):
        unknown = (*unknown, "a broker is older than 0.11.0")
    by_end = sorted(
        (records for late in reports for records in late.records), key=lambda records: records.end
    )
    records = {(late.topic, late.partition, late.start): late for late in by_end}
    groups = {group.group_id: group for late in reports for group in late.groups}
    return LateChanges(
        tuple(records[key] for key in sorted(records)),
        tuple(groups[key] for key in sorted(groups)),
        tuple(sorted({name for late in reports for name in late.deleted})),
        tuple(dict.fromkeys((*unknown, *(reason for late in reports for reason in late.unknown)))),
        tuple(entry for late in reports for entry in late.deleted_schemas),
    )


def _partition(leader: int, progress: PartitionProgress) -> MirroredPartition:
    end = progress.end
    source_end = progress.source_end
    lag = None if source_end is None else max(0, source_end - end)
    return MirroredPartition(
        partition=progress.partition,
        leader=leader,
        start=progress.start,
        end=end,
        source_end=source_end,
        lag=lag,
        lag_ms=progress.lag_ms,
        open_transaction=progress.open_transaction,
        lag_is_minimum=progress.is_outdated,
    )


def _topic(listed: ListedTopic, reported: Mapping[int, MirroredPartition], skipped: int) -> MirroredTopic:
    copied = range(0 if listed.state is MirrorState.STOPPED else listed.partitions)
    return MirroredTopic(
        name=listed.name,
        state=listed.state,
        partition_count=listed.partitions,
        lag=_total(sum, [reported[index].lag if index in reported else None for index in copied]),
        lag_ms=_total(max, [reported[index].lag_ms if index in reported else None for index in copied]),
        partitions=tuple(reported[index] for index in sorted(reported)),
        unreported=tuple(index for index in copied if index not in reported),
        stop_offsets=listed.stop_offsets,
        stopped_ms=listed.stopped_ms,
        skipped=skipped,
        missed_tombstones=listed.missed_tombstones,
        lag_is_minimum=any(reported[index].lag_is_minimum for index in copied if index in reported),
    )


def _total(combine: Callable[[list[int]], int], figures: Sequence[int | None]) -> int | None:
    """One unknown figure makes the total unknown. Without any figure, the total is 0."""
    return None if None in figures else combine([0, *filter(None, figures)])
