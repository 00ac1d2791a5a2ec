"""DeleteTopics (key 20): forwarded to the controller. Versions 1-6, by name and from version 6 by id."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple
from uuid import UUID

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kraft.broker.context import BrokerContext
from kraft.broker.handlers.request_timeouts import request_timeout
from kraft.broker.network.dispatch import Request
from metadata.controller.commands.all_commands import DeleteTopicResult, DeleteTopics, DeleteTopicsReply


class _Named(NamedTuple):
    """A requested topic. A valid request has either the name or the id."""

    name: str | None
    topic_id: UUID | None


class DeleteTopicsHandler:
    """Handles DeleteTopics requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: DeleteTopicsRequest) -> DeleteTopicsResponse:
        asked = Counter(_Named(state.name, state.topic_id) for state in message.topics or ())
        judged = {each: _why_not(each, count) for each, count in asked.items()}
        refused = [
            DeleteTopicResult(*each, ErrorCode.INVALID_REQUEST, reason)
            for each, reason in judged.items()
            if reason is not None
        ]
        named = [each for each, reason in judged.items() if reason is None]
        command = DeleteTopics(
            tuple(each.name for each in named if each.name is not None),
            tuple(each.topic_id for each in named if each.topic_id is not None),
        )
        timeout = request_timeout(message.timeout_ms)
        try:
            reply = await self._context.controller.call(command, timeout)
            assert isinstance(reply, DeleteTopicsReply)
        except KafkaError as error:
            reply = DeleteTopicsReply(
                tuple(DeleteTopicResult(name, None, error.code, error.message) for name in command.names)
                + tuple(
                    DeleteTopicResult(None, each, error.code, error.message) for each in command.topic_ids
                )
            )
        gone = [result.topic_id for result in reply.topics if result.error_code is ErrorCode.NONE]
        await self._context.metadata.wait_until(
            lambda image: not any(topic_id in image.topics.by_id for topic_id in gone if topic_id), timeout
        )
        results = [
            DeleteTopicsResponse.DeletableTopicResult(
                name=result.name,
                topic_id=result.topic_id,
                error_code=result.error_code,
                error_message=result.error_message,
            )
            for result in (*refused, *reply.topics)
        ]
        return DeleteTopicsResponse(responses=results)


def _why_not(named: _Named, count: int) -> str | None:
    """The reason to reject a topic that the request names `count` times, or None."""
    if named.name is None and named.topic_id is None:
        return "Neither topic name nor id were specified."
    if named.name is not None and named.topic_id is not None:
        return "You may not specify both topic name and topic id."
    if count > 1:
        return f"Duplicate topic {'id' if named.name is None else 'name'}."
    return None
