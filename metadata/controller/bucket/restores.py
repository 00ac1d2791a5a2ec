"""Decides the commands of restores.

The restore of a cluster has three steps. A broker repeats them after any failure.

1. `BeginRestore` fixes the catalog. From then on, nobody else creates a topic.
2. `ImportMetadata` adds settings and topics, a few at a time.
3. `CompleteRestore` lets the brokers serve, and build the logs.

The restore of a partition ends when each in-sync replica has its log. Any other replica without the log then
counts as lost, because that replica will begin empty.
"""

from collections.abc import Generator, Sequence
from typing import assert_never
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.autopilot_keys import ENABLE
from metadata.controller.commands.bucket_commands import BucketReply
from metadata.controller.commands.restore_commands import (
    BackedUpTopic,
    BackupSource,
    BeginRestore,
    BuiltPartition,
    CompleteRestore,
    HandOverUnbuilt,
    ImportMetadata,
    ReportBuiltLogs,
    ReportRestoredGroups,
    RestoreCommand,
    RestoreOneTopic,
    SideTopic,
)
from metadata.controller.decision import Decision, DecisionSteps, View
from metadata.controller.partitions.election import Change, change_partition
from metadata.controller.partitions.former_isr import LOST, brokers_of
from metadata.controller.settings.tiering import is_tiered
from metadata.controller.topics.placement import ReplicaIds
from metadata.controller.topics.topic_names import TakenNames, check_not_internal
from metadata.controller.topics.topics import Additions, Topics, check_new_name
from metadata.durability import first_min_isr
from metadata.image import INTERNAL_TOPICS, MetadataImage, PartitionImage, ScramKey
from metadata.levels import Level, allows, require
from metadata.machines import count_machines
from metadata.new_replicas import takes_new_replicas
from metadata.records import (
    ConfigRecord,
    ConfigResourceType,
    FormerMember,
    LeaderRecoveryState,
    MetadataRecord,
    PartitionChangeRecord,
    RestoredTopicRecord,
    RestoreEndRecord,
    RestoreRecord,
    TopicOrigin,
    TopicRecord,
    UserScramCredentialRecord,
    WantedReplicasRecord,
)
from metadata.serde import decode_record
from metadata.topic_image import GROWN_REPLICAS

_Records = Sequence[MetadataRecord]


def decide_restore(view: View, command: RestoreCommand, topics: Topics) -> DecisionSteps[BucketReply]:
    """Decide a command. Raises KafkaError."""
    image = view.image
    require(image, Level.BUCKET, "A restore")
    records: _Records
    match command:
        case BeginRestore():
            records = [] if image.restore.catalog else _begin(image, command)
        case ImportMetadata():
            view, records = yield from _import(view, command, topics)
        case CompleteRestore():
            records = [replace(image.restore, is_complete=True)] if image.restore.is_pending else []
        case RestoreOneTopic():
            view, records = yield from _restore_one(view, command, topics)
        case ReportRestoredGroups():
            records = _note_groups(image, command.topic_id)
        case ReportBuiltLogs():
            records = _note_built(image, command.partitions, command.now_ms)
        case HandOverUnbuilt():
            records = _hand_over(view, command)
        case _:
            assert_never(command)
    return Decision(records, BucketReply(view.image.offset + len(records)))


def first_factor(image: MetadataImage, topic: BackedUpTopic) -> int:
    """The replication factor with which a restored topic begins: its own, as far as there are machines."""
    machines = count_machines(
        broker for broker in image.brokers.values() if takes_new_replicas(image, broker)
    )
    return min(topic.replication_factor, max(1, machines))


def _begin(image: MetadataImage, command: BeginRestore) -> _Records:
    source = command.source
    if image.topics or image.next_producer_id or image.leader_epoch_floor:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"cannot restore {source.urls[0]}: the cluster has been used. Use empty directories",
        )
    # Copies of the origin's objects keep their numbers, and expire only below this cluster's catalogs.
    bucket = replace(image.bucket, next_number=max(image.bucket.next_number, source.number) + 1)
    return [RestoreRecord(source.urls[0], source.catalog), bucket, *map(decode_record, command.records)]


