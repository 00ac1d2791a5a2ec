"""Copies the offsets of the source's groups and queues that this broker coordinates here.

An offset never lies outside the copy. `coordinator.group.mirrored_offsets` keeps a moved group's own offsets.
A queue keeps only its start offset, which only rises.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple

from coordinator.group.commands import NewOffset
from coordinator.group.mirrored_offsets import MirrorOffsets
from coordinator.group.topics import KnownTopic
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import GroupProgress, GroupState, MirrorProblem, MirrorState, ProblemKind
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest
from kafkawire.protocol.share_groups.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copies import is_recreated
from kraft.server.broker.mirrors.source import (
    LATEST,
    SourceCluster,
    SourceError,
    SourcePartition,
    check,
    in_chunks,
)
from kraft.server.broker.monitoring.high_watermarks import OffsetRange
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TopicImage
from metadata.levels import require_share_groups
from metadata.records import MirrorRecord

GROUPS_AT_ONCE: Final = 50
"""Groups whose requests are in flight together. Kafka before 3.0 takes one group in each request."""
OFFSETS_PER_DECISION: Final = 100
MAX_KNOWN_GROUPS: Final = 100_000
_PENDING: Final = -2
"""Stands for an offset that the source cannot tell now, as during the group's transaction."""

_Listed = ListGroupsResponse.ListedGroup
KnownGroups = dict[str, _Listed]
"""The groups of earlier rounds. No broker lists a group while its coordinator fails over, or is away."""


class _QueuePosition(NamedTuple):
    """A queue in one partition of the source. -1 stands for an unknown value."""

    start: int
    lag: int


