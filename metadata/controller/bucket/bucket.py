"""Decides the commands for the bucket.

Catalog numbers only rise, also across a change of the URL. So a commit needs to name no URL: its number
belongs to one bucket.
"""

from collections.abc import Sequence
from typing import Final, assert_never

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.bucket.damage import lead_for_repair, update_damage
from metadata.controller.bucket.iceberg import decide_iceberg
from metadata.controller.bucket.kept_points import update_kept_points
from metadata.controller.bucket.upkeep import expire_catalogs, finish_object_copy
from metadata.controller.bucket.urls import check_move, dependent_topic, move_target, moved_topics, wanted_url
from metadata.controller.commands.bucket_commands import (
    AnnounceCatalog,
    BeginIcebergTable,
    BucketCommand,
    BucketReply,
    CommitCatalog,
    CommitIcebergTable,
    ConfirmMetadata,
    DropIcebergTable,
    ExpireCatalogs,
    FinishMove,
    FinishObjectCopy,
    ForgetIcebergTable,
    LeadForRepair,
    RaiseLeaderEpoch,
    SetBucket,
    UpdateDamage,
    UpdateKeptPoints,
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

MAX_ANNOUNCED: Final = 32


def decide_bucket(view: View, command: BucketCommand) -> Decision[BucketReply]:
    """Decide a command. A repeated command changes nothing. Raises KafkaError."""
    image = view.image
    require(image, Level.BUCKET, "A bucket")
    records: Sequence[MetadataRecord]
    match command:
        case SetBucket():
            records = _set_bucket(image, command.url)
        case FinishMove():
            records = _finish_move(image, command)
        case CommitCatalog():
            records = _commit(image, command)
        case AnnounceCatalog():
            records = [_announce(image, command.commit)]
        case UpdateKeptPoints():
            records = update_kept_points(image, command)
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
        case BeginIcebergTable() | CommitIcebergTable() | DropIcebergTable() | ForgetIcebergTable():
            records = decide_iceberg(image, command)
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
    if move_target(image):
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"The tiered topics have not been copied to {url} yet.")
    # A round for the old URL may be under way, and will try to commit the next number. Skipping that number
    # makes the commit fail, so that no catalog in the old bucket counts for the new bucket.
    next_number = bucket.next_number + 1 if bucket.url else bucket.next_number
    moved = moved_topics(image)
    moved_ids = {record.topic_id for record in moved}
    damage = tuple(entry for entry in bucket.damage if entry.topic_id in moved_ids)
    return [
        *moved,
        replace(bucket, url=url, catalog="", restore_point="", next_number=next_number, damage=damage),
    ]


def _finish_move(image: MetadataImage, command: FinishMove) -> list[MetadataRecord]:
    bucket = image.bucket
    if command.url == bucket.url:
        return []
    if not command.url or command.url != move_target(image):
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "the move was cancelled")
    if command.catalog != bucket.catalog:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "another round has ended meanwhile")
    check_move(image, command.url)
    # The new bucket may have much older catalogs of this cluster, which lack objects that the copies need.
    revivals = filter(None, (command.restore_point, command.catalog))
    return [
        replace(
            bucket,
            url=command.url,
            restore_point=command.restore_point,
            next_number=bucket.next_number + 1,  # see `_set_bucket`
            revivals=tuple(dict.fromkeys((*bucket.revivals, *revivals))),
        )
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
    is_next_catalog = command.expected == bucket.next_number and command.next_number > command.expected
    if not bucket.url or not is_next_catalog:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "another round has ended meanwhile")
    # A revival needs old objects that an expiry during the round has not known to spare.
    if command.revives and command.expired_below != bucket.expired_below:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "objects have expired during the round")
    if not command.catalog and (topic := dependent_topic(image)) is not None:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"{bucket.catalog} is damaged or missing, and the topic '{topic}' needs it",
        )


def _announce(image: MetadataImage, commit: CommitCatalog) -> BucketRecord:
    require(image, Level.RECORDED_DELETIONS, "An announced catalog")
    check_commit(image, commit)
    announced = tuple(dict.fromkeys((*image.bucket.announced, commit.catalog)))
    return replace(image.bucket, announced=announced[-MAX_ANNOUNCED:])


def _commit(image: MetadataImage, command: CommitCatalog) -> list[BucketRecord]:
    bucket = image.bucket
    is_repeated_command = bucket.catalog == command.catalog and bucket.next_number == command.next_number
    if is_repeated_command:
        return []
    check_commit(image, command)
    gives_up_catalog = not command.catalog
    if gives_up_catalog and bucket.restore_point == bucket.catalog:
        restore_point = ""  # the lost catalog was the newest whole catalog too
    else:
        restore_point = command.restore_point or bucket.restore_point  # a partial catalog names none
    revivals = (*bucket.revivals, command.catalog) if command.revives else bucket.revivals
    return [
        replace(
            bucket,
            catalog=command.catalog,
            next_number=command.next_number,
            restore_point=restore_point,
            revivals=revivals,
            announced=(),
        )
    ]
