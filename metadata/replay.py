"""Applies records to an image. The cost of a batch follows its records, and not the image."""

from collections.abc import Mapping, Sequence
from itertools import repeat
from typing import Final, assert_never
from uuid import UUID

from msgspec.structs import replace

from kafkawire.access.acls import Acl
from kafkawire.shared_map import MapWriter
from metadata.image import (
    BrokerImage,
    BrokerState,
    ConfigResource,
    MetadataImage,
    PartitionImage,
    ScramKey,
    TopicImage,
    TopicsImage,
)
from metadata.levels import CLUSTER_VERSION, DEFAULT_LEVELS, Level
from metadata.records import (
    AccessControlEntryRecord,
    AdmitNodeRecord,
    AutopilotRecord,
    BrokerLogDirsRecord,
    BrokerRegistrationChangeRecord,
    BucketRecord,
    ClientQuotaRecord,
    ConfigRecord,
    ConfigResourceType,
    ControllerMark,
    ControllerMarkRecord,
    DefaultMinIsrRecord,
    DelegationTokenRecord,
    DeletedTopicsRecord,
    FeatureLevelRecord,
    FreshIdsRecord,
    IcebergTableRecord,
    JoinTokenRecord,
    KeptPointRecord,
    LastCleaningRecord,
    LeaderEpochFloorRecord,
    MetadataIdRecord,
    MetadataRecord,
    MirroredTopicRecord,
    MirrorRecord,
    NoOpRecord,
    PartitionChangeRecord,
    PartitionRecord,
    PartitionsChangeRecord,
    PartitionsRecord,
    PartitionState,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord,
    RemoveIcebergTableRecord,
    RemoveKeptPointRecord,
    RemoveMirrorRecord,
    RemoveTopicRecord,
    RemoveUserScramCredentialRecord,
    RestoredTopicRecord,
    RestoreEndRecord,
    RestoreRecord,
    TopicPlacementRecord,
    TopicRecord,
    UnregisterBrokerRecord,
    UnregisteredBrokersRecord,
    UserScramCredentialRecord,
    WantedReplicasRecord,
)

REMEMBERED_DELETIONS: Final = 1000
"""The limit of `MetadataImage.deleted_topics`."""


def replay(image: MetadataImage, records: Sequence[MetadataRecord], first_offset: int) -> MetadataImage:
    """Apply `records`, which start at `first_offset`, and return the new image.

    Raises ValueError for an offset out of sequence, or a record that names an unknown topic, partition or
    broker. Both mean that the image came from a different log.
    """
    if first_offset != image.next_offset:
        raise ValueError(f"records start at offset {first_offset}, the image expects {image.next_offset}")
    return rebuild(image, records, first_offset + len(records) - 1) if records else image


def rebuild(image: MetadataImage, records: Sequence[MetadataRecord], offset: int) -> MetadataImage:
    """Apply `records` to `image`, and set its `offset`. Raises ValueError for an inconsistent record."""
    draft = _Draft(image)
    for record in records:
        draft.replay(record)
    return draft.finish(offset)


def changed_partition(
    partition: PartitionImage, change: PartitionChangeRecord | PartitionsChangeRecord, epoch_floor: int
) -> PartitionImage:
    """A partition after a change (Kafka's `PartitionRegistration.merge`).

    A new leader epoch is at least `epoch_floor` (see `LeaderEpochFloorRecord`).
    """
    leader = partition.leader
    leader_epoch = partition.leader_epoch
    if change.leader is not None:
        leader = change.leader
        leader_epoch = max(leader_epoch + 1, epoch_floor)
    elr = change.eligible_leader_replicas
    recovery = change.leader_recovery_state
    return PartitionImage(  # without calls of `_or`, since a broker's death changes thousands of partitions
        replicas=partition.replicas if change.replicas is None else change.replicas,
        isr=partition.isr if change.isr is None else change.isr,
        leader=leader,
        leader_epoch=leader_epoch,
        partition_epoch=partition.partition_epoch + 1,
        elr=partition.elr if elr is None else elr,
        last_known_elr=partition.last_known_elr if change.last_known_elr is None else change.last_known_elr,
        leader_recovery_state=partition.leader_recovery_state if recovery is None else recovery,
        adding=partition.adding if change.adding_replicas is None else change.adding_replicas,
        removing=partition.removing if change.removing_replicas is None else change.removing_replicas,
        former_isr=partition.former_isr if change.former_isr is None else change.former_isr,
        unclean_elr=partition.unclean_elr if change.unclean_elr is None else change.unclean_elr,
        offline=partition.offline if change.offline_replicas is None else change.offline_replicas,
    )


