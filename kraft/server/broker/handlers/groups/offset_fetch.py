"""OffsetFetch (key 9): the committed offsets of groups.

Versions 1-10: several groups from version 8, topic ids in version 10. Only offsets that all in-sync replicas
have are returned. With `require_stable`, pending offsets of a transaction give UNSTABLE_OFFSET_COMMIT.
"""

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from coordinator.group.commands import FetchedOffset, FetchOffsets
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kafkawire.steps import Steps
from kafkawire.versions.groups import has_group_error, names_topics_by_id
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each
from kraft.server.broker.handlers.topic_names import find_topic, why_unknown
from kraft.server.broker.network.dispatch import Request

_AskedGroup = OffsetFetchRequest.OffsetFetchRequestGroup
_AskedTopic = _AskedGroup.OffsetFetchRequestTopics
_Group = OffsetFetchResponse.OffsetFetchResponseGroup
_Topic = _Group.OffsetFetchResponseTopics


Asked = tuple[tuple[str, tuple[int, ...]], ...]
"""Topic names with partition indexes."""


COMMITTED_OFFSETS_PER_STEP: Final = 2000
"""Partitions that OffsetFetch asks the coordinator for at once."""


class OffsetFetchHandler:
    """Handles OffsetFetch requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._replicas = context.replicas
        self._turns = context.turns

    async def __call__(self, request: Request, message: OffsetFetchRequest) -> OffsetFetchResponse:
        stable = bool(message.require_stable)
        asked = await self._turns.finish(_distinct(message.groups), request.connection)
        sent: dict[str, set[PartitionName]] = {}
        groups = await process_each(
            asked,
            lambda group: self._fetch(request, group, stable, sent.setdefault(group.group_id, set())),
            request.connection,
            lambda group: group.group_id,
        )
        return OffsetFetchResponse(groups=groups)

    def _name(self, topic: _AskedTopic) -> str | None:
        found = find_topic(self._replicas.topics, topic.name, topic.topic_id, by_id=True)
        return None if found is None else found.name

    async def _fetch(
        self, request: Request, group: _AskedGroup, require_stable: bool, sent: set[PartitionName]
    ) -> _Group:
        by_id = names_topics_by_id(request.version)
        topics = None
        unknown = []
        if group.topics is not None:
            named = [(topic, self._name(topic) if by_id else topic.name) for topic in group.topics]
            topics = tuple(
                (name, tuple(topic.partition_indexes)) for topic, name in named if name is not None
            )
            unknown = [topic for topic, name in named if name is None]
        command = FetchOffsets(group.group_id, topics, require_stable, group.member_id, group.member_epoch)
        code = ErrorCode.NONE
        try:
            found = await self._found(command)
        except KafkaError as error:
            code = error.code
            found = [] if has_group_error(request.version) else _refused(command, code)
        results = await self._turns.finish(self._topics(found, sent, by_id=by_id), request.connection)
        if code is ErrorCode.NONE:
            results += [self._unknown(topic) for topic in unknown]
        return _Group(group_id=command.group_id, error_code=code, topics=results)

    async def _found(self, command: FetchOffsets) -> list[tuple[str, tuple[FetchedOffset, ...]]]:
        """Fetch the offsets from the coordinator in parts. Raises KafkaError."""
        asked = command.topics
        if asked is None:
            group_id = command.group_id
            asked = await self._groups.observe(
                group_id, lambda shard, *_: shard.offsets.partitions_of(group_id)
            )
        found: list[tuple[str, tuple[FetchedOffset, ...]]] = []
        for part in _parts(asked):
            wanted = replace(command, topics=part)
            found += await self._groups.observe(
                command.group_id, lambda shard, *now, wanted=wanted: shard.fetch(wanted, *now)
            )
            if part != asked:
                await asyncio.sleep(0)
        return found

    def _topics(
        self, found: Sequence[tuple[str, tuple[FetchedOffset, ...]]], sent: set[PartitionName], *, by_id: bool
    ) -> Steps[list[_Topic]]:
        """Build the response's topics. With `by_id`, deleted topics are omitted.

        `sent` collects the group's partitions that have metadata. Their repetitions are omitted,
        since each may take kilobytes.
        """
        results: list[_Topic] = []
        for name, offsets in found:
            topic = self._replicas.topics.get(name) if by_id else None
            if by_id and topic is None:
                continue
            partitions = []
            for committed in offsets:
                yield
                if committed.metadata:
                    if (name, committed.partition) in sent:
                        continue
                    sent.add((name, committed.partition))
                partitions.append(
                    _Topic.OffsetFetchResponsePartitions(
                        partition_index=committed.partition,
                        committed_offset=committed.offset,
                        committed_leader_epoch=committed.leader_epoch,
                        metadata=committed.metadata,
                        error_code=committed.error,
                    )
                )
            topic_id = None if topic is None else topic.topic_id
            if results and results[-1].name == name:  # the topic was fetched in several parts
                results[-1].partitions += partitions
            else:
                results.append(_Topic(name=name, topic_id=topic_id, partitions=partitions))
        return results

    def _unknown(self, topic: _AskedTopic) -> _Topic:
        return _Topic(
            topic_id=topic.topic_id,
            partitions=[
                _Topic.OffsetFetchResponsePartitions(
                    partition_index=partition,
                    committed_offset=-1,
                    committed_leader_epoch=-1,
                    metadata="",
                    error_code=why_unknown(by_id=True),
                )
                for partition in topic.partition_indexes
            ],
        )


def _distinct(groups: Sequence[_AskedGroup]) -> Steps[list[_AskedGroup]]:
    """Drop repeated requests for all offsets of a group: each result may take megabytes."""
    distinct: dict[str | int, _AskedGroup] = {}
    for position, group in enumerate(groups):
        distinct.setdefault(group.group_id if group.topics is None else position, group)
        yield
    return list(distinct.values())


def _parts(asked: Asked) -> Iterator[Asked]:
    """Split the topics into one or more parts of about COMMITTED_OFFSETS_PER_STEP partitions."""
    part: list[tuple[str, tuple[int, ...]]] = []
    count = 0
    for name, partitions in asked:
        for start in range(0, len(partitions) or 1, COMMITTED_OFFSETS_PER_STEP):
            indexes = partitions[start : start + COMMITTED_OFFSETS_PER_STEP]
            part.append((name, indexes))
            count += len(indexes) or 1
            if count >= COMMITTED_OFFSETS_PER_STEP:
                yield tuple(part)
                part = []
                count = 0
    if part or not asked:
        yield tuple(part)


def _refused(command: FetchOffsets, code: ErrorCode) -> list[tuple[str, tuple[FetchedOffset, ...]]]:
    return [
        (name, tuple(FetchedOffset(partition, -1, -1, "", code) for partition in partitions))
        for name, partitions in command.topics or ()
    ]
