"""AlterPartitionReassignments (key 45): forwarded to the controller. Versions 0-1 (KIP-455, KIP-860).

The response waits until this broker's metadata have the change, so ListPartitionReassignments shows it.
"""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.request_timeouts import request_timeout
from kraft.server.broker.handlers.topic_names import by_topic, check_name_lengths
from kraft.server.broker.network.dispatch import Request
from metadata.controller.commands.partition_commands import (
    AlterPartitionReassignments,
    AlterPartitionReassignmentsReply,
    Reassignment,
)

_Partition = AlterPartitionReassignmentsResponse.ReassignableTopicResponse.ReassignablePartitionResponse


class AlterPartitionReassignmentsHandler:
    """Handles AlterPartitionReassignments requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: AlterPartitionReassignmentsRequest
    ) -> AlterPartitionReassignmentsResponse:
        context = self._context
        wanted = await context.turns.collect(
            Reassignment(
                topic.name,
                partition.partition_index,
                None if partition.replicas is None else tuple(partition.replicas),
            )
            for topic in message.topics
            for partition in topic.partitions
        )
        command = AlterPartitionReassignments(tuple(wanted), message.allow_replication_factor_change)
        timeout = request_timeout(message.timeout_ms)
        try:
            check_name_lengths(topic.name for topic in message.topics)
            reply = await context.controller.call(command, timeout)
            assert isinstance(reply, AlterPartitionReassignmentsReply)
        except KafkaError as error:
            return AlterPartitionReassignmentsResponse(
                allow_replication_factor_change=command.allow_replication_factor_change,
                error_code=error.code,
                error_message=error.message or None,
                responses=[],
            )
        offset = reply.offset
        await context.metadata.wait_until(lambda image: image.offset >= offset, timeout)
        return await context.turns.finish(self._response(command, reply))

    def _response(
        self, command: AlterPartitionReassignments, reply: AlterPartitionReassignmentsReply
    ) -> Steps[AlterPartitionReassignmentsResponse]:
        make = AlterPartitionReassignmentsResponse.ReassignableTopicResponse
        results = (
            (partition.topic, _Partition(partition.partition, partition.error_code, partition.error_message))
            for partition in reply.partitions
        )
        return AlterPartitionReassignmentsResponse(
            allow_replication_factor_change=command.allow_replication_factor_change,
            error_code=ErrorCode.NONE,
            error_message=None,
            responses=(yield from by_topic(make, results)),
        )
