"""The immutable cluster metadata at one log offset.

`metadata.replay.replay` returns a new MetadataImage, which shares all unchanged parts with its predecessor.
So old images are cheap to keep, and `old is new` shows that a part is unchanged. The parts that grow with the
cluster are `SharedMap`s, so a change costs little however large they are; see docs/design/scale.md.
"""

# ruff: noqa: PLC0414 - the parts of a topic are exported from here

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum
from types import MappingProxyType
from typing import Final, NamedTuple, overload
from uuid import UUID

import msgspec

from kafkawire.access.index import NO_ACLS, AclIndex
from kafkawire.codec.primitives import TopicRef
from kafkawire.shared_map import EMPTY_MAP, Index, IndexWriter, MapWriter, SharedMap, entries_of
from metadata.records import (
    CLUSTER_DEFAULT,
    NO_LEADER,
    AutopilotRecord,
    BucketRecord,
    ConfigResourceType,
    ControllerMarkRecord,
    DelegationTokenRecord,
    Endpoint,
    FreshIdsRecord,
    IcebergTableRecord,
    JoinTokenRecord,
    KeptPointRecord,
    LastCleaningRecord,
    MirroredTopicRecord,
    MirrorRecord,
    PeerEndpoint,
    QuotaEntityPart,
    RestoredTopicRecord,
    RestoreRecord,
    ScramMechanism,
    SecuredListener,
    SupportedFeature,
    UserScramCredentialRecord,
)
from metadata.topic_image import CONSUMER_OFFSETS as CONSUMER_OFFSETS
from metadata.topic_image import INTERNAL_TOPICS as INTERNAL_TOPICS
from metadata.topic_image import SCHEMAS as SCHEMAS
from metadata.topic_image import SHARE_GROUP_STATE as SHARE_GROUP_STATE
from metadata.topic_image import TRANSACTION_STATE as TRANSACTION_STATE
from metadata.topic_image import PartitionImage as PartitionImage
from metadata.topic_image import TopicImage as TopicImage
from metadata.topic_index import EMPTY_INDEX, BrokerLoad, Label, TopicIndex, TopicIndexWriter, Trait

NO_METADATA_ID: Final = UUID(int=0)
"""The id of metadata logs that predate metadata ids."""

FIRST_JOIN_TOKEN: Final = JoinTokenRecord(0, b"")
"""Stands for the token of a cluster that has never rotated its token."""

IDLE_AUTOPILOT: Final = AutopilotRecord()
NO_RESTORE: Final = RestoreRecord()
NO_BUCKET: Final = BucketRecord()
NEVER_RESTORED: Final = FreshIdsRecord()

_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})

RELAY_LISTENER: Final = "http"
"""The listener of HTTP callers, whose requests brokers relay to each other. A broker's id is its host there.

The names of configured listeners are in upper case.
"""


class BrokerState(Enum):
    """The state of a registered broker."""

    FENCED = "fenced"
    """The broker cannot become leader, is in no ISR, and is hidden from clients."""
    ACTIVE = "active"
    SHUTTING_DOWN = "shutting down"
    """Still serves, but leaves every ISR and takes no leadership (controlled shutdown)."""


