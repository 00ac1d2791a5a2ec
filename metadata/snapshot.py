"""Encodes and decodes metadata snapshots.

A snapshot holds an offset and the fewest records that rebuild the image, in CBOR: `{"version": 1, "offset":
n, "records": [[type, version, {field: value}], ...]}`.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from struct import Struct
from typing import Final, NamedTuple

import cbor2

from metadata.image import (
    EMPTY_IMAGE,
    IDLE_AUTOPILOT,
    NEVER_RESTORED,
    NO_BUCKET,
    NO_METADATA_ID,
    BrokerState,
    MetadataImage,
)
from metadata.partition_records import AddedPartitions, partitions_record
from metadata.records import (
    AccessControlEntryRecord,
    AdmitNodeRecord,
    ClientQuotaRecord,
    ConfigRecord,
    DeletedTopicsRecord,
    FeatureLevelRecord,
    LeaderEpochFloorRecord,
    MetadataIdRecord,
    MetadataRecord,
    NoOpRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    RestoreEndRecord,
    TopicPlacementRecord,
    TopicRecord,
    UnregisteredBrokersRecord,
    WantedReplicasRecord,
)
from metadata.replay import rebuild
from metadata.serde import MalformedError, UnknownRecordError, encode_record, load_cbor, record_from_wire

SNAPSHOT_VERSION: Final = 1

PARTITIONS_PER_RECORD: Final = 10_000
"""A record exceeds this number by at most one topic's partitions."""

_ARRAY: Final = Struct(">BI")
"""The head of a CBOR array, with its length in four bytes."""


class SnapshotContents(NamedTuple):
    """A decoded snapshot."""

    records: list[MetadataRecord]
    offset: int

    def image(self, base: MetadataImage = EMPTY_IMAGE) -> MetadataImage:
        """Apply the records to `base`. Raises MalformedError."""
        try:
            return rebuild(base, self.records, self.offset)
        except ValueError as error:
            raise MalformedError(
                f"the records of the metadata snapshot contradict each other: {error}"
            ) from error


def encode_snapshot(image: MetadataImage, notes: Iterable[NoOpRecord] = ()) -> bytes:
    """Encode the whole image, and then `notes`. Safe on another thread, since an image never changes."""
    return encode_snapshot_of(chain(snapshot_records(image), notes), image.offset)


def encode_snapshot_of(chosen: Iterable[MetadataRecord], offset: int) -> bytes:
    """Encode a snapshot with some of an image's `snapshot_records`."""
    records = [encode_record(record) for record in chosen]
    # Assembled in pieces, because one large `dumps` would block all other threads.
    head = b"\xa3" + b"".join(map(cbor2.dumps, ("version", SNAPSHOT_VERSION, "offset", offset, "records")))
    return b"".join((head, _ARRAY.pack(0x9A, len(records)), *records))


def decode_snapshot(data: bytes, base: MetadataImage = EMPTY_IMAGE) -> MetadataImage:
    """Decode an image onto `base`. Raises MalformedError, or UnknownRecordError for a later release's."""
    return snapshot_contents(data).image(base)


def snapshot_contents(data: bytes) -> SnapshotContents:
    """Decode the records. Raises like `decode_snapshot`."""
    body = load_cbor(data)
    if not isinstance(body, dict) or not isinstance(body.get("records"), list):
        raise MalformedError("a metadata snapshot is a map with a list of records")
    if body.get("version") != SNAPSHOT_VERSION:
        raise UnknownRecordError(f"unknown version {body.get('version')!r} of a metadata snapshot")
    offset = body.get("offset")
    if type(offset) is not int or offset < -1:
        raise MalformedError(f"{offset!r} is not a valid offset for a metadata snapshot")
    records = body["records"]
    # Converted in place, because freeing all plain values at once would block all other threads.
    for number, record in enumerate(records):
        records[number] = record_from_wire(record)
    return SnapshotContents(records, offset)


