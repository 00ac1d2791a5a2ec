"""Orders the expiry of restore points against the restores that read them."""

from __future__ import annotations

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.bucket_commands import ExpireCatalogs, FinishObjectCopy
from metadata.image import MetadataImage
from metadata.records import BucketRecord, RestoredTopicRecord


def expire_catalogs(image: MetadataImage, command: ExpireCatalogs) -> list[BucketRecord]:
    """Always a record, which a deposed controller cannot commit. Raises KafkaError."""
    bucket = image.bucket
    _check_url(bucket, command.url)
    if any(each.restored for each in image.topics):
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "A topic is being restored.")
    if not set(bucket.revivals) <= set(command.revivals):
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "A new restore point may need older objects.")
    revivals = tuple(each for each in bucket.revivals if each in command.kept_revivals)
    return [replace(bucket, expired_below=max(command.below, bucket.expired_below), revivals=revivals)]


def finish_object_copy(image: MetadataImage, command: FinishObjectCopy) -> list[RestoredTopicRecord]:
    """A deleted topic is no error. Raises KafkaError."""
    _check_url(image.bucket, command.url)
    topic = image.topics.by_id.get(command.topic_id)
    if topic is None or topic.restored is None:
        return []
    return [replace(topic.restored, needs_objects=False)]


def _check_url(bucket: BucketRecord, url: str) -> None:
    if bucket.url != url:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "The cluster's bucket has changed.")