class BrokerImage(msgspec.Struct, frozen=True):
    """A registered broker. `epoch` is the offset of its registration record.

    `log_dirs` are the ids of its working log directories, none if the broker did not report them.
    `cordoned_log_dirs` take no new replicas (KIP-1066). `offline_log_dirs` have failed, and may return.
    `process_of` is the id of the node that runs this broker as a further process (`metadata.machines`).
    `disposable_log_dirs` end with the broker's container, so no partition waits for their return.
    """

    broker_id: int
    epoch: int
    incarnation: UUID
    endpoints: tuple[Endpoint, ...]
    node_endpoint: PeerEndpoint
    rack: str | None
    state: BrokerState
    features: tuple[SupportedFeature, ...] = ()
    log_dirs: tuple[UUID, ...] = ()
    secured_listeners: tuple[SecuredListener, ...] = ()
    cordoned_log_dirs: tuple[UUID, ...] = ()
    offline_log_dirs: tuple[UUID, ...] = ()
    process_of: int | None = None
    disposable_log_dirs: tuple[UUID, ...] = ()

    @property
    def machine(self) -> int:
        """The id of the first broker on this broker's machine."""
        return self.broker_id if self.process_of is None else self.process_of

    @property
    def all_log_dirs(self) -> tuple[UUID, ...]:
        """The ids of the working and the offline log directories."""
        return self.log_dirs + self.offline_log_dirs

    @property
    def fenced(self) -> bool:
        return self.state is BrokerState.FENCED

    @property
    def active(self) -> bool:
        """Whether the broker may lead and join an ISR (Kafka's `ClusterControlManager.isActive`)."""
        return self.state is BrokerState.ACTIVE

    @property
    def in_controlled_shutdown(self) -> bool:
        return self.state is BrokerState.SHUTTING_DOWN

    def endpoint(self, listener: str) -> Endpoint | None:
        """The advertised endpoint of a listener, if the broker has that listener."""
        if listener == RELAY_LISTENER:
            return Endpoint(listener, str(self.broker_id), 1)
        return next((endpoint for endpoint in self.endpoints if endpoint.listener == listener), None)

    def security_protocol(self, listener: str) -> str:
        """The name of the protocol of one of the broker's endpoints."""
        return dict(self.secured_listeners).get(listener, "PLAINTEXT")


class PartitionEntry(NamedTuple):
    """A partition with its topic and index."""

    topic: TopicImage
    number: int
    partition: PartitionImage


TopicPartitions = tuple[TopicImage, Sequence[int]]
"""A topic, and some of its partition numbers in ascending order."""


def folded_name(name: str) -> str:
    """A topic's name without the differences that metrics and some file systems ignore."""
    return name.lower().replace(".", "_")


class _TopicsById(Mapping[UUID, TopicImage]):
    """Looks up a topic's name, and then the topic. So a change of a partition touches only one map."""

    __slots__ = ("_by_name", "names")

    def __init__(self, names: SharedMap[int, str], by_name: SharedMap[str, TopicImage]) -> None:
        self.names = names
        """By the id as an int, which is cheaper to hash."""
        self._by_name = by_name

    def __getitem__(self, topic_id: UUID) -> TopicImage:
        return self._by_name[self.names[topic_id.int]]

    @overload
    def get(self, topic_id: UUID, /) -> TopicImage | None: ...
    @overload
    def get[D](self, topic_id: UUID, default: TopicImage | D, /) -> TopicImage | D: ...
    def get(self, topic_id: UUID, default: object = None, /) -> object:
        name = self.names.get(topic_id.int)
        return default if name is None else self._by_name[name]

    def __contains__(self, topic_id: object) -> bool:
        return isinstance(topic_id, UUID) and topic_id.int in self.names

    def __len__(self) -> int:
        return len(self.names)

    def __iter__(self) -> Iterator[UUID]:
        return (topic.topic_id for topic in self._by_name.values())


