"""Topics: creation, deletion and growth (Kafka's `ReplicationControlManager`)."""

from collections import Counter
from collections.abc import Generator, Iterable, Mapping, Sequence
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, resolve
from metadata.controller.commands.all_commands import (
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
    TopicConfigResult,
)
from metadata.controller.commands.topic_commands import MutationQuota
from metadata.controller.decision import (
    ITEMS_PER_STEP,
    Decision,
    DecisionSteps,
    Progress,
    RandomSource,
    View,
    config_items,
    shorten_message,
    step_is_full,
)
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.controller.settings.configs import check_topic_configs
from metadata.controller.topics.assignment import check_replicas, numbered
from metadata.controller.topics.origins import default_factor, origin_and_configs, placed_at_creation
from metadata.controller.topics.placement import ReplicaIds
from metadata.controller.topics.placer import Placer, Wanted
from metadata.controller.topics.topic_names import (
    METADATA_LOG_NAME,
    TakenNames,
    check_name,
    check_not_internal,
)
from metadata.durability import defaults_for, first_min_isr
from metadata.image import (
    CONSUMER_OFFSETS,
    SCHEMAS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
    MetadataImage,
    PartitionImage,
    TopicImage,
)
from metadata.levels import Level, allows
from metadata.partition_records import AddedPartitions, partitions_record
from metadata.quotas.buckets import Buckets, TokenBucket, Windows, milliseconds
from metadata.records import (
    ConfigRecord,
    ConfigResourceType,
    MetadataRecord,
    RemoveTopicRecord,
    TopicRecord,
)

MAX_PARTITIONS_PER_BATCH: Final = 10_000
"""Partitions that one command may create (Kafka's constant of that name)."""
_PARTITIONS_PER_ITEM: Final = 5
"""New partitions that cost as much as one item of a step."""

_COMPACTED: Final = {"cleanup.policy": "compact", "compression.type": "producer"}
INTERNAL_TOPIC_CONFIGS: Final = {
    CONSUMER_OFFSETS: _COMPACTED,
    TRANSACTION_STATE: _COMPACTED | {"unclean.leader.election.enable": "false"},
    SHARE_GROUP_STATE: {
        "cleanup.policy": "delete",
        "compression.type": "producer",
        "retention.ms": "-1",
        "retention.bytes": "-1",
        "unclean.leader.election.enable": "false",
    },
    SCHEMAS: {
        **_COMPACTED,
        "max.message.bytes": str(8 << 20),
        "segment.bytes": str(16 << 20),
        "unclean.leader.election.enable": "false",
    },
}
"""The defaults of internal topics, whoever creates them.

Retention must not delete offsets, and an unclean election must not undo a transaction's outcome. The share
coordinator prunes its own topic, whose updates compaction would destroy.
"""


class MutationCharges:
    """The charges of one command. `throttle_ms` is the wait that the reply asks for (KIP-599).

    The active controller keeps the buckets. A new controller starts with full buckets, as in Kafka.
    """

    def __init__(self, buckets: Buckets[TokenBucket], quota: MutationQuota | None, now: float) -> None:
        self._buckets = buckets
        self._quota = quota
        self._now = now
        self.throttle_ms = 0

    def charge(self, partitions: int) -> None:
        """Pay for one topic. A strict quota that is overdrawn raises THROTTLING_QUOTA_EXCEEDED instead."""
        quota = self._quota
        if quota is None:
            return
        self._buckets.forget_idle(self._now)
        bucket = self._buckets[quota.bucket]
        if quota.is_strict and (wait := milliseconds(bucket.wait(quota.rate, self._now))):
            self.throttle_ms = wait
            raise KafkaError(ErrorCode.THROTTLING_QUOTA_EXCEEDED, "The throttling quota has been exceeded.")
        bucket.record(partitions, quota.rate, self._now)
        if not quota.is_strict:
            self.throttle_ms = milliseconds(bucket.wait(quota.rate, self._now))


