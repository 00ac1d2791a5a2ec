"""ElectLeaders (key 43): preferred or unclean elections; forwarded to the controller.

Versions 0-2 (KIP-183, KIP-460). A null list means all partitions that need an election. The response waits
until this broker's metadata have the new leaders.
"""

from collections.abc import Iterable

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest, ElectLeadersResponse
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.request_timeouts import request_timeout
from kraft.server.broker.handlers.topic_names import by_topic, check_name_lengths
from kraft.server.broker.network.dispatch import Request
from metadata.controller.commands.partition_commands import (
    ElectionType,
    ElectLeaderResult,
    ElectLeaders,
    ElectLeadersReply,
    RequestedPartition,
)

_Partition = ElectLeadersResponse.ReplicaElectionResult.PartitionResult


class ElectLeadersHandler:
    """Handles ElectLeaders requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: ElectLeadersRequest) -> ElectLeadersResponse:
        partitions = None
        if message.topic_partitions is not None:
            partitions = tuple(
                await self._context.turns.collect(
                    RequestedPartition(topic.topic, index)
                    for topic in message.topic_partitions
                    for index in topic.partitions
                )
            )
        code = ErrorCode.NONE
        results: Iterable[ElectLeaderResult]
        try:
            check_name_lengths(topic.topic for topic in message.topic_partitions or ())
            results = await self._elect(
                message.election_type, partitions, request_timeout(message.timeout_ms)
            )
        except KafkaError as error:
            code = error.code
            text = error.message or None
            results = (ElectLeaderResult(*partition, code, text) for partition in partitions or ())
        topics = by_topic(ElectLeadersResponse.ReplicaElectionResult, map(_result, results))
        return ElectLeadersResponse(
            error_code=code, replica_election_results=await self._context.turns.finish(topics)
        )

    async def _elect(
        self, kind: int, partitions: tuple[RequestedPartition, ...] | None, timeout: float
    ) -> tuple[ElectLeaderResult, ...]:
        if kind not in set(ElectionType):
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown election type {kind}")
        context = self._context
        reply = await context.controller.call(ElectLeaders(ElectionType(kind), partitions), timeout)
        assert isinstance(reply, ElectLeadersReply)
        await context.metadata.wait_until(lambda image: image.offset >= reply.offset, timeout)
        return reply.partitions


def _result(result: ElectLeaderResult) -> tuple[str, _Partition]:
    return result.topic, _Partition(
        partition_id=result.partition, error_code=result.error_code, error_message=result.error_message
    )
