"""ElectLeaders (key 43): preferred or unclean elections; forwarded to the controller.

Versions 0-2 (KIP-183, KIP-460). A null list means all partitions that need an election. The response waits
until this broker's metadata have the new leaders.
"""

from __future__ import annotations

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest, ElectLeadersResponse
from kraft.broker.context import BrokerContext
from kraft.broker.handlers.request_timeouts import request_timeout
from kraft.broker.handlers.topic_names import check_name_lengths
from kraft.broker.network.dispatch import Request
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
                RequestedPartition(topic.topic, index)
                for topic in message.topic_partitions
                for index in topic.partitions
            )
        code = ErrorCode.NONE
        try:
            check_name_lengths(topic.topic for topic in message.topic_partitions or ())
            results = await self._elect(
                message.election_type, partitions, request_timeout(message.timeout_ms)
            )
        except KafkaError as error:
            code = error.code
            results = tuple(
                ElectLeaderResult(*each, code, error.message or None) for each in partitions or ()
            )
        return self._answer(code, results)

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

    def _answer(self, code: ErrorCode, results: tuple[ElectLeaderResult, ...]) -> ElectLeadersResponse:
        make = ElectLeadersResponse.ReplicaElectionResult
        topics: dict[str, list[_Partition]] = {}
        for each in results:
            topics.setdefault(each.topic, []).append(
                _Partition(
                    partition_id=each.partition, error_code=each.error_code, error_message=each.error_message
                )
            )
        return ElectLeadersResponse(
            error_code=code,
            replica_election_results=[
                make(topic=topic, partition_result=partitions) for topic, partitions in topics.items()
            ],
        )