def _new_partition(
    state: PartitionState, unclean_elr: tuple[int, ...], offline: tuple[int, ...]
) -> PartitionImage:
    return PartitionImage(
        replicas=state.replicas,
        isr=_or(state.isr, state.replicas),
        leader=state.leader,
        leader_epoch=state.leader_epoch,
        partition_epoch=state.partition_epoch,
        elr=state.eligible_leader_replicas,
        last_known_elr=state.last_known_elr,
        leader_recovery_state=state.leader_recovery_state,
        adding=state.adding_replicas,
        removing=state.removing_replicas,
        former_isr=state.former_isr,
        unclean_elr=unclean_elr,
        offline=offline,
    )


def _or[V](value: V | None, otherwise: V) -> V:
    return otherwise if value is None else value


class _Lazy[K, V]:
    """A small mapping, which is copied whole at its first change. Large mappings have a `MapWriter`."""

    __slots__ = ("_copied", "_values")

    def __init__(self, values: Mapping[K, V]) -> None:
        self._values = values
        self._copied: dict[K, V] | None = None

    @property
    def result(self) -> Mapping[K, V]:
        return self._values if self._copied is None else self._copied

    def get(self, key: K) -> V | None:
        return self.result.get(key)

    def set(self, key: K, value: V) -> None:
        self._writable()[key] = value

    def remove(self, key: K) -> None:
        if key in self.result:
            del self._writable()[key]

    def _writable(self) -> dict[K, V]:
        if self._copied is None:
            self._copied = dict(self._values)
        return self._copied


class _TopicsDraft:
    """The topics while a batch is replayed. Its maps have the ids as ints, which are cheaper to hash."""

    def __init__(self, base: TopicsImage) -> None:
        self._base = base
        self._deleted: dict[str, None] = {}
        """The names of the base's topics that are gone."""
        self._added: set[str] = set()
        self._changed: dict[int, TopicImage] = {}
        self._partitions: dict[int, list[PartitionImage]] = {}
        """The partitions of the changed topics, where they differ from those in `_changed`."""

    def _find(self, topic_id: UUID) -> TopicImage | None:
        topic = self._changed.get(topic_id.int)
        if topic is None:
            topic = self._base.by_id.get(topic_id)
            return None if topic is None or topic.name in self._deleted else topic
        return topic

    def get(self, topic_id: UUID) -> TopicImage:
        topic = self._find(topic_id)
        if topic is None:
            raise ValueError(f"no topic has the id {topic_id}")
        return topic

    def add(self, topic: TopicImage) -> None:
        is_old_name = topic.name in self._base and topic.name not in self._deleted
        if is_old_name or topic.name in self._added or self._find(topic.topic_id) is not None:
            raise ValueError(f"topic {topic.name} ({topic.topic_id}) exists already")
        self._added.add(topic.name)
        self.put(topic)

    def put(self, topic: TopicImage) -> None:
        self._changed[topic.topic_id.int] = topic

    def remove(self, topic_id: UUID) -> TopicImage:
        topic = self.get(topic_id)
        self._changed.pop(topic_id.int, None)
        self._partitions.pop(topic_id.int, None)
        if topic.name in self._added:
            self._added.remove(topic.name)
        else:
            self._deleted[topic.name] = None
        return topic

    def partitions(self, topic_id: UUID) -> list[PartitionImage]:
        """A topic's partitions, to be changed in place."""
        partitions = self._partitions.get(topic_id.int)
        if partitions is None:
            topic = self.get(topic_id)
            self._changed[topic_id.int] = topic
            partitions = list(topic.partitions)
            self._partitions[topic_id.int] = partitions
        return partitions

    def finish(self) -> TopicsImage:
        if not self._changed and not self._deleted:
            return self._base
        for key, partitions in self._partitions.items():
            self._changed[key] = replace(self._changed[key], partitions=tuple(partitions))
        return self._base.changed(self._deleted, self._changed.values())