def snapshot_records(image: MetadataImage) -> Iterator[MetadataRecord]:
    """The records that rebuild `image` from an empty image, in an order that `rebuild` accepts."""
    if image.metadata_id != NO_METADATA_ID:
        yield MetadataIdRecord(image.metadata_id)
    if image.leader_epoch_floor:
        yield LeaderEpochFloorRecord(image.leader_epoch_floor, image.is_floor_for_mirror)
    for name, level in image.features.items():
        yield FeatureLevelRecord(name, level)
    yield from _broker_records(image)
    yield from _topic_records(image)
    if image.autopilot != IDLE_AUTOPILOT:
        yield image.autopilot
    for (kind, resource), values in image.configs.by_resource.items():
        for name, value in values.items():
            yield ConfigRecord(kind, resource, name, value)
    for entity, quotas in image.client_quotas.items():
        for key, quota in quotas.items():
            yield ClientQuotaRecord(entity, key, quota)
    yield from image.scram_credentials.values()
    yield from image.delegation_tokens.values()
    yield from (AdmitNodeRecord(*admission) for admission in image.admitted_nodes.items())
    for node_id, endpoint in image.controller_nodes.items():
        yield AdmitNodeRecord(node_id, endpoint, is_only_controller=True)
    if image.join_token.generation:
        yield image.join_token
    yield from image.controller_marks.values()
    yield from image.mirrors.values()
    yield from image.iceberg_tables.values()
    yield from image.kept_points.values()
    yield from image.last_cleanings.values()
    if image.deleted_topics:
        yield DeletedTopicsRecord(image.deleted_topics)
    if image.bucket != NO_BUCKET:
        yield image.bucket
    if image.restore.catalog:
        yield image.restore
    if image.fresh_ids != NEVER_RESTORED:
        yield image.fresh_ids
    yield from map(AccessControlEntryRecord, image.acls)
    if image.next_producer_id:
        yield ProducerIdsRecord(-1, -1, image.next_producer_id)


def _broker_records(image: MetadataImage) -> Iterator[MetadataRecord]:
    if image.unregistered_brokers:
        yield UnregisteredBrokersRecord(image.unregistered_brokers)
    for broker in image.brokers.values():
        yield RegisterBrokerRecord(
            broker_id=broker.broker_id,
            incarnation_id=broker.incarnation,
            broker_epoch=broker.epoch,
            end_points=broker.endpoints,
            node_endpoint=broker.node_endpoint,
            rack=broker.rack,
            features=broker.features,
            fenced=broker.state is BrokerState.FENCED,
            in_controlled_shutdown=broker.state is BrokerState.SHUTTING_DOWN,
            log_dirs=broker.log_dirs,
            secured_listeners=broker.secured_listeners,
            offline_log_dirs=broker.offline_log_dirs,
            cordoned_log_dirs=broker.cordoned_log_dirs,
            process_of=broker.process_of,
            disposable_log_dirs=broker.disposable_log_dirs,
        )


def _topic_records(image: MetadataImage) -> Iterator[MetadataRecord]:
    added: list[AddedPartitions] = []
    size = 0
    for topic in image.topics:
        yield TopicRecord(topic.name, topic.topic_id, topic.origin, topic.default_min_isr)
        if topic.mirrored is not None:
            yield topic.mirrored
        if topic.restored is not None:
            yield topic.restored
        if topic.restored_ms is not None:
            yield RestoreEndRecord(topic.topic_id, topic.restored_ms)
        if topic.wanted_replicas:
            yield WantedReplicasRecord(topic.topic_id, topic.wanted_replicas)
        if topic.placed:
            yield TopicPlacementRecord(topic.topic_id, placed=tuple(sorted(topic.placed)))
        added.append(AddedPartitions(topic.topic_id, 0, topic.partitions))
        size += len(topic.partitions)
        if size >= PARTITIONS_PER_RECORD:
            yield partitions_record(added)
            added = []
            size = 0
    if added:
        yield partitions_record(added)
