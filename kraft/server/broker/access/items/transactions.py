"""Checks the topics and transactional ids of requests about producers and transactions."""

from collections.abc import Iterable
from itertools import repeat
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
)
from kafkawire.protocol.transactions.describe_producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
)
from kafkawire.protocol.transactions.describe_transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
)
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest
from kafkawire.protocol.transactions.list_transactions import (
    ListTransactionsRequest,
    ListTransactionsResponse,
)
from kafkawire.steps import Steps
from kafkawire.versions.transactions import adds_for_producers
from kraft.server.broker.access.screening import Denial, Screening, refuse_partitions
from kraft.server.security.audit import AuditedAction
from kraft.server.stepping.steps import collect
from metadata.controller.topics.topic_names import check_name
from metadata.image import INTERNAL_TOPICS

_Added = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult


def producer_id(call: Screening, message: InitProducerIdRequest) -> AuditedAction | None:
    """Need WRITE on the transactional id. Without an id, need WRITE on any topic, or IDEMPOTENT_WRITE."""
    if message.transactional_id is not None:
        return AuditedAction(AclOperation.WRITE, ResourceType.TRANSACTIONAL_ID, message.transactional_id)
    session = call.request.connection.session
    authorizer = call.context.rights.control.authorizer()
    if authorizer.allows_any(session.principal, session.address[0], AclOperation.WRITE, ResourceType.TOPIC):
        return None
    return AuditedAction(AclOperation.IDEMPOTENT_WRITE, ResourceType.CLUSTER, CLUSTER_NAME)


def adding_partitions(call: Screening, message: AddPartitionsToTxnRequest) -> AuditedAction:
    """A producer needs WRITE on its transactional id. The versions for brokers need CLUSTER_ACTION."""
    if adds_for_producers(call.request.version):
        return AuditedAction(AclOperation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
    name = message.v3_and_below_transactional_id
    return AuditedAction(AclOperation.WRITE, ResourceType.TRANSACTIONAL_ID, name)


def refuse_partitions_to_add(
    _: Screening, message: AddPartitionsToTxnRequest, denial: Denial
) -> Steps[Message]:
    """Refuse each partition of AddPartitionsToTxn. The versions for brokers have only the top's error."""
    topics = yield from _not_added(zip(message.v3_and_below_topics, repeat(denial)))
    return AddPartitionsToTxnResponse(error_code=denial.code, results_by_topic_v3_and_below=topics)


async def add_partitions(call: Screening, message: AddPartitionsToTxnRequest) -> Message:
    """Need WRITE on every topic. One refusal fails all partitions."""

    def check(topic: Any) -> Denial | None:
        if topic.name in INTERNAL_TOPICS:
            return Denial(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        return call.check_topic(AclOperation.WRITE, topic.name) if topic.partitions else None

    _, refused = await call.split(message.v3_and_below_topics, check)
    if not refused:
        response: Message = await call.handle(message)
        return response
    denials = {topic.name: denial for topic, denial in refused}
    spared = Denial(ErrorCode.OPERATION_NOT_ATTEMPTED)
    topics = await call.finish(
        _not_added((asked, denials.get(asked.name, spared)) for asked in message.v3_and_below_topics)
    )
    await call.finish(_mark_unknown(call, (topic for topic in topics if topic.name not in denials)))
    return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)


def _not_added(refused: Iterable[tuple[Any, Denial]]) -> Steps[list[_Added]]:
    return refuse_partitions(
        refused,
        attrgetter("partitions"),
        lambda index, denial: _Added.AddPartitionsToTxnPartitionResult(index, denial.code),
        lambda topic, partitions: _Added(topic.name, partitions),
    )


def _mark_unknown(call: Screening, topics: Iterable[_Added]) -> Steps[None]:
    for topic in topics:
        for partition in topic.results_by_partition:
            if call.broker.replicas.topics.partition(topic.name, partition.partition_index) is None:
                partition.partition_error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            yield


async def describe_producers(call: Screening, message: DescribeProducersRequest) -> DescribeProducersResponse:
    """Need READ on each topic. Kafka validates the name first."""

    def check(topic: DescribeProducersRequest.TopicRequest) -> Denial | None:
        try:
            check_name(topic.name)
        except KafkaError as error:
            return Denial(error.code)
        return call.check_topic(AclOperation.READ, topic.name)

    allowed, refused = await call.split(message.topics, check)
    response: DescribeProducersResponse = await call.handle(replace(message, topics=allowed))
    make = DescribeProducersResponse.TopicResponse
    response.topics += await call.finish(
        refuse_partitions(
            refused,
            attrgetter("partition_indexes"),
            lambda index, denial: make.PartitionResponse(index, denial.code),
            lambda topic, partitions: make(topic.name, partitions),
        )
    )
    return response


async def describe_transactions(
    call: Screening, message: DescribeTransactionsRequest
) -> DescribeTransactionsResponse:
    """Need DESCRIBE on each transactional id, and show the topics with DESCRIBE."""
    allowed, refused = await call.split(
        message.transactional_ids,
        lambda name: call.check(AclOperation.DESCRIBE, ResourceType.TRANSACTIONAL_ID, name),
    )
    response: DescribeTransactionsResponse = await call.handle(replace(message, transactional_ids=allowed))
    await call.finish(_hide_topics(call, response))
    make = DescribeTransactionsResponse.TransactionState
    response.transaction_states += await call.finish(
        collect(make(denial.code, name) for name, denial in refused)
    )
    return response


def _hide_topics(call: Screening, response: DescribeTransactionsResponse) -> Steps[None]:
    for state in response.transaction_states:
        seen = yield from collect(call.sees(ResourceType.TOPIC, topic.topic) for topic in state.topics)
        state.topics = [topic for topic, is_seen in zip(state.topics, seen, strict=True) if is_seen]
        yield


async def list_transactions(call: Screening, message: ListTransactionsRequest) -> ListTransactionsResponse:
    """Show the transactional ids with DESCRIBE."""
    response: ListTransactionsResponse = await call.handle(message)
    response.transaction_states = await call.keep(
        response.transaction_states,
        lambda state: call.sees(ResourceType.TRANSACTIONAL_ID, state.transactional_id),
    )
    return response