_SecurityRecord = (
    UserScramCredentialRecord
    | RemoveUserScramCredentialRecord
    | DelegationTokenRecord
    | RemoveDelegationTokenRecord
    | AdmitNodeRecord
    | JoinTokenRecord
    | AccessControlEntryRecord
    | RemoveAccessControlEntryRecord
)


class _Draft:
    """The next image while a batch is replayed into it."""

    def __init__(self, image: MetadataImage) -> None:
        self._image = image
        self._brokers = _Lazy(image.brokers)
        self._unregistered = _Lazy(image.unregistered_brokers)
        self._topics = _TopicsDraft(image.topics)
        self._configs: dict[ConfigResource, dict[str, str]] = {}
        """All values of each changed resource."""
        self._features = _Lazy(image.features)
        self._next_producer_id = image.next_producer_id
        self._metadata_id = image.metadata_id
        self._epoch_floor = image.leader_epoch_floor
        self._is_floor_for_mirror = image.is_floor_for_mirror
        self._mirrors = _Lazy(image.mirrors)
        self._iceberg_tables = MapWriter(image.iceberg_tables)
        self._kept_points = _Lazy(image.kept_points)
        self._last_cleanings = MapWriter(image.last_cleanings)
        self._deleted_topics = image.deleted_topics
        self._bucket = image.bucket
        self._restore = image.restore
        self._fresh_ids = image.fresh_ids
        self._quotas = MapWriter(image.client_quotas)
        self._scram = MapWriter(image.scram_credentials)
        self._tokens = MapWriter(image.delegation_tokens)
        self._autopilot = image.autopilot
        self._admitted = _Lazy(image.admitted_nodes)
        self._controller_nodes = _Lazy(image.controller_nodes)
        self._join_token = image.join_token
        self._marks = _Lazy(image.controller_marks)
        self._acl_changes: dict[Acl, bool] = {}

    def replay(self, record: MetadataRecord) -> None:
        match record:
            case PartitionChangeRecord():
                self._change_partition(record)
            case PartitionRecord():
                self._add_partition(record)
            case PartitionsChangeRecord():
                self._change_partitions(record)
            case PartitionsRecord():
                self._add_partitions(record)
            case TopicRecord():
                self._add_topic(record)
            case RemoveTopicRecord():
                self._remove_topic(record)
            case RegisterBrokerRecord():
                self._register(record)
            case BrokerRegistrationChangeRecord() | BrokerLogDirsRecord():
                self._change_broker(record)
            case UnregisterBrokerRecord():
                self._broker(record.broker_id, record.broker_epoch)
                self._brokers.remove(record.broker_id)
                self._unregistered.set(record.broker_id, record.broker_epoch)
            case UnregisteredBrokersRecord():
                self._unregistered = _Lazy(record.broker_epochs)
            case ConfigRecord():
                self._set_config(record)
            case FeatureLevelRecord():
                self._set_feature(record)
            case ProducerIdsRecord():
                self._next_producer_id = record.next_producer_id
            case ClientQuotaRecord():
                self._set_quota(record)
            case MetadataIdRecord():
                self._metadata_id = record.metadata_id
            case LeaderEpochFloorRecord():
                self._epoch_floor = record.leader_epoch
                self._is_floor_for_mirror = record.is_for_mirror
            case ControllerMarkRecord():
                self._mark_controller(record)
            case MirrorRecord() | RemoveMirrorRecord() | MirroredTopicRecord():
                self._replay_mirror(record)
            case BucketRecord() | RestoredTopicRecord() | FreshIdsRecord() | RestoreRecord():
                self._replay_bucket(record)
            case IcebergTableRecord():
                self._iceberg_tables.set(record.folder, record)
            case RemoveIcebergTableRecord():
                self._iceberg_tables.remove(record.folder)
            case LastCleaningRecord():
                self._last_cleanings.set((record.topic_id.bytes, record.partition), record)
            case DeletedTopicsRecord():
                self._deleted_topics = record.topic_ids
            case KeptPointRecord():
                self._kept_points.set(record.catalog, record)
            case RemoveKeptPointRecord():
                self._kept_points.remove(record.catalog)
            case AutopilotRecord():
                self._autopilot = record
            case TopicPlacementRecord():
                self._place(record)
            case RestoreEndRecord() | WantedReplicasRecord() | DefaultMinIsrRecord():
                self._change_topic(record)
            case NoOpRecord():
                pass
            case _:
                self._replay_security(record)

    def _replay_mirror(self, record: MirrorRecord | RemoveMirrorRecord | MirroredTopicRecord) -> None:
        match record:
            case MirrorRecord():
                self._mirrors.set(record.name, record)
            case RemoveMirrorRecord():
                self._mirrors.remove(record.name)
            case MirroredTopicRecord():
                self._topics.put(replace(self._topics.get(record.topic_id), mirrored=record))

    def _replay_bucket(
        self, record: BucketRecord | RestoredTopicRecord | FreshIdsRecord | RestoreRecord
    ) -> None:
        match record:
            case BucketRecord():
                self._bucket = record
            case RestoreRecord():
                self._restore = record
            case FreshIdsRecord():
                self._fresh_ids = record
            case RestoredTopicRecord():
                restored = record if record.needs_logs or record.needs_objects else None
                self._topics.put(replace(self._topics.get(record.topic_id), restored=restored))

    def _replay_security(self, record: _SecurityRecord) -> None:
        match record:
            case UserScramCredentialRecord():
                self._scram.set(ScramKey(record.name, record.mechanism), record)
            case RemoveUserScramCredentialRecord():
                self._scram.remove(ScramKey(record.name, record.mechanism))
            case DelegationTokenRecord():
                self._tokens.set(record.token_id, record)
            case RemoveDelegationTokenRecord():
                self._tokens.remove(record.token_id)
            case AdmitNodeRecord(is_only_controller=True):
                self._admitted.remove(record.node_id)
                self._controller_nodes.set(record.node_id, record.node_endpoint)
            case AdmitNodeRecord():
                self._admitted.set(record.node_id, record.node_endpoint)
            case JoinTokenRecord():
                self._join_token = record
            case AccessControlEntryRecord() | RemoveAccessControlEntryRecord():
                self._acl_changes[record.acl] = isinstance(record, AccessControlEntryRecord)
            case _:
                assert_never(record)

    def finish(self, offset: int) -> MetadataImage:
        """The image at `offset`. Unchanged parts are shared with the old image."""
        old = self._image
        return MetadataImage(
            offset=offset,
            brokers=self._brokers.result,
            topics=self._topics.finish(),
            configs=old.configs.changed(self._configs) if self._configs else old.configs,
            features=self._features.result,
            next_producer_id=self._next_producer_id,
            client_quotas=self._quotas.result,
            scram_credentials=self._scram.result,
            delegation_tokens=self._tokens.result,
            autopilot=self._autopilot,
            admitted_nodes=self._admitted.result,
            controller_nodes=self._controller_nodes.result,
            join_token=self._join_token,
            controller_marks=self._marks.result,
            mirrors=self._mirrors.result,
            iceberg_tables=self._iceberg_tables.result,
            kept_points=self._kept_points.result,
            last_cleanings=self._last_cleanings.result,
            deleted_topics=self._deleted_topics,
            bucket=self._bucket,
            restore=self._restore,
            fresh_ids=self._fresh_ids,
            is_floor_for_mirror=self._is_floor_for_mirror,
            metadata_id=self._metadata_id,
            leader_epoch_floor=self._epoch_floor,
            unregistered_brokers=self._unregistered.result,
            acls=old.acls.changed(self._acl_changes) if self._acl_changes else old.acls,
        )

    def _register(self, record: RegisterBrokerRecord) -> None:
        self._unregistered.remove(record.broker_id)
        self._admitted.remove(record.broker_id)
        self._brokers.set(
            record.broker_id,
            BrokerImage(
                broker_id=record.broker_id,
                epoch=record.broker_epoch,
                incarnation=record.incarnation_id,
                endpoints=record.end_points,
                node_endpoint=record.node_endpoint,
                rack=record.rack,
                state=_state(record.fenced, record.in_controlled_shutdown),
                features=record.features,
                log_dirs=record.log_dirs,
                secured_listeners=record.secured_listeners,
                cordoned_log_dirs=record.cordoned_log_dirs,
                offline_log_dirs=record.offline_log_dirs,
                process_of=record.process_of,
                disposable_log_dirs=record.disposable_log_dirs,
            ),
        )

    def _change_broker(self, record: BrokerRegistrationChangeRecord | BrokerLogDirsRecord) -> None:
        broker = self._broker(record.broker_id, record.broker_epoch)
        if isinstance(record, BrokerLogDirsRecord):
            broker = replace(
                broker,
                log_dirs=record.log_dirs,
                cordoned_log_dirs=record.cordoned_log_dirs,
                offline_log_dirs=record.offline_log_dirs,
            )
        else:
            fenced = _or(record.fenced, broker.fenced)
            leaving = _or(record.in_controlled_shutdown, broker.in_controlled_shutdown)
            broker = replace(broker, state=_state(fenced, leaving))
        self._brokers.set(record.broker_id, broker)

    def _broker(self, broker_id: int, epoch: int) -> BrokerImage:
        broker = self._brokers.get(broker_id)
        if broker is None or broker.epoch != epoch:
            raise ValueError(f"no broker {broker_id} is registered with epoch {epoch}")
        return broker

    def _mark_controller(self, record: ControllerMarkRecord) -> None:
        if record.mark is ControllerMark.NONE:
            self._marks.remove(record.node_id)
        else:
            self._marks.set(record.node_id, record)

    def _add_topic(self, record: TopicRecord) -> None:
        self._topics.add(
            TopicImage(
                record.name, record.topic_id, origin=record.origin, default_min_isr=record.default_min_isr
            )
        )

    def _change_topic(self, record: RestoreEndRecord | WantedReplicasRecord | DefaultMinIsrRecord) -> None:
        topic = self._topics.get(record.topic_id)
        match record:
            case RestoreEndRecord():
                self._topics.put(replace(topic, restored_ms=record.time_ms))
            case WantedReplicasRecord():
                self._topics.put(replace(topic, wanted_replicas=record.replicas))
            case DefaultMinIsrRecord():
                self._topics.put(replace(topic, default_min_isr=record.value))

    def _place(self, record: TopicPlacementRecord) -> None:
        topic = self._topics.get(record.topic_id)
        placed = frozenset(record.placed) if record.is_released else topic.placed.union(record.placed)
        self._topics.put(replace(topic, origin=_or(record.origin, topic.origin), placed=placed))

    def _remove_topic(self, record: RemoveTopicRecord) -> None:
        partitions = self._topics.partitions(record.topic_id)
        topic = self._topics.remove(record.topic_id)
        if self._last_cleanings.result:
            for index in range(len(partitions)):
                self._last_cleanings.remove((topic.topic_id.bytes, index))
        if (self._features.get(CLUSTER_VERSION) or 0) >= Level.RESTORABLE_TABLES:
            self._deleted_topics = (*self._deleted_topics, topic.topic_id)[-REMEMBERED_DELETIONS:]
        self._configs[ConfigResource(ConfigResourceType.TOPIC, topic.name)] = {}

    def _add_partition(self, record: PartitionRecord) -> None:
        partitions = self._topics.partitions(record.topic_id)
        if record.partition_id != len(partitions):
            raise ValueError(f"partition {record.partition_id} of topic {record.topic_id} is out of sequence")
        partitions.append(
            PartitionImage(
                replicas=record.replicas,
                isr=record.isr,
                leader=record.leader,
                leader_epoch=record.leader_epoch,
                partition_epoch=record.partition_epoch,
                elr=record.eligible_leader_replicas,
                last_known_elr=record.last_known_elr,
                leader_recovery_state=record.leader_recovery_state,
                adding=record.adding_replicas,
                removing=record.removing_replicas,
                former_isr=record.former_isr,
            )
        )

    def _add_partitions(self, record: PartitionsRecord) -> None:
        """Add partitions. Partitions in the same state share one image, so thousands are cheap."""
        unclean = record.unclean_elrs or repeat(())
        offline = record.offline_replicas or repeat(())
        states = list(map(_new_partition, record.states, unclean, offline, strict=False))
        begin = 0
        for topic_id, first, count in zip(record.topics, record.firsts, record.counts, strict=True):
            present = self._topics.partitions(topic_id)
            if first != len(present):
                raise ValueError(f"partition {first} of topic {topic_id} is out of sequence")
            present += [states[state_index] for state_index in record.partitions[begin : begin + count]]
            begin += count

    def _change_partitions(self, record: PartitionsChangeRecord) -> None:
        changed: dict[int, tuple[PartitionImage, PartitionImage]] = {}
        begin = 0
        for topic_id, count in zip(record.topics, record.counts, strict=True):
            partitions = self._topics.partitions(topic_id)
            for number in record.partitions[begin : begin + count]:
                if not 0 <= number < len(partitions):
                    raise ValueError(f"topic {topic_id} has no partition {number}")
                old = partitions[number]
                known = changed.get(id(old))
                if known is None:  # the entry keeps `old` alive, so its id is not reused
                    known = old, changed_partition(old, record, self._epoch_floor)
                    changed[id(old)] = known
                partitions[number] = known[1]
            begin += count

    def _change_partition(self, record: PartitionChangeRecord) -> None:
        partitions = self._topics.partitions(record.topic_id)
        if not 0 <= record.partition_id < len(partitions):
            raise ValueError(f"topic {record.topic_id} has no partition {record.partition_id}")
        partitions[record.partition_id] = changed_partition(
            partitions[record.partition_id], record, self._epoch_floor
        )

    def _set_config(self, record: ConfigRecord) -> None:
        resource = ConfigResource(record.resource_type, record.resource_name)
        values = self._configs.get(resource)
        if values is None:
            values = dict(self._image.configs.of(resource))
            self._configs[resource] = values
        if record.value is None:
            values.pop(record.name, None)
        else:
            values[record.name] = record.value

    def _set_quota(self, record: ClientQuotaRecord) -> None:
        values = dict(self._quotas.get(record.entity) or {})
        if record.remove:
            values.pop(record.key, None)
        else:
            values[record.key] = record.value
        self._quotas.set_unless_empty(record.entity, values)

    def _set_feature(self, record: FeatureLevelRecord) -> None:
        if record.feature_level == 0 and record.name not in DEFAULT_LEVELS:
            self._features.remove(record.name)
        else:
            self._features.set(record.name, record.feature_level)


def _state(fenced: bool, in_controlled_shutdown: bool) -> BrokerState:
    if fenced:
        return BrokerState.FENCED
    return BrokerState.SHUTTING_DOWN if in_controlled_shutdown else BrokerState.ACTIVE
