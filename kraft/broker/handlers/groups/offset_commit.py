"""OffsetCommit (key 8): commits a group's offsets. Versions 2-10, by topic id in version 10.

The response is sent when all in-sync replicas of the coordinator's partition have the offsets. Unknown topics
and partitions are rejected individually.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from msgspec.structs import replace

from coordinator.group.commands import CommitOffsets, NewOffset
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import (
    CommittedTopic,
    OffsetCommitRequest,
    decode_offset_commit_request,
    encode_offset_commit_response,
)
from kafkawire.headers import RequestHeader
from kafkawire.versions.groups import names_topics_by_id, tells_missing_group
from kraft.broker.context import BrokerContext
from kraft.broker.handlers.long_lists import OFFSETS_AT_ONCE
from kraft.broker.handlers.topic_names import are_same, find_topic, why_unknown
from kraft.broker.network.connection import ClientConnection, ResponseSlot
from kraft.broker.network.dispatch import Request
from kraft.broker.network.outgoing import ResponsePart
from kraft.events import Events
from metadata.image import MetadataImage, TopicsImage

KNOWN_TIMEOUT: Final = 0.5
"""Seconds to wait for the metadata of partitions that are not known, before they are refused."""
_EVENTS: Final = Events("listener")


class _Asked(NamedTuple):
    """A requested topic with its name and partition count; "" and 0 if the topic is unknown."""

    topic: CommittedTopic
    name: str
    partitions: int


class OffsetCommitHandler:
    """Handles OffsetCommit requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._later: set[asyncio.Task[None]] = set()

    def __call__(self, request: Request) -> Sequence[ResponsePart] | None:
        asked = decode_offset_commit_request(request.version, request.body)
        topics = self._find(asked, request.version)
        count = sum(len(topic.partitions) for topic in asked.topics)
        if not count:
            return [_answer(request.header, topics, ())]
        command = _command(asked, topics, request.version)
        if count > OFFSETS_AT_ONCE or len(command.offsets) < count:
            # Later requests on this connection wait, so that commits stay in order.
            reply = request.connection.defer(hold=True)
            task = asyncio.ensure_future(self._commit_later(request.header, asked, reply))
            self._later.add(task)
            task.add_done_callback(partial(self._ended, request.connection))
            return None
        # The commit is decided at once, so later requests need not wait for its replication.
        done = self._submit(command)
        reply = request.connection.defer(hold=False)
        done.add_done_callback(partial(_send, request.header, topics, count, reply))
        return None

    def _find(self, asked: OffsetCommitRequest, version: int) -> list[_Asked]:
        # Include topics whose logs are not open here yet: other brokers may already serve them.
        known, by_id = self._context.replicas.topics, names_topics_by_id(version)
        return [_find(known, topic, by_id=by_id) for topic in asked.topics]

    def _submit(self, command: CommitOffsets) -> asyncio.Future[tuple[ErrorCode, ...]]:
        return self._context.groups.submit(command.group_id, lambda shard, *now: shard.commit(command, *now))

    async def _commit_later(
        self, header: RequestHeader, asked: OffsetCommitRequest, reply: ResponseSlot
    ) -> None:
        """Commit very many offsets, or offsets of partitions that this broker does not know yet.

        Each part fits into a batch, and other clients are served between the parts.
        """
        metadata, replicas, version = self._context.metadata, self._context.replicas, header.api_version
        count = sum(len(topic.partitions) for topic in asked.topics)

        def knows_all(_: MetadataImage) -> bool:
            return sum(1 for _ in _offsets(self._find(asked, version))) == count

        # The partition's leader may have newer metadata than this broker. Some clients treat an unknown
        # partition as fatal.
        if not knows_all(metadata.image):
            await metadata.wait_until(knows_all, KNOWN_TIMEOUT)
        known, topics = replicas.topics, self._find(asked, version)
        command = _command(asked, topics, version)
        parts = []
        for start in range(0, len(command.offsets), OFFSETS_AT_ONCE):
            part = replace(command, offsets=command.offsets[start : start + OFFSETS_AT_ONCE])
            same = are_same((each.topic for each in part.offsets), known, replicas.topics)
            parts.append((len(part.offsets), self._submit(part) if same else None))
            await asyncio.sleep(0)
        reply.release()
        codes: list[ErrorCode] = []
        for size, done in parts:
            try:
                codes += [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * size if done is None else await done
            except KafkaError as error:
                codes += [error.code] * size
        reply.send([_answer(header, topics, codes)])

    def _ended(self, connection: ClientConnection, task: asyncio.Task[None]) -> None:
        self._later.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _EVENTS.error("request.failed", failure=error)
            connection.close()


def _command(asked: OffsetCommitRequest, topics: Sequence[_Asked], version: int) -> CommitOffsets:
    """The command to commit the offsets of those partitions that exist."""
    return CommitOffsets(
        asked.group_id,
        tuple(_offsets(topics)),
        asked.generation,
        asked.member_id,
        asked.instance_id,
        asked.retention_ms,
        None,
        tells_missing_group(version),
    )


def _find(known: TopicsImage, topic: CommittedTopic, *, by_id: bool) -> _Asked:
    found = find_topic(known, topic.name, topic.topic_id, by_id=by_id)
    return _Asked(topic, "", 0) if found is None else _Asked(topic, found.name, len(found.partitions))


def _offsets(topics: Sequence[_Asked]) -> Iterator[NewOffset]:
    for topic, name, count in topics:
        for partition, offset, leader_epoch, metadata in topic.partitions:
            if 0 <= partition < count:
                yield NewOffset(name, partition, offset, leader_epoch, metadata or "")


def _send(
    header: RequestHeader,
    topics: Sequence[_Asked],
    count: int,
    reply: ResponseSlot,
    done: asyncio.Future[tuple[ErrorCode, ...]],
) -> None:
    try:
        codes = done.result()
    except KafkaError as error:
        codes = (error.code,) * count
    reply.send([_answer(header, topics, codes)])


def _answer(header: RequestHeader, topics: Sequence[_Asked], codes: Sequence[ErrorCode]) -> bytes:
    """Encode the response. `codes` belong to the existing partitions, in request order."""
    unknown = why_unknown(by_id=names_topics_by_id(header.api_version))
    remaining = iter(codes)
    answered = []
    for topic, _, count in topics:
        missing = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if count else unknown
        partitions = [
            (each.partition, next(remaining) if 0 <= each.partition < count else missing)
            for each in topic.partitions
        ]
        answered.append((topic.name, topic.topic_id, partitions))
    return encode_offset_commit_response(header.api_version, header.correlation_id, answered)