class Additions:
    """Packs the topics and partitions that one step adds to the image of `view` into few records."""

    def __init__(self, view: View, lowest_epoch: int = 0) -> None:
        self.view = view
        self._lowest_epoch = lowest_epoch
        self._images: dict[ReplicaIds, PartitionImage] = {}
        self._partitions: list[AddedPartitions] = []
        self._records: list[MetadataRecord] = []

    def add(
        self, topic_id: UUID, first: int, partitions: Sequence[ReplicaIds], *records: MetadataRecord
    ) -> None:
        """Add partitions to a topic, from the given number on, preceded by `records`.

        Raises KafkaError and adds nothing if a partition has no active replica.
        """
        added = [self._images.get(replicas) or self._image(replicas) for replicas in partitions]
        self._records += records
        self._partitions.append(AddedPartitions(topic_id, first, added))

    def _image(self, replicas: ReplicaIds) -> PartitionImage:
        """A new partition: every active replica is in sync, the first of them leads."""
        isr = tuple(broker_id for broker_id in replicas if self.view.is_active(broker_id))
        if not isr:
            raise KafkaError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"All brokers of {list(replicas)} are fenced or in controlled shutdown.",
            )
        # A broker may have a log of this partition that restored metadata do not know of.
        epoch = max(self.view.image.leader_epoch_floor, self._lowest_epoch)
        image = PartitionImage(replicas, isr, isr[0], epoch, 0)
        self._images[replicas] = image
        return image

    def records(self) -> list[MetadataRecord]:
        """The records of all additions."""
        return [*self._records, partitions_record(self._partitions)] if self._partitions else []


