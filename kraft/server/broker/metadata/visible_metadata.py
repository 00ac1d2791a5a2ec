"""Hides partitions from clients until their logs are open."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from metadata.image import MetadataImage, TopicsImage


def without_unopened(
    image: MetadataImage, unopened: Iterable[str], published: MetadataImage, complete: MetadataImage
) -> MetadataImage:
    """The image without the new topics and partitions among `unopened`, whose logs are not open yet.

    `published` is the published image. The result has the offset of `complete`, the last image that was
    published whole. Code that treats a missing topic as deleted therefore waits for a newer image.
    """
    by_name, by_id = dict(image.topics.by_name), dict(image.topics.by_id)
    for name in unopened:
        topic = by_name.pop(name)
        del by_id[topic.topic_id]
        known = published.topics.by_name.get(name)
        if known is not None and known.topic_id == topic.topic_id:
            topic = replace(topic, partitions=topic.partitions[: len(known.partitions)])
            by_id[topic.topic_id] = by_name[name] = topic
    return replace(
        image,
        offset=complete.offset,
        next_producer_id=complete.next_producer_id,
        topics=TopicsImage(by_name, by_id),
    )
