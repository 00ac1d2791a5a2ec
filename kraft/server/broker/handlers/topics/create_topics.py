"""CreateTopics (key 19): forwarded to the controller. Versions 2-7.

The response waits until this broker's metadata have the topics, so the client's next request finds them.
"""

from uuid import uuid4

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import count_in_steps
from kraft.server.broker.handlers.request_timeouts import request_timeout
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, collect_nested
from metadata.controller.commands.all_commands import (
    ConfigEntry,
    CreateTopicResult,
    CreateTopics,
    CreateTopicsReply,
    NewTopic,
    ReplicaAssignment,
)

_AskedTopic = CreateTopicsRequest.CreatableTopic
_Result = CreateTopicsResponse.CreatableTopicResult


class CreateTopicsHandler:
    """Handles CreateTopics requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: CreateTopicsRequest) -> CreateTopicsResponse:
        counts = await self._context.turns.finish(count_in_steps(topic.name for topic in message.topics))
        once = await self._context.turns.collect(topic for topic in message.topics if counts[topic.name] == 1)
        results = await self._context.turns.collect(
            CreateTopicResult(name, ErrorCode.INVALID_REQUEST, "Duplicate topic name.")
            for name, count in counts.items()
            if count > 1
        )
        if once:
            results += await self._create(
                request, once, message.validate_only, request_timeout(message.timeout_ms)
            )
        topics = await self._context.turns.each(self._result, results)
        return CreateTopicsResponse(topics=topics)

    async def _create(
        self, request: Request, topics: list[_AskedTopic], validate_only: bool, timeout: float
    ) -> list[CreateTopicResult]:
        deadline = self._context.clock.monotonic() + timeout
        new = await self._context.turns.finish(collect_nested(map(_new_topic, topics)))
        command = CreateTopics(tuple(new), validate_only, quota=self._context.quotas.mutation_quota(request))
        try:
            reply = await self._context.controller.call(command, timeout)
        except KafkaError as error:
            code = error.code
            text = error.message or None
            return await self._context.turns.collect(
                CreateTopicResult(topic.name, code, text) for topic in topics
            )
        assert isinstance(reply, CreateTopicsReply)
        self._context.quotas.throttle_mutations(request, reply.throttle_ms)
        created = {result.topic_id for result in reply.topics if result.topic_id is not None}
        await self._context.metadata.wait_until(
            lambda image: all(topic_id in image.topics.by_id for topic_id in created), timeout
        )
        if created:
            await self._context.propagation.wait(deadline - self._context.clock.monotonic())
        return await self._context.turns.collect(
            replace(result, configs=reply.configs_of(result)) for result in reply.topics
        )

    def _result(self, result: CreateTopicResult) -> _Result:
        configs = [
            _Result.CreatableTopicConfigs(
                name=config.name,
                value=None if config.sensitive else config.value,
                read_only=config.read_only,
                config_source=config.source,
                is_sensitive=config.sensitive,
            )
            for config in result.configs
        ]
        return _Result(
            name=result.name,
            # As in Kafka, a topic that is only validated gets an id, which is never used.
            topic_id=result.topic_id or (None if result.error_code else uuid4()),
            error_code=result.error_code,
            error_message=result.error_message,
            topic_config_error_code=0,
            num_partitions=result.num_partitions,
            replication_factor=result.replication_factor,
            configs=configs,
        )


def _new_topic(topic: _AskedTopic) -> Steps[NewTopic]:
    assignments = yield from collect(
        ReplicaAssignment(assignment.partition_index, tuple(assignment.broker_ids))
        for assignment in topic.assignments
    )
    configs = yield from collect(ConfigEntry(config.name, config.value) for config in topic.configs)
    return NewTopic(
        name=topic.name,
        num_partitions=topic.num_partitions,
        replication_factor=topic.replication_factor,
        assignments=tuple(assignments),
        configs=tuple(configs),
    )