class Topics:
    """Creates and deletes topics, and adds partitions. Only valid topics are charged to a client's quota."""

    def __init__(self, random: RandomSource, quota_windows: Windows) -> None:
        self._buckets = Buckets(TokenBucket, quota_windows)
        self._random = random
        self._placer = Placer(random)

    def create(self, view: View, command: CreateTopics, now: float) -> DecisionSteps[CreateTopicsReply]:
        """Create each valid topic. Raises KafkaError(POLICY_VIOLATION) for too many partitions."""
        _check_batch(len(topic.assignments) or max(1, _size(view, topic)[0]) for topic in command.topics)
        repeated = _repeated(topic.name for topic in command.topics)
        view, placements = yield from self._placer.find(view, (_new(view, topic) for topic in command.topics))
        if len(command.topics) > ITEMS_PER_STEP:
            view = yield ()  # validation and placement used up a step
        taken = TakenNames(view.image.topics, view.config.name_rules)
        configs = _ShownConfigs(view)
        charges = MutationCharges(self._buckets, None if command.validate_only else command.quota, now)
        added = Additions(view)
        results: list[CreateTopicResult] = []
        items = 0
        for topic, placed in zip(command.topics, placements, strict=True):
            if items >= ITEMS_PER_STEP:
                items = 0
                so_far = CreateTopicsReply(tuple(results))
                view = yield () if command.validate_only else Progress(added.records(), so_far)
                added = Additions(view)
                taken.topics = view.image.topics
            items += 1 + config_items(value for _, value in topic.configs)
            try:
                _check_unique(topic.name, repeated)
                check_new_name(view.image, topic.name, taken)
                if topic.name == SCHEMAS and not command.internal:
                    check_not_internal(topic.name)
                replicas = self._replicas(view, topic, placed)
                overrides = _overrides(view, topic)
                charges.charge(len(replicas))
            except KafkaError as error:
                results.append(CreateTopicResult(topic.name, error.code, shorten_message(error)))
                continue
            taken.add(topic.name)
            items += len(replicas) // _PARTITIONS_PER_ITEM
            results.append(self._create(topic, overrides, replicas, added, configs))
        if command.validate_only:
            return Decision((), CreateTopicsReply(tuple(map(_without_id, results)), configs.defaults))
        return Decision(
            added.records(), CreateTopicsReply(tuple(results), configs.defaults, charges.throttle_ms)
        )

    def create_partitions(
        self, view: View, command: CreatePartitions, now: float, *, for_mirror: bool = False
    ) -> DecisionSteps[CreatePartitionsReply]:
        """Grow each valid topic. Raises KafkaError(POLICY_VIOLATION) for too many partitions."""
        _check_batch(topic.count - _partition_count(view.image, topic.name) for topic in command.topics)
        repeated = _repeated(topic.name for topic in command.topics)
        view, placements = yield from self._placer.find(
            view, (_added(view, topic) for topic in command.topics)
        )
        added = Additions(view)
        charges = MutationCharges(self._buckets, None if command.validate_only else command.quota, now)
        results: list[CreatePartitionsResult] = []
        items = 0
        for topic, placed in zip(command.topics, placements, strict=True):
            if items >= ITEMS_PER_STEP:
                items = 0
                so_far = CreatePartitionsReply(tuple(results))
                view = yield () if command.validate_only else Progress(added.records(), so_far)
                added = Additions(view)
            items += 1 + len(topic.assignments or placed) // _PARTITIONS_PER_ITEM
            try:
                _check_unique(topic.name, repeated)
                if not for_mirror:
                    _check_not_mirrored(view.image.topics.get(topic.name))
                self._grow(view, topic, placed, added, charges)
            except KafkaError as error:
                results.append(CreatePartitionsResult(topic.name, error.code, shorten_message(error)))
            else:
                results.append(CreatePartitionsResult(topic.name))
        decided = () if command.validate_only else added.records()
        return Decision(decided, CreatePartitionsReply(tuple(results), charges.throttle_ms))

    def delete(self, view: View, command: DeleteTopics, now: float) -> DecisionSteps[DeleteTopicsReply]:
        """Delete each topic independently. Raises KafkaError(TOPIC_DELETION_DISABLED)."""
        return _delete(view, command, MutationCharges(self._buckets, command.quota, now))

    def new_id(self) -> UUID:
        """The id of a new topic."""
        return UUID(int=self._random.getrandbits(128), version=4)

    def place(
        self, view: View, sizes: Sequence[tuple[int, int]]
    ) -> Generator[Sequence[MetadataRecord], View, tuple[View, list[list[ReplicaIds]]]]:
        """As `Placer.find`, but raises KafkaError for a topic without a placement."""
        view, found = yield from self._placer.find(view, [Wanted(*size) for size in sizes])
        return view, [
            self._placer.confirm(view, assignments, *size)
            for assignments, size in zip(found, sizes, strict=True)
        ]

    def _create(
        self,
        topic: NewTopic,
        overrides: Mapping[str, str],
        replicas: list[ReplicaIds],
        added: Additions,
        configs: _ShownConfigs,
    ) -> CreateTopicResult:
        topic_id = self.new_id()
        kind = ConfigResourceType.TOPIC
        origin, overrides = origin_and_configs(added.view, topic, replicas, overrides)
        settings = (ConfigRecord(kind, topic.name, name, value) for name, value in overrides.items())
        placed = placed_at_creation(added.view.image, topic_id, range(len(topic.assignments)))
        min_isr = first_min_isr(added.view.image, len(replicas[0]))
        record = TopicRecord(topic.name, topic_id, origin, min_isr)
        added.add(topic_id, 0, replicas, record, *settings, *placed)
        return CreateTopicResult(
            topic.name,
            topic_id=topic_id,
            num_partitions=len(replicas),
            replication_factor=len(replicas[0]),
            configs=configs.of(overrides, min_isr),
        )

    def _replicas(self, view: View, topic: NewTopic, placed: list[ReplicaIds]) -> list[ReplicaIds]:
        """Each partition's replicas, assigned manually or placed automatically."""
        if topic.assignments:
            for asked, what in (
                (topic.replication_factor, "replication factor"),
                (topic.num_partitions, "numPartitions"),
            ):
                if asked != -1:
                    raise KafkaError(
                        ErrorCode.INVALID_REQUEST,
                        f"A manual partition assignment was specified, but {what} was not set to -1.",
                    )
            replicas = numbered(topic.assignments)
            check_replicas(view.image, replicas, None)
            return replicas
        if topic.replication_factor < -1 or topic.replication_factor == 0:
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                "Replication factor was set to an invalid non-positive value.",
            )
        if topic.num_partitions < -1 or topic.num_partitions == 0:
            raise KafkaError(
                ErrorCode.INVALID_PARTITIONS,
                "Number of partitions was set to an invalid non-positive value.",
            )
        return self._placer.confirm(view, placed, *_size(view, topic))

    def _grow(
        self,
        view: View,
        topic: NewPartitions,
        placed: list[ReplicaIds],
        added: Additions,
        charges: MutationCharges,
    ) -> None:
        present = _check_growth(view, topic)
        count = len(present.partitions)
        factor = _target_factor(present)
        missing = topic.count - count
        if topic.assignments is not None:
            replicas = [assignment.broker_ids for assignment in topic.assignments]
            if len(replicas) != missing:
                raise KafkaError(
                    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                    f"Attempted to add {missing} additional partition(s), but only {len(replicas)} "
                    "assignment(s) were specified.",
                )
            check_replicas(view.image, replicas, factor, count)
        else:
            usable = placed if len(placed) == missing else []  # the topic may have grown in the meantime
            replicas = self._placer.confirm(view, usable, missing, factor)
        charges.charge(missing)
        chosen = () if topic.assignments is None else range(count, topic.count)
        added.add(
            present.topic_id, count, replicas, *placed_at_creation(view.image, present.topic_id, chosen)
        )


