"""The records of the metadata log: the only way in which cluster state changes.

Names, fields and type numbers follow Kafka's metadata records (`metadata/src/main/resources/common/metadata`
there), fields in snake_case. An optional field of a change record means "unchanged" when it is None.
"""

from collections.abc import Mapping
from enum import Enum, IntEnum
from types import MappingProxyType
from typing import NamedTuple
from uuid import UUID

import msgspec

from kafkawire.access.acls import Acl
from kafkawire.private.mirrors import MirrorSettings, MirrorSource, MirrorState, ProblemKind

NO_LEADER = -1
"""The leader id of a leaderless partition."""

CLUSTER_DEFAULT = ""
"""The resource name of a BROKER config that holds for every broker."""


class LeaderRecoveryState(IntEnum):
    """Whether a leader was elected uncleanly and has yet to recover (KIP-704)."""

    RECOVERED = 0
    RECOVERING = 1


class ConfigResourceType(IntEnum):
    """The type of a config resource, numbered as in Kafka's `ConfigResource.Type`."""

    UNKNOWN = 0
    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32


class Endpoint(NamedTuple):
    """A broker's address for clients: one entry of `advertised.listeners`."""

    listener: str
    host: str
    port: int


class SecuredListener(NamedTuple):
    """The protocol of an endpoint that is not PLAINTEXT: SSL, SASL_PLAINTEXT or SASL_SSL."""

    listener: str
    protocol: str


class PeerEndpoint(NamedTuple):
    """A node's HTTP address for other nodes."""

    host: str
    port: int


class SupportedFeature(NamedTuple):
    """A feature and the range of levels that a broker supports (KIP-584)."""

    name: str
    min_version: int
    max_version: int


class FormerMember(NamedTuple):
    """A replica that has left the ISR, with its broker's log directory ids at that time.

    There are no ids if the broker did not report them.
    """

    broker_id: int
    log_dirs: tuple[UUID, ...]


class RegisterBrokerRecord(msgspec.Struct, frozen=True):
    """A broker registered.

    `broker_epoch` is the original offset of this record. Registering the same incarnation again keeps epoch
    and state. `log_dirs` are the ids of the working log directories (KIP-858); see `BrokerLogDirsRecord`.
    The loss of the `disposable_log_dirs` is accepted in advance. Releases before 0.22.0 ignore that field.
    """

    broker_id: int
    incarnation_id: UUID
    broker_epoch: int
    end_points: tuple[Endpoint, ...]
    node_endpoint: PeerEndpoint
    rack: str | None = None
    features: tuple[SupportedFeature, ...] = ()
    fenced: bool = True
    in_controlled_shutdown: bool = False
    log_dirs: tuple[UUID, ...] = ()
    secured_listeners: tuple[SecuredListener, ...] = ()
    offline_log_dirs: tuple[UUID, ...] = ()
    cordoned_log_dirs: tuple[UUID, ...] = ()
    process_of: int | None = None
    disposable_log_dirs: tuple[UUID, ...] = ()


class UnregisterBrokerRecord(msgspec.Struct, frozen=True):
    """A broker was removed permanently."""

    broker_id: int
    broker_epoch: int


class TopicOrigin(IntEnum):
    """Whether a topic's creator named a replication factor. The autopilot lets the other topics grow."""

    UNKNOWN = 0
    """The topic is older than `cluster.version` 5."""
    NAMED = 1
    UNNAMED = 2
    GROWN = 3
    """As UNNAMED, and the topic has got its three replicas."""
    GROWING = 4
    """As UNNAMED, and the topic grows even without the autopilot. Needs level 18."""


class TopicRecord(msgspec.Struct, frozen=True):
    """Creates a topic. Its partitions follow in PartitionRecords."""

    name: str
    topic_id: UUID
    origin: TopicOrigin = TopicOrigin.UNKNOWN
    default_min_isr: int | None = None
    """See `DefaultMinIsrRecord`."""


