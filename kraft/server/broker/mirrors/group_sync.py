"""Copies the offsets of the source's groups and queues that this broker coordinates here.

An offset never lies outside the copy. `coordinator.group.mirrored_offsets` keeps a moved group's own offsets,
and `coordinator.group.moved_positions` compares them with the source's. `queue_sync` copies the queues.
"""

import asyncio
from collections.abc import Container, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from coordinator.group.commands import NewOffset
from coordinator.group.mirrored_offsets import DroppedOffsets, MirrorOffsets
from coordinator.group.moved_positions import Positions, compare_positions
from coordinator.group.shard import GroupShard
from coordinator.share_state.mirrored import SourceTasks
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import (
    MAX_DIFFERENCES,
    GroupProgress,
    GroupState,
    MirrorProblem,
    MirrorState,
    OffsetDifference,
    ProblemKind,
)
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copies import is_recreated
from kraft.server.broker.mirrors.queue_sync import CopiedGroup, belongs_to_source, copy_queue, drop_queue
from kraft.server.broker.mirrors.source import SourceCluster, SourceError, SourcePartition, in_chunks
from kraft.server.broker.mirrors.source_groups import (
    GROUPS_AT_ONCE,
    PENDING,
    ListedGroup,
    is_active,
    is_queue,
    list_groups,
    read_group,
)
from kraft.server.broker.monitoring.high_watermarks import OffsetRange
from logstore.invariants import violated
from metadata.image import CONSUMER_OFFSETS, TopicImage
from metadata.records import MirrorRecord

OFFSETS_PER_DECISION: Final = 100
MAX_KNOWN_GROUPS: Final = 100_000


class KnownGroups(msgspec.Struct):
    """The results of earlier rounds, by group id."""

    listed: dict[str, ListedGroup] = {}
    """No broker lists a group while its coordinator fails over, or is away."""
    positions: dict[str, dict[SourcePartition, Positions]] = {}
    """The last comparison of each moved group."""
    missing: dict[str, set[SourcePartition]] = {}
    """The copied offsets that the source lacked in the last round."""