class _ShownConfigs:
    """The configs of new topics in a reply. The defaults are resolved once for all topics."""

    def __init__(self, view: View) -> None:
        self._view = view
        self.defaults = self._shown(TOPIC_KEYS, view.layers({}))
        """The configs of a topic without overrides."""
        self._without_overrides: dict[int | None, tuple[TopicConfigResult, ...]] = {}

    def of(self, overrides: Mapping[str, str], default_min_isr: int | None) -> tuple[TopicConfigResult, ...]:
        """The configs that differ from the defaults for a topic with these overrides and this minimum."""
        if overrides:
            return self._differences(overrides, default_min_isr)
        if default_min_isr not in self._without_overrides:
            self._without_overrides[default_min_isr] = self._differences({}, default_min_isr)
        return self._without_overrides[default_min_isr]

    def _differences(
        self, overrides: Mapping[str, str], default_min_isr: int | None
    ) -> tuple[TopicConfigResult, ...]:
        own_defaults = defaults_for(default_min_isr)
        layers = self._view.layers(overrides)._replace(defaults=own_defaults)
        return self._shown({**own_defaults, **overrides}, layers)

    @staticmethod
    def _shown(names: Iterable[str], layers: ConfigLayers) -> tuple[TopicConfigResult, ...]:
        resolved = (resolve(TOPIC_KEYS[name], layers) for name in names)
        return tuple(
            TopicConfigResult(config.name, config.text, False, config.source, config.key.sensitive)
            for config in resolved
            if config.is_listed
        )


def _delete(view: View, command: DeleteTopics, charges: MutationCharges) -> DecisionSteps[DeleteTopicsReply]:
    if not view.config.delete_topic_enable:
        raise KafkaError(ErrorCode.TOPIC_DELETION_DISABLED, "Topic deletion is disabled.")
    topics = view.image.topics
    found: list[tuple[str | None, UUID | None, TopicImage | None]] = [
        *((name, None, topics.get(name)) for name in command.names),
        *((None, topic_id, topics.by_id.get(topic_id)) for topic_id in command.topic_ids),
    ]
    repeated = _repeated(topic.name for _, _, topic in found if topic is not None)
    records: list[MetadataRecord] = []
    results: list[DeleteTopicResult] = []
    for number, (name, topic_id, topic) in enumerate(found):
        if step_is_full(number):
            view = yield Progress(records, DeleteTopicsReply(tuple(results)))
            records = []
        if topic is None or topic.topic_id not in view.image.topics.by_id:
            results.append(_unknown(name, topic_id))
            continue
        try:
            _check_unique(topic.name, repeated)
            if topic.name == SCHEMAS and allows(view.image, Level.SCHEMAS):  # ids would be given again
                check_not_internal(topic.name)
            charges.charge(len(topic.partitions))
        except KafkaError as error:
            results.append(DeleteTopicResult(topic.name, topic.topic_id, error.code, error.message))
        else:
            records.append(RemoveTopicRecord(topic.topic_id))
            results.append(DeleteTopicResult(topic.name, topic.topic_id))
    return Decision(records, DeleteTopicsReply(tuple(results), charges.throttle_ms))


