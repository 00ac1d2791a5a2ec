"""Orders the expiry of restore points against the restores that read them."""

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.bucket.urls import check_is_current_url
from metadata.controller.commands.bucket_commands import ExpireCatalogs, FinishObjectCopy
from metadata.image import MetadataImage
from metadata.records import BucketRecord, RestoredTopicRecord


def expire_catalogs(image: MetadataImage, command: ExpireCatalogs) -> list[BucketRecord]:
    """Allow an expiry, unless a restore or a new revival may need its objects. Raises KafkaError.

    The result is a record even if nothing changes. A deposed controller cannot commit that record, and so
    cannot allow a deletion on the strength of stale metadata.
    """
    bucket = image.bucket
    check_is_current_url(bucket, command.url)
    if any(image.topics.restored()):
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "A topic is being restored.")
    if not set(bucket.revivals) <= set(command.revivals):
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "A new restore point may need older objects.")
    revivals = tuple(name for name in bucket.revivals if name in command.kept_revivals)
    return [replace(bucket, expired_below=max(command.below, bucket.expired_below), revivals=revivals)]


def finish_object_copy(image: MetadataImage, command: FinishObjectCopy) -> list[RestoredTopicRecord]:
    """A deleted topic is no error. Raises KafkaError."""
    check_is_current_url(image.bucket, command.url)
    topic = image.topics.by_id.get(command.topic_id)
    if topic is None or topic.restored is None:
        return []
    return [replace(topic.restored, needs_objects=False)]
