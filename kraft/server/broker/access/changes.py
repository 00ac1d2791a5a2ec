"""Describes the changes that requests ask of the cluster, one line of the audit log for each.

Descriptions hold no password, salt or key. The audit log shortens and escapes them.
"""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from operator import attrgetter
from typing import Final

import msgspec

from kafkawire.access.acls import ANY, AclOperation, PatternType, Permission, ResourceType
from kafkawire.errors import KafkaError
from kafkawire.private.call import MAX_ARGUMENT_BYTES
from kafkawire.private.table import PRIVATE_CALLS
from kafkawire.protocol.cluster.add_raft_voter import AddRaftVoterRequest
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.protocol.cluster.remove_raft_voter import RemoveRaftVoterRequest
from kafkawire.protocol.cluster.unregister_broker import UnregisterBrokerRequest
from kafkawire.protocol.cluster.unregister_controller import UnregisterControllerRequest
from kafkawire.protocol.cluster.update_features import UpdateFeaturesRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.security.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kafkawire.protocol.topics.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kafkawire.protocol.transactions.write_txn_markers import WriteTxnMarkersRequest
from kraft.server.security.audit import PolledChange

_SHOWN_NUMBERS: Final = 20
_PATTERNS: Final[dict[int, str]] = {
    ANY: "any",
    PatternType.LITERAL: "literal",
    PatternType.PREFIXED: "prefix",
}
_MECHANISMS: Final = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}


def numbers(values: Sequence[int]) -> str:
    """The first partitions or brokers of a list."""
    return ",".join(map(str, values[:_SHOWN_NUMBERS])) + ("..." if len(values) > _SHOWN_NUMBERS else "")


def name_of(kind: type[IntEnum], code: int) -> str:
    """The name of a code, or the number if the client has sent an unknown code."""
    try:
        return kind(code).name
    except ValueError:
        return str(code)


def elections(message: ElectLeadersRequest) -> Iterator[str]:
    """The changes of ElectLeaders."""
    kind = "unclean" if message.election_type else "preferred"
    if message.topic_partitions is None:
        yield f"elect {kind} leaders of all partitions"
    for topic in message.topic_partitions or ():
        yield f"elect {kind} leaders of {topic.topic}, partitions {numbers(topic.partitions)}"


def reassignments(message: AlterPartitionReassignmentsRequest) -> Iterator[str]:
    """The changes of AlterPartitionReassignments."""
    for topic in message.topics:
        for asked in topic.partitions:
            partition = f"{topic.name}-{asked.partition_index}"
            if asked.replicas is None:
                yield f"cancel the reassignment of {partition}"
            else:
                yield f"reassign {partition} to {numbers(asked.replicas)}"


def log_dirs(message: AlterReplicaLogDirsRequest) -> Iterator[str]:
    """The changes of AlterReplicaLogDirs."""
    for directory in message.dirs:
        for topic in directory.topics:
            yield f"place {topic.name}, partitions {numbers(topic.partitions)}, in {directory.path}"


def markers(message: WriteTxnMarkersRequest) -> Iterator[str]:
    """The changes of WriteTxnMarkers."""
    for marker in message.markers:
        verb = "commit" if marker.transaction_result else "abort"
        for topic in marker.topics:
            place = f"{topic.name}, partitions {numbers(topic.partition_indexes)}"
            yield f"{verb} the transaction of producer {marker.producer_id} in {place}"


def quotas(message: AlterClientQuotasRequest) -> Iterator[str]:
    """The changes of AlterClientQuotas. A valid entity has two parts at most."""
    for entry in filter(
        attrgetter("ops"), message.entries
    ):  # entries without a line would make one long step
        parts = ((part.entity_type, part.entity_name) for part in entry.entity[:3])
        entity = ",".join(f"{kind}={'<default>' if name is None else name}" for kind, name in parts)
        for op in entry.ops:
            yield f"delete {op.key} of {entity}" if op.remove else f"set {op.key}={op.value} of {entity}"


def features(message: UpdateFeaturesRequest) -> Iterator[str]:
    """The changes of UpdateFeatures."""
    return (f"set {update.feature}={update.max_version_level}" for update in message.feature_updates)


def unregistration(message: UnregisterBrokerRequest) -> Iterator[str]:
    """The change of UnregisterBroker."""
    yield f"unregister broker {message.broker_id}"


def private_call(message: PrivateCallRequest) -> Iterator[str]:
    """The change of a private call, unless the call only reads."""
    call = PRIVATE_CALLS.get(message.name)
    if call is not None and call.changes:
        try:  # as the handler reads the argument, so that blanks and repeated fields hide nothing
            argument = call.decode_argument(bytes(message.argument[:MAX_ARGUMENT_BYTES]))
        except KafkaError:
            yield f"{call.name} with an invalid argument"
        else:
            if call.is_preview is not None and call.is_preview(argument):
                return
            shown = argument if call.audited is None else call.audited(argument)
            change = f"{call.name} {msgspec.json.encode(shown).decode()}"
            yield PolledChange(change) if call.is_poll is not None and call.is_poll(argument) else change


def added_voter(message: AddRaftVoterRequest) -> Iterator[str]:
    """The change of AddRaftVoter."""
    yield f"add voter {message.voter_id}"


def removed_voter(message: RemoveRaftVoterRequest) -> Iterator[str]:
    """The change of RemoveRaftVoter."""
    yield f"remove voter {message.voter_id}"


def unregistered_controller(message: UnregisterControllerRequest) -> Iterator[str]:
    """The change of UnregisterController."""
    yield f"unregister controller {message.controller_id}"


def users(message: AlterUserScramCredentialsRequest) -> Iterator[str]:
    """The changes of AlterUserScramCredentials."""
    for verb, credentials in (("delete", message.deletions), ("set", message.upsertions)):
        for credential in credentials:
            mechanism = _MECHANISMS.get(credential.mechanism, "unknown")
            yield f"{verb} the {mechanism} password of {credential.name}"


def created_acls(message: CreateAclsRequest) -> Iterator[str]:
    """The changes of CreateAcls."""
    for creation in message.creations:
        resource = _resource(creation.resource_type, creation.resource_pattern_type, creation.resource_name)
        grant = _grant(creation.permission_type, creation.principal, creation.operation)
        yield f"create {grant} on {resource} from {creation.host}"


def deleted_acls(message: DeleteAclsRequest) -> Iterator[str]:
    """The changes of DeleteAcls."""
    for acl_filter in message.filters:
        resource = _resource(
            acl_filter.resource_type_filter, acl_filter.pattern_type_filter, acl_filter.resource_name_filter
        )
        grant = _grant(acl_filter.permission_type, acl_filter.principal_filter, acl_filter.operation)
        yield f"delete {grant} on {resource} from {_text(acl_filter.host_filter)}"


def _grant(permission: int, principal: str | None, operation: int) -> str:
    return f"{_code(Permission, permission)} {_text(principal)} {_code(AclOperation, operation)}"


def _resource(kind: int, pattern: int, name: str | None) -> str:
    return f"{_code(ResourceType, kind)} {_PATTERNS.get(pattern, 'match')}:{_text(name)}"


def _code(kind: type[IntEnum], code: int) -> str:
    return "ANY" if code == ANY else name_of(kind, code)


def _text(text: str | None) -> str:
    return "ANY" if text is None else text