class GroupSurvey:
    """One round. With `is_final`, a group with an open transaction counts as behind."""

    def __init__(
        self, context: MirrorContext, source: SourceCluster, mirror: MirrorRecord, *, is_final: bool
    ) -> None:
        self.groups: list[GroupProgress] = []
        self.problems: list[MirrorProblem] = []
        self._context = context
        self._source = source
        self._mirror = mirror
        self._is_final = is_final
        self._topics: dict[str, TopicImage] = {}
        self._since_ms: dict[str, int] = {}
        self._finished: dict[tuple[str, SourcePartition], int] = {}
        """The highest start offset that each queue can have at the source."""

    async def run(self, known: KnownGroups) -> None:
        """Copy, fill `groups` and `problems`, and update `known`. Raises KafkaError."""
        await self._find_topics()
        if not self._topics:
            return
        unlisted = dict(known)
        for broker_id in tuple(self._source.client.brokers):
            listed = await self._list(broker_id)
            for each in listed:
                unlisted.pop(each.group_id, None)
                if len(known) < MAX_KNOWN_GROUPS:
                    known[each.group_id] = each
            for groups in in_chunks(list(filter(self._is_ours, listed)), GROUPS_AT_ONCE):
                found = await asyncio.gather(*(self._listed_offsets(broker_id, each) for each in groups))
                await self._copy_all(groups, found)
        for groups in in_chunks(list(unlisted.values()), GROUPS_AT_ONCE):
            found = await asyncio.gather(*(self._unlisted_offsets(each, known) for each in groups))
            await self._copy_all(groups, found)
            if self.problems:  # each further chunk might wait for the same absent broker
                break

    async def _copy_all(self, groups: Sequence[_Listed], found: Sequence[list[NewOffset]]) -> None:
        names = dict.fromkeys(each.topic for offsets in found for each in offsets)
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
        for each in (await self._source.metadata(mirrored)).topics:
            if each.name in mirrored and not each.error_code:
                topic, state = mirrored[each.name]
                if not is_recreated(state.source_topic_id, each.topic_id):
                    self._topics[topic.name], self._since_ms[topic.name] = topic, state.since_ms

    def _is_copied(self, offset: NewOffset) -> bool:
        topic = self._topics.get(offset.topic)
        state = None if topic is None else topic.mirrored
        return state is not None and offset.partition not in state.failures and offset.offset != -1

    async def _list(self, broker_id: int) -> list[_Listed]:
        """The mirror's groups at a broker of the source."""
        try:
            response = await self._source.call(ApiKey.LIST_GROUPS, ListGroupsRequest(), broker_id)
            check(response.error_code, "the list of groups")
        except SourceError as error:
            self.problems.append(error.problem)
            return []
        covered = [each for each in response.groups if self._mirror.settings.covers_group(each.group_id)]
        if covered:
            await self._context.internal_topics.ensure(CONSUMER_OFFSETS)
        return covered

    def _is_ours(self, group: _Listed) -> bool:
        """Whether this broker coordinates the group here, or nobody does."""
        context = self._context
        index = context.groups.partition_of(group.group_id)
        partition = context.image.topics.partition(CONSUMER_OFFSETS, index)
        return partition is None or partition.leader in (-1, context.base.identity.node_id)

    async def _listed_offsets(self, broker_id: int, group: _Listed) -> list[NewOffset]:
        try:
            return await self._offsets(broker_id, group)
        except SourceError as error:
            self.problems.append(error.problem)
            return []

    async def _unlisted_offsets(self, group: _Listed, known: KnownGroups) -> list[NewOffset]:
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
            del known[group.group_id]
        return offsets if self._is_ours(group) else []

    async def _offsets(self, broker_id: int, group: _Listed) -> list[NewOffset]:
        ask = self._start_offsets if _is_queue(group) else self._committed_offsets
        return list(filter(self._is_copied, await ask(broker_id, group.group_id)))

    async def _committed_offsets(self, broker_id: int, group_id: str) -> list[NewOffset]:
        asked = OffsetFetchRequest.OffsetFetchRequestGroup(group_id, topics=None)
        request = OffsetFetchRequest(groups=[asked], require_stable=self._is_final)
        found = []
        for group in (await self._source.call(ApiKey.OFFSET_FETCH, request, broker_id)).groups:
            _check_group(group.error_code, f"the offsets of group {group_id!r}")
            found += [
                NewOffset(
                    topic.name,
                    each.partition_index,
                    _PENDING if each.error_code else max(-1, each.committed_offset),
                    -1,
                    each.metadata or "",
                )
                for topic in group.topics
                for each in topic.partitions
            ]
        return found

    async def _start_offsets(self, broker_id: int, group_id: str) -> list[NewOffset]:
        """Kafka stores a start offset only with the next acknowledgement, so the offset may be stale.

        A drained queue starts at an end that the partition had before the lag was 0.
        """
        before = await self._queue(broker_id, group_id)
        ends = await self._source.offsets(before, LATEST)
        found = []
        for key, (start, lag) in (await self._queue(broker_id, group_id)).items():
            if key in ends and key in before and before[key].lag >= 0:
                self._finished[group_id, key] = ends[key] - before[key].lag
            is_drained = start >= 0 and lag == 0
            found.append(NewOffset(*key, ends.get(key, _PENDING) if is_drained else start, -1, ""))
        return found

    async def _queue(self, broker_id: int, group_id: str) -> dict[SourcePartition, _QueuePosition]:
        asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup(group_id, None)
        request, found = DescribeShareGroupOffsetsRequest([asked]), {}
        response = await self._source.call(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, broker_id)
        for group in response.groups:
            _check_group(group.error_code, f"the offsets of queue {group_id!r}")
            for topic in group.topics:
                for each in topic.partitions if topic.topic_name in self._topics else ():
                    position = (_PENDING, -1) if each.error_code else (each.start_offset, each.lag)
                    found[topic.topic_name, each.partition_index] = _QueuePosition(*position)
        return found

    async def _copy(
        self, group: _Listed, offsets: list[NewOffset], ranges: dict[tuple[str, int], OffsetRange]
    ) -> None:
        clamped, is_behind = [], False
        for each in offsets:
            if each.offset == _PENDING or (known := ranges.get((each.topic, each.partition))) is None:
                is_behind = True
            else:
                is_behind |= each.offset > known[1]
                clamped.append(each._replace(offset=max(known[0], min(each.offset, known[1]))))
        try:
            has_moved = await (self._store_starts if _is_queue(group) else self._commit)(
                group.group_id, clamped
            )
        except KafkaError as error:
            has_moved, is_behind = error.code is ErrorCode.NON_EMPTY_GROUP, True
            if not has_moved and not error.code.retriable:
                detail = (
                    f"this cluster refuses the offsets of group {group.group_id[:200]!r}: {error.code.name}"
                )
                self.problems.append(MirrorProblem(ProblemKind.REFUSED, detail))
        state = GroupState.MOVED if has_moved else GroupState.BEHIND if is_behind else GroupState.SYNCED
        topics = tuple(dict.fromkeys(each.topic for each in offsets))
        is_active = group.group_state.lower() not in ("", "empty", "dead")
        self.groups.append(GroupProgress(group.group_id, state, topics, _is_queue(group), is_active))

    async def _commit(self, group_id: str, offsets: Sequence[NewOffset]) -> bool:
        parts = in_chunks(offsets, OFFSETS_PER_DECISION)
        return any(
            [await self._submit(MirrorOffsets(group_id, tuple(each), self._since_ms)) for each in parts]
        )

    def _submit(self, command: MirrorOffsets) -> asyncio.Future[bool]:
        return self._context.groups.submit(command.group_id, lambda shard, *now: shard.mirror(command, *now))

    async def _store_starts(self, group_id: str, offsets: Sequence[NewOffset]) -> bool:
        context = self._context
        require_share_groups(context.image)
        await context.internal_topics.ensure(SHARE_GROUP_STATE)
        keys = [(self._topics[each.topic].topic_id.bytes, each.partition) for each in offsets]
        due: dict[KnownTopic, dict[int, int]] = {}
        has_moved = False
        for each, stored in zip(offsets, await context.share_groups.offsets(group_id, keys), strict=True):
            if stored.error:
                raise KafkaError(stored.error)
            finished = self._finished.get((group_id, (each.topic, each.partition)), 0)
            has_moved |= stored.start_offset > max(each.offset, finished)
            if stored.start_offset < each.offset and (topic := context.groups.topics.get(each.topic)):
                due.setdefault(topic, {})[each.partition] = each.offset
        if due:
            await context.share_groups.reset(group_id, due)
        return has_moved


def _check_group(code: int, subject: str) -> None:
    if code != ErrorCode.GROUP_ID_NOT_FOUND:  # a deleted group has no offsets
        check(code, subject)


def _is_queue(group: _Listed) -> bool:
    return group.group_type.lower() == "share"
