"""DeleteTopics (key 20): forwarded to the controller. Versions 1-6, by name and from version 6 by id."""

from collections.abc import Mapping
from itertools import chain
from typing import NamedTuple
from uuid import UUID

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kafkawire.steps import Steps
from kafkawire.versions.admin import delete_topics_error
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import count_in_steps
from kraft.server.broker.handlers.request_timeouts import request_timeout
from kraft.server.broker.network.dispatch import Request
from metadata.controller.commands.all_commands import DeleteTopicResult, DeleteTopics, DeleteTopicsReply
from metadata.controller.commands.topic_commands import MutationQuota


class _Named(NamedTuple):
    """A requested topic. A valid request has either the name or the id."""

    name: str | None
    topic_id: UUID | None


class DeleteTopicsHandler:
    """Handles DeleteTopics requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: DeleteTopicsRequest) -> DeleteTopicsResponse:
        turns = self._context.turns
        command, refused = await turns.finish(_command(message, self._context.quotas.mutation_quota(request)))
        timeout = request_timeout(message.timeout_ms)
        # The client's timeout must also cover the deletion, so the upload gets half of it at most.
        unsaved = await self._context.bucket.save_before_deletion(
            command.names, command.topic_ids, timeout / 2
        )
        try:
            reply = await self._context.controller.call(command, timeout)
            assert isinstance(reply, DeleteTopicsReply)
            self._context.quotas.throttle_mutations(request, reply.throttle_ms)
        except KafkaError as error:
            code = delete_topics_error(error.code, request.version)
            failed = chain(
                (DeleteTopicResult(name, None, code, error.message) for name in command.names),
                (DeleteTopicResult(None, topic_id, code, error.message) for topic_id in command.topic_ids),
            )
            refused += await turns.collect(failed)
            reply = DeleteTopicsReply(())
        gone = [result.topic_id for result in reply.topics if result.error_code is ErrorCode.NONE]
        await self._context.metadata.wait_until(
            lambda image: not any(topic_id in image.topics.by_id for topic_id in gone if topic_id), timeout
        )
        results = await turns.collect(
            DeleteTopicsResponse.DeletableTopicResult(
                name=result.name,
                topic_id=result.topic_id,
                error_code=result.error_code,
                error_message=_message(result, unsaved),
            )
            for result in chain(refused, reply.topics)
        )
        return DeleteTopicsResponse(responses=results)


def _message(result: DeleteTopicResult, unsaved: Mapping[bytes, str]) -> str | None:
    """A deleted topic has a message only if the backup may lack records. Kafka's clients ignore that one."""
    if result.error_code is ErrorCode.NONE and result.topic_id is not None:
        return unsaved.get(result.topic_id.bytes)
    return result.error_message


def _command(
    message: DeleteTopicsRequest, quota: MutationQuota | None
) -> Steps[tuple[DeleteTopics, list[DeleteTopicResult]]]:
    """The command for the valid topics, and the results of the other topics."""
    asked = yield from count_in_steps(_Named(state.name, state.topic_id) for state in message.topics or ())
    names = []
    topic_ids = []
    refused = []
    for named, count in asked.items():
        if reason := _rejection_reason(named, count):
            refused.append(DeleteTopicResult(*named, ErrorCode.INVALID_REQUEST, reason))
        elif named.name is not None:
            names.append(named.name)
        elif named.topic_id is not None:
            topic_ids.append(named.topic_id)
        yield
    return DeleteTopics(tuple(names), tuple(topic_ids), quota), refused


def _rejection_reason(named: _Named, count: int) -> str | None:
    """The reason to reject a topic that the request names `count` times, or None."""
    if named.name is None and named.topic_id is None:
        return "Neither topic name nor id were specified."
    if named.name is not None and named.topic_id is not None:
        return "You may not specify both topic name and topic id."
    if count > 1:
        return f"Duplicate topic {'id' if named.name is None else 'name'}."
    return None