def _unknown(name: str | None, topic_id: UUID | None) -> DeleteTopicResult:
    if name is None:
        message = "This server does not host this topic ID."
        return DeleteTopicResult(None, topic_id, ErrorCode.UNKNOWN_TOPIC_ID, message)
    message = "This server does not host this topic-partition."
    return DeleteTopicResult(name, None, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)


def _check_batch(counts: Iterable[int]) -> None:
    if sum(max(0, count) for count in counts) > MAX_PARTITIONS_PER_BATCH:
        raise KafkaError(ErrorCode.POLICY_VIOLATION, "Excessively large number of partitions per request.")


def check_new_name(image: MetadataImage, name: str, taken: TakenNames) -> None:
    """Raise KafkaError unless a topic of this name may be created now."""
    if image.restore.is_pending:
        raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "The cluster is being restored.")
    check_name(name)
    if name == METADATA_LOG_NAME:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"'{name}' is the metadata log, and cannot be a topic.")
    if name in image.topics:
        raise KafkaError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.")
    taken.check(name)


def _overrides(view: View, topic: NewTopic) -> dict[str, str]:
    """The configs of a new topic. Raises KafkaError(INVALID_CONFIG)."""
    overrides = dict(INTERNAL_TOPIC_CONFIGS.get(topic.name, {}))
    for name, value in topic.configs:
        if value is None:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"Null value not supported for topic configs: {name}")
        overrides[name] = value
    check_topic_configs(view, topic.name, overrides)
    return overrides


def _new(view: View, topic: NewTopic) -> Wanted | None:
    """The partitions to place, unless the topic exists, has a manual assignment, or has invalid counts."""
    numbers = topic.num_partitions, topic.replication_factor
    if topic.assignments or 0 in numbers or min(numbers) < -1 or topic.name in view.image.topics:
        return None
    return Wanted(*_size(view, topic))


def _added(view: View, topic: NewPartitions) -> Wanted | None:
    """The partitions to place, if the topic exists and grows without a manual assignment."""
    present = view.image.topics.get(topic.name)
    if present is None or topic.assignments is not None or topic.count <= len(present.partitions):
        return None
    return Wanted(topic.count - len(present.partitions), _target_factor(present), present.partitions)


def _size(view: View, topic: NewTopic) -> tuple[int, int]:
    """A new topic's partition count and replication factor."""
    config = view.config
    count = topic.num_partitions
    factor = topic.replication_factor
    return (
        config.num_partitions if count == -1 else count,
        default_factor(view) if factor == -1 else factor,
    )


def _check_growth(view: View, topic: NewPartitions) -> TopicImage:
    """The current topic. Raises KafkaError if it cannot grow as requested."""
    image = view.image.topics.get(topic.name)
    if image is None:
        raise KafkaError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "This server does not host this topic-partition."
        )
    check_not_internal(topic.name)
    present = len(image.partitions)
    if topic.count == present:
        raise KafkaError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {present} partition(s).")
    if topic.count < present:
        raise KafkaError(
            ErrorCode.INVALID_PARTITIONS,
            f"The topic {topic.name} currently has {present} partition(s); {topic.count} would not be an "
            "increase.",
        )
    return image


def _check_not_mirrored(topic: TopicImage | None) -> None:
    if topic is not None and topic.is_read_only:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION, f"Topic '{topic.name}' is mirrored. Add the partitions at the source."
        )


def _target_factor(topic: TopicImage) -> int:
    """The replicas of partition 0, without a replica that a reassignment is removing."""
    return len(assignment_of(topic.partitions[0]).target)


def _partition_count(image: MetadataImage, name: str) -> int:
    topic = image.topics.get(name)
    return 0 if topic is None else len(topic.partitions)


def _check_unique(name: str, repeated: set[str]) -> None:
    if name in repeated:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Duplicate topic name.")


def _repeated(names: Iterable[str]) -> set[str]:
    return {name for name, count in Counter(names).items() if count > 1}


def _without_id(result: CreateTopicResult) -> CreateTopicResult:
    return replace(result, topic_id=None)
