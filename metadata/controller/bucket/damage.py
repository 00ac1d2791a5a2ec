"""Decides the commands about damage in the bucket. See `metadata.bucket_damage`."""

from msgspec.structs import replace

from metadata.bucket_damage import with_findings
from metadata.controller.bucket.urls import check_is_current_url
from metadata.controller.commands.bucket_commands import LeadForRepair, UpdateDamage
from metadata.controller.decision import View
from metadata.controller.partitions.election import Change, change_partition
from metadata.controller.partitions.former_isr import brokers_of
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.records import BucketRecord, PartitionChangeRecord


def update_damage(image: MetadataImage, command: UpdateDamage) -> list[BucketRecord]:
    """Raises KafkaError."""
    require(image, Level.CHECKED_BACKUPS, "A list of the bucket's damage")
    bucket = image.bucket
    check_is_current_url(bucket, command.url)
    unchecked = (entry for entry in bucket.damage if entry not in command.checked)
    damage = with_findings(unchecked, command.found)
    return [] if damage == bucket.damage else [replace(bucket, damage=damage)]


def lead_for_repair(view: View, command: LeadForRepair) -> list[PartitionChangeRecord]:
    """Elect the follower, unless the partition has changed since the follower asked."""
    topic = view.image.topics.by_id.get(command.topic_id)
    partition = None if topic is None else topic.partition(command.partition)
    if topic is None or partition is None or partition.partition_epoch != command.partition_epoch:
        return []
    if command.broker_id not in partition.isr or not view.is_active(command.broker_id):
        return []
    change = Change(partition.isr, leader=command.broker_id)
    rules = view.rules(topic.name)
    record = change_partition(topic.topic_id, command.partition, partition, change, rules, brokers_of(view))
    return [] if record is None else [record]
