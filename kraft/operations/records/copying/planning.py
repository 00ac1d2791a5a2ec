"""Previews a copy: the topics to create, the offsets that are left to copy, and the groups."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping

import msgspec
from msgspec.structs import replace

from kraft.client.admin import Admin
from kraft.client.cluster import Topic
from kraft.client.consuming.offset_lookup import NO_EPOCH, OffsetLookup, TopicPartition
from kraft.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.operations.records.copying.group_offsets import GroupCopy, plan_groups
from kraft.operations.records.copying.journal import JOURNAL_TOPIC, CopyJournal, copy_id
from kraft.operations.records.copying.topic_configs import PINNED_KEYS, configs_of_copy, notes_on_existing
from kraft.operations.records.query import RecordQuery
from kraft.operations.records.scanning.ranges import format_cursor, require_online, resolve_ranges
from kraft.operations.records.scanning.scan import TopicScan
from kraft.operations.target import Target
from kraft.operations.topics.lookup import fetch_topics, topic_id_of


class CopyOptions(msgspec.Struct, frozen=True):
    """The choices for a copy. `groups` is None for all groups of the copied topics.

    With `append`, a destination may hold other records already. Without `skip_undecodable`, a record that the
    filter cannot decode stops the copy, because no later run would read that record again.
    """

    groups: tuple[str, ...] | None = ()
    replication_factor: int | None = None
    append: bool = False
    transactions: bool = True
    skip_undecodable: bool = False


class NewTopicCopy(msgspec.Struct, frozen=True):
    """The settings of a destination that has to be created."""

    replication_factor: int
    configs: dict[str, str]


class TopicCopy(msgspec.Struct, frozen=True):
    """The copy of one topic. The cursor of `query` has the `offsets` that are left to read."""

    query: RecordQuery
    topic_id: str
    destination: str
    partitions: int
    offsets: int
    create: NewTopicCopy | None
    resumes: bool
    notes: tuple[str, ...]


class CopyPlan(msgspec.Struct, frozen=True):
    """A copy up to the ends that the topics had during the preview."""

    topics: tuple[TopicCopy, ...]
    groups: tuple[GroupCopy, ...]
    transactions: bool
    skip_undecodable: bool
    notes: tuple[str, ...]

    @property
    def warnings(self) -> tuple[str, ...]:
        """The notes of the plan and of its topics."""
        return (*(note for each in self.topics for note in each.notes), *self.notes)


async def copyable_topics(source: Target) -> list[str]:
    """The names of all topics that do not belong to the cluster itself."""
    return [
        each.name for each in await fetch_topics(source) if not each.internal and each.name != JOURNAL_TOPIC
    ]


async def plan_copy(
    source: Target, receiver: Target, queries: Mapping[str, RecordQuery], options: CopyOptions
) -> CopyPlan:
    """Preview the copy of each query's records. `queries` are given by the name of their destination."""
    # The groups come first, so that no committed offset is beyond the copied records.
    groups, notes = await plan_groups(source, {each.topic for each in queries.values()}, options.groups)
    existing = {each.name: each for each in await fetch_topics(receiver, [*queries, JOURNAL_TOPIC])}
    journal = CopyJournal(receiver)
    if JOURNAL_TOPIC in existing:
        await journal.read()
    planner = _Planner(source, receiver, journal, options)
    with translated():
        topics = [await planner.plan(query, name, existing.get(name)) for name, query in queries.items()]
    return CopyPlan(tuple(topics), groups, options.transactions, options.skip_undecodable, notes)


def ranges_after(ranges: Mapping[int, range], positions: Mapping[int, int]) -> dict[int, range]:
    """The parts of the ranges that a copy with these positions has not read."""
    return {each: range(max(span.start, positions.get(each, 0)), span.stop) for each, span in ranges.items()}


