"""DescribeQuorum (key 55): the voters of the metadata log and each node's progress.

Versions 0-2 (KIP-595, KIP-836, KIP-853). The broker asks the active controller. Learners are observers, as in
Kafka. Unlike Kafka, the response lists their listeners, which tells learners from brokers.
"""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.cluster.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect
from metadata.calls import QuorumDescription, QuorumReplica

_Partition = DescribeQuorumResponse.TopicData.PartitionData
_ReplicaState = _Partition.ReplicaState

METADATA_TOPIC = "__cluster_metadata"
TIMEOUT = 1.0
"""Seconds to wait for an active controller. Short: the error is retriable, and names the dead controllers."""


class DescribeQuorumHandler:
    """Handles DescribeQuorum requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: DescribeQuorumRequest) -> DescribeQuorumResponse:
        try:
            quorum = await self._context.controller.describe_quorum(TIMEOUT)
        except KafkaError as error:
            return DescribeQuorumResponse(
                error_code=error.code, error_message=error.message or None, topics=[], nodes=[]
            )
        return await self._context.turns.finish(self._response(message, quorum), request.connection)

    def _response(
        self, message: DescribeQuorumRequest, quorum: QuorumDescription
    ) -> Steps[DescribeQuorumResponse]:
        described = self._partition(quorum)
        topics = []
        for topic in message.topics:
            make = DescribeQuorumResponse.TopicData
            partitions = yield from collect(
                described
                if topic.topic_name == METADATA_TOPIC and asked.partition_index == 0
                else self._unknown(asked.partition_index)
                for asked in topic.partitions
            )
            topics.append(make(topic_name=topic.topic_name, partitions=partitions))
            yield
        learners = (observer for observer in quorum.observers if observer.is_learner)
        controllers = {controller.node_id: controller for controller in (*learners, *quorum.voters)}
        node = DescribeQuorumResponse.Node
        nodes = [
            node(controller.node_id, [node.Listener(quorum.listener_name, controller.host, controller.port)])
            for controller in controllers.values()
        ]
        return DescribeQuorumResponse(error_code=0, error_message="", topics=topics, nodes=nodes)

    def _partition(self, quorum: QuorumDescription) -> _Partition:
        return _Partition(
            partition_index=0,
            error_code=0,
            error_message="",
            leader_id=quorum.leader_id,
            leader_epoch=quorum.term,
            high_watermark=quorum.high_watermark,
            current_voters=[self._state(voter) for voter in quorum.voters],
            observers=[self._state(observer) for observer in quorum.observers],
        )

    def _state(self, replica: QuorumReplica) -> _ReplicaState:
        return _ReplicaState(
            replica_id=replica.node_id,
            replica_directory_id=replica.directory_id,
            log_end_offset=replica.log_end_offset,
            last_fetch_timestamp=replica.last_fetch_ms,
            last_caught_up_timestamp=replica.last_caught_up_ms,
        )

    def _unknown(self, index: int) -> _Partition:
        return _Partition(
            partition_index=index,
            error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            error_message=None,
            leader_id=-1,
            leader_epoch=-1,
            high_watermark=-1,
            current_voters=[],
            observers=[],
        )
