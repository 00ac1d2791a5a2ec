"""Hides partitions from clients until their logs are open."""

from __future__ import annotations

from collections.abc import Iterable
from uuid import UUID

from msgspec.structs import replace

from metadata.image import MetadataImage, TopicsImage


def without_unopened(
    image: MetadataImage, unopened: Iterable[bytes], shown: MetadataImage, whole: MetadataImage
) -> MetadataImage:
    """The image without the new topics and partitions among `unopened`, whose logs are not open yet.

    `shown` is the published image. The result has the offset of `whole`, the last complete image. Code that
    treats a missing topic as deleted therefore waits for a newer image.
    """
    by_name, by_id = dict(image.topics.by_name), dict(image.topics.by_id)
    for each in unopened:
        topic_id = UUID(bytes=each)
        topic = by_id.pop(topic_id)
        del by_name[topic.name]
        known = shown.topics.by_id.get(topic_id)
        if known is not None:
            topic = replace(topic, partitions=topic.partitions[: len(known.partitions)])
            by_id[topic_id] = by_name[topic.name] = topic
    return replace(
        image,
        offset=whole.offset,
        next_producer_id=whole.next_producer_id,
        topics=TopicsImage(by_name, by_id),
    )
