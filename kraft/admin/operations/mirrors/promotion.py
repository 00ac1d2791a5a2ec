"""Promotes mirrored topics: waits until nothing is missing, and opens the topics for producers."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.private.mirrors import (
    STOP_MIRROR_TOPICS,
    LateRecords,
    MirrorListing,
    MirrorState,
    MirrorTopics,
)
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.mirrors.calls import ask, change_topics, wait_until_listed
from kraft.admin.operations.mirrors.obstacles import (
    Obstacle,
    copied_partitions,
    describe_differences,
    find_caveats,
    find_obstacles,
    forced_losses,
    some_of,
)
from kraft.admin.operations.mirrors.status import (
    MirroredPartition,
    MirroredTopic,
    MirrorStatus,
    describe_mirror,
    groups_with_differences,
)
from kraft.admin.operations.requests import retry_while_unavailable
from kraft.admin.operations.target import Target

LOOK_INTERVAL: Final = 0.5
"""Seconds between two looks at the source."""


class PromotionReport(msgspec.Struct, frozen=True):
    """The topics of a promotion, without those that were promoted earlier."""

    name: str
    topics: tuple[MirroredTopic, ...] = ()
    obstacles: tuple[Obstacle, ...] = ()
    warnings: tuple[str, ...] = ()
    late: tuple[LateRecords, ...] = ()


class Promotion:
    """The promotion of the topics with the names or patterns `words`, or else of the whole mirror.

    Call `look`, `wait`, `stop` and `check_source`. Each renews `report`, and raises OperationError.
    A promotion that `is_forced` never asks the source.
    """

    def __init__(
        self, target: Target, name: str, words: Sequence[str] = (), *, is_forced: bool = False
    ) -> None:
        self.report = PromotionReport(name)
        self._target = target
        self._name = name
        self._words = words
        self._is_forced = is_forced
        self._earlier: set[str] = set()
        """The topics that were promoted before the last look."""
        self._now = asyncio.get_running_loop().time
        self._next_look = self._now()

    async def look(self) -> None:
        """Find the obstacles. Only a second look can tell that the source still takes writes."""
        await asyncio.sleep(self._next_look - self._now())
        self._next_look = self._now() + LOOK_INTERVAL
        status = await describe_mirror(self._target, self._name, refreshes=not self._is_forced)
        self._earlier = {topic.name for topic in status.topics if topic.state is MirrorState.STOPPED}
        chosen = status.select(self._words)
        if self._words:  # a pattern must not take a topic that appears after the checks
            self._words = [topic.name for topic in chosen]
        topics = tuple(topic for topic in chosen if topic.name not in self._earlier)
        warnings = list(forced_losses(topics) if self._is_forced else self._activity(status, topics))
        warnings += find_caveats(status, topics, waits=not self._is_forced)
        if self._is_forced:
            stale = groups_with_differences(status.groups, {topic.name for topic in topics})
            warnings += map(describe_differences, stale)
        if status.settings.schemas and status.state != "stopped":
            if self._words:
                warnings.append("the registry accepts new schemas only after the whole mirror is promoted")
            elif self._is_forced:
                warnings.append("schemas since the last contact with the source may be missing")
        self.report = PromotionReport(
            self._name, topics, find_obstacles(status, self._words), tuple(warnings)
        )

    def _activity(self, status: MirrorStatus, topics: Sequence[MirroredTopic]) -> Iterator[str]:
        before = copied_partitions(self.report.topics)

        def has_grown(topic: MirroredTopic, partition: MirroredPartition) -> bool:
            earlier = before.get(f"{topic.name}-{partition.partition}")
            if earlier is None or earlier.source_end is None or partition.source_end is None:
                return False
            return partition.source_end > earlier.source_end

        written = [
            topic.name
            for topic in topics
            if any(has_grown(topic, partition) for partition in topic.partitions)
        ]
        if written:
            yield f"the source still receives writes in {some_of(written)}. Later records stay there."
        names = {topic.name for topic in topics}
        active = [
            group.group_id for group in status.groups if group.is_active_at_source and names & {*group.topics}
        ]
        if active:
            yield f"the source still has members of {some_of(active)}. Later commits stay there."

    async def wait(self, seconds: float, on_look: Callable[[PromotionReport], None]) -> None:
        """Look at least once more, and until no obstacle is left."""
        deadline = self._now() + seconds
        while not self._is_forced:
            await self.look()
            on_look(self.report)
            if not self.report.obstacles:
                return
            if self._now() >= deadline:
                first = self.report.obstacles[0]
                raise OperationError(
                    FailureKind.CONFLICT, first.reason, f"{first.remedy} Nothing was promoted."
                )

    async def stop(self) -> None:
        """Promote without any check. Returns when every broker takes records."""
        target = self._target
        name = self._name
        named = set(self._words)

        async def request() -> None:
            if named:
                await change_topics(target, STOP_MIRROR_TOPICS, name, self._words)
            else:
                await ask(target, STOP_MIRROR_TOPICS, MirrorTopics(name))

        def shows(listing: MirrorListing) -> bool:
            copied = {
                topic.name
                for topic in listing.topics
                if topic.mirror == name and topic.state is not MirrorState.STOPPED
            }
            if named:
                return not copied & named
            return not copied and all(mirror.is_stopped for mirror in listing.mirrors if mirror.name == name)

        await retry_while_unavailable(target, request)
        await wait_until_listed(target, shows, "the promotion")

    async def check_source(self) -> None:
        """Read the stop offsets, and find the records that the source has beyond those offsets."""
        status = await describe_mirror(self._target, self._name, refreshes=not self._is_forced)
        topics = tuple(topic for topic in status.select(self._words) if topic.name not in self._earlier)
        warnings = [*self.report.warnings, *self._activity(status, topics)]
        late = []
        unknown = []
        if not self._is_forced:
            for topic in topics:
                ends = {partition.partition: partition.source_end for partition in topic.partitions}
                for index, stop_offset in sorted(topic.stop_offsets.items()):
                    end = ends.get(index)
                    if end is None:
                        unknown.append(f"{topic.name}-{index}")
                    elif end > stop_offset:
                        late.append(LateRecords(topic.name, index, stop_offset, end))
        if status.late is not None:
            stop_offsets = {topic.name: topic.stop_offsets for topic in topics}
            late += (  # partitions that the source has added meanwhile
                records
                for records in status.late.records
                if records.topic in stop_offsets and records.partition not in stop_offsets[records.topic]
            )
            warnings += map(describe_differences, groups_with_differences(status.late.groups, stop_offsets))
            warnings += find_caveats(status, ())
        if unknown:
            warnings.append(
                f"the source has not reported whether {some_of(unknown)} received records in the meantime"
            )
        self.report = replace(
            self.report, topics=topics, warnings=tuple(dict.fromkeys(warnings)), late=tuple(late)
        )
