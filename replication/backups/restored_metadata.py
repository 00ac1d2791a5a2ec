"""Selects the metadata that a restore takes over: all that does not belong to the old machines."""

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from metadata.configs.autopilot_keys import PAUSED
from metadata.controller.brokers import MAX_EPOCH_FLOOR
from metadata.controller.commands.restore_commands import (
    BackedUpTopic,
    BackupSource,
    BeginRestore,
    ImportMetadata,
)
from metadata.controller.decision import ITEMS_PER_STEP
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.controller.topics.topics import MAX_PARTITIONS_PER_BATCH
from metadata.durability import MIN_ISR, has_unchosen_min_isr
from metadata.image import MetadataImage, TopicImage
from metadata.levels import CLUSTER_VERSION, FOUNDING, KRAFT_VERSION
from metadata.records import (
    CLUSTER_DEFAULT,
    AccessControlEntryRecord,
    ClientQuotaRecord,
    ConfigRecord,
    ConfigResourceType,
    FeatureLevelRecord,
    LeaderEpochFloorRecord,
    MetadataRecord,
)
from metadata.serde import encode_record
from metadata.topic_image import GROWN_REPLICAS
from replication.backups.catalog import Catalog
from replication.backups.fresh_ids import id_records

EPOCH_MARGIN: Final = 100_000
"""Leader epochs that are skipped beyond the known epochs, and one more for each second since the point."""
MAX_EPOCH_STEP: Final = 1 << 24
"""A clock that is far ahead must not use up the leader epochs."""
COMMAND_BYTES: Final = 256 * 1024
"""A command ends with the item that passes this size."""

_OF_THE_MACHINES: Final = ("object.storage.", "restore.", "listener", "advertised.", "ssl.", PAUSED.name)
_THROTTLES: Final = (".throttled.rate", ".throttled.replicas")


def source_of(url: str, catalog: Catalog) -> BackupSource:
    """The place of a catalog, and of its objects."""
    return BackupSource(tuple(dict.fromkeys((url, *catalog.origins))), str(catalog.name), catalog.name.number)


def first_command(url: str, catalog: Catalog, newest: MetadataImage, now_ms: int) -> BeginRestore:
    """The start of a cluster's restore. `newest` are the newest metadata in the backup.

    Clients ignore metadata with a lower leader epoch than they have seen, and the old cluster has gone on.
    """
    elapsed = min(max(0, now_ms - catalog.name.time_ms) // 1000, MAX_EPOCH_STEP)
    known = newest.leader_epochs_end
    floor = max(known, min(known + EPOCH_MARGIN + elapsed, MAX_EPOCH_FLOOR))
    records = [*id_records(catalog, newest, now_ms), LeaderEpochFloorRecord(floor, is_for_mirror=True)]
    source = source_of(url, catalog)
    if catalog.name.kept_as:
        # The new catalogs are numbered beyond `source.number`, and must pass the numbers of all old objects.
        # A kept point's repacked objects have the number of the time at which the point was kept.
        source = replace(source, number=max(source.number, newest.bucket.next_number))
    return BeginRestore(source, tuple(map(encode_record, records)))


def import_commands(source: BackupSource, image: MetadataImage) -> Iterator[ImportMetadata]:
    """The commands that carry the settings of `image`, and then its topics."""
    for records in _in_batches((data, len(data)) for data in map(encode_record, _settings(image))):
        yield ImportMetadata(source, records=records)
    topics = (backed_up_topic(image, topic) for topic in image.topics)
    for batch in _in_batches((topic, _weight(topic)) for topic in topics):
        yield ImportMetadata(source, topics=batch)


def backed_up_topic(image: MetadataImage, topic: TopicImage) -> BackedUpTopic:
    """A topic as it would be after its running moves."""
    configs = {
        key: value for key, value in image.configs.topic(topic.name).items() if not key.endswith(_THROTTLES)
    }
    for lowered in image.autopilot.lowered:
        if lowered.topic_id == topic.topic_id and configs.get(MIN_ISR) == str(lowered.value):
            del configs[MIN_ISR]
            configs |= {} if lowered.override is None else {MIN_ISR: lowered.override}
    factor = max(
        topic.wanted_replicas, *(len(assignment_of(partition).target) for partition in topic.partitions)
    )
    default_min_isr = topic.default_min_isr
    if has_unchosen_min_isr(image) and factor >= GROWN_REPLICAS:
        default_min_isr = 1  # the cluster's value is not restored, and the topic's minimum must not rise
    return BackedUpTopic(
        name=topic.name,
        source_topic_id=topic.topic_id,
        partitions=len(topic.partitions),
        replication_factor=factor,
        configs=configs,
        origin=topic.origin,
        mirrored=topic.mirrored,
        default_min_isr=default_min_isr,
    )


def _settings(image: MetadataImage) -> Iterator[MetadataRecord]:
    for name, level in image.features.items():
        if name not in (CLUSTER_VERSION, KRAFT_VERSION, FOUNDING):
            yield FeatureLevelRecord(name, level)
    for (kind, resource), values in image.configs.by_resource.items():
        is_of_one_broker = kind is ConfigResourceType.BROKER and resource != CLUSTER_DEFAULT
        if kind is not ConfigResourceType.TOPIC and not is_of_one_broker:
            kept = (key for key in values if _is_restored(image, key))
            yield from (ConfigRecord(kind, resource, key, values[key]) for key in kept)
    for entity, quotas in image.client_quotas.items():
        yield from (ClientQuotaRecord(entity, *quota) for quota in quotas.items())
    yield from image.scram_credentials.values()
    yield from image.delegation_tokens.values()
    yield from map(AccessControlEntryRecord, image.acls)
    # A running mirror would copy the very deletion that the restore undoes.
    for mirror in image.mirrors.values():
        yield (
            replace(mirror, settings=replace(mirror.settings, is_paused=True))
            if mirror.is_running
            else mirror
        )


def _is_restored(image: MetadataImage, key: str) -> bool:
    is_unchosen = key == MIN_ISR and has_unchosen_min_isr(image)
    return not (is_unchosen or key.startswith(_OF_THE_MACHINES) or key.endswith(_THROTTLES))


def _weight(topic: BackedUpTopic) -> int:
    configs = sum(len(topic.name) + len(key) + len(value) for key, value in topic.configs.items())
    return configs + topic.partitions * (COMMAND_BYTES // MAX_PARTITIONS_PER_BATCH)


def _in_batches[T](weighted: Iterable[tuple[T, int]]) -> Iterator[tuple[T, ...]]:
    batch: list[T] = []
    total = 0
    for item, weight in weighted:
        batch.append(item)
        total += weight
        if total >= COMMAND_BYTES or len(batch) == ITEMS_PER_STEP:
            yield tuple(batch)
            batch = []
            total = 0
    if batch:
        yield tuple(batch)
