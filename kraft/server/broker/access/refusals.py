"""The responses to requests that are refused as a whole. Each has its error where Kafka puts it."""

from itertools import chain, repeat
from operator import attrgetter
from typing import Any

from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode
from kafkawire.messages import response_class
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from kafkawire.protocol.groups.sync_group import SyncGroupRequest
from kafkawire.protocol.security.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from kafkawire.protocol.security.create_acls import CreateAclsRequest, CreateAclsResponse
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from kafkawire.protocol.security.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from kafkawire.protocol.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
)
from kafkawire.protocol.topics.alter_replica_log_dirs import (
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
)
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest, ElectLeadersResponse
from kafkawire.protocol.topics.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from kafkawire.protocol.transactions.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kafkawire.steps import Steps
from kafkawire.versions.groups import names_protocol
from kraft.server.broker.access.screening import Denial, Screening, partition_indexes, refuse_partitions
from kraft.server.stepping.steps import collect, in_chunks


def plain(call: Screening, _: Message, denial: Denial, **fields: Any) -> Message:
    """A response with the error at its top, and with `fields`."""
    make = response_class(call.request.header.api_key)
    if "error_message" in make.__struct_fields__:
        fields["error_message"] = denial.message
    response: Message = make(error_code=denial.code, **fields)
    return response


def join_group(call: Screening, message: Message, denial: Denial) -> Message:
    """Refuse JoinGroup."""
    return plain(call, message, denial, protocol_name=None)


def sync_group(call: Screening, message: SyncGroupRequest, denial: Denial) -> Message:
    """Refuse SyncGroup. Kafka looks for the protocol's name first."""
    if names_protocol(call.request.version) and None in (message.protocol_type, message.protocol_name):
        denial = Denial(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    return plain(call, message, denial)


def consumer_heartbeat(call: Screening, message: Message, denial: Denial) -> Message:
    """Refuse ConsumerGroupHeartbeat. Kafka says first that the protocol is turned off."""
    is_on = call.broker.groups.config.consumer.enabled
    return plain(call, message, denial if is_on else Denial(ErrorCode.UNSUPPORTED_VERSION))


def init_producer_id(call: Screening, message: Message, denial: Denial) -> Message:
    """Refuse InitProducerId."""
    return plain(call, message, denial, producer_epoch=-1)


def describe_quotas(call: Screening, message: Message, denial: Denial) -> Message:
    """Refuse DescribeClientQuotas."""
    return plain(call, message, denial, entries=None)


def alter_quotas(_: Screening, message: AlterClientQuotasRequest, denial: Denial) -> Steps[Message]:
    """Refuse each entry of AlterClientQuotas."""
    make = AlterClientQuotasResponse.EntryData
    entries = []
    for entry in message.entries:
        entity = yield from collect(
            make.EntityData(part.entity_type, part.entity_name) for part in entry.entity
        )
        entries.append(make(*denial, entity))
        yield
    return AlterClientQuotasResponse(entries=entries)


def create_acls(_: Screening, message: CreateAclsRequest, denial: Denial) -> Message:
    """Refuse each ACL of CreateAcls."""
    return CreateAclsResponse(
        results=[CreateAclsResponse.AclCreationResult(*denial)] * len(message.creations)
    )


def delete_acls(_: Screening, message: DeleteAclsRequest, denial: Denial) -> Message:
    """Refuse each filter of DeleteAcls."""
    result = DeleteAclsResponse.DeleteAclsFilterResult(*denial)
    return DeleteAclsResponse(filter_results=[result] * len(message.filters))


def describe_users(call: Screening, message: DescribeUserScramCredentialsRequest, denial: Denial) -> Message:
    """Refuse DescribeUserScramCredentials, and each of its users."""
    result = DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult("", *denial)
    return plain(call, message, denial, results=[result] * len(message.users or ()))


def alter_users(_: Screening, message: AlterUserScramCredentialsRequest, denial: Denial) -> Steps[Message]:
    """Refuse each user of AlterUserScramCredentials."""
    make = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult
    users: dict[str, None] = {}
    names = map(attrgetter("name"), chain(message.deletions, message.upsertions))
    yield from in_chunks(users.update, zip(names, repeat(None)))
    return AlterUserScramCredentialsResponse(
        results=(yield from collect(make(user, *denial) for user in users))
    )


def elect_leaders(call: Screening, message: ElectLeadersRequest, denial: Denial) -> Steps[Message]:
    """Refuse ElectLeaders, and each of its partitions."""
    make = ElectLeadersResponse.ReplicaElectionResult
    topics = yield from refuse_partitions(
        zip(message.topic_partitions or (), repeat(denial)),
        attrgetter("partitions"),
        lambda index, denial: make.PartitionResult(index, denial.code, None),
        lambda topic, partitions: make(topic.topic, partitions),
    )
    return plain(call, message, denial, replica_election_results=topics)


def alter_reassignments(
    call: Screening, message: AlterPartitionReassignmentsRequest, denial: Denial
) -> Steps[Message]:
    """Refuse AlterPartitionReassignments, and each of its partitions."""
    make = AlterPartitionReassignmentsResponse.ReassignableTopicResponse
    topics = yield from refuse_partitions(
        zip(message.topics, repeat(denial)),
        partition_indexes,
        lambda index, denial: make.ReassignablePartitionResponse(index, denial.code, None),
        lambda topic, partitions: make(topic.name, partitions),
    )
    return plain(call, message, denial, responses=topics)


def list_reassignments(
    call: Screening, message: ListPartitionReassignmentsRequest, denial: Denial
) -> Steps[Message]:
    """Refuse ListPartitionReassignments. Kafka repeats the requested partitions."""
    make = ListPartitionReassignmentsResponse.OngoingTopicReassignment
    topics = yield from refuse_partitions(
        zip(message.topics or (), repeat(denial)),
        attrgetter("partition_indexes"),
        lambda index, _: make.OngoingPartitionReassignment(index),
        lambda topic, partitions: make(topic.name, partitions),
    )
    return plain(call, message, denial, topics=topics)


def alter_log_dirs(_: Screening, message: AlterReplicaLogDirsRequest, denial: Denial) -> Steps[Message]:
    """Refuse each partition of AlterReplicaLogDirs."""
    make = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult
    topics = yield from refuse_partitions(
        ((topic, denial) for directory in message.dirs for topic in directory.topics),
        attrgetter("partitions"),
        lambda index, denial: make.AlterReplicaLogDirPartitionResult(index, denial.code),
        lambda topic, partitions: make(topic.name, partitions),
    )
    return AlterReplicaLogDirsResponse(results=topics)


def write_markers(_: Screening, message: WriteTxnMarkersRequest, denial: Denial) -> Steps[Message]:
    """Refuse each partition of WriteTxnMarkers."""
    make_marker = WriteTxnMarkersResponse.WritableTxnMarkerResult
    make = make_marker.WritableTxnMarkerTopicResult
    markers = []
    for marker in message.markers:
        topics = yield from refuse_partitions(
            zip(marker.topics, repeat(denial)),
            attrgetter("partition_indexes"),
            lambda index, denial: make.WritableTxnMarkerPartitionResult(index, denial.code),
            lambda topic, partitions: make(topic.name, partitions),
        )
        markers.append(make_marker(marker.producer_id, topics))
        yield
    return WriteTxnMarkersResponse(markers=markers)