class _Planner(msgspec.Struct, frozen=True):
    source: Target
    receiver: Target
    journal: CopyJournal
    options: CopyOptions

    async def plan(self, query: RecordQuery, name: str, existing: Topic | None) -> TopicCopy:
        if query.is_backward or query.follow or query.limit or query.max_seconds is not None:
            raise invalid("a copy reads whole ranges, and forwards", "Use a replay for the last records.")
        topic, ranges, _, offline, unread = (await TopicScan.prepare(self.source, query)).resolved
        require_online(topic.name, offline)
        create, positions = None, None
        if name == JOURNAL_TOPIC or (existing is not None and existing.internal):
            raise invalid(f"{name} is an internal topic", "Copy to another topic.")
        if existing is None:
            create, notes = await self._new_topic(topic)
        else:
            key = copy_id(topic, existing, query)
            positions = self.journal.positions.get(key)
            notes = await self._check_existing(topic, existing, resumes=positions is not None)
            notes += self._gaps(key, ranges)
            await self._require_untruncated(key, topic.name, name)
        left = ranges_after(ranges, positions or {})
        return TopicCopy(
            replace(query, cursor=format_cursor(left)),
            topic_id_of(topic),
            name,
            len(topic.partitions),
            sum(map(len, left.values())),
            create,
            positions is not None,
            (*unread, *(f"{name}: {note}" for note in notes)),
        )

    async def _require_untruncated(self, key: str, topic: str, destination: str) -> None:
        """Raise OperationError if the source reuses offsets that the copy has passed (KIP-320)."""
        known = self.journal.epochs.get(key, {})
        epochs = {TopicPartition(topic, each): epoch for each, epoch in known.items() if epoch != NO_EPOCH}
        async with asyncio.timeout(self.source.timeout):
            ends = await OffsetLookup(self.source.cluster, self.source.patience).epoch_ends(epochs)
        for (_, each), end in ends.items():
            if 0 <= end.offset < self.journal.positions[key][each]:
                reason = f"{topic}-{each} has lost the copied records from offset {end.offset} on"
                advice = f"Copy to a new topic with --as; only {destination} still has those records."
                raise OperationError(FailureKind.CONFLICT, f"{reason}, as after an unclean election", advice)

    def _gaps(self, key: str, ranges: Mapping[int, range]) -> Iterator[str]:
        """Name the offsets that neither the earlier runs nor this run copy."""
        starts, positions = self.journal.starts.get(key, {}), self.journal.positions.get(key, {})
        for each, span in ranges.items():
            if gap := range(span.start, starts.get(each, 0)):
                cause = "the first run began behind them"
            elif gap := range(positions.get(each, 0 if positions else span.start), span.start):
                cause = "they are deleted, or before the start"
            else:
                continue
            yield f"offsets {gap[0]} to {gap[-1]} of partition {each} are not copied: {cause}"

    async def _new_topic(self, topic: Topic) -> tuple[NewTopicCopy, list[str]]:
        admin, before = Admin(self.source.cluster), len(topic.partitions[0].replicas)
        replicas = self.options.replication_factor or min(before, len(self.receiver.cluster.brokers))
        own = await admin.effective_configs(topic.name, PINNED_KEYS) | await admin.topic_configs(topic.name)
        configs, notes = configs_of_copy(own, replicas)
        if replicas < before and self.options.replication_factor is None:
            notes.append(f"the replication factor becomes {replicas}, the number of brokers")
        return NewTopicCopy(replicas, configs), notes

    async def _check_existing(self, topic: Topic, existing: Topic, *, resumes: bool) -> list[str]:
        name, partitions = existing.name, len(topic.partitions)
        if (name, existing.topic_id, self.receiver.cluster.cluster_id) == (
            topic.name,
            topic.topic_id,
            self.source.cluster.cluster_id,
        ):
            raise invalid(
                f"{name} would be copied onto itself",
                "Name another cluster by --to, or another topic by --as.",
            )
        if len(existing.partitions) < partitions:
            reason = f"the destination {name} has fewer partitions than the source"
            advice = (
                f"Run `kraft topics alter {name} --partitions {partitions}` there, or use `kraft replay`."
            )
            raise OperationError(FailureKind.CONFLICT, reason, advice)
        held = await resolve_ranges(self.receiver, RecordQuery(name, uncommitted=True))
        require_online(name, held.offline)
        if any(held.ranges.values()) and not resumes and not self.options.append:
            reason = f"the destination {name} has records that a copy of this topic and filter did not write"
            raise OperationError(FailureKind.CONFLICT, reason, "Pass --append to add to them.")
        notes = []
        if len(existing.partitions) > partitions:
            notes.append("with its additional partitions, new records of a key may go to another partition")
        return notes + notes_on_existing(
            await Admin(self.source.cluster).effective_configs(topic.name, PINNED_KEYS),
            await Admin(self.receiver.cluster).effective_configs(name, PINNED_KEYS),
        )
