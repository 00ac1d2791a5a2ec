"""The controller's commands and replies.

Each is a frozen struct, sent between nodes with `metadata.serde.to_wire` and `from_wire`. An error of one
topic, partition or resource appears in that item's result. An error of the whole command is raised as
KafkaError. `COMMANDS` lists the commands.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple, get_args
from uuid import UUID

import msgspec

from kafkawire.errors import ErrorCode
from metadata.controller.commands.acl_commands import AclsReply, CreateAcls, DeleteAcls
from metadata.controller.commands.autopilot_commands import AutopilotCommand, SteerReply
from metadata.controller.commands.bucket_commands import BucketCommand, BucketReply
from metadata.controller.commands.client_commands import (
    AlterClientQuotas,
    AlterClientQuotasReply,
    AlterUserScramCredentials,
    AlterUserScramCredentialsReply,
)
from metadata.controller.commands.config_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    AlterConfigsResult,
    ConfigAlteration,
    IncrementalAlterConfigs,
    IncrementalAlterConfigsReply,
)
from metadata.controller.commands.feature_commands import FinalizeFeatures, SettleLevel, UpdateFeatures
from metadata.controller.commands.join_commands import (
    AdmitNode,
    AdmitNodeReply,
    RotateJoinToken,
    RotateJoinTokenReply,
)
from metadata.controller.commands.mirror_commands import MirrorCommand, MirrorReply
from metadata.controller.commands.partition_commands import (
    AlterPartitionReassignments,
    AlterPartitionReassignmentsReply,
    ElectionType,
    ElectLeaderResult,
    ElectLeaders,
    ElectLeadersReply,
    RequestedPartition,
)
from metadata.controller.commands.restore_commands import RestoreCommand
from metadata.controller.commands.token_commands import (
    CreateDelegationToken,
    DelegationTokenReply,
    ExpireDelegationToken,
    RenewDelegationToken,
)
from metadata.controller.commands.topic_commands import (
    ConfigEntry,
    CreatePartitions,
    CreatePartitionsReply,
    CreatePartitionsResult,
    CreateTopicResult,
    CreateTopics,
    CreateTopicsReply,
    DeleteTopicResult,
    DeleteTopics,
    DeleteTopicsReply,
    NewPartitions,
    NewTopic,
    ReplicaAssignment,
    TopicConfigResult,
)
from metadata.controller.commands.voter_commands import MarkController
from metadata.disk_use import DiskUse
from metadata.log_ends import LogEnd
from metadata.records import (
    Endpoint,
    LastCleaningRecord,
    LeaderRecoveryState,
    PeerEndpoint,
    SecuredListener,
    SupportedFeature,
)

__all__ = [
    "COMMANDS",
    "AllocateProducerIds",
    "AllocateProducerIdsReply",
    "AlterConfigOp",
    "AlterConfigsResource",
    "AlterConfigsResult",
    "AlterPartition",
    "AlterPartitionItem",
    "AlterPartitionReply",
    "AlterPartitionResult",
    "BrokerConnected",
    "BrokerDisconnected",
    "BrokerHeartbeat",
    "BrokerHeartbeatReply",
    "Command",
    "CommandSpec",
    "ConfigAlteration",
    "ConfigEntry",
    "CreatePartitions",
    "CreatePartitionsReply",
    "CreatePartitionsResult",
    "CreateTopicResult",
    "CreateTopics",
    "CreateTopicsReply",
    "DeleteTopicResult",
    "DeleteTopics",
    "DeleteTopicsReply",
    "ElectLeaderResult",
    "ElectLeaders",
    "ElectLeadersReply",
    "ElectionType",
    "EmptyReply",
    "IncrementalAlterConfigs",
    "IncrementalAlterConfigsReply",
    "IsrMember",
    "LogDirsReport",
    "NewPartitions",
    "NewTopic",
    "OfflineReplica",
    "RegisterBroker",
    "RegisterBrokerReply",
    "ReplicaAssignment",
    "Reply",
    "RequestedPartition",
    "Tick",
    "TopicConfigResult",
    "UnregisterBroker",
]

# Brokers


class RegisterBroker(msgspec.Struct, frozen=True):
    """Register a broker process. `incarnation_id` is random for each process start.

    `previous_broker_epoch` is the epoch of the last clean shutdown (KIP-966). It is -1 on a first start or
    after an unclean shutdown, when the ends of the logs may be lost. `log_dirs` are the log directory ids; a
    new disk has new ids. `metadata_id` names the metadata log that the broker's logs belong to, or is None.
    All producer ids below `next_producer_id` were allocated. All leader epochs in the logs are below
    `leader_epochs_end`.

    Raises INCONSISTENT_CLUSTER_ID, INVALID_REGISTRATION, UNSUPPORTED_VERSION (`features` lack the cluster's
    level), DUPLICATE_BROKER_REGISTRATION (another live process has this id; retry), or INVALID_TIMESTAMP (the
    clock is wrong; retry).
    """

    broker_id: int
    incarnation_id: UUID
    cluster_id: str
    endpoints: tuple[Endpoint, ...]
    node_endpoint: PeerEndpoint
    rack: str | None = None
    previous_broker_epoch: int = -1
    features: tuple[SupportedFeature, ...] = ()
    log_dirs: tuple[UUID, ...] = ()
    metadata_id: UUID | None = None
    next_producer_id: int = 0
    leader_epochs_end: int = 0
    rejoin_epoch: int = -1
    """An unregistered broker must name its last epoch here, or gets BROKER_ID_NOT_REGISTERED."""
    logs: tuple[bytes, ...] | None = None
    """For each of `log_dirs`, the concatenated `log_digest` of every log that the broker can resume."""
    secured_listeners: tuple[SecuredListener, ...] = ()
    has_offline_log_dirs: bool = False
    """Whether a configured directory is unusable. Its id is unknown, and `log_dirs` leaves it out."""
    process_of: int | None = None
    """The id of the node that runs this broker as a further process. Needs `Level.QUEUES`."""
    wall_ms: int | None = None
    """The broker's clock; see `metadata.controller.clocks`."""
    disposable_log_dirs: tuple[UUID, ...] = ()
    """Those of `log_dirs` that end with the broker's container. No partition waits for their return."""
    vanished_logs: bytes = b""
    """The concatenated `name_digest` of each log that had synced records, and whose folder is gone."""


