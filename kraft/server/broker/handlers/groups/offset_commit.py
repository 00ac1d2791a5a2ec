"""OffsetCommit (key 8): commits a group's offsets. Versions 2-10, by topic id in version 10.

The response is sent when all in-sync replicas of the coordinator's partition have the offsets. Unknown topics
and partitions are rejected individually.
"""

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import chain, repeat
from operator import attrgetter
from typing import Final
from uuid import UUID

from coordinator.group.commands import CommitOffsets, NewOffset
from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import (
    decode_offset_commit_request,
    encode_offset_commit_response,
)
from kafkawire.headers import RequestHeader
from kafkawire.messages import LONG_REQUEST, decode_request_in_steps, encode_response_in_steps
from kafkawire.protocol.groups.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kafkawire.steps import Steps
from kafkawire.versions.groups import names_topics_by_id, tells_missing_group
from kraft.server.broker.access.gate import checked
from kraft.server.broker.access.permissions import OFFSET_COMMITS
from kraft.server.broker.access.screening import Screening
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.committed_offsets import existing_offsets, partition_error, response_topics
from kraft.server.broker.handlers.long_lists import OFFSETS_AT_ONCE
from kraft.server.broker.handlers.topic_names import are_same, find_topic
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Request, admit_long, close_after
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.stepping.coroutines import run_in_lane
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.stepping.steps import in_chunks
from metadata.image import MetadataImage

METADATA_TIMEOUT: Final = 0.5
"""Seconds to wait for the metadata of partitions that are not known, before they are refused."""

_Answered = list[tuple[str, UUID | None, Sequence[int]]]
"""The name, the id and the partitions of each topic in a request."""
_new_offset: Final = partial(tuple.__new__, NewOffset)  # without the Python code of the constructor


