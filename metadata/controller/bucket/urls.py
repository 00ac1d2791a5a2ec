"""The rules by which `object.storage.url` becomes the cluster's bucket.

1. The dynamic cluster default decides, if it is set. The empty value turns the bucket off.
2. Otherwise a broker's static value gives a bucket to a cluster that has none.
3. A missing key changes nothing, and a URL counts only after a broker has claimed its prefix.
4. If records may be only in the old bucket, a new URL counts only after they have been copied and read back.
"""

from itertools import chain

from kafkawire.errors import ErrorCode, KafkaError
from metadata.bucket_damage import ALL_TOPICS
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.store_urls import StoreUrl
from metadata.controller.settings.tiering import tiered_topics
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from metadata.records import BucketRecord, RestoredTopicRecord


def plain_url(text: str) -> str:
    """The one spelling of a configured URL."""
    try:
        return str(StoreUrl.parse(text.strip()))
    except ValueError:  # empty, or stored unchecked by an earlier release; the claim names the mistake
        return text.strip()


def wanted_url(image: MetadataImage, static: str) -> str:
    """The URL that the cluster should have, for a broker with this static value. Empty for no bucket."""
    return plain_url(image.configs.cluster_defaults.get(STORE_URL, image.bucket.url or static))


def check_is_current_url(bucket: BucketRecord, url: str) -> None:
    """Raise KafkaError if a command is about a bucket that the cluster has left."""
    if bucket.url != url:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "The cluster's bucket has changed.")


def dependent_topic(image: MetadataImage) -> str | None:
    """A topic whose records may be only in the cluster's bucket."""
    dependent = chain(tiered_topics(image), (topic for topic, _ in image.topics.restored()))
    return next((topic.name for topic in dependent), None) if image.bucket.url else None


def move_target(image: MetadataImage) -> str:
    """The wanted URL, if the backup must be copied there before that URL counts. Otherwise empty."""
    url = wanted_url(image, "")
    if url == image.bucket.url or not image.bucket.catalog or not allows(image, Level.RECORDED_DELETIONS):
        return ""
    return "" if dependent_topic(image) is None else url


def check_move(image: MetadataImage, url: str) -> None:
    """Raise KafkaError(INVALID_CONFIG) if the change to `url` would part a topic from its records."""
    bucket = image.bucket
    topic = dependent_topic(image)
    if plain_url(url) == bucket.url or topic is None:
        return
    restoring = next((other.name for other, _ in image.topics.restored()), None)
    if restoring is not None:
        reason = f"the topic '{restoring}' is being restored or moved"
    elif not url.strip():
        reason = f"the topic '{topic}' is tiered"
    elif not allows(image, Level.CHECKED_BACKUPS):
        reason = f"the topic '{topic}' is tiered. A move needs `kraft features upgrade`"
    elif any(entry.topic_id == ALL_TOPICS for entry in bucket.damage):
        reason = f"the topic '{topic}' is tiered, and the bucket is too damaged for a move"
    else:
        return
    raise KafkaError(
        ErrorCode.INVALID_CONFIG,
        f"{STORE_URL} stays {bucket.url} while {reason}. To discard its records in the bucket, delete the "
        "topic, or set remote.storage.enable=false and remote.log.delete.on.disable=true.",
    )


def moved_topics(image: MetadataImage) -> list[RestoredTopicRecord]:
    """The records that let the tiered topics follow the cluster into another bucket.

    Below `Level.RECORDED_DELETIONS`, a move is a restore that needs no logs: the old bucket becomes each
    topic's origin. Readers fall back to the origin until the backup coordinator has copied the objects.
    """
    bucket = image.bucket
    if not bucket.catalog:  # no record has left a disk yet
        return []
    tiered = (topic.topic_id for topic in tiered_topics(image))
    return [
        RestoredTopicRecord(
            topic_id, (bucket.url,), bucket.catalog, topic_id, needs_logs=False, needs_objects=True
        )
        for topic_id in tiered
    ]
