"""Compares promoted topics with the source, which forgotten clients may still use. Changes nothing."""

import asyncio
from collections.abc import Mapping
from functools import partial

from coordinator.group.shard import GroupShard
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.copy_journal import JOURNAL_TOPIC, journal_key
from kafkawire.private.mirrors import (
    MAX_DIFFERENCES,
    GroupProgress,
    GroupState,
    LateChanges,
    LateRecords,
    MirrorState,
    OffsetDifference,
)
from kraft.client.cluster import describe_topics
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copies import is_recreated
from kraft.server.broker.mirrors.source import (
    EARLIEST,
    LATEST,
    SourceCluster,
    SourceError,
    SourcePartition,
    in_chunks,
)
from kraft.server.broker.mirrors.source_groups import (
    GROUPS_AT_ONCE,
    PENDING,
    ListedGroup,
    is_active,
    is_queue,
    list_groups,
    read_group,
)
from kraft.server.broker.mirrors.way_back import WayBackJournal
from metadata.image import INTERNAL_TOPICS
from metadata.records import MirrorRecord


class LateSurvey:
    """One look at the source."""

    def __init__(
        self, context: MirrorContext, source: SourceCluster, mirror: MirrorRecord, journal: WayBackJournal
    ) -> None:
        self._journal = journal
        self._context = context
        self._source = source
        self._mirror = mirror
        self._stop_offsets: dict[str, Mapping[int, int]] = {}
        """The topics to compare. A topic that only the source has is there without offsets."""
        self._deleted: list[str] = []
        self._records: list[LateRecords] = []
        self._groups: list[GroupProgress] = []
        self._unknown: list[str] = []

    async def run(self) -> LateChanges:
        """A failure of either cluster is a part of the result."""
        try:
            with self._source.contained():
                await self._compare_records(await self._find_partitions())
                await self._compare_groups()
        except SourceError as error:
            self._unknown.append(error.message)
        return LateChanges(
            tuple(self._records), tuple(self._groups), tuple(self._deleted), tuple(self._unknown)
        )

    async def _find_partitions(self) -> list[SourcePartition]:
        """The source's partitions. After a reversal a topic follows this cluster, and takes nothing late."""
        image = self._context.image
        states = {topic.name: state for topic, state in image.topics.of_mirror(self._mirror.name)}
        promoted = {
            name: state
            for name, state in states.items()
            if state.state is MirrorState.STOPPED and state.stop_offsets
        }
        if not promoted:
            return []
        own_id = self._context.base.identity.cluster_id
        following = {name for name, origins in (await self._source.origins()).items() if own_id in origins}
        if self._mirror.is_stopped and not following:
            for topic in describe_topics(await self._source.metadata(None)):
                is_own = topic.internal or topic.name in INTERNAL_TOPICS or topic.name in image.topics.by_name
                if not is_own and self._mirror.settings.covers_topic(topic.name):
                    self._stop_offsets[topic.name] = {}
        for answer in (await self._source.metadata(promoted)).topics:
            if answer.name is None or answer.name not in promoted or answer.name in following:
                continue
            state = promoted[answer.name]
            if answer.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self._deleted.append(answer.name)
            elif answer.error_code:
                self._unknown.append(
                    f"the source refuses {answer.name}: {ErrorCode.of(answer.error_code).name}"
                )
            elif is_recreated(state.source_topic_id, answer.topic_id):
                self._deleted.append(answer.name)
                self._stop_offsets[answer.name] = {}
            else:
                self._stop_offsets[answer.name] = state.stop_offsets
        topics = self._source.client.topics
        return [
            (name, index)
            for name in self._stop_offsets
            if name in topics
            for index in range(len(topics[name].partitions))
        ]

    async def _compare_records(self, partitions: list[SourcePartition]) -> None:
        ends = await self._source.offsets(partitions, LATEST)
        silent = [f"{name}-{index}" for name, index in partitions if (name, index) not in ends]
        if silent:
            self._unknown.append(
                f"no leader of the source answers for {len(silent):,} partitions, such as {silent[0]}"
            )
        stops = {key: self._stop_offsets[key[0]].get(key[1], 0) for key in partitions}
        longer = [key for key in partitions if ends.get(key, 0) > stops[key]]
        starts = await self._source.offsets(longer, EARLIEST)
        beyond = {key: range(max(stops[key], starts.get(key, 0)), ends[key]) for key in longer}
        if any(beyond.values()):
            await self._find_late(beyond)

    async def _find_late(self, beyond: Mapping[SourcePartition, range]) -> None:
        """Of the source's offsets beyond the promotion, leave out those that the way back accounts for.

        The ends were read first. The journal announces each record before its write, so it covers those ends.
        """
        keys = self._journal_keys()
        try:
            await self._journal.catch_up(keys.values())
        except KafkaError as error:
            self._unknown.append(
                f"late records may come from the failback copy, since {JOURNAL_TOPIC} cannot be read: "
                f"{error.message}"
            )
        for (topic, index), offsets in beyond.items():
            late, is_unfinished = self._journal.split(keys.get(topic, ""), index, offsets)
            if len(late) > MAX_DIFFERENCES:
                self._unknown.append(f"{topic}-{index} has more late records than are listed")
            self._records += (
                LateRecords(topic, index, part.start, part.stop) for part in late[:MAX_DIFFERENCES]
            )
            if is_unfinished:
                self._unknown.append(
                    f"the failback copy has not finished its last records in {topic}-{index}"
                )

    def _journal_keys(self) -> dict[str, str]:
        """The key of each promoted topic's way back."""
        keys = {}
        for name, stop_offsets in self._stop_offsets.items():
            here = self._context.image.topics.get(name)
            there = self._source.client.topics.get(name)
            if stop_offsets and here is not None and there is not None:
                keys[name] = journal_key((name, here.topic_id.bytes), (name, there.topic_id), stop_offsets)
        return keys

    async def _compare_groups(self) -> None:
        if not self._mirror.settings.groups or not any(self._stop_offsets.values()):
            return
        for broker_id in tuple(self._source.client.brokers):
            ours = [
                group
                for group in await list_groups(self._source, broker_id)
                if self._mirror.settings.covers_group(group.group_id)
                and self._context.coordinates(group.group_id)
            ]
            for groups in in_chunks(ours, GROUPS_AT_ONCE):
                await asyncio.gather(*(self._compare_group(broker_id, group) for group in groups))

    async def _compare_group(self, broker_id: int, group: ListedGroup) -> None:
        """Offsets beyond the promotion mean other records on each side, and are not compared."""
        try:
            offsets, _ = await read_group(self._source, broker_id, group, self._stop_offsets, is_stable=False)
            own = await self._own_offsets(group) if offsets else {}
        except KafkaError as error:
            self._unknown.append(f"group {group.group_id[:200]!r}: {error.message or error.code.name}")
            return
        differences = []
        for topic, index, offset, *_ in offsets:
            here = own.get((topic, index), -1)
            if offset == PENDING:
                self._unknown.append(
                    f"the source has no position of {group.group_id[:200]!r} in {topic}-{index}"
                )
            elif max(here, 0) < min(offset, self._stop_offsets[topic].get(index, 0)):
                differences.append(OffsetDifference(topic, index, here, offset))
        if differences:
            topics = tuple(dict.fromkeys(difference.topic for difference in differences))
            listed = tuple(differences[:MAX_DIFFERENCES])
            self._groups.append(
                GroupProgress(
                    group.group_id, GroupState.BEHIND, topics, is_queue(group), is_active(group), listed
                )
            )

    async def _own_offsets(self, group: ListedGroup) -> dict[SourcePartition, int]:
        context = self._context
        if context.groups.partition_of(group.group_id) < 0:  # no group has ever been here
            return {}
        if is_queue(group):
            queue = await context.share_groups.states.read(group.group_id)
            return {key: stored.finished.start for key, stored in queue.partitions.items()}
        return await context.groups.observe(group.group_id, partial(_committed_offsets, group.group_id))


def _committed_offsets(group_id: str, shard: GroupShard, *_: float) -> dict[SourcePartition, int]:
    return {(key.topic, key.partition): committed.offset for key, committed in shard.offsets.of(group_id)}