def _import(
    view: View, command: ImportMetadata, topics: Topics
) -> Generator[_Records, View, tuple[View, _Records]]:
    view, placements = yield from topics.place(view, [_size(view, topic) for topic in command.topics])
    image = view.image
    if not image.restore.is_pending or image.restore.catalog != command.source.catalog:
        return view, ()
    added = Additions(view)
    for topic, replicas in zip(command.topics, placements, strict=True):
        if topic.name not in image.topics:
            _add(added, command.source, topic, topic.source_topic_id, replicas)
    settings = (record for record in map(decode_record, command.records) if not _has_own(image, record))
    return view, [*settings, *added.records()]


def _has_own(image: MetadataImage, record: MetadataRecord) -> bool:
    """Whether the new cluster was founded with another value, such as the password of its admin."""
    if isinstance(record, UserScramCredentialRecord):
        return ScramKey(record.name, record.mechanism) in image.scram_credentials
    is_switch = isinstance(record, ConfigRecord) and record.name == ENABLE.name
    return is_switch and ENABLE.name in image.configs.cluster_defaults


def _restore_one(
    view: View, command: RestoreOneTopic, topics: Topics
) -> Generator[_Records, View, tuple[View, _Records]]:
    source = command.source
    topic = command.topic
    family = (SideTopic(topic, command.table), *command.side_topics)
    view, placements = yield from topics.place(view, [_size(view, member.topic) for member in family])
    image = view.image
    known = image.topics.get(topic.name)
    running = None if known is None else known.restored
    is_repeated_command = (
        running is not None
        and running.catalog == source.catalog
        and running.source_topic_id == topic.source_topic_id
    )
    if is_repeated_command:
        return view, ()
    if command.with_groups or command.side_topics:
        require(image, Level.SAFE_DEFAULTS, "The restore of a topic's groups and side topics")
    taken = TakenNames(image.topics, view.config.name_rules)
    for member in family:
        check_not_internal(member.topic.name)
        check_new_name(image, member.topic.name, taken)
    if source.urls[0] != image.bucket.url or image.has_given_up(source.catalog, source.number):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"The restore point {source.number} has expired.")
    added = Additions(view, image.leader_epochs_end)  # above each epoch in the restored batches
    tables = []
    for member, replicas in zip(family, placements, strict=True):
        topic_id = topics.new_id()
        _add(added, source, member.topic, topic_id, replicas, needs_groups=command.with_groups)
        if member.table is not None:
            tables.append(replace(member.table, topic_id=topic_id))
    return view, () if command.validate_only else [*added.records(), *tables]


def _note_groups(image: MetadataImage, topic_id: UUID) -> _Records:
    topic = image.topics.by_id.get(topic_id)
    if topic is None or topic.restored is None or not topic.awaits_groups:
        return ()
    return [replace(topic.restored, needs_groups=False)]


def _size(view: View, topic: BackedUpTopic) -> tuple[int, int]:
    return topic.partitions, first_factor(view.image, topic)


def _add(
    added: Additions,
    source: BackupSource,
    topic: BackedUpTopic,
    topic_id: UUID,
    replicas: list[ReplicaIds],
    *,
    needs_groups: bool = False,
) -> None:
    image = added.view.image
    factor = len(replicas[0])
    records: list[MetadataRecord] = [
        TopicRecord(
            topic.name,
            topic_id,
            origin=_origin(image, topic, factor),
            default_min_isr=_default_min_isr(image, topic, factor),
        ),
        RestoredTopicRecord(
            topic_id,
            source.urls,
            source.catalog,
            topic.source_topic_id,
            needs_objects=is_tiered(topic.configs),
            needs_groups=needs_groups,
        ),
        *(ConfigRecord(ConfigResourceType.TOPIC, topic.name, *config) for config in topic.configs.items()),
    ]
    if topic.mirrored is not None:
        records.append(topic.mirrored)
    if factor < topic.replication_factor:
        records.append(WantedReplicasRecord(topic_id, topic.replication_factor))
    added.add(topic_id, 0, replicas, *records)