class RegisterBrokerReply(msgspec.Struct, frozen=True):
    """The broker epoch, required in all further requests of the broker."""

    broker_epoch: int
    missing_log_dirs: int = 0
    """Number of log directories that the previous registration had and this registration lacks."""
    is_older_copy: bool = False
    """Whether the clean shutdown marker predates the previous registration, as in a restored backup."""
    waiting_partitions: int = 0
    """Number of partitions that stay offline for a directory that this broker had, at any earlier start."""


class ShortenedLog(NamedTuple):
    """A log whose end was damaged or missing when the broker opened it. `is_empty` if no record is left."""

    topic_id: UUID
    partition: int
    is_empty: bool


class OfflineReplica(NamedTuple):
    """A replica whose log lies in a failed log directory, with the leader epoch that its broker knows."""

    topic_id: UUID
    partition: int
    leader_epoch: int


class LogDirsReport(msgspec.Struct, frozen=True):
    """The ids of a broker's failed and cordoned log directories.

    `offline_replicas` are all replicas in the failed directories that the metadata do not show as offline.
    """

    offline: tuple[UUID, ...] = ()
    cordoned: tuple[UUID, ...] = ()
    offline_replicas: tuple[OfflineReplica, ...] = ()


class BrokerHeartbeat(msgspec.Struct, frozen=True):
    """A broker's heartbeat and requested state. Raises STALE_BROKER_EPOCH: register again or stop.

    `current_metadata_offset` is the last applied metadata offset, or -1. With `limps`, the broker's disk
    hangs, and the broker asks to be fenced if other brokers can take over.
    """

    broker_id: int
    broker_epoch: int
    current_metadata_offset: int
    want_fence: bool = False
    want_shutdown: bool = False
    limps: bool = False
    unknown_leader_epoch: int = -1
    """The highest leader epoch that a log had at start-up and its partition had not reached; -1 if none."""
    shortened_logs: tuple[ShortenedLog, ...] = ()
    """Sent until the broker is first unfenced."""
    unreachable: tuple[int, ...] = ()
    """The broker epochs of the brokers to which this broker gets no link."""
    log_dirs_report: LogDirsReport | None = None
    """Sent while the metadata differ from the report."""
    disks: tuple[DiskUse, ...] = ()
    """Empty from a broker of an earlier release."""
    log_ends: tuple[LogEnd, ...] = ()
    """Of up to ITEMS_PER_STEP leaderless partitions. Empty only if the broker has no such partition."""
    is_older_copy: bool = False
    """From the reply to the registration; sent with `log_ends`."""
    wall_ms: int | None = None
    """As in the registration."""