class TopicsImage:
    """All topics in the order of their creation: by name, by id, by broker and by `Trait`."""

    __slots__ = ("_by_folded_name", "_index", "by_id", "by_name")

    def __init__(
        self,
        by_name: SharedMap[str, TopicImage] = EMPTY_MAP,
        names: SharedMap[int, str] = EMPTY_MAP,
        by_folded_name: SharedMap[str, tuple[str, ...]] = EMPTY_MAP,
        index: TopicIndex = EMPTY_INDEX,
    ) -> None:
        self.by_name: Final = by_name
        self.by_id: Final = _TopicsById(names, by_name)
        self._by_folded_name = by_folded_name
        self._index = index

    @staticmethod
    def of(topics: Iterable[TopicImage]) -> TopicsImage:
        return TopicsImage().changed((), topics)

    def changed(self, deleted: Iterable[str], stored: Iterable[TopicImage]) -> TopicsImage:
        """The topics without those named in `deleted`, and then with each of `stored` added or replaced."""
        by_name = MapWriter(self.by_name)
        names = MapWriter(self.by_id.names)
        folded = MapWriter(self._by_folded_name)
        index = TopicIndexWriter(self._index)
        for name in deleted:
            topic = by_name.result[name]
            key = folded_name(name)
            index.change(by_name.result.page_number(name), name, topic, None)
            by_name.remove(name)
            names.remove(topic.topic_id.int)
            folded.set_unless_empty(key, tuple(other for other in folded.result[key] if other != name))
        for topic in stored:
            name = topic.name
            old = by_name.get(topic.name)
            index.change(by_name.set(name, topic), name, old, topic)
            if old is None:
                names.set(topic.topic_id.int, name)
                folded.set(folded_name(name), (*folded.result.get(folded_name(name), ()), name))
        if by_name.result is self.by_name:
            return self
        return TopicsImage(by_name.result, names.result, folded.result, index.result())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, TopicsImage) and self.by_name == other.by_name

    def __hash__(self) -> int:
        return len(self.by_name)

    def __repr__(self) -> str:
        return f"TopicsImage({list(self)})"

    def __len__(self) -> int:
        return len(self.by_name)

    def __iter__(self) -> Iterator[TopicImage]:
        return iter(self.by_name.values())

    def __contains__(self, name: str) -> bool:
        return name in self.by_name

    def get(self, name: str) -> TopicImage | None:
        return self.by_name.get(name)

    def find(self, ref: TopicRef) -> TopicImage | None:
        """A topic by name or id, or None."""
        name = ref if isinstance(ref, str) else self.by_id.names.get(int.from_bytes(ref))
        return None if name is None else self.by_name.get(name)

    def partition(self, ref: TopicRef, index: int) -> PartitionImage | None:
        """A partition by its topic and its number, or None."""
        topic = self.find(ref)
        return None if topic is None else topic.partition(index)

    def names_like(self, name: str) -> tuple[str, ...]:
        """The topics with the same `folded_name`."""
        return self._by_folded_name.get(folded_name(name), ())

    def partitions(self) -> Iterator[PartitionEntry]:
        """Every partition of every topic. Walk them only in steps."""
        for topic in self.by_name.values():
            for index, partition in enumerate(topic.partitions):
                yield PartitionEntry(topic, index, partition)

    # -- the index --------------------------------------------------------------------------------

    def has(self, label: Label) -> bool:
        """Whether the broker has a replica, or anything has the trait."""
        return label in self._index.numbers

    def under(self, label: Label) -> Iterator[TopicPartitions]:
        """The partitions that have a replica on the broker, or have the trait, by topic."""
        by_name = self.by_name
        return ((by_name[name], numbers) for name, numbers in entries_of(self._index.numbers, label))

    def partitions_of(self, label: Label) -> Iterator[PartitionEntry]:
        """The partitions of `under`, one by one."""
        for topic, numbers in self.under(label):
            for number in numbers:
                yield PartitionEntry(topic, number, topic.partitions[number])

    def numbers_of(self, label: Label, name: str) -> Sequence[int]:
        """The partitions of one existing topic that `under` lists."""
        pages = self._index.numbers.get(label, {})
        return pages.get(self.by_name.page_number(name), {}).get(name, ())

    def load_of(self, broker_id: int) -> BrokerLoad:
        index = self._index
        roles = index.replicas, index.leaders, index.preferred, index.in_sync, index.eligible
        return BrokerLoad(*[counts.get(broker_id, 0) for counts in roles])

    @property
    def partition_count(self) -> int:
        return sum(self._index.sizes.values())

    @property
    def leaderless_count(self) -> int:
        return self._index.leaders.get(NO_LEADER, 0)

    @property
    def most_replicas(self) -> int:
        """The length of the longest list of replicas; 0 without partitions."""
        return max((size for size, partitions in self._index.sizes.items() if partitions), default=0)

    @property
    def fewest_replicas(self) -> int:
        """The length of the shortest list of replicas; 0 without partitions."""
        return min((size for size, partitions in self._index.sizes.items() if partitions), default=0)

    def restored(self) -> Iterator[tuple[TopicImage, RestoredTopicRecord]]:
        """The topics that still need logs or objects from a backup, with their states."""
        return ((topic, topic.restored) for topic, _ in self.under(Trait.RESTORED) if topic.restored)

    def of_mirror(self, mirror: str) -> Iterator[tuple[TopicImage, MirroredTopicRecord]]:
        """The topics of a mirror with their states, promoted topics included."""
        for topic, _ in self.under(Trait.MIRRORED):
            if topic.mirrored is not None and topic.mirrored.mirror == mirror:
                yield topic, topic.mirrored


