"""Decides the commands for the bucket. Catalog numbers only rise, so a number also stands for its URL."""

from __future__ import annotations

from collections.abc import Sequence
from typing import assert_never

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.bucket.damage import lead_for_repair, update_damage
from metadata.controller.bucket.upkeep import expire_catalogs, finish_object_copy
from metadata.controller.bucket.urls import check_move, dependent_topic, moved_topics, wanted_url
from metadata.controller.commands.bucket_commands import (
    BucketCommand,
    BucketReply,
    CommitCatalog,
    ConfirmMetadata,
    ExpireCatalogs,
    FinishObjectCopy,
    LeadForRepair,
    RaiseLeaderEpoch,
    SetBucket,
    UpdateDamage,
)
from metadata.controller.decision import Decision, View
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.records import (
    BucketRecord,
    LeaderEpochFloorRecord,
    MetadataRecord,
    NoOpRecord,
    PartitionChangeRecord,
)


def decide_bucket(view: View, command: BucketCommand) -> Decision[BucketReply]:
    """Decide a command. A repeated command changes nothing. Raises KafkaError."""
    image = view.image
    require(image, Level.BUCKET, "A bucket")
    records: Sequence[MetadataRecord]
    match command:
        case SetBucket():
            records = _set_bucket(image, command.url)
        case CommitCatalog():
            records = _commit(image, command)
        case ExpireCatalogs():
            records = expire_catalogs(image, command)
        case FinishObjectCopy():
            records = finish_object_copy(image, command)
        case UpdateDamage():
            records = update_damage(image, command)
        case LeadForRepair():
            records = lead_for_repair(view, command)
        case RaiseLeaderEpoch():
            records = _raise_epoch(image, command)
        case ConfirmMetadata():
            records = [NoOpRecord()]
        case _:
            assert_never(command)
    return Decision(records, BucketReply(image.offset + len(records)))


def _set_bucket(image: MetadataImage, url: str) -> list[MetadataRecord]:
    bucket = image.bucket
    if url == bucket.url:
        return []
    if url != (wanted := wanted_url(image, url)):
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"The cluster's {STORE_URL} is '{wanted}'.")
    check_move(image, url)
    # The skipped number voids a round that is under way for the earlier URL.
    next_number = bucket.next_number + bool(bucket.url)
    moved = moved_topics(image)
    moved_ids = {record.topic_id for record in moved}
    damage = tuple(entry for entry in bucket.damage if entry.topic_id in moved_ids)
    return [
        *moved,
        replace(bucket, url=url, catalog="", restore_point="", next_number=next_number, damage=damage),
    ]


def _raise_epoch(image: MetadataImage, command: RaiseLeaderEpoch) -> list[MetadataRecord]:
    partition = image.topics.partition(command.topic_id.bytes, command.partition)
    if partition is None or partition.leader_epoch > command.above:
        return []
    floor = LeaderEpochFloorRecord(max(image.leader_epoch_floor, command.above + 1))
    return [floor, PartitionChangeRecord(command.partition, command.topic_id, leader=partition.leader)]


def check_commit(image: MetadataImage, command: CommitCatalog) -> None:
    """Raise KafkaError unless the catalog may follow the image's catalog."""
    bucket = image.bucket
    if not bucket.url or not bucket.next_number == command.expected < command.next_number:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "another round has ended meanwhile")
    if command.revives and command.expired_below != bucket.expired_below:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "objects have expired during the round")
    if not command.catalog and (topic := dependent_topic(image)) is not None:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"{bucket.catalog} is damaged or missing, and the topic '{topic}' needs it",
        )


def _commit(image: MetadataImage, command: CommitCatalog) -> list[BucketRecord]:
    bucket = image.bucket
    if (bucket.catalog, bucket.next_number) == (command.catalog, command.next_number):
        return []
    check_commit(image, command)
    is_point_lost = not command.catalog and bucket.restore_point == bucket.catalog
    return [
        replace(
            bucket,
            catalog=command.catalog,
            next_number=command.next_number,
            restore_point="" if is_point_lost else command.restore_point or bucket.restore_point,
            revivals=bucket.revivals + (command.catalog,) * command.revives,
        )
    ]