class GroupSurvey:
    """One round. With `is_final`, a group with an open transaction counts as behind."""

    def __init__(
        self,
        context: MirrorContext,
        source: SourceCluster,
        mirror: MirrorRecord,
        known: KnownGroups,
        *,
        is_final: bool,
    ) -> None:
        self.groups: list[GroupProgress] = []
        self.problems: list[MirrorProblem] = []
        self._context = context
        self._source = source
        self._mirror = mirror
        self._known = known
        self._is_final = is_final
        self._topics: dict[str, TopicImage] = {}
        self._since_ms: dict[str, int] = {}
        self._tasks: dict[str, dict[SourcePartition, SourceTasks]] = {}
        self._copied: dict[str, set[SourcePartition]] = {}
        """The partitions in which each group here has a position that may follow the source's deletion."""
        self._missing: dict[str, set[SourcePartition]] = {}

    async def run(self) -> None:
        """Copy, fill `groups` and `problems`, and update the known groups. Raises KafkaError."""
        await self._find_topics()
        if not self._topics:
            return
        known = self._known.listed
        unlisted = await self._find_copied_groups() | known
        for broker_id in tuple(self._source.client.brokers):
            listed = await self._list(broker_id)
            for group in listed:
                unlisted.pop(group.group_id, None)
                if len(known) < MAX_KNOWN_GROUPS:
                    known[group.group_id] = group
            for groups in in_chunks(list(filter(self._is_ours, listed)), GROUPS_AT_ONCE):
                found = await asyncio.gather(*(self._listed_offsets(broker_id, group) for group in groups))
                await self._copy_all(groups, found)
        for groups in in_chunks(list(unlisted.values()), GROUPS_AT_ONCE):
            await self._copy_all(groups, await asyncio.gather(*map(self._unlisted_offsets, groups)))
            if self.problems:  # each further chunk might wait for the same absent broker
                break
        self._known.missing = self._missing

    def with_unanswered(self, earlier: Sequence[GroupProgress]) -> list[GroupProgress]:
        """The groups, and the last result of each group that this round could not compare.

        So a promotion without the source can still name the tasks that will run again.
        """
        has_compared_all = self._mirror.is_running and not self.problems
        if self._mirror.is_stopped or has_compared_all:
            return self.groups
        unanswered = self._known.listed.keys() - {group.group_id for group in self.groups}
        return self.groups + [
            replace(group, state=GroupState.BEHIND) if group.state is GroupState.SYNCED else group
            for group in earlier
            if group.group_id in unanswered and self._is_ours(self._known.listed[group.group_id])
        ]

    async def _copy_all(self, groups: Sequence[ListedGroup], found: Sequence[list[NewOffset]]) -> None:
        names = dict.fromkeys(offset.topic for offsets in found for offset in offsets)
        ranges = await self._context.ranges(self._topics[name] for name in names)
        pairs = zip(groups, found, strict=True)
        await asyncio.gather(*(self._copy(group, offsets, ranges) for group, offsets in pairs if offsets))

    async def _find_topics(self) -> None:
        """The offsets in a recreated topic, or in a partition that has diverged, mean other records."""
        known = self._context.image.topics.of_mirror(self._mirror.name)
        mirrored = {
            topic.name: (topic, state) for topic, state in known if state.state is MirrorState.MIRRORING
        }
        if not mirrored or not self._mirror.settings.groups:
            return
        for candidate in (await self._source.metadata(mirrored)).topics:
            if candidate.name in mirrored and not candidate.error_code:
                topic, state = mirrored[candidate.name]
                if not is_recreated(state.source_topic_id, candidate.topic_id):
                    self._topics[topic.name] = topic
                    self._since_ms[topic.name] = state.since_ms

    async def _find_copied_groups(self) -> dict[str, ListedGroup]:
        """The groups here that the source must have too. Memory alone would miss them after a restart."""
        runtime = self._context.groups.runtime
        found = {}
        for index in runtime.indices():
            shard = runtime.shard(index)
            if shard is None:
                continue
            for group_ids in in_chunks(
                sorted({*shard.offsets.groups(), *shard.shares.groups}), GROUPS_AT_ONCE
            ):
                for group_id in filter(self._mirror.settings.covers_group, group_ids):
                    partitions = shard.copied_partitions(group_id, self._since_ms)
                    if partitions and not await self._is_own_queue(shard, group_id):
                        self._copied[group_id] = partitions
                        kind = "share" if shard.is_share(group_id) else "classic"
                        found[group_id] = ListedGroup(group_id=group_id, group_type=kind)
                await asyncio.sleep(0)
        return found

    async def _is_own_queue(self, shard: GroupShard, group_id: str) -> bool:
        """The source is not asked for such a queue: an older Kafka would refuse the request."""
        queue = shard.shares.groups.get(group_id)
        if queue is None or queue.is_copy:
            return False
        try:
            return not belongs_to_source(
                self._context, await self._context.share_groups.states.read(group_id)
            )
        except KafkaError:
            return True

    def _is_copied(self, offset: NewOffset) -> bool:
        state = self._topics[offset.topic].mirrored
        return state is not None and offset.partition not in state.failures and offset.offset != -1

    async def _list(self, broker_id: int) -> list[ListedGroup]:
        """The mirror's groups at a broker of the source."""
        try:
            listed = await list_groups(self._source, broker_id)
        except SourceError as error:
            self.problems.append(error.problem)
            return []
        covered = [group for group in listed if self._mirror.settings.covers_group(group.group_id)]
        if covered:
            await self._context.internal_topics.ensure(CONSUMER_OFFSETS)
        return covered

    def _is_ours(self, group: ListedGroup) -> bool:
        return self._context.coordinates(group.group_id)

    async def _listed_offsets(self, broker_id: int, group: ListedGroup) -> list[NewOffset]:
        try:
            return await self._offsets(broker_id, group)
        except SourceError as error:
            self.problems.append(error.problem)
            return []

    async def _unlisted_offsets(self, group: ListedGroup) -> list[NewOffset]:
        """Ask the group's coordinator. Forget a group that is deleted, or that the ACLs hide."""
        offsets: list[NewOffset] = []
        try:
            if self._mirror.settings.covers_group(group.group_id):
                offsets = await self._offsets(await self._source.coordinator_of(group.group_id), group)
        except SourceError as error:
            if error.problem.kind is not ProblemKind.DENIED:
                self.problems.append(error.problem)
                return []
        if not offsets:
            self._known.listed.pop(group.group_id, None)
            self._known.positions.pop(group.group_id, None)
        return offsets if self._is_ours(group) else []

    async def _offsets(self, broker_id: int, group: ListedGroup) -> list[NewOffset]:
        offsets, self._tasks[group.group_id] = await read_group(
            self._source, broker_id, group, self._topics, is_stable=self._is_final
        )
        await self._follow_deletions(group, offsets)
        return list(filter(self._is_copied, offsets))

    async def _follow_deletions(self, group: ListedGroup, offsets: Sequence[NewOffset]) -> None:
        """Delete the positions that the group's coordinator has lacked in two rounds in a row.

        One answer is not enough: a deposed coordinator may not know a young group.
        """
        group_id = group.group_id
        copied = self._copied.get(group.group_id, set())
        if is_queue(group):  # Kafka shows -1 for a partition whose share coordinator is away
            topics = {offset.topic for offset in offsets}
            missing = {key for key in copied if key[0] not in topics}
        else:
            missing = copied - {(offset.topic, offset.partition) for offset in offsets if offset.offset != -1}
        if not missing:
            return
        self._missing[group_id] = missing
        confirmed = missing.intersection(self._known.missing.get(group_id, ()))
        if confirmed:
            _check_deletable(group_id, confirmed, self._topics, offsets)
            with suppress(KafkaError):  # the next round tries again
                if is_queue(group):
                    await drop_queue(self._context, group_id, (topic for topic, _ in confirmed))
                else:
                    command = DroppedOffsets(group_id, frozenset(confirmed), self._since_ms)
                    await self._context.groups.submit(group_id, lambda shard, *_: shard.drop_copied(command))

    async def _copy(
        self, group: ListedGroup, offsets: list[NewOffset], ranges: dict[tuple[str, int], OffsetRange]
    ) -> None:
        group_id = group.group_id
        tasks = self._tasks[group.group_id]
        ready = {
            (offset.topic, offset.partition): offset
            for offset in offsets
            if (offset.topic, offset.partition) in ranges and offset.offset != PENDING
        }
        reached = {key: tasks[key].finished.end if key in tasks else ready[key].offset for key in ready}
        has_unknown_position = len(ready) < len(offsets)
        is_beyond_copy = any(end > ranges[key][1] for key, end in reached.items())
        is_behind = has_unknown_position or is_beyond_copy
        try:
            if is_queue(group):
                copied = await copy_queue(self._context, group_id, {key: tasks[key] for key in ready}, ranges)
            else:
                copied = await self._commit(group_id, ready, ranges)
            differences = self._stale_positions(group_id, copied)
        except KafkaError as error:
            copied = CopiedGroup(has_moved=False, own={})
            differences = ()
            is_behind = True
            if error.code is not ErrorCode.NON_EMPTY_GROUP and not error.code.retriable:
                detail = f"this cluster refuses the offsets of group {group_id[:200]!r}: {error.code.name}"
                self.problems.append(MirrorProblem(ProblemKind.REFUSED, detail))
        if is_behind or differences:
            state = GroupState.BEHIND
        else:
            state = GroupState.MOVED if copied.has_moved else GroupState.SYNCED
        topics = tuple(dict.fromkeys(offset.topic for offset in offsets))
        self.groups.append(
            GroupProgress(
                group_id=group_id,
                state=state,
                topics=topics,
                is_queue=is_queue(group),
                is_active_at_source=is_active(group),
                differences=differences,
                repeated_tasks=copied.repeated_tasks,
            )
        )

    def _stale_positions(self, group_id: str, copied: CopiedGroup) -> tuple[OffsetDifference, ...]:
        compared = compare_positions(copied.own, self._known.positions.pop(group_id, {}))
        if compared:
            self._known.positions[group_id] = compared
        stale = [
            OffsetDifference(*key, positions.here, positions.source)
            for key, positions in sorted(compared.items())
            if positions.is_stale
        ]
        return tuple(stale[:MAX_DIFFERENCES])

    async def _commit(
        self,
        group_id: str,
        offsets: dict[SourcePartition, NewOffset],
        ranges: dict[SourcePartition, OffsetRange],
    ) -> CopiedGroup:
        clamped = [
            offset._replace(offset=max(ranges[key][0], min(offset.offset, ranges[key][1])))
            for key, offset in offsets.items()
        ]
        has_moved = False
        for part in in_chunks(clamped, OFFSETS_PER_DECISION):
            has_moved |= await self._submit(MirrorOffsets(group_id, tuple(part), self._since_ms))
        if not has_moved:
            return CopiedGroup(has_moved, {})

        def read_own(shard: GroupShard, *_: float) -> dict[SourcePartition, Positions]:
            """The deleted records below the log start make no difference."""
            stored = shard.offsets.by_topic(group_id)
            own = {}
            for key, offset in offsets.items():
                committed = stored.get(offset.topic, {}).get(offset.partition)
                log_start = ranges[key][0]
                if committed is not None:
                    own[key] = Positions(max(committed.offset, log_start), max(offset.offset, log_start))
                elif offset.offset > log_start:
                    own[key] = Positions(-1, offset.offset)
            return own

        return CopiedGroup(has_moved, await self._context.groups.observe(group_id, read_own))

    def _submit(self, command: MirrorOffsets) -> asyncio.Future[bool]:
        return self._context.groups.submit(command.group_id, lambda shard, *now: shard.mirror(command, *now))


def _check_deletable(
    group_id: str, partitions: set[SourcePartition], topics: Container[str], at_source: Sequence[NewOffset]
) -> None:
    kept = {(offset.topic, offset.partition) for offset in at_source if offset.offset != -1}
    are_mirrored = all(topic in topics for topic, _ in partitions)
    if not are_mirrored or not kept.isdisjoint(partitions):
        violated(
            "a mirror deletes only positions in its own topics that the source lacks",
            group=group_id,
            partitions=sorted(partitions),
        )