class ConfigResource(NamedTuple):
    """The resource that owns a set of config values."""

    type: ConfigResourceType
    name: str


class ConfigsImage:
    """The dynamic configs: values that were set by request, as text."""

    __slots__ = ("_names", "by_resource", "version")

    def __init__(self, by_resource: Mapping[ConfigResource, Mapping[str, str]] = EMPTY_MAP) -> None:
        self.by_resource: SharedMap[ConfigResource, Mapping[str, str]] = EMPTY_MAP
        self._names: Index[tuple[ConfigResourceType, str | None], str, None] = {}
        """The resources' names by type and key. The key None lists all of a type."""
        self.version: Final = object()
        """The key for a cache. A cache that kept the image itself would keep outdated configs in memory."""
        self._store(by_resource)

    def changed(self, values: Mapping[ConfigResource, Mapping[str, str]]) -> ConfigsImage:
        """The configs with all values of these resources replaced. A resource without values is removed."""
        image = ConfigsImage()
        image.by_resource = self.by_resource
        image._names = self._names
        image._store(values)
        return self if image.by_resource is self.by_resource else image

    def _store(self, values: Mapping[ConfigResource, Mapping[str, str]]) -> None:
        by_resource = MapWriter(self.by_resource)
        names = IndexWriter(self._names)
        for resource, new in values.items():
            if old := by_resource.get(resource):
                for key in (None, *old):
                    names.remove(
                        (resource.type, key), by_resource.result.page_number(resource), resource.name
                    )
            if not new:
                by_resource.remove(resource)
                continue
            page_number = by_resource.set(resource, new)
            for key in (None, *new):
                names.set((resource.type, key), page_number, resource.name, None)
        self.by_resource = by_resource.result
        self._names = names.result

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ConfigsImage) and self.by_resource == other.by_resource

    def __hash__(self) -> int:
        return len(self.by_resource)

    def __repr__(self) -> str:
        return f"ConfigsImage({self.by_resource})"

    def names(self, kind: ConfigResourceType, key: str | None = None) -> Iterator[str]:
        """The resources of a type that have a value for `key`, or for any key."""
        return (name for name, _ in entries_of(self._names, (kind, key)))

    def of(self, resource: ConfigResource) -> Mapping[str, str]:
        return self.by_resource.get(resource, _NOTHING)

    def topic(self, name: str) -> Mapping[str, str]:
        """The overrides of a topic."""
        return self.of(ConfigResource(ConfigResourceType.TOPIC, name))

    def group(self, group_id: str) -> Mapping[str, str]:
        """The overrides of a group."""
        return self.of(ConfigResource(ConfigResourceType.GROUP, group_id))

    def broker(self, broker_id: int) -> Mapping[str, str]:
        """The dynamic configs of one broker, without the cluster's defaults."""
        return self.of(ConfigResource(ConfigResourceType.BROKER, str(broker_id)))

    @property
    def cluster_defaults(self) -> Mapping[str, str]:
        """The dynamic configs that hold for every broker."""
        return self.of(ConfigResource(ConfigResourceType.BROKER, CLUSTER_DEFAULT))


QuotaEntity = tuple[QuotaEntityPart, ...]
"""The entity that quotas apply to, with its parts sorted by type."""


def quota_entity(parts: Iterable[QuotaEntityPart]) -> QuotaEntity:
    """Build an entity from parts in any order."""
    return tuple(sorted(parts, key=lambda part: (part.entity_type, part.entity_name or "")))


class ScramKey(NamedTuple):
    """The user and mechanism of a SCRAM credential."""

    user: str
    mechanism: ScramMechanism