def _origin(image: MetadataImage, topic: BackedUpTopic, factor: int) -> TopicOrigin:
    """The backup's origin, as far as the level knows it. A topic that had grown may have to grow again."""
    if not allows(image, Level.SAFE_DEFAULTS):
        return TopicOrigin.UNNAMED if topic.origin is TopicOrigin.GROWING else topic.origin
    has_shrunk = factor < GROWN_REPLICAS <= topic.replication_factor
    if has_shrunk and topic.origin is TopicOrigin.GROWN and topic.name not in INTERNAL_TOPICS:
        return TopicOrigin.GROWING
    return topic.origin


def _default_min_isr(image: MetadataImage, topic: BackedUpTopic, factor: int) -> int | None:
    """The backup's value, or else that of a new topic.

    A value above `factor` would take effect with the first added replica, and stop writes during its copy.
    """
    stored = topic.default_min_isr
    if stored is not None and stored <= factor and allows(image, Level.SAFE_DEFAULTS):
        return stored
    return first_min_isr(image, factor)


def successors(image: MetadataImage, partition: PartitionImage) -> list[int]:
    """The other running replicas, from the leader on. So each replica gets its turn."""
    at = partition.replicas.index(partition.leader)
    others = (*partition.replicas[at + 1 :], *partition.replicas[:at])
    return [
        broker_id for broker_id in others if image.is_active(broker_id) and broker_id not in partition.offline
    ]


def _hand_over(view: View, command: HandOverUnbuilt) -> _Records:
    """A leader without a log has no records beyond the catalog, so every replica is in sync."""
    topic = view.image.topics.by_id.get(command.topic_id)
    number = command.partition
    partition = None if topic is None else topic.partition(number)
    if topic is None or partition is None or partition.partition_epoch != command.partition_epoch:
        return ()
    record = None
    isr = tuple(filter(view.is_active, successors(view.image, partition))) if topic.awaits_log(number) else ()
    if isr:
        change = Change(isr, recovery=LeaderRecoveryState.RECOVERED, leader=isr[0])
        rules = view.rules(topic.name)
        record = change_partition(topic.topic_id, number, partition, change, rules, brokers_of(view))
        if record is not None and isr[0] not in (*partition.isr, *partition.elr):  # only a member is elected
            return [PartitionChangeRecord(number, topic.topic_id, isr=(*partition.isr, isr[0])), record]
    return [record or PartitionChangeRecord(number, topic.topic_id)]  # the leader waits for a new epoch


def _note_built(image: MetadataImage, reports: Sequence[BuiltPartition], now_ms: int) -> _Records:
    records: list[MetadataRecord] = []
    ended: dict[UUID, set[int]] = {}
    for report in reports:
        topic = image.topics.by_id.get(report.topic_id)
        partition = None if topic is None else topic.partition(report.partition)
        if topic is None or partition is None or not topic.awaits_log(report.partition):
            continue
        if partition.partition_epoch == report.partition_epoch and set(partition.isr) <= set(report.built):
            ended.setdefault(topic.topic_id, set()).add(report.partition)
            records += _without_unbuilt(partition, report)
    for topic_id, numbers in ended.items():
        topic = image.topics.by_id[topic_id]
        assert topic.restored is not None
        built = tuple(sorted(numbers.union(topic.restored.built)))
        needs_logs = len(built) < len(topic.partitions)
        records.append(replace(topic.restored, needs_logs=needs_logs, built=built if needs_logs else ()))
        if not needs_logs:
            records.append(RestoreEndRecord(topic_id, now_ms))
    return records


def _without_unbuilt(partition: PartitionImage, report: BuiltPartition) -> _Records:
    built = report.built
    if not any(partition.counts_on(broker_id) for broker_id in partition.replicas if broker_id not in built):
        return ()
    former = (
        member if member.broker_id in built else FormerMember(member.broker_id, LOST)
        for member in partition.former_isr
    )
    return [
        PartitionChangeRecord(
            report.partition,
            report.topic_id,
            eligible_leader_replicas=tuple(broker_id for broker_id in partition.elr if broker_id in built),
            unclean_elr=tuple(broker_id for broker_id in partition.unclean_elr if broker_id in built),
            former_isr=tuple(former),
        )
    ]
