"""CreatePartitions (key 37): forwarded to the controller. Versions 0-3."""

from itertools import chain

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import count_in_steps
from kraft.server.broker.handlers.request_timeouts import request_timeout
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, collect_nested
from metadata.controller.commands.all_commands import (
    CreatePartitions,
    CreatePartitionsReply,
    CreatePartitionsResult,
    NewPartitions,
    ReplicaAssignment,
)
from metadata.image import MetadataImage


class CreatePartitionsHandler:
    """Handles CreatePartitions requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: CreatePartitionsRequest) -> CreatePartitionsResponse:
        counts = await self._context.turns.finish(count_in_steps(topic.name for topic in message.topics))
        once = await self._context.turns.collect(topic for topic in message.topics if counts[topic.name] == 1)
        topics = tuple(await self._context.turns.finish(collect_nested(map(_new_partitions, once))))
        repeated = await self._context.turns.collect(
            CreatePartitionsResult(name, ErrorCode.INVALID_REQUEST, "Duplicate topic name.")
            for name, count in counts.items()
            if count > 1
        )
        timeout = request_timeout(message.timeout_ms)
        deadline = self._context.clock.monotonic() + timeout
        try:
            reply = await self._context.controller.call(
                CreatePartitions(topics, message.validate_only, self._context.quotas.mutation_quota(request)),
                timeout,
            )
            assert isinstance(reply, CreatePartitionsReply)
            self._context.quotas.throttle_mutations(request, reply.throttle_ms)
        except KafkaError as error:
            reply = CreatePartitionsReply(
                tuple(
                    await self._context.turns.collect(
                        CreatePartitionsResult(topic.name, error.code, error.message) for topic in topics
                    )
                )
            )
        if not message.validate_only:
            grown = {result.name for result in reply.topics if result.error_code is ErrorCode.NONE}
            wanted = {topic.name: topic.count for topic in topics if topic.name in grown}
            await self._context.metadata.wait_until(lambda image: _has_all(image, wanted), timeout)
            if wanted:
                await self._context.propagation.wait(deadline - self._context.clock.monotonic())
        results = await self._context.turns.collect(
            CreatePartitionsResponse.CreatePartitionsTopicResult(
                name=result.name, error_code=result.error_code, error_message=result.error_message
            )
            for result in chain(repeated, reply.topics)
        )
        return CreatePartitionsResponse(results=results)


def _new_partitions(topic: CreatePartitionsRequest.CreatePartitionsTopic) -> Steps[NewPartitions]:
    if topic.assignments is None:
        return NewPartitions(topic.name, topic.count)
    assignments = yield from collect(
        ReplicaAssignment(-1, tuple(assignment.broker_ids)) for assignment in topic.assignments
    )
    return NewPartitions(topic.name, topic.count, tuple(assignments))


def _has_all(image: MetadataImage, wanted: dict[str, int]) -> bool:
    return all(
        (topic := image.topics.get(name)) is None or len(topic.partitions) >= count
        for name, count in wanted.items()
    )