class MetadataImage(msgspec.Struct, frozen=True):
    """The metadata up to and including the record at `offset`, which is -1 for an empty log."""

    offset: int = -1
    brokers: Mapping[int, BrokerImage] = msgspec.field(default_factory=dict)
    topics: TopicsImage = msgspec.field(default_factory=TopicsImage)
    configs: ConfigsImage = msgspec.field(default_factory=ConfigsImage)
    features: Mapping[str, int] = msgspec.field(default_factory=dict)
    next_producer_id: int = 0
    client_quotas: Mapping[QuotaEntity, Mapping[str, float]] = EMPTY_MAP
    scram_credentials: Mapping[ScramKey, UserScramCredentialRecord] = EMPTY_MAP
    metadata_id: UUID = NO_METADATA_ID
    leader_epoch_floor: int = 0
    unregistered_brokers: Mapping[int, int] = msgspec.field(default_factory=dict)
    """The last epoch of each broker that was unregistered and has not rejoined."""
    acls: AclIndex = NO_ACLS
    delegation_tokens: Mapping[str, DelegationTokenRecord] = EMPTY_MAP
    autopilot: AutopilotRecord = IDLE_AUTOPILOT
    admitted_nodes: Mapping[int, PeerEndpoint] = msgspec.field(default_factory=dict)
    """The address of each node that has got its id by joining, and has not registered yet."""
    controller_nodes: Mapping[int, PeerEndpoint] = msgspec.field(default_factory=dict)
    """The address of each node that has founded or joined the cluster as a controller without a broker."""
    join_token: JoinTokenRecord = FIRST_JOIN_TOKEN
    controller_marks: Mapping[int, ControllerMarkRecord] = msgspec.field(default_factory=dict)
    mirrors: Mapping[str, MirrorRecord] = msgspec.field(default_factory=dict)
    is_floor_for_mirror: bool = False
    """See `LeaderEpochFloorRecord`."""
    bucket: BucketRecord = NO_BUCKET
    restore: RestoreRecord = NO_RESTORE
    fresh_ids: FreshIdsRecord = NEVER_RESTORED
    iceberg_tables: Mapping[str, IcebergTableRecord] = EMPTY_MAP
    """By folder, with the tables that have ended and still have files."""
    kept_points: Mapping[str, KeptPointRecord] = msgspec.field(default_factory=dict)
    """By catalog, with the latest releases and the points in earlier buckets."""
    last_cleanings: Mapping[tuple[bytes, int], LastCleaningRecord] = EMPTY_MAP
    """By topic id and partition, for topics that were compacted once."""
    deleted_topics: tuple[UUID, ...] = ()
    """The ids of the latest deletions. They tell a deleted topic from one that these metadata have lost."""

    def has_given_up(self, catalog: str, number: int) -> bool:
        """Whether a catalog has expired or was released, so that its objects may go at any time."""
        point = self.kept_points.get(catalog)
        return self.bucket.has_expired(catalog, number) or (point is not None and point.is_released)

    def topics_with(self, key: str) -> Iterator[tuple[TopicImage, Mapping[str, str]]]:
        """The topics that override a config, each with all of its overrides."""
        for name in self.configs.names(ConfigResourceType.TOPIC, key):
            if (topic := self.topics.get(name)) is not None:
                yield topic, self.configs.topic(name)

    def live_iceberg_tables(self) -> dict[UUID, IcebergTableRecord]:
        """The Iceberg table of each existing topic that has one, by the topic's id."""
        return {
            table.topic_id: table
            for table in self.iceberg_tables.values()
            if not table.is_dropped and table.topic_id in self.topics.by_id
        }

    @property
    def leader_epochs_end(self) -> int:
        """A bound above all leader epochs so far. A record raises an epoch by one, or to the floor."""
        return self.leader_epoch_floor + self.next_offset + 1

    @property
    def next_offset(self) -> int:
        return self.offset + 1

    def active_brokers(self) -> list[BrokerImage]:
        """Brokers that may lead, by ascending id."""
        return [
            self.brokers[broker_id] for broker_id in sorted(self.brokers) if self.brokers[broker_id].active
        ]

    def brokers_for_clients(self) -> list[BrokerImage]:
        """The brokers listed for clients, by ascending id.

        These are the active brokers, or all registered brokers if none is active. After an empty list, a
        client may never refresh its metadata (librdkafka 2.16).
        """
        return self.active_brokers() or [self.brokers[broker_id] for broker_id in sorted(self.brokers)]

    def is_active(self, broker_id: int) -> bool:
        broker = self.brokers.get(broker_id)
        return broker is not None and broker.state is BrokerState.ACTIVE


EMPTY_IMAGE: Final = MetadataImage()
"""The image of an empty log."""