class BrokerHeartbeatReply(msgspec.Struct, frozen=True):
    """The broker's state. With `should_shutdown`, the broker leads no partition and may stop."""

    is_caught_up: bool
    is_fenced: bool
    should_shutdown: bool
    unreachable_from: tuple[int, ...] = ()
    """The ids of the active brokers that get no link to this broker."""
    metadata_offset: int = -1
    """The controller's metadata offset before the heartbeat; -1 from a controller of an earlier release."""


class BrokerConnected(msgspec.Struct, frozen=True):
    """The broker's stream to the active controller is open. Ends any disconnect grace period."""

    broker_id: int
    broker_epoch: int


class BrokerDisconnected(msgspec.Struct, frozen=True):
    """The broker's stream broke.

    The broker is fenced unless BrokerConnected follows within `broker.disconnect.grace.ms`. A stale epoch is
    ignored, since that stream belonged to an earlier incarnation.
    """

    broker_id: int
    broker_epoch: int


class UnregisterBroker(msgspec.Struct, frozen=True):
    """Remove a broker permanently. Raises BROKER_ID_NOT_REGISTERED."""

    broker_id: int


class EmptyReply(msgspec.Struct, frozen=True):
    """A reply without data."""


# Partitions


class IsrMember(NamedTuple):
    """A broker in a proposed ISR, under the epoch in which it fetched (KIP-903). Epoch -1 is not checked."""

    broker_id: int
    broker_epoch: int


class AlterPartitionItem(msgspec.Struct, frozen=True):
    """A leader's proposed ISR for one partition, with the expected state (compare and set)."""

    topic_id: UUID
    partition: int
    leader_epoch: int
    partition_epoch: int
    new_isr: tuple[IsrMember, ...]
    leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState.RECOVERED
    hands_over: bool = False
    """The leader's disk is full. `new_isr` lacks the leader, and one of its members is elected."""


class AlterPartition(msgspec.Struct, frozen=True):
    """A leader changes ISRs (KIP-497). Raises STALE_BROKER_EPOCH."""

    broker_id: int
    broker_epoch: int
    partitions: tuple[AlterPartitionItem, ...]


class AlterPartitionResult(msgspec.Struct, frozen=True):
    """The result for one partition.

    On success the fields hold the new state. On an error they hold the current state, unless the topic or
    partition is unknown.

    - NOT_CONTROLLER: the leader knows later epochs, so this controller is not active.
    - FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION: the leader's state is stale; the metadata log updates it.
    - INELIGIBLE_REPLICA: a proposed member is fenced, leaving, or has restarted since its fetch.
    - NEW_LEADER_ELECTED: the change was applied, and ended the leadership.
    """

    topic_id: UUID
    partition: int
    error_code: ErrorCode = ErrorCode.NONE
    leader_id: int = -1
    leader_epoch: int = -1
    isr: tuple[int, ...] = ()
    leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState.RECOVERED
    partition_epoch: int = -1


class AlterPartitionReply(msgspec.Struct, frozen=True):
    """One result per partition, in the order of the command."""

    partitions: tuple[AlterPartitionResult, ...]


# Producer ids


class RecordCleanings(msgspec.Struct, frozen=True):
    """Record how far formerly compacted logs were cleaned. Needs `Level.RESTORABLE_TABLES`."""

    cleanings: tuple[LastCleaningRecord, ...]


