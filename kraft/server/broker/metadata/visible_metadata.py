"""Hides partitions from clients until their logs are open."""

from collections.abc import Iterable

from msgspec.structs import replace

from metadata.image import MetadataImage


def without_unopened(
    image: MetadataImage, unopened: Iterable[str], published: MetadataImage, complete: MetadataImage
) -> MetadataImage:
    """The image without the new topics and partitions among `unopened`, whose logs are not open yet.

    `published` is the published image. The result has the offset of `complete`, the last image that was
    published whole. Code that treats a missing topic as deleted therefore waits for a newer image.
    """
    hidden = []
    shortened = []
    for name in unopened:
        topic = image.topics.by_name[name]
        known = published.topics.get(name)
        if known is not None and known.topic_id == topic.topic_id:
            shortened.append(replace(topic, partitions=topic.partitions[: len(known.partitions)]))
        else:
            hidden.append(name)
    return replace(
        image,
        offset=complete.offset,
        next_producer_id=complete.next_producer_id,
        topics=image.topics.changed(hidden, shortened),
    )