class OffsetCommitHandler:
    """Commits a short request at once if its partitions are known and allowed, and others in steps."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._rights = context.rights if context.rights.enabled else None
        self._tasks = OwnedTasks()

    def __call__(self, request: Request) -> None:
        if len(request.body) >= LONG_REQUEST:
            admit_long(request, lambda kept, slot, _: self._tasks.start(self._commit_or_close(kept, slot)))
            return
        if self._commit_at_once(request):
            return
        request.connection.keep_frame()
        # Later requests on this connection wait, so that commits stay in order.
        slot = request.connection.defer(hold=True)
        self._tasks.start(self._commit_or_close(request, slot))

    def _commit_at_once(self, request: Request) -> bool:
        """Returns False, and commits nothing, unless the request is one decision on known partitions."""
        version = request.header.api_version
        asked = decode_offset_commit_request(version, request.body)
        # Include topics whose logs are not open here yet: other brokers may already serve them.
        known = self._context.replicas.topics
        by_id = names_topics_by_id(version)
        offsets: list[NewOffset] = []
        answered: _Answered = []
        if self._rights and not self._was_allowed(request, ResourceType.GROUP, asked.group_id):
            return False
        for name, topic_id, partitions in asked.topics:
            found = find_topic(known, name, topic_id, by_id=by_id)
            if self._rights and not (found and self._was_allowed(request, ResourceType.TOPIC, found.name)):
                return False
            if found is None or not partitions:
                return False
            indexes, positions, epochs, metadata = zip(*partitions, strict=True)
            if min(indexes) < 0 or max(indexes) >= len(found.partitions):
                return False
            texts = [text or "" for text in metadata] if any(metadata) else repeat("")
            offsets += map(_new_offset, zip(repeat(found.name), indexes, positions, epochs, texts))
            answered.append((name, topic_id, indexes))
        if not 0 < len(offsets) <= OFFSETS_AT_ONCE:
            return False
        command = CommitOffsets(
            asked.group_id,
            tuple(offsets),
            asked.generation,
            asked.member_id,
            asked.instance_id,
            asked.retention_ms,
            None,
            tells_missing_group(version),
        )
        # The commit is decided at once, so later requests need not wait for its replication.
        connection = request.connection
        respond = partial(self._respond, connection, request.header, answered, connection.defer(hold=False))
        self._context.groups.commit(command, respond)
        return True

    def _respond(
        self,
        connection: ClientConnection,
        header: RequestHeader,
        topics: _Answered,
        slot: ResponseSlot,
        outcome: Sequence[ErrorCode] | KafkaError,
    ) -> None:
        if isinstance(outcome, KafkaError):
            outcome = [outcome.code for _, _, indexes in topics for _ in indexes]
        if any(outcome):
            self._count_errors(outcome)
        codes = iter(outcome)
        results = [(name, topic_id, zip(indexes, codes, strict=False)) for name, topic_id, indexes in topics]
        try:
            response = encode_offset_commit_response(header.api_version, header.correlation_id, results)
            connection.respond(slot, [response])
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(connection, error)

    def _count_errors(self, codes: Iterable[int]) -> None:
        self._context.traffic.errors.update((ApiKey.OFFSET_COMMIT, code) for code in codes if code)

    def _was_allowed(self, request: Request, kind: ResourceType, name: str) -> bool:
        return self._context.rights.was_allowed(request, AclOperation.READ, kind, name)

    def _submit(self, command: CommitOffsets) -> asyncio.Future[tuple[ErrorCode, ...]]:
        return self._context.groups.submit(
            command.group_id, lambda shard, now, now_ms: shard.commit(command, now, now_ms)
        )

    async def _commit_or_close(self, request: Request, slot: ResponseSlot) -> None:
        try:
            await run_in_lane(self._context.turns.lane, self._commit_later(request, slot))
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(request.connection, error)

    async def _commit_later(self, request: Request, slot: ResponseSlot) -> None:
        """The general path: decode in steps, check the client's rights, commit, and respond."""
        context = self._context
        version = request.version
        message = await context.turns.finish(
            decode_request_in_steps(ApiKey.OFFSET_COMMIT, version, request.body)
        )
        assert isinstance(message, OffsetCommitRequest)
        commit = partial(self._commit_in_parts, slot)
        if self._rights:
            guarded = partial(checked, OFFSET_COMMITS, context, commit)
            response = await Screening(context, request, guarded).handle(message)
        else:
            response = await commit(request, message)
        slot.send([await context.turns.finish(self._encode(request.header, response))])

    def _encode(self, header: RequestHeader, response: OffsetCommitResponse) -> Steps[bytes]:
        partitions = chain.from_iterable(map(attrgetter("partitions"), response.topics))
        yield from in_chunks(self._count_errors, map(attrgetter("error_code"), partitions))
        version = header.api_version
        correlation_id = header.correlation_id
        return (yield from encode_response_in_steps(ApiKey.OFFSET_COMMIT, version, correlation_id, response))

    async def _commit_in_parts(
        self, slot: ResponseSlot, request: Request, message: OffsetCommitRequest
    ) -> OffsetCommitResponse:
        """Commit very many offsets, or offsets of partitions that this broker does not know yet.

        Each part fits into a batch, and other clients are served between the parts.
        """
        finish = self._context.turns.finish
        replicas = self._context.replicas
        version = request.version
        by_id = names_topics_by_id(version)
        await self._await_partitions(message, by_id=by_id)
        known = replicas.topics
        offsets = await finish(existing_offsets(message, known, by_id=by_id))
        parts = []
        for start in range(0, len(offsets), OFFSETS_AT_ONCE):
            part = _command(message, offsets[start : start + OFFSETS_AT_ONCE], version)
            same = are_same({offset.topic for offset in part.offsets}, known, replicas.topics)
            parts.append((len(part.offsets), self._submit(part) if same else None))
            await asyncio.sleep(0)
        slot.end_hold()
        codes: list[ErrorCode] = []
        for size, done in parts:
            try:
                codes += [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * size if done is None else await done
            except KafkaError as error:
                codes += [error.code] * size
        make = OffsetCommitResponse.OffsetCommitResponseTopic
        topics = response_topics(message, known, codes, make, make.OffsetCommitResponsePartition, by_id=by_id)
        return OffsetCommitResponse(topics=await finish(topics))

    async def _await_partitions(self, message: OffsetCommitRequest, *, by_id: bool) -> None:
        metadata = self._context.metadata
        replicas = self._context.replicas
        highest = await self._context.turns.finish(_highest_partitions(message))

        def knows_all(_: MetadataImage) -> bool:
            return not any(
                partition_error(find_topic(replicas.topics, *topic, by_id=by_id), index, by_id=by_id)
                for topic, index in highest.items()
            )

        # The partition's leader may have newer metadata than this broker. Some clients treat an unknown
        # partition as fatal.
        if not knows_all(metadata.image):
            await metadata.wait_until(knows_all, METADATA_TIMEOUT)


def _highest_partitions(message: OffsetCommitRequest) -> Steps[dict[tuple[str, UUID | None], int]]:
    """The highest requested partition index of each topic, by the topic's name and id."""
    highest: dict[tuple[str, UUID | None], int] = {}
    for topic in message.topics:
        key = topic.name, topic.topic_id
        for part in topic.partitions:
            highest[key] = max(highest.get(key, 0), part.partition_index)
            yield
        yield
    return highest


def _command(message: OffsetCommitRequest, offsets: Sequence[NewOffset], version: int) -> CommitOffsets:
    return CommitOffsets(
        message.group_id,
        tuple(offsets),
        message.generation_id_or_member_epoch,
        message.member_id,
        message.group_instance_id,
        message.retention_time_ms,
        tells_missing_group=tells_missing_group(version),
    )