class AllocateProducerIds(msgspec.Struct, frozen=True):
    """A broker requests a block of producer ids (KIP-730), all above `above`. Raises STALE_BROKER_EPOCH."""

    broker_id: int
    broker_epoch: int
    above: int = -1


class AllocateProducerIdsReply(msgspec.Struct, frozen=True):
    """The broker's block: `length` ids, starting at `first_producer_id`."""

    first_producer_id: int
    length: int


# Time


class Tick(msgspec.Struct, frozen=True):
    """A timer event: fence brokers with expired sessions, balance leaders if due. Never sent by a node."""


Command = (
    RegisterBroker
    | BrokerHeartbeat
    | BrokerConnected
    | BrokerDisconnected
    | UnregisterBroker
    | CreateTopics
    | DeleteTopics
    | CreatePartitions
    | IncrementalAlterConfigs
    | AlterPartition
    | ElectLeaders
    | AlterPartitionReassignments
    | AllocateProducerIds
    | RecordCleanings
    | UpdateFeatures
    | FinalizeFeatures
    | SettleLevel
    | AlterClientQuotas
    | AlterUserScramCredentials
    | AdmitNode
    | RotateJoinToken
    | CreateAcls
    | DeleteAcls
    | CreateDelegationToken
    | RenewDelegationToken
    | ExpireDelegationToken
    | MarkController
    | AutopilotCommand
    | BucketCommand
    | RestoreCommand
    | MirrorCommand
    | Tick
)

Reply = (
    RegisterBrokerReply
    | BrokerHeartbeatReply
    | EmptyReply
    | CreateTopicsReply
    | DeleteTopicsReply
    | CreatePartitionsReply
    | IncrementalAlterConfigsReply
    | AlterPartitionReply
    | ElectLeadersReply
    | AlterPartitionReassignmentsReply
    | AlterClientQuotasReply
    | AlterUserScramCredentialsReply
    | AllocateProducerIdsReply
    | AdmitNodeReply
    | RotateJoinTokenReply
    | AclsReply
    | DelegationTokenReply
    | SteerReply
    | BucketReply
    | MirrorReply
)


class CommandSpec(msgspec.Struct, frozen=True):
    """A command that nodes send, and the reply that it gets."""

    name: str
    command: type[Command]
    reply: type[Reply]


def _specs() -> dict[str, CommandSpec]:
    pairs: list[tuple[type[Command], type[Reply]]] = [
        (RegisterBroker, RegisterBrokerReply),
        (BrokerHeartbeat, BrokerHeartbeatReply),
        (UnregisterBroker, EmptyReply),
        (CreateTopics, CreateTopicsReply),
        (DeleteTopics, DeleteTopicsReply),
        (CreatePartitions, CreatePartitionsReply),
        (IncrementalAlterConfigs, IncrementalAlterConfigsReply),
        (AlterPartition, AlterPartitionReply),
        (ElectLeaders, ElectLeadersReply),
        (AlterPartitionReassignments, AlterPartitionReassignmentsReply),
        (AllocateProducerIds, AllocateProducerIdsReply),
        (UpdateFeatures, EmptyReply),
        (FinalizeFeatures, EmptyReply),
        (AlterClientQuotas, AlterClientQuotasReply),
        (AlterUserScramCredentials, AlterUserScramCredentialsReply),
        (AdmitNode, AdmitNodeReply),
        (RotateJoinToken, RotateJoinTokenReply),
        (RecordCleanings, EmptyReply),
        (CreateAcls, AclsReply),
        (DeleteAcls, AclsReply),
        (CreateDelegationToken, DelegationTokenReply),
        (RenewDelegationToken, DelegationTokenReply),
        (ExpireDelegationToken, DelegationTokenReply),
        *((command, BucketReply) for command in get_args(BucketCommand | RestoreCommand)),
        *((command, MirrorReply) for command in get_args(MirrorCommand)),
    ]
    return {command.__name__: CommandSpec(command.__name__, command, reply) for command, reply in pairs}


COMMANDS: Final[Mapping[str, CommandSpec]] = MappingProxyType(_specs())
"""The commands that other nodes may send, by name.

BrokerConnected and BrokerDisconnected are local events, so they are excluded.
"""
