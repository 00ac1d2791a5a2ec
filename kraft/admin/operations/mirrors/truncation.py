"""Truncates the partitions that cannot follow their source. Each function raises OperationError."""

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.private.mirrors import TRUNCATE_MIRROR_TOPIC, MirrorState, ProblemKind, TopicTruncation
from kraft.admin.operations.mirrors.calls import ask
from kraft.admin.operations.mirrors.comparison import find_common_end, offset_ranges, probe_of
from kraft.admin.operations.mirrors.set_aside import set_aside, set_aside_name
from kraft.admin.operations.mirrors.status import MirrorStatus, describe_mirror
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.target import Target

_ENDED_BY_TRUNCATION: Final = (ProblemKind.DIVERGED, ProblemKind.PASSED, ProblemKind.MISSED_TOMBSTONES)


class TruncatedPartition(msgspec.Struct, frozen=True):
    """A partition with the offsets from `start` up to `end`, which is copied anew from `offset` on."""

    partition: int
    offset: int
    start: int
    end: int

    @property
    def removed(self) -> range:
        """The offsets that the truncation removes."""
        return range(max(self.offset, self.start), self.end)


class TruncatedTopic(msgspec.Struct, frozen=True):
    """The truncation of a topic. Afterwards, `saved` counts the records in the topic `saved_in`."""

    topic: str
    partitions: tuple[TruncatedPartition, ...]
    saved: int = 0
    saved_in: str | None = None


class MirrorTruncation(msgspec.Struct, frozen=True):
    """The truncations of a mirror's topics. `cuts` is their name in the JSON output."""

    name: str
    cuts: tuple[TruncatedTopic, ...]


async def plan_truncations(target: Target, name: str, words: Sequence[str]) -> MirrorTruncation:
    """Find the offset at which to truncate each stuck partition.

    That is the first difference from the source. If compaction hides the place of that difference, no record
    is known to be equal, and the partition is copied anew from offset 0.
    """
    stuck = _stuck(await describe_mirror(target, name), words)
    truncations = []
    for topic, ranges in (await offset_ranges(target, stuck)).items():
        partitions = []
        for index, kind in stuck[topic].items():
            offset = 0
            span = ranges[index]
            if kind is ProblemKind.DIVERGED:
                common = await find_common_end(probe_of(target, name, topic, index), span.stop)
                offset = common.offset if common.is_proven else 0
            partitions.append(TruncatedPartition(index, offset, span.start, span.stop))
        truncations.append(TruncatedTopic(topic, tuple(partitions)))
    return MirrorTruncation(name, tuple(truncations))


async def apply_truncation(
    target: Target, name: str, truncation: TruncatedTopic, *, discards: bool = False
) -> TruncatedTopic:
    """Set the records aside, unless the caller `discards` them. Then truncate, and copy again."""
    ranges = {partition.partition: partition.removed for partition in truncation.partitions}
    saved = 0 if discards else await set_aside(target, truncation.topic, ranges)
    offsets = {partition.partition: partition.offset for partition in truncation.partitions}
    await ask(target, TRUNCATE_MIRROR_TOPIC, TopicTruncation(name, truncation.topic, offsets))
    return replace(truncation, saved=saved, saved_in=set_aside_name(truncation.topic) if saved else None)


async def wait_for_truncations(target: Target, plan: MirrorTruncation) -> None:
    """Wait, within the timeout, until no leader reports the problems from before the truncations."""
    topics = [truncation.topic for truncation in plan.cuts]
    await repeat_until(
        lambda: describe_mirror(target, plan.name), lambda status: not _stuck(status, topics), target.timeout
    )


def _stuck(status: MirrorStatus, words: Sequence[str]) -> dict[str, dict[int, ProblemKind]]:
    """The partitions that need a truncation. Stale keys take precedence, since they need all records anew."""
    chosen = {topic.name: topic for topic in status.select(words) if topic.state is MirrorState.MIRRORING}
    stuck: dict[str, dict[int, ProblemKind]] = {}
    for problem in status.problems:
        if problem.kind in _ENDED_BY_TRUNCATION and problem.topic in chosen and problem.partition is not None:
            stuck.setdefault(problem.topic, {})[problem.partition] = problem.kind
    for topic in chosen.values():
        for index in topic.missed_tombstones:
            stuck.setdefault(topic.name, {})[index] = ProblemKind.MISSED_TOMBSTONES
    return stuck