class PartitionRecord(msgspec.Struct, frozen=True):
    """Creates a partition in this state."""

    partition_id: int
    topic_id: UUID
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int
    partition_epoch: int
    removing_replicas: tuple[int, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState.RECOVERED
    eligible_leader_replicas: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()
    former_isr: tuple[FormerMember, ...] = ()


class ConfigRecord(msgspec.Struct, frozen=True):
    """A config value is set or, with `value` None, removed."""

    resource_type: ConfigResourceType
    resource_name: str
    name: str
    value: str | None


class PartitionChangeRecord(msgspec.Struct, frozen=True):
    """Changes a partition, and bumps its partition epoch.

    Setting `leader` also bumps the leader epoch, even if the leader stays the same.
    """

    partition_id: int
    topic_id: UUID
    isr: tuple[int, ...] | None = None
    leader: int | None = None
    replicas: tuple[int, ...] | None = None
    removing_replicas: tuple[int, ...] | None = None
    adding_replicas: tuple[int, ...] | None = None
    leader_recovery_state: LeaderRecoveryState | None = None
    eligible_leader_replicas: tuple[int, ...] | None = None
    last_known_elr: tuple[int, ...] | None = None
    former_isr: tuple[FormerMember, ...] | None = None
    unclean_elr: tuple[int, ...] | None = None
    offline_replicas: tuple[int, ...] | None = None


class PartitionState(NamedTuple):
    """The state fields of a PartitionRecord. `isr` is None if all replicas are in sync."""

    replicas: tuple[int, ...]
    isr: tuple[int, ...] | None
    leader: int
    leader_epoch: int
    partition_epoch: int
    removing_replicas: tuple[int, ...]
    adding_replicas: tuple[int, ...]
    leader_recovery_state: LeaderRecoveryState
    eligible_leader_replicas: tuple[int, ...]
    last_known_elr: tuple[int, ...]
    former_isr: tuple[FormerMember, ...]


class PartitionsRecord(msgspec.Struct, frozen=True):
    """Creates many partitions.

    `topics[i]` gets `counts[i]` partitions, numbered from `firsts[i]`. `partitions` lists them topic by
    topic, as indexes into `states`.
    """

    topics: tuple[UUID, ...]
    firsts: tuple[int, ...]
    counts: tuple[int, ...]
    partitions: tuple[int, ...]
    states: tuple[PartitionState, ...]
    unclean_elrs: tuple[tuple[int, ...], ...] = ()
    """For each of `states`, unless all are empty. Nodes of 0.1.0 would refuse a longer `PartitionState`."""
    offline_replicas: tuple[tuple[int, ...], ...] = ()
    """Like `unclean_elrs`."""


class PartitionsChangeRecord(msgspec.Struct, frozen=True):
    """Applies the fields of one PartitionChangeRecord to many partitions.

    `partitions` holds their numbers: the first `counts[0]` belong to `topics[0]`, and so on.
    """

    topics: tuple[UUID, ...]
    counts: tuple[int, ...]
    partitions: tuple[int, ...]
    isr: tuple[int, ...] | None = None
    leader: int | None = None
    replicas: tuple[int, ...] | None = None
    removing_replicas: tuple[int, ...] | None = None
    adding_replicas: tuple[int, ...] | None = None
    leader_recovery_state: LeaderRecoveryState | None = None
    eligible_leader_replicas: tuple[int, ...] | None = None
    last_known_elr: tuple[int, ...] | None = None
    former_isr: tuple[FormerMember, ...] | None = None
    unclean_elr: tuple[int, ...] | None = None
    offline_replicas: tuple[int, ...] | None = None


class RemoveTopicRecord(msgspec.Struct, frozen=True):
    """Deletes a topic with its partitions and configs."""

    topic_id: UUID


class FeatureLevelRecord(msgspec.Struct, frozen=True):
    """A feature is finalized at a level; level 0 turns it off."""

    name: str
    feature_level: int


class ProducerIdsRecord(msgspec.Struct, frozen=True):
    """A block of producer ids went to a broker: all ids below `next_producer_id` are taken (KIP-730)."""

    broker_id: int
    broker_epoch: int
    next_producer_id: int


class BrokerRegistrationChangeRecord(msgspec.Struct, frozen=True):
    """A registered broker is fenced, unfenced or begins a controlled shutdown. None means unchanged."""

    broker_id: int
    broker_epoch: int
    fenced: bool | None = None
    in_controlled_shutdown: bool | None = None


class BrokerLogDirsRecord(msgspec.Struct, frozen=True):
    """A log directory of a running broker has failed (KIP-858), or its cordons have changed (KIP-1066).

    `log_dirs` are the ids of the working directories, which include the cordoned directories.
    """

    broker_id: int
    broker_epoch: int
    log_dirs: tuple[UUID, ...]
    offline_log_dirs: tuple[UUID, ...] = ()
    cordoned_log_dirs: tuple[UUID, ...] = ()


class QuotaEntityPart(NamedTuple):
    """A quota entity's type ("user", "client-id" or "ip") and name. None names the default entity."""

    entity_type: str
    entity_name: str | None


class ClientQuotaRecord(msgspec.Struct, frozen=True):
    """A quota is set or removed (KIP-546)."""

    entity: tuple[QuotaEntityPart, ...]
    key: str
    value: float = 0.0
    remove: bool = False


class ScramMechanism(IntEnum):
    """Kafka's numbers of the SCRAM mechanisms."""

    SHA_256 = 1
    SHA_512 = 2

    @classmethod
    def of(cls, label: str) -> ScramMechanism:
        """The inverse of `label`."""
        return cls[label.removeprefix("SCRAM-").replace("-", "_")]

    @property
    def label(self) -> str:
        """The name of the SASL mechanism."""
        return f"SCRAM-{self.name.replace('_', '-')}"


class UserScramCredentialRecord(msgspec.Struct, frozen=True):
    """A user's credential (KIP-554). The password cannot be recovered from it."""

    name: str
    mechanism: ScramMechanism
    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int
    created_offset: int = -1
    """Tells the credential from a deleted credential of the same name. A new password keeps the offset.

    -1 for a credential that was created by `format`, or below `cluster.version` 7.
    """

    def replaces(self, created_offset: int) -> bool:
        """Whether the credential with this `created_offset` has been deleted, and this one created since."""
        return self.created_offset not in {-1, created_offset}


class RemoveUserScramCredentialRecord(msgspec.Struct, frozen=True):
    """Deletes a user's credential."""

    name: str
    mechanism: ScramMechanism


class AccessControlEntryRecord(msgspec.Struct, frozen=True):
    """An ACL is created. Unlike in Kafka an ACL has no id, because no two ACLs are equal."""

    acl: Acl


class RemoveAccessControlEntryRecord(msgspec.Struct, frozen=True):
    """An ACL is deleted, if it still exists."""

    acl: Acl


class DelegationTokenRecord(msgspec.Struct, frozen=True):
    """A delegation token is created, or gets a new expiry (KIP-48). Times are milliseconds since 1970.

    `fingerprint` is a hash of the token's password, by which the controller finds the token without the key.
    """

    token_id: str
    fingerprint: bytes
    owner: str
    requester: str
    renewers: tuple[str, ...]
    issue_ms: int
    max_ms: int
    expiry_ms: int


class RemoveDelegationTokenRecord(msgspec.Struct, frozen=True):
    """Deletes a delegation token."""

    token_id: str


class MetadataIdRecord(msgspec.Struct, frozen=True):
    """The id of a metadata log, written as its first record. Logs from the first release have no id."""

    metadata_id: UUID


class LeaderEpochFloorRecord(msgspec.Struct, frozen=True):
    """Written after metadata was restored from a backup that is older than the brokers' logs.

    All leader epochs in those logs are below `leader_epoch`. New epochs are at least `leader_epoch`.
    With `is_for_mirror` the lower epochs are another cluster's: a mirror's source, or a backup's origin.
    """

    leader_epoch: int
    is_for_mirror: bool = False


class UnregisteredBrokersRecord(msgspec.Struct, frozen=True):
    """In snapshots: the last epoch of each broker that was unregistered, by broker id."""

    broker_epochs: Mapping[int, int]


class AdmitNodeRecord(msgspec.Struct, frozen=True):
    """Reserves an id for the joining node at this address, until a broker registers with the id.

    A node that `is_only_controller` never registers, so its id stays reserved. That field needs level 18.
    """

    node_id: int
    node_endpoint: PeerEndpoint
    is_only_controller: bool = False


class JoinTokenRecord(msgspec.Struct, frozen=True):
    """The join token was rotated. Nodes derive its secret from `salt` and from a key that no record holds."""

    generation: int
    salt: bytes


class ControllerMark(IntEnum):
    """The reason why a controller that was a voter is none now."""

    NONE = 0
    RETURNING = 1
    """The controller lost its disk, and gets its vote back when it has caught up."""
    REMOVED = 2
    """An administrator removed the controller, so it does not become a voter unasked."""
    UNREGISTERED = 3
    """As REMOVED, after UnregisterController."""


class ControllerMarkRecord(msgspec.Struct, frozen=True):
    """Marks a controller before it leaves the voters. `directory_id` is the directory that it voted with."""

    node_id: int
    directory_id: UUID
    mark: ControllerMark


class TopicPlacementRecord(msgspec.Struct, frozen=True):
    """Changes what the autopilot may do with a topic. None means unchanged.

    A user has chosen the replicas of the `placed` partitions. `is_released` first forgets all such choices.
    """

    topic_id: UUID
    origin: TopicOrigin | None = None
    placed: tuple[int, ...] = ()
    is_released: bool = False


class DefaultMinIsrRecord(msgspec.Struct, frozen=True):
    """A topic's `min.insync.replicas` where neither the topic nor the cluster has a value. Needs level 18.

    None counts as 1, and becomes 2 with three replicas in sync. A 1 stays: the topic was taken over with it.
    """

    topic_id: UUID
    value: int | None = None


class DrainedBroker(msgspec.Struct, frozen=True):
    """A broker that is emptied for good. With `moves_placed`, replicas that a user has placed move too."""

    broker_id: int
    moves_placed: bool = False


class MoveReason(Enum):
    """The reason why the autopilot changes a partition's replicas."""

    REPLACE = "replace"
    DRAIN = "drain"
    GROW = "grow"
    DISK = "disk"
    RACKS = "racks"
    BALANCE = "balance"
    LEADERS = "leaders"


class RunningMove(msgspec.Struct, frozen=True):
    """A reassignment that the autopilot has begun."""

    topic_id: UUID
    partition: int
    reason: MoveReason


class LoweredMinIsr(msgspec.Struct, frozen=True):
    """A topic whose `min.insync.replicas` is `value` during its moves. `override` was the value."""

    topic_id: UUID
    value: int
    override: str | None = None


class AutopilotRecord(msgspec.Struct, frozen=True):
    """The autopilot's whole state. Each broker copies the `moves` at `rate` bytes a second at most."""

    drains: tuple[DrainedBroker, ...] = ()
    moves: tuple[RunningMove, ...] = ()
    lowered: tuple[LoweredMinIsr, ...] = ()
    rate: int = 0

    def drain_of(self, broker_id: int) -> DrainedBroker | None:
        return next((drain for drain in self.drains if drain.broker_id == broker_id), None)

    def moving(self, topic_id: UUID) -> frozenset[int]:
        """The topic's partitions among the moves."""
        wanted = topic_id.int  # an int is cheaper to compare
        return frozenset([move.partition for move in self.moves if move.topic_id.int == wanted])


class MirrorRecord(msgspec.Struct, frozen=True):
    """A mirror's whole state (KIP-1279). `source` holds secrets.

    `copied_access` has a digest of each ACL, quota, schema version and registry config that belongs to the
    source. The mirror may delete only those.
    """

    name: str
    source: MirrorSource
    source_cluster_id: str
    settings: MirrorSettings
    is_stopped: bool = False
    copied_access: tuple[bytes, ...] = ()

    @property
    def is_running(self) -> bool:
        return not self.is_stopped and not self.settings.is_paused

    @property
    def holds_registry(self) -> bool:
        """Whether only this mirror may add versions to the schema registry. A pause changes nothing."""
        return self.settings.schemas and not self.is_stopped


class RemoveMirrorRecord(msgspec.Struct, frozen=True):
    """Deletes a mirror. Its topics keep their MirroredTopicRecords."""

    name: str


class MirroredTopicRecord(msgspec.Struct, frozen=True):
    """The whole state of a topic that is or was mirrored. `ListedTopic` describes the fields of both.

    The mappings are by partition. Times are milliseconds since 1970.
    """

    topic_id: UUID
    mirror: str
    state: MirrorState
    origins: tuple[str, ...]
    source_topic_id: bytes
    since_ms: int
    """The topic's own group offsets from before this time give way to the source's."""
    source_epochs: tuple[int, int] = (0, 0)
    """A half-open range of leader epochs that this topic never had. The source's epochs lie within."""
    cuts: Mapping[int, int] = {}
    cut_epoch: int = 0
    """Each log that has not reached this leader epoch is truncated at its offset in `cuts`."""
    cut_ms: int = 0
    failures: Mapping[int, ProblemKind] = {}
    """The problems whose evidence the source may delete. Only a truncation ends them."""
    stopped_ms: int | None = None
    stop_offsets: Mapping[int, int] = {}
    stop_starts: Mapping[int, int] = {}
    """The log starts above 0 at the promotion. Since level 12."""
    missed_tombstones: tuple[int, ...] = ()
    """The partitions that may keep keys which the source has deleted. Since level 12."""
    stop_ends: Mapping[int, tuple[int, int]] = {}
    """The epoch of each promoting leader, and the end of its log with the markers. Since level 17."""


class BucketDamage(msgspec.Struct, frozen=True):
    """Offsets of a partition that the bucket should have, and has lost. See `metadata.bucket_damage`.

    `object_name` and `reason` describe one bad object of the range.
    """

    topic_id: UUID
    partition: int
    start_offset: int
    end_offset: int
    object_name: str
    reason: str
    leader_start: int = 0
    """The local start of the leader that has checked the range. That leader cannot mend lower offsets."""


KEPT_MARK = ".kept-"
"""Stands before the name of a kept restore point, in the name of its catalog."""


class BucketRecord(msgspec.Struct, frozen=True):
    """The cluster's bucket, and the catalogs that count. Catalogs go by the names of their objects."""

    url: str = ""
    """Empty in a cluster without a bucket."""
    catalog: str = ""
    """The newest catalog, if there is one."""
    next_number: int = 1
    """The number of the next catalog, and of its new objects."""
    restore_point: str = ""
    """The newest whole catalog, if there is one."""
    expired_below: int = 0
    """Catalogs with a lower number may lack their objects: see `has_expired`."""
    revivals: tuple[str, ...] = ()
    """The catalogs in which restored topics first appear, with objects that their predecessors lack."""
    damage: tuple[BucketDamage, ...] = ()
    """The damage that brokers have found, and that no later check has refuted. Needs level 12."""
    announced: tuple[str, ...] = ()
    """The catalogs that this cluster has begun to store since its last commit. Needs level 14."""

    def has_expired(self, catalog: str, number: int) -> bool:
        """Whether a catalog may lack its objects. Kept points and the newest whole catalog never expire."""
        return number < self.expired_below and catalog != self.restore_point and KEPT_MARK not in catalog


class LastCleaningRecord(msgspec.Struct, frozen=True):
    """A replica had compacted up to `end_offset` when compaction was switched off. Needs level 15.

    `leader_epoch` is the epoch of the record before that offset.
    """

    topic_id: UUID
    partition: int
    end_offset: int
    leader_epoch: int


class DeletedTopicsRecord(msgspec.Struct, frozen=True):
    """Carries `MetadataImage.deleted_topics` in a snapshot. Needs level 15."""

    topic_ids: tuple[UUID, ...]


class KeptPointRecord(msgspec.Struct, frozen=True):
    """The decision to keep a restore point in the bucket `url`, or to release it. Needs level 14."""

    catalog: str
    url: str
    is_released: bool = False


class RemoveKeptPointRecord(msgspec.Struct, frozen=True):
    """Forgets an old release, or a point in a bucket that the cluster has left."""

    catalog: str


class RestoredTopicRecord(msgspec.Struct, frozen=True):
    """The backup from which a topic is being restored. The state goes when nothing is left to do."""

    topic_id: UUID
    urls: tuple[str, ...]
    """The backup, and then its own origins."""
    catalog: str
    source_topic_id: UUID
    needs_logs: bool = True
    """Whether replicas build their logs from the catalog, and do not begin empty."""
    needs_objects: bool = False
    """Whether the topic is tiered, and the cluster's own bucket may lack some of its objects."""
    built: tuple[int, ...] = ()
    """The partitions that need the catalog no more, ascending, while other partitions still do."""
    needs_groups: bool = False
    """Whether the positions of the topic's groups are still to be restored. Needs level 18."""


class RestoreRecord(msgspec.Struct, frozen=True):
    """The catalog with which the cluster has begun. Brokers serve only when its metadata are complete."""

    url: str = ""
    catalog: str = ""
    is_complete: bool = False

    @property
    def is_pending(self) -> bool:
        return bool(self.catalog) and not self.is_complete


class RestoreEndRecord(msgspec.Struct, frozen=True):
    """The time at which all partitions of a restored topic had their logs."""

    topic_id: UUID
    time_ms: int


class WantedReplicasRecord(msgspec.Struct, frozen=True):
    """The replication factor of a topic that was restored onto too few machines."""

    topic_id: UUID
    replicas: int


class FreshIdsRecord(msgspec.Struct, frozen=True):
    """The first ids of a restored cluster. Producers with lower ids belong to the origin, and are fenced."""

    first_producer_id: int = 0
    first_schema_id: int = 0
    skipped_schema_ids: int = 0
    """Is added to each counter of ids that `__kraft_schemas` has below the offset `schemas_end`."""
    schemas_end: int = 0


class IcebergGap(msgspec.Struct, frozen=True):
    """Offsets from `start` to before `end`, which left a topic before they reached its Iceberg table."""

    partition: int
    start: int
    end: int


class IcebergVersion(NamedTuple):
    """A version of an Iceberg table: its folder, and its metadata file in that folder."""

    folder: str = ""
    metadata: str = ""


class IcebergTableRecord(msgspec.Struct, frozen=True):
    """The pointer to the current version of a topic's Iceberg table, with figures of that version.

    The record outlives its topic and its drop, until the table's files are deleted.
    """

    folder: str
    """The table's folder below `iceberg/`. No other table ever has this name."""
    topic_id: UUID
    url: str
    """The bucket with the files. After a move or a restore, this is not the cluster's bucket for a while."""
    current_ms: int
    """The last time at which the table is known to have had all committed records, or else its beginning."""
    metadata: str = ""
    """The version's metadata file. Empty before the first commit."""
    offsets: tuple[int, ...] = ()
    """Each partition's next offset."""
    rows: int = 0
    files: int = 0
    size: int = 0
    bad_records: int = 0
    gaps: tuple[IcebergGap, ...] = ()
    gap_ms: int = 0
    """The time at which the last gap was found."""
    is_dropped: bool = False
    warnings: tuple[str, ...] = ()
    """Lines for the table's readers. Needs level 15."""
    source: IcebergVersion = IcebergVersion()
    """For the table of a restored topic, the version that its first commit copies. Needs level 15."""

    @property
    def version(self) -> IcebergVersion:
        """The version that has the table's rows. Its `metadata` is empty if there is none yet."""
        is_uncopied = self.source.metadata and not self.metadata
        return self.source if is_uncopied else IcebergVersion(self.folder, self.metadata)


class RemoveIcebergTableRecord(msgspec.Struct, frozen=True):
    """Forgets a table whose files are deleted."""

    folder: str


class CommandId(NamedTuple):
    """Names a command in all its attempts: the sending process, and the number that it gave the command."""

    node_id: int
    incarnation: str
    number: int


class CommandOutcome(msgspec.Struct, frozen=True):
    """The results that one step of a command has added; see `metadata.controller.repeats`.

    `reply` is the compressed CBOR of a reply with the results from position `first` on.
    """

    command: CommandId
    reply: bytes
    first: int = 0
    is_last: bool = False


class NoOpRecord(msgspec.Struct, frozen=True):
    """Takes an offset and changes nothing in the image (KIP-835)."""

    outcome: CommandOutcome | None = None


MetadataRecord = (
    RegisterBrokerRecord
    | UnregisterBrokerRecord
    | TopicRecord
    | PartitionRecord
    | ConfigRecord
    | PartitionChangeRecord
    | RemoveTopicRecord
    | FeatureLevelRecord
    | ProducerIdsRecord
    | BrokerRegistrationChangeRecord
    | BrokerLogDirsRecord
    | ClientQuotaRecord
    | UserScramCredentialRecord
    | RemoveUserScramCredentialRecord
    | AccessControlEntryRecord
    | RemoveAccessControlEntryRecord
    | DelegationTokenRecord
    | RemoveDelegationTokenRecord
    | AdmitNodeRecord
    | JoinTokenRecord
    | MetadataIdRecord
    | LeaderEpochFloorRecord
    | UnregisteredBrokersRecord
    | ControllerMarkRecord
    | TopicPlacementRecord
    | DefaultMinIsrRecord
    | AutopilotRecord
    | MirrorRecord
    | RemoveMirrorRecord
    | MirroredTopicRecord
    | BucketRecord
    | RestoredTopicRecord
    | RestoreRecord
    | RestoreEndRecord
    | WantedReplicasRecord
    | FreshIdsRecord
    | IcebergTableRecord
    | RemoveIcebergTableRecord
    | KeptPointRecord
    | RemoveKeptPointRecord
    | LastCleaningRecord
    | DeletedTopicsRecord
    | NoOpRecord
    | PartitionsRecord
    | PartitionsChangeRecord
)
"""Any record of the metadata log."""

RECORD_TYPES: Mapping[int, type[MetadataRecord]] = MappingProxyType(
    {
        0: RegisterBrokerRecord,
        1: UnregisterBrokerRecord,
        2: TopicRecord,
        3: PartitionRecord,
        4: ConfigRecord,
        5: PartitionChangeRecord,
        9: RemoveTopicRecord,
        10: DelegationTokenRecord,
        11: UserScramCredentialRecord,
        12: FeatureLevelRecord,
        14: ClientQuotaRecord,
        15: ProducerIdsRecord,
        17: BrokerRegistrationChangeRecord,
        18: AccessControlEntryRecord,
        19: RemoveAccessControlEntryRecord,
        20: NoOpRecord,
        22: RemoveUserScramCredentialRecord,
        26: RemoveDelegationTokenRecord,
        1000: PartitionsRecord,
        1001: PartitionsChangeRecord,
        1002: MetadataIdRecord,
        1003: LeaderEpochFloorRecord,
        1004: UnregisteredBrokersRecord,
        1005: ControllerMarkRecord,
        1025: BrokerLogDirsRecord,
        1010: AutopilotRecord,
        1011: TopicPlacementRecord,
        1012: DefaultMinIsrRecord,
        1020: AdmitNodeRecord,
        1021: JoinTokenRecord,
        1030: MirrorRecord,
        1031: RemoveMirrorRecord,
        1032: MirroredTopicRecord,
        1040: BucketRecord,
        1041: RestoredTopicRecord,
        1049: FreshIdsRecord,
        1050: RestoreRecord,
        1051: WantedReplicasRecord,
        1052: RestoreEndRecord,
        1060: IcebergTableRecord,
        1061: RemoveIcebergTableRecord,
        1070: KeptPointRecord,
        1071: RemoveKeptPointRecord,
        1080: LastCleaningRecord,
        1081: DeletedTopicsRecord,
    }
)
"""Record class by its number in the log; Kafka uses no numbers from 1000 on. A number is never reused."""
